/* SPDX-License-Identifier: Apache-2.0
 * The moments that faults wait for, and the members that they aim at. */
#include "base/ensure.h"
#include "node/internal.h"
#include "node/membership/membership.h"
#include "node/postgres/postgres.h"
#include "node/workers/agents.h"
#include "sim/cluster/faults.h"

static struct host *find_leaver(void)
{
    FOREACH_MEMBER_HOST (host) {
        if (host->node != NULL &&
            host->node->lifecycle->shutdown.remaining > 0) {
            return host;
        }
    }
    return NULL;
}

static struct host *find_newest(void)
{
    struct host *newest = NULL;

    FOREACH_MEMBER_HOST (host) {
        if (host->node != NULL &&
            (newest == NULL || host->start_ms > newest->start_ms)) {
            newest = host;
        }
    }
    return newest;
}

/* Returns the member that gains replicas or a vote, or NULL. */
static struct host *find_successor(const struct node *leader)
{
    const struct membership *now = consensus_membership(leader);

    if (leader->machine.takeover.to != 0) {
        return members_host_of(leader->machine.takeover.to);
    }
    for (uint32_t i = 0; i < now->voter_count && now->voter_old_count > 0;
         i++) {
        if (membership_roles(now, now->voters[i]) == ROLE_VOTER) {
            return members_host_of(now->voters[i]);
        }
    }
    return now->learner_count > 0 ? members_host_of(now->learners[0]) : NULL;
}

static bool is_attach_pending(void)
{
    FOREACH_MEMBER_HOST (host) {
        const struct agent *agent;
        size_t position = 0;

        while (host->node != NULL &&
               (agent = agents_next(host->node, &position)) != NULL) {
            if (agent->lease == 0) {
                return true;
            }
        }
    }
    return false;
}

static bool is_merging(void)
{
    FOREACH_MEMBER_HOST (host) {
        if (host->node != NULL && mode_is_merging(&host->node->machine)) {
            return true;
        }
    }
    return false;
}

static bool is_succeeding(void)
{
    FOREACH_MEMBER_HOST (host) {
        uint64_t cluster;

        if (world_has_failover() && host->node != NULL &&
            (mode_is_adopting(&host->node->machine) ||
             postgres_failover_state(host->node, &cluster) ==
                 FAILOVER_FENCING)) {
            return true;
        }
    }
    return false;
}

bool moments_is_now(enum moment moment)
{
    const struct host *leader = members_leader();
    const struct node *node = leader != NULL ? leader->node : NULL;

    switch (moment) {
    case MOMENT_NOW:
        return true;
    case MOMENT_TAKEOVER:
        return node != NULL && node->machine.takeover.to != 0;
    case MOMENT_MOVE:
        return node != NULL && node->machine.registry.replica_sets.moving > 0;
    case MOMENT_JOINT:
        return node != NULL && membership_is_joint(consensus_membership(node));
    case MOMENT_HANDOVER:
        return find_leaver() != NULL;
    case MOMENT_CATCH_UP:
        return find_newest() != NULL &&
               find_newest()->start_ms + 1000 > world.now_ms &&
               find_newest()->node->is_ready;
    case MOMENT_ATTACH:
        return is_attach_pending();
    case MOMENT_MERGE:
        return is_merging();
    case MOMENT_SUCCESSION:
        return is_succeeding();
    case MOMENTS:
        break;
    }
    ensure_unreachable();
}

struct host *moments_find_target(enum target target, struct rng *rng)
{
    struct host *leader = members_leader();

    switch (target) {
    case TARGET_ANY:
        return members_any(rng);
    case TARGET_LEADER:
        return leader;
    case TARGET_LEAVER:
        return find_leaver();
    case TARGET_SUCCESSOR:
        return leader != NULL ? find_successor(leader->node) : NULL;
    case TARGET_NEWEST:
        return find_newest();
    case TARGETS:
        break;
    }
    ensure_unreachable();
}

void moments_count(void)
{
    static const struct {
        enum moment moment;
        enum tally tally;
    } counted[] = {{MOMENT_TAKEOVER, TALLY_OF_TAKEOVER_FAULTS},
                   {MOMENT_MOVE, TALLY_OF_MOVE_FAULTS},
                   {MOMENT_JOINT, TALLY_OF_JOINT_FAULTS},
                   {MOMENT_HANDOVER, TALLY_OF_HANDOVER_FAULTS},
                   {MOMENT_MERGE, TALLY_OF_MERGE_FAULTS},
                   {MOMENT_SUCCESSION, TALLY_OF_SUCCESSION_FAULTS}};

    for (size_t i = 0; i < sizeof(counted) / sizeof(counted[0]); i++) {
        if (moments_is_now(counted[i].moment)) {
            tally(counted[i].tally);
        }
    }
}
