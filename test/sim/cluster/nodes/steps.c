/* SPDX-License-Identifier: Apache-2.0
 * erl/cluster/quorate_merge_steps.erl, which explains the steps. No simulated
 * cluster revokes certificates. */
#include "etf/build.h"
#include "io/sys.h"
#include "sim/cluster/nodes/internal.h"

#include <inttypes.h>

enum { STOP_MS = 20000, AGAIN_MS = 50, AHEAD_MAX = 3 };

enum transfer_result { FAILED, DEPARTED, REMOVED, REMOVED_LATE };

static struct bytes make_attempt(uint64_t source, uint64_t number,
                                 uint64_t target)
{
    return make_term("{\"%016" PRIx64 "\", %" PRIu64 ", \"%016" PRIx64 "\"}",
                     source, number, target);
}

static struct bytes attempt_of(const struct merge *merge, uint64_t number)
{
    return make_attempt(merge->mine.cluster, number, merge->theirs.cluster);
}

static struct bytes current_attempt(const struct look *look)
{
    return make_attempt(look->cluster, term_u64(look_get(look, "attempt")),
                        look->target);
}

static uint64_t next_number(uint64_t last)
{
    return u64_max(last + 1, sys_wall_ms());
}

static uint64_t last_attempt(const struct merge *merge)
{
    struct look look;

    (void)look_at(merge->target, &look);
    TERM_FOREACH (each, look_get(&look, "attempts")) {
        if (look_number_of(term_at(each, 0)) == merge->mine.cluster) {
            return term_u64(term_at(each, 1));
        }
    }
    return 0;
}

static bool ask_own(const struct merge *merge, const char *function,
                    struct bytes arguments)
{
    return call_settled(merge->own, function, arguments, CALL_MS, NULL);
}

/* --- Single steps --------------------------------------------------------- */

static bool suspend(const struct merge *merge, struct bytes attempt)
{
    return ask_own(merge, "cluster_merger:suspend", LIST(attempt));
}

static bool depart(const struct merge *merge, struct bytes attempt)
{
    return ask_own(merge, "cluster_merger:depart",
                   LIST(attempt, look_get(&merge->theirs, "identity")));
}

static bool stop_workers(const struct merge *merge)
{
    const uint64_t until_ms = world.now_ms + 2 * (uint64_t)STOP_MS;
    struct bytes rows;
    struct look look;

    if (!call_once(merge->own, "quorate:workers", make_term("[]"), CALL_MS,
                   &rows)) {
        return false;
    }
    TERM_FOREACH (row, rows) {
        const struct erlang_node *node =
            platform_node(member_number(term_get(row, "name")) - 1);

        if (term_get_bool(row, "up") &&
            (node == merge->node || platform_carries(merge->node, node))) {
            agent_hand_back(agent_of(node->worker));
        }
    }
    while (!look_at(merge->own, &look) ||
           term_u64(look_get(&look, "leases")) > 0) {
        if (world.now_ms >= until_ms) {
            return false;
        }
        process_sleep_until(world.now_ms + AGAIN_MS);
    }
    return true;
}

static bool admit(const struct merge *merge, struct bytes attempt)
{
    struct listing listing;
    struct look look;

    return look_at(merge->own, &look) && transfer_list(merge, &listing) &&
           call_once(merge->target, "cluster_merger:admit",
                     LIST(attempt, look_get(&look, "epoch"),
                          make_term("%zu", listing.count),
                          look_get(&look, "wards")),
                     CALL_MS, NULL);
}

static enum merge_result join(const struct merge *merge)
{
    struct look look;

    if ((merge->mine.leads && !transfer_conflicts(merge)) ||
        !look_at(merge->target, &look)) {
        return MERGE_WAITS;
    }
    merge->node->joined = look;
    neighbours_tell_merged(merge->node, merge->mine.cluster, merge->target);
    return call_once(merge->own, "cluster_merger:join",
                     LIST(look_get(&look, "identity")), CALL_MS, NULL)
               ? MERGE_JOINED
               : MERGE_WAITS;
}

static enum merge_result give_up(const struct merge *merge,
                                 struct bytes attempt)
{
    (void)call_once(merge->target, "cluster_merger:dismiss", LIST(attempt),
                    CALL_MS, NULL);
    (void)call_once(merge->own, "cluster_merger:remain", LIST(attempt), CALL_MS,
                    NULL);
    return MERGE_RESUMED;
}

static enum merge_result ask(const struct merge *merge, struct bytes attempt)
{
    if (admit(merge, attempt)) {
        return join(merge);
    }
    return call_got("{error,refused}") ? give_up(merge, attempt) : MERGE_WAITS;
}

/* --- An empty source ------------------------------------------------------ */

static bool is_empty(const struct merge *merge, const struct look *look)
{
    struct bytes rows;

    if (look->has_data || term_u64(look_get(look, "members")) != 1 ||
        term_count(look_get(look, "wards")) > 0 ||
        !call_once(merge->own, "quorate:workers", make_term("[]"), CALL_MS,
                   &rows)) {
        return false;
    }
    TERM_FOREACH (row, rows) {
        if (!term_is(term_get(row, "name"), merge->node->worker->name)) {
            return false;
        }
    }
    return true;
}

static enum merge_result attempt_empty(const struct merge *merge)
{
    const struct bytes attempt =
        attempt_of(merge, next_number(last_attempt(merge)));
    struct look look;

    if (!suspend(merge, attempt) || !look_at(merge->own, &look)) {
        return give_up(merge, attempt);
    }
    if (!is_empty(merge, &look)) {
        (void)give_up(merge, attempt);
        return MERGE_NOT_EMPTY;
    }
    return transfer_tables(merge) && stop_workers(merge) &&
                   depart(merge, attempt) && admit(merge, attempt)
               ? join(merge)
               : give_up(merge, attempt);
}

/* --- A source with sandboxes ---------------------------------------------- */

static bool has_all(const bool ids[MERGED_MAX], const struct copied *copied)
{
    for (size_t id = 0; id <= id_count(); id++) {
        if (copied[id].record.size > 0 && !ids[id]) {
            return false;
        }
    }
    return true;
}

static enum transfer_result remain(const struct merge *merge,
                                   struct bytes attempt,
                                   enum transfer_result result)
{
    return ask_own(merge, "cluster_merger:remain", LIST(attempt)) ? result
                                                                  : FAILED;
}

static enum transfer_result stop(const struct merge *merge,
                                 struct bytes attempt,
                                 const struct listing *suspended,
                                 const struct copied *copied)
{
    struct listing stopped;

    if (!transfer_tables(merge) || !stop_workers(merge) ||
        !transfer_list(merge, &stopped)) {
        return FAILED;
    }
    if (!has_all(stopped.exists, copied)) {
        return remain(merge, attempt, REMOVED_LATE);
    }
    for (size_t id = 0; id <= id_count(); id++) {
        if (stopped.exists[id] &&
            !transfer_rest(merge, attempt, id, suspended, &copied[id])) {
            return FAILED;
        }
    }
    return depart(merge, attempt) ? DEPARTED : FAILED;
}

/* Of the ids to copy ahead, those that have lasted remain. */
static enum transfer_result transfer(const struct merge *merge,
                                     struct bytes attempt,
                                     bool ahead[MERGED_MAX])
{
    struct copied copied[MERGED_MAX] = {};
    struct listing listing;

    if (!call_settled(merge->target, "cluster_merger:receive_guest",
                      LIST(attempt), CALL_MS, NULL) ||
        !transfer_list(merge, &listing)) {
        return FAILED;
    }
    for (size_t id = 0; id <= id_count(); id++) {
        if (ahead[id] && listing.is_staying[id] &&
            !transfer_ahead(merge, attempt, id, &listing, &copied[id])) {
            return FAILED;
        }
    }
    if (!suspend(merge, attempt) || !transfer_list(merge, &listing)) {
        return FAILED;
    }
    for (size_t id = 0; id <= id_count(); id++) {
        ahead[id] = copied[id].record.size > 0 && listing.is_staying[id];
    }
    return has_all(listing.is_staying, copied)
               ? stop(merge, attempt, &listing, copied)
               : remain(merge, attempt, REMOVED);
}

static enum merge_result attempt_all(const struct merge *merge)
{
    uint64_t number = last_attempt(merge);
    enum transfer_result result = REMOVED;
    bool ahead[MERGED_MAX];
    struct bytes attempt;

    for (size_t i = 0; result == REMOVED || result == REMOVED_LATE; i++) {
        for (size_t id = 0; id < MERGED_MAX; id++) {
            ahead[id] = i == 0 ||
                        (ahead[id] && i < AHEAD_MAX && result != REMOVED_LATE);
        }
        number = next_number(number);
        attempt = attempt_of(merge, number);
        result = transfer(merge, attempt, ahead);
    }
    return result == DEPARTED ? ask(merge, attempt) : give_up(merge, attempt);
}

/* --- The phases ----------------------------------------------------------- */

static enum merge_result follow(const struct merge *merge)
{
    const struct bytes attempt = attempt_of(merge, sys_wall_ms());

    return !merge->mine.leads || merge->mine.phase != PHASE_WORKS ||
                   (suspend(merge, attempt) && stop_workers(merge) &&
                    depart(merge, attempt))
               ? join(merge)
               : give_up(merge, attempt);
}

static enum merge_result run(struct merge *merge)
{
    struct look *mine = &merge->mine;

    if (look_was_succeeded(mine, &merge->theirs)) {
        mine->leads = false;
        return join(merge);
    }
    if (mine->is_unjoined || look_has_merged(&merge->theirs, mine->cluster) ||
        look_is_abandoned(mine)) {
        return follow(merge);
    }
    if (mine->phase == PHASE_WORKS) {
        return is_empty(merge, mine) ? attempt_empty(merge)
                                     : attempt_all(merge);
    }
    return (mine->phase == PHASE_STOPS ? give_up : ask)(merge,
                                                        current_attempt(mine));
}

void steps_run(struct erlang_node *node)
{
    static const char *const words[] = {"has joined", "resumes beside",
                                        "isn't empty for", "waits for"};
    struct merge *merge = &node->merge;

    trace("%s merges into the cluster of %s", node->worker->name,
          merge->target->name);
    merge->result = run(merge);
    trace("%s %s %s", node->worker->name, words[merge->result],
          merge->target->name);
    if (merge->result == MERGE_JOINED) {
        tally(TALLY_OF_JOINS);
    }
}

void steps_seek(struct erlang_node *node)
{
    struct merge *merge = &node->merge;

    merge->result = MERGE_WAITS;
    TERM_FOREACH (each, look_get(&merge->mine, "host_members")) {
        merge->target = &world.hosts[member_number(term_at(each, 0)) - 1];
        if (look_at(merge->target, &merge->theirs) &&
            look_decide(&merge->mine, &merge->theirs) == VERDICT_MERGES) {
            steps_run(node);
            return;
        }
    }
}

void steps_resume(struct host *own, const struct look *look)
{
    (void)call_once(own, "cluster_merger:stay", LIST(current_attempt(look)),
                    LOOK_MS, NULL);
}

void nodes_join_late(struct host *member)
{
    struct erlang_node *node = platform_node(host_index(member));
    struct buf arguments;

    if (node->joined.cluster == 0 ||
        node->joined.cluster != member_cluster(member) ||
        node->run != worker_run(node->worker)) {
        return;
    }
    world.current = node->worker;
    buf_init(&arguments, LOOK_SIZE_MAX);
    etf_put_raw(term_cons(&arguments), look_get(&node->joined, "identity"));
    etf_put_nil(&arguments);
    node->late_caller.member = member;
    node->late_caller.is_direct = true;
    caller_send(&node->late_caller, CALL_MS, "cluster_merger:join",
                buf_bytes(&arguments));
    buf_close(&arguments);
}
