/* SPDX-License-Identifier: Apache-2.0
 * Decides when votes and replicas may move only to repair their spread. Each
 * step of a rolling deployment changes the spread again, and needs the standby
 * with the copy. So repairs wait until no member has come, gone, stopped or
 * changed its location for a while.
 *
 * A new node is ready once a standby has the copy, and the platform then stops
 * an old node. So for votes the wait begins only at that moment.
 *
 * Every member keeps these times, so a new leader need not wait again. */
#include "base/rng.h"
#include "node/membership/internal.h"

enum {
    CALM_FACTOR = 6, /* times replace_well_ms */
    CALM_MIN_MS = 1000,
};

static uint64_t mixed(uint64_t hash, uint64_t value)
{
    struct rng rng;

    rng_init(&rng, hash ^ value);
    return rng_next(&rng);
}

/* A swap of votes doesn't change it, so the next swap can follow at once. */
static uint64_t fingerprint_of(const struct node *node)
{
    uint64_t sum = consensus_membership(node)->voter_count;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        uint64_t hash = mixed(0, member->id);

        if (!member->is_expected || !member_stays(member)) {
            continue;
        }
        for (size_t level = 0; level < SPREAD_LEVELS; level++) {
            hash = mixed(hash, member->location.domains.at[level]);
        }
        sum += hash;
    }
    return sum;
}

static bool do_voters_stay(const struct node *node)
{
    const struct membership *now = consensus_membership(node);

    for (uint32_t i = 0; i < now->voter_count; i++) {
        if (!member_stays(members_by_id(&node->members, now->voters[i]))) {
            return false;
        }
    }
    return true;
}

static bool has_lasted(const struct node *node, uint64_t since_ms)
{
    uint64_t well_ms = NODE_SETTING(node, replace_well_ms);

    return node->now_ms - since_ms >=
           u64_max(CALM_FACTOR * well_ms, CALM_MIN_MS);
}

static void log_two_zones(struct node *node)
{
    struct calm *calm = &node->membership->calm;

    if (!calm->has_logged_two_zones &&
        members_spread(&node->members).spans[SPREAD_ZONE] == 2) {
        calm->has_logged_two_zones = true;
        log_line(LOG_WARN, "two_zones",
                 "why=\"the members are in two zones, so the loss of one of "
                 "them can stop the cluster; run a member in a third zone\"");
    }
}

void calm_tick(struct node *node)
{
    struct calm *calm = &node->membership->calm;
    uint64_t fingerprint = fingerprint_of(node);

    if (fingerprint != calm->fingerprint || !node->is_ready) {
        calm->fingerprint = fingerprint;
        calm->changed_ms = node->now_ms;
        calm->was_covered = false;
    } else if (!calm->was_covered &&
               (node->self->flags & MEMBER_COVERED) != 0) {
        calm->was_covered = true;
        calm->covered_ms = node->now_ms;
    }
    node->members.is_calm =
        do_voters_stay(node) && has_lasted(node, calm->changed_ms);
    if (node->members.is_calm) {
        log_two_zones(node);
    }
}

bool calm_allows_swaps(const struct node *node)
{
    const struct calm *calm = &node->membership->calm;

    return node->members.is_calm && calm->was_covered &&
           has_lasted(node, calm->covered_ms);
}
