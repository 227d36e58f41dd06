/* SPDX-License-Identifier: Apache-2.0
 * States that have permanently lost a majority of their replicas can't be read
 * or written. An operator can accept their newest surviving copies, which may
 * lack acknowledged writes. The leader then re-replicates these states from all
 * surviving replicas instead of from a majority.
 *
 * A replica counts as lost if its member was removed from the cluster, or is
 * down and named by the operator. That gives each state a fate:
 *
 *   SAFE      a majority of its replicas is connected
 *   AWAITED   no majority, but a member that is only down may return
 *   SURVIVES  all missing replicas are lost, and at least one is left
 *   LOST      no replica is left
 *
 * The decision is only in the leader's memory. It ends when no state has the
 * fate SURVIVES, or with the next change of the members or the leader.
 *
 * These states are out of service, so they move without pauses, and those that
 * are called move first. The scan of the registry (rereplication.c) takes the
 * others in passes:
 *
 *   SURVIVORS_AWAKE   states with survivors whose sandboxes don't sleep
 *   SURVIVORS_ASLEEP  also those of sleeping sandboxes
 *   SURVIVORS_REST    all remaining states that need a move
 *
 * Evicted states move with their sets (evicted_moves.c). */
#include "base/ensure.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/states/evicted/evicted.h"
#include "node/states/repair/repair.h"
#include "node/states/replicator/quorum.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"
#include "registry/alarms.h"
#include "registry/outbox.h"

enum { CALLED_SIZE_MAX = 4 * 1024 * 1024 }; /* the scan finds further ids */

static void count_fates(const struct node *node, uint64_t counts[FATES])
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];

        counts[survivors_fate(node, set->members, set->count)] += set->states;
    }
}

/* Adds a member to those that a move reads from, if it is connected (a majority
 * of one). */
static void add_survivor(const struct node *node, struct state_request *move,
                         uint64_t id)
{
    for (uint32_t i = 0; i < move->replica_count; i++) {
        if (move->replicas[i] == id) {
            return;
        }
    }
    if (move->replica_count < STATE_REPLICAS_MAX &&
        replica_sets_has_majority(node, &id, 1)) {
        move->replicas[move->replica_count++] = id;
    }
}

void survivors_mark(struct node *node, struct bytes id, struct outbox_hold hold)
{
    struct command change = {.type = COMMAND_CHANGE, .id = id};
    struct buf options;

    buf_init(&options, REGISTRY_OPTIONS_SIZE_MAX);
    outbox_put_hold(&options, hold);
    if (buf_error(&options) == 0) {
        change.sandbox.options = buf_bytes(&options);
        consensus_submit(node, &change);
    }
    buf_close(&options);
}

/* The surviving copy may be an earlier state, whose outbox and timers have
 * work that is already done. So the sandbox's options get a note of the
 * recovery, by which its next owner holds that work. This command precedes the
 * end of the move, and so that owner's start. */
static void hold_work(struct node *node, const struct state_request *move)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, move->id);
    struct outbox_hold hold = {.kind = OUTBOX_RECOVERY};

    if (sandbox == NULL) {
        return;
    }
    if (options_have_outbox(sandbox->options)) {
        hold.number = move->replica_set;
    }
    if (outbox_lacks_cutoff(sandbox->spec, sandbox->options, sys_wall_ms())) {
        hold.cutoff_ms = sys_wall_ms();
    }
    if (!outbox_hold_is_empty(hold)) {
        survivors_mark(node, move->id, hold);
    }
}

/* Wakes a sleeping sandbox if its surviving copy has work in the outbox, or a
 * timer before the alarm in the log. An ALARM_UNREAD is read from the state
 * later anyway. */
void survivors_copied(struct node *node, struct bytes id, struct bytes value)
{
    const struct registry *registry = &node->machine.registry;
    const struct sandbox *sandbox = registry_sandbox(registry, id);
    struct states_alarm read;
    uint64_t known_ms;

    if (sandbox == NULL || sandbox->status != SANDBOX_SLEEPING ||
        !sandbox->has_timers) {
        return;
    }
    read = states_read_alarm(node, sandbox, value);
    known_ms = registry_alarm_ms(registry, sandbox);
    if (read.has_outbox_work ||
        (known_ms != ALARM_UNREAD && states_alarm_is_earlier(read, known_ms))) {
        consensus_submit(node,
                         &(struct command){.type = COMMAND_WAKE, .id = id});
    }
}

/* If the operator's decision applies, makes a move read from all surviving
 * replicas, instead of from a majority. */
void survivors_ask(struct node *node, struct state_request *move)
{
    const struct state_request before = *move;

    ensure(move->type == STATE_MOVE);
    ensure(!move->asks_all);
    if (!survivors_suffice(node, before.replicas, before.replica_count)) {
        return;
    }
    hold_work(node, move);
    move->asks_all = true;
    move->replica_count = 0;
    for (uint32_t i = 0; i < before.replica_count; i++) {
        add_survivor(node, move, before.replicas[i]);
    }
    /* An interrupted move may have left a newer copy on them. */
    for (uint32_t i = 0; i < before.next_count; i++) {
        add_survivor(node, move, before.next[i]);
    }
}

/* --- The order ------------------------------------------------------------ */

/* Queues the ids of sandboxes that somebody waits for: loaded, claimed or
 * woken. During a sweep loads don't count, since they need not be for a
 * caller. */
void survivors_event(struct node *node, const struct command_event *event)
{
    struct buf *called = &node->states->survivors.called;
    struct bytes id;

    if (!node->states->accepts_survivors) {
        return;
    }
    if (event->type == EVENT_LOADED && node->states->sweep.pending == 0) {
        id = event->key;
    } else if (event->type == EVENT_CLAIMED ||
               (event->type == EVENT_UNPLACED && event->is_woken)) {
        id = event->sandbox->id;
    } else {
        return;
    }
    if (called->size + sizeof(uint32_t) + id.size <= CALLED_SIZE_MAX) {
        buf_put_block(called, id);
    }
}

bool survivors_next_called(struct node *node, struct bytes *ret_id)
{
    struct survivors_order *order = &node->states->survivors;
    struct cursor rest;

    ensure(order->taken <= order->called.size);
    if (order->taken == order->called.size || buf_error(&order->called) != 0) {
        buf_clear(&order->called);
        order->taken = 0;
        return false;
    }
    rest = cursor_of(bytes_of(order->called.data + order->taken,
                              order->called.size - order->taken));
    ensure(cursor_block(&rest, ret_id) == 0);
    order->taken = order->called.size - cursor_left(&rest);
    return true;
}

/* Returns whether the current pass leaves a sandbox to a later pass. */
bool survivors_defer(const struct node *node, const struct sandbox *sandbox)
{
    enum survivors_pass pass = node->states->survivors.pass;

    if (!node->states->accepts_survivors || pass == SURVIVORS_REST) {
        return false;
    }
    return (pass == SURVIVORS_AWAKE && sandbox->status == SANDBOX_SLEEPING) ||
           !survivors_suffice(node, sandbox->replicas, sandbox->replica_count);
}

void survivors_end_pass(struct node *node)
{
    struct survivors_order *order = &node->states->survivors;

    if (node->states->accepts_survivors && order->pass != SURVIVORS_REST) {
        order->pass++;
        /* The scan pauses after a pass that has begun no move. The next pass
         * must follow at once. */
        node->states->rereplication.has_begun = true;
    }
}

/* --- The operator's decision ---------------------------------------------- */

void survivors_forget(struct node *node)
{
    buf_close(&node->states->survivors.called);
    node->states->survivors = (struct survivors_order){.pass = SURVIVORS_AWAKE};
    buf_init(&node->states->survivors.called, CALLED_SIZE_MAX);
    node->states->accepts_survivors = false;
    node->states->lost_count = 0;
}

void survivors_tick(struct node *node)
{
    uint64_t counts[FATES] = {0};

    if (node->states->accepts_survivors) {
        count_fates(node, counts);
    }
    if (counts[FATE_SURVIVES] == 0 || !consensus_is_leader(node)) {
        survivors_forget(node);
    }
}

static void name_lost(struct node *node, struct bytes nodes)
{
    struct states *states = node->states;

    survivors_forget(node);
    TERM_FOREACH (name, nodes) {
        const struct member *member =
            members_by_name(&node->members, term_atom(name));

        if (member != NULL && states->lost_count < MEMBERS_MAX) {
            states->lost[states->lost_count++] = member->id;
        }
    }
}

/* The operator's call. Restarts the scan, and answers with the number of states
 * for each fate. */
static void accept_survivors(struct node *node, const struct api_request *api,
                             struct buf *result)
{
    const struct replica_group holders =
        evicted_holders_group(&node->machine.registry);
    uint64_t counts[FATES] = {0};
    struct term_map map;
    enum fate fate;

    name_lost(node, api->nodes);
    count_fates(node, counts);
    if (counts[FATE_SURVIVES] > 0) {
        node->states->accepts_survivors = true;
        node->states->rereplication.due_ms = node->now_ms;
        node->states->rereplication.position = 0;
        log_line(LOG_WARN, "survivors_accepted", "states=%llu",
                 (unsigned long long)counts[FATE_SURVIVES]);
    }
    /* The holders of the entries can lose their majority, too. Then the
     * connected holders become the only holders. */
    fate = survivors_fate(node, holders.members, holders.count);
    if (fate == FATE_SURVIVES || fate == FATE_LOST) {
        evicted_moves_force(node);
    }
    /* Each evicted sandbox needs its entry, and so shares the holders' fate. It
     * may be counted by its replicas already, so the counts are not added. */
    counts[fate] = u64_max(counts[fate], holders.states);
    map = term_map_begin(result);
    pair_u64(&map, "accepted", counts[FATE_SURVIVES]);
    pair_u64(&map, "awaiting_members", counts[FATE_AWAITED]);
    pair_u64(&map, "without_copy", counts[FATE_LOST]);
}

const struct handler survivors_handlers[] = {
    {.type = API_ACCEPT_SURVIVORS,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .answer = accept_survivors},
    {0},
};
