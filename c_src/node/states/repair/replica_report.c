/* SPDX-License-Identifier: Apache-2.0
 * Counts the states that have all their replicas up to date, and those that are
 * moving, waiting or unreachable. Metrics, readiness and the call replica_sets
 * show this, so that an operator knows when the next member may stop.
 *
 * The registry counts the states by groups with the same replicas. A state is
 *
 *   unreachable  if it needs a move, but most replicas are not connected
 *   moving       if the log has begun its move; else
 *   complete     if all its replicas are up to date, on members that stay
 *   waiting      otherwise: for a move, a disk, or a replica to catch up */
#include "base/ensure.h"
#include "command/without_entry.h"
#include "etf/build.h"
#include "node/states/evicted/evicted.h"
#include "node/states/repair/repair.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

/* Estimates how many of a set's `count` states lack an up-to-date replica. Each
 * member reports only its total of such states (catch_up.c), of which `lags`
 * has what is left for further sets. With one or two replicas each write needs
 * all of them, so none lags. */
static uint32_t take_lagging(const struct node *node,
                             const struct replica_group *set, uint32_t count,
                             uint64_t lags[MEMBERS_MAX])
{
    uint32_t most = 0;

    for (uint32_t i = 0; set->count > 2 && i < node->members.count; i++) {
        if (lags[i] > 0 &&
            replica_group_has(set, members_at(&node->members, i)->id)) {
            uint32_t taken = lags[i] < count ? (uint32_t)lags[i] : count;

            lags[i] -= taken;
            most = taken > most ? taken : most;
        }
    }
    return most;
}

static bool has_failed_disk(const struct node *node,
                            const struct replica_group *set)
{
    for (uint32_t i = 0; i < set->count; i++) {
        if (member_disk_has_failed(
                members_by_id(&node->members, set->members[i]))) {
            return true;
        }
    }
    return false;
}

/* States without an entry get no further replicas, until an operator adopts
 * them. The only member has nobody to copy them to. */
static uint64_t count_without_entry(const struct node *node, uint64_t member)
{
    uint64_t most = 0;

    for (uint32_t i = 0; node->members.count > 1 && i < node->members.count;
         i++) {
        const uint64_t id = members_at(&node->members, i)->id;

        if (member == 0 || member == id) {
            most = u64_max(most, without_entry_count(&node->machine, id));
        }
    }
    return most;
}

/* Counts the states that `member` stores; 0: all states. */
struct replica_sets_report replica_sets_report(const struct node *node,
                                               uint64_t member)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;
    struct replica_sets_report report = {0};
    uint64_t lags[MEMBERS_MAX] = {0};
    uint64_t awaiting = evicted_moves_awaiting_holders(node);

    for (uint32_t i = 0; i < node->members.count; i++) {
        lags[i] = states_lag(node, members_at(&node->members, i)).count;
    }
    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];
        uint32_t still = set->states - set->moving;
        uint32_t lagging = take_lagging(node, set, still, lags);
        uint64_t members[MEMBERSHIP_VOTERS_MAX];
        uint32_t count = replica_sets_members(node, set->wanted, members);
        bool has_majority;

        /* Without replicas there is no state. */
        if (set->count == 0 ||
            (member != 0 && !replica_group_has(set, member))) {
            continue;
        }
        report.states += set->states;
        has_majority =
            replica_sets_has_majority(node, set->members, set->count);
        report.moving += has_majority ? set->moving : 0;
        report.unreachable += has_majority ? 0 : set->moving;
        /* An operator who waits for this number is about to stop another
         * member, so a replica on a leaver or a failed disk doesn't count. */
        if (replica_sets_are_complete_among(set->members, set->count,
                                            set->wanted, members, count) &&
            replica_sets_count_staying(node, set->members, set->count) ==
                set->count &&
            !has_failed_disk(node, set)) {
            ensure(lagging <= still);
            report.complete += still - lagging;
            report.waiting += lagging;
        } else if (!has_majority) {
            report.unreachable += still;
        } else {
            report.waiting += still;
        }
    }
    /* An evicted sandbox also needs its entry. While the holders of the entries
     * are not yet the voters, `awaiting` is the number of evicted sandboxes,
     * and none of them is complete. The states that were counted as incomplete
     * above may be the same ones, so only the excess is moved from complete to
     * waiting. */
    awaiting = u64_min(report.complete,
                       u64_minus(awaiting, report.states - report.complete));
    report.complete -= awaiting;
    report.waiting += awaiting;
    awaiting = count_without_entry(node, member);
    report.states += awaiting;
    report.waiting += awaiting;
    return report;
}

/* --- Answers -------------------------------------------------------------- */

static void put_row(struct node *node, const struct member *member,
                    bool may_store, struct buf *result)
{
    struct replica_sets_report report = replica_sets_report(node, member->id);
    struct term_map map = term_map_begin(result);

    pair_optional_atom(&map, "name", member->name);
    pair_bool(&map, "up", member->is_up);
    pair_bool(&map, "stores", may_store);
    pair_u64(&map, "states", report.states);
    pair_u64(&map, "complete", report.complete);
    pair_u64(&map, "moving", report.moving);
    pair_u64(&map, "waiting", report.waiting);
    pair_u64(&map, "unreachable", report.unreachable);
}

static void put_replica_sets(struct node *node, const struct api_request *api,
                             struct buf *result)
{
    uint64_t ids[MEMBERSHIP_VOTERS_MAX];
    uint32_t count = replica_sets_members(node, MEMBERSHIP_VOTERS_MAX, ids);

    (void)api;
    etf_put_list(result, node->members.count);
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        bool may_store = false;

        for (uint32_t j = 0; j < count; j++) {
            may_store |= ids[j] == member->id;
        }
        put_row(node, member, may_store, result);
    }
    etf_put_nil(result);
}

const struct handler replica_sets_handlers[] = {
    {.type = API_REPLICA_SETS, .answer = put_replica_sets},
    {0},
};
