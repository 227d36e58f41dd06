/* SPDX-License-Identifier: Apache-2.0
 * A platform stops an old node, and deletes its disk, as soon as a new node is
 * ready. So a member that joins with an empty disk is not ready until it has
 * its replicas, as a voter; or else until any one voter could leave. A file in
 * its data directory marks the wait, which happens once.
 *
 * A member that has set its files aside as outdated has lost its vote and its
 * replicas, which no setting foresees. So it always waits until they are taken
 * over, either by this member or by its successor.
 *
 * Members that have the log announce by the flags MEMBER_COVERED and
 * MEMBER_UNCOVERED whether any one voter could leave now. A spare has no log,
 * and follows these flags. */
#include "base/err.h"
#include "cluster/descriptor.h"
#include "io/sys.h"
#include "node/membership/membership.h"
#include "node/membership/rejoin.h"
#include "node/states/evicted/evicted.h"
#include "node/states/internal.h"
#include "node/states/standby/standby.h"

#include <stdio.h>
#include <unistd.h>

enum { PATH_SIZE_MAX = SETTINGS_PATH_SIZE_MAX + 32 };

enum awaited {
    AWAITS_NOTHING,
    AWAITS_CLUSTER,      /* this member has not caught up with the log */
    AWAITS_PREDECESSOR,  /* the outdated member is still to be replaced */
    AWAITS_OWN_REPLICAS, /* a voter: until it has its replicas, checked */
    AWAITS_VOTER,    /* not a voter: for a voter that is stopping or down, */
    AWAITS_REPLICAS, /* ... for states that lack replicas, */
    AWAITS_STANDBY,  /* ... or for a standby with a copy of the states */
};

static void path_of(const struct node *node, char ret_path[PATH_SIZE_MAX])
{
    (void)snprintf(ret_path, PATH_SIZE_MAX, "%s/state.awaited",
                   node->settings->data_dir);
}

/* Creates the file for a new data directory (not `is_begun`) of a member that
 * knows no voters yet. */
int readiness_open(struct node *node, bool is_begun, struct buf *error)
{
    char path[PATH_SIZE_MAX];
    int rv = 0;

    path_of(node, path);
    if (!is_begun && membership_descriptor(node)->voter_count == 0) {
        rv = sys_write_file(path, bytes_of_string("\n"));
    }
    if (rv != 0) {
        buf_printf(error, "%s can't be written: %s", path, err_text(rv));
    }
    node->states->is_awaiting = access(path, F_OK) == 0;
    node->states->predecessor = rejoin_predecessor(node->settings->data_dir);
    return rv;
}

/* Counts the states that are about to get other replicas, except for those on
 * `member`. Those without a majority may wait for ever, and don't count. */
static uint64_t count_incomplete(const struct node *node, uint64_t member)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;
    const struct replica_group holders =
        evicted_holders_group(&node->machine.registry);
    uint64_t count = 0;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];
        const struct replica_set replica_set = {.replicas = set->members,
                                                .count = set->count,
                                                .wanted = set->wanted};

        if (!replica_group_has(set, member) &&
            !replica_sets_is_complete(node, &replica_set) &&
            replica_sets_has_majority(node, set->members, set->count)) {
            count += set->states;
        }
    }
    /* Evicted sandboxes also wait while the holders of their entries are not
     * the voters. They are in the sets above too, so the counts are not
     * added. */
    return !replica_group_has(&holders, member) &&
                   replica_sets_has_majority(node, holders.members,
                                             holders.count)
               ? u64_max(count, evicted_moves_awaiting_holders(node))
               : count;
}

/* Returns a voter for which the next standby is needed, or NULL. */
static const struct member *absent_voter(const struct node *node)
{
    const struct membership *now = consensus_membership(node);

    for (uint32_t i = 0; i < now->voter_count; i++) {
        const struct member *member =
            members_by_id(&node->members, now->voters[i]);

        if (member != NULL && !member_stays(member)) {
            return member;
        }
    }
    return NULL;
}

/* Returns what has to happen before any one voter could leave. */
static enum awaited awaited_by_cluster(const struct node *node)
{
    const struct member *standby = standby_awaited(node);

    if (!replica_sets_are_on_members(node)) {
        return AWAITS_NOTHING;
    }
    if (absent_voter(node) != NULL) {
        return AWAITS_VOTER;
    }
    if (count_incomplete(node, 0) > 0) {
        return AWAITS_REPLICAS;
    }
    return standby != NULL && (standby->flags & MEMBER_HAS_COPY) != 0
               ? AWAITS_NOTHING
               : AWAITS_STANDBY;
}

/* A new standby may not be connected to the other standbys yet, and so not know
 * that a copy is missing. The voters know. */
static enum awaited awaited_by_standby(const struct node *node)
{
    const struct membership *now = consensus_membership(node);
    enum awaited awaited = awaited_by_cluster(node);

    for (uint32_t i = 0; awaited == AWAITS_NOTHING && i < now->voter_count;
         i++) {
        const struct member *voter =
            members_by_id(&node->members, now->voters[i]);

        if (member_stays(voter) && (voter->flags & MEMBER_UNCOVERED) != 0) {
            awaited = AWAITS_STANDBY;
        }
    }
    return awaited;
}

static enum awaited awaited_by_spare(const struct node *node)
{
    unsigned flags = 0;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        flags |= member->is_up ? member->flags : 0U;
    }
    return (flags & MEMBER_UNCOVERED) == 0 && (flags & MEMBER_COVERED) != 0
               ? AWAITS_NOTHING
               : AWAITS_STANDBY;
}

bool readiness_is_covered_spare(const struct node *node)
{
    return membership_is_spare(node) &&
           awaited_by_spare(node) == AWAITS_NOTHING;
}

/* A move ends at a majority, like a write. Only the member that has carried it
 * out knows whether this member has got its copy. */
static bool is_confirmed(const struct node *node)
{
    return !replica_sets_are_on_members(node) ||
           (node->states->question != 0 &&
            gates_are_answered(node, node->states->question));
}

static bool has_own_replicas(const struct node *node)
{
    return count_incomplete(node, node->self->id) == 0 &&
           catch_up_has_passed(node);
}

/* The cluster forgets an outdated member once it has no vote and no replica. */
static bool is_predecessor_replaced(const struct node *node)
{
    const struct member *predecessor =
        members_by_id(&node->members, node->states->predecessor);

    /* It is this member if a recovery has prevented the rejoin. */
    if (predecessor != NULL && predecessor != node->self) {
        return false;
    }
    return node->is_ready
               ? count_incomplete(node, 0) == 0 && catch_up_has_passed(node)
               : readiness_is_covered_spare(node);
}

static enum awaited find_awaited(const struct node *node)
{
    if (node->states->predecessor != 0 && !is_predecessor_replaced(node)) {
        return AWAITS_PREDECESSOR;
    }
    if (!node->states->is_awaiting || !node->settings->await_replicas ||
        !node->settings->vote || !membership_has_standbys(node)) {
        return AWAITS_NOTHING;
    }
    if (!node->is_ready) {
        return membership_is_spare(node) ? awaited_by_spare(node)
                                         : AWAITS_CLUSTER;
    }
    if ((membership_roles(consensus_membership(node), node->self->id) &
         ROLE_VOTER) == 0) {
        return awaited_by_standby(node);
    }
    return has_own_replicas(node) && is_confirmed(node) ? AWAITS_NOTHING
                                                        : AWAITS_OWN_REPLICAS;
}

/* Ends the wait permanently. */
static void pass(const struct node *node)
{
    char path[PATH_SIZE_MAX];

    if (node->states->predecessor != 0) {
        node->states->predecessor = 0;
        rejoin_forget_predecessor(node->settings->data_dir);
    }
    if (node->states->is_awaiting) {
        node->states->is_awaiting = false;
        path_of(node, path);
        (void)unlink(path); /* else it waits again after a restart */
    }
}

static void explain_standby(const struct node *node, struct buf *why)
{
    const struct member *standby = standby_awaited(node);

    if (standby == NULL || (standby->flags & MEMBER_HAS_COPY) != 0) {
        buf_printf(
            why,
            "it waits until a standby could take over the states of a voter");
    } else if (standby == node->self) {
        standby_explain(node, why);
    } else {
        buf_printf(why, "it waits until the standby %s has copied the states",
                   (const char *)standby->name.data);
    }
}

bool states_are_ready(const struct node *node, struct buf *why)
{
    const struct member *voter = absent_voter(node);

    switch (find_awaited(node)) {
    case AWAITS_NOTHING:
        pass(node);
        return true;
    case AWAITS_CLUSTER: /* the check `ready` says so */
        return true;
    case AWAITS_PREDECESSOR:
        buf_printf(why, "its data directory was outdated, so it waits until "
                        "its former vote and replicas are taken over");
        break;
    case AWAITS_OWN_REPLICAS:
        buf_printf(
            why,
            "this new voter waits for its replicas: %llu to be copied, %llu to "
            "be checked",
            (unsigned long long)count_incomplete(node, node->self->id),
            (unsigned long long)replica_sets_report(node, node->self->id)
                .waiting);
        break;
    case AWAITS_VOTER:
        buf_printf(why,
                   "it waits until the voter %s, which is stopping or down, is "
                   "back or replaced",
                   voter == NULL ? "-" : (const char *)voter->name.data);
        break;
    case AWAITS_REPLICAS:
        buf_printf(why, "it waits until %llu states have all of their replicas",
                   (unsigned long long)count_incomplete(node, 0));
        break;
    case AWAITS_STANDBY:
        explain_standby(node, why);
        break;
    }
    return false;
}

void readiness_tick(struct node *node)
{
    enum awaited awaited;

    if (node->is_ready && membership_has_standbys(node)) {
        membership_set_flags(node, MEMBER_COVERED | MEMBER_UNCOVERED,
                             awaited_by_cluster(node) == AWAITS_NOTHING
                                 ? MEMBER_COVERED
                                 : MEMBER_UNCOVERED);
    }
    awaited = find_awaited(node);
    if (awaited == AWAITS_NOTHING) {
        pass(node);
    } else if (awaited != AWAITS_OWN_REPLICAS || !has_own_replicas(node)) {
        node->states->question = 0;
    } else if (node->states->question == 0) {
        node->states->question = lags_ask(node);
    }
}
