/* SPDX-License-Identifier: Apache-2.0
 * A recovery (`quorate recover`) rebuilds a cluster from the files or replicas
 * that survive. Then the state of an evicted sandbox may be older or newer than
 * its entry. So the leader sweeps the entries of the affected sets, and reads
 * the states that may have timers or an outbox. It loads a sandbox only if the
 * alarm in its entry would miss a timer, or its outbox has to be held for an
 * operator.
 *
 * A set's `recovered` is the epoch of its recovery. After a whole pass without
 * an error, a log command resets it to 0. test/sim/models/eviction.py checks
 * the rules. */
#include "base/mem.h"
#include "node/states/disk/disk.h"
#include "node/states/evicted/evicted.h"
#include "node/states/replicator/quorum.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

enum {
    TIMEOUT_MS = 30000,
    /* Bytes of the states that are read at a time, and of each at least. */
    RESERVED_MAX = 32 * 1024 * 1024,
    SIZE_MIN = 256 * 1024,
    UNSOUND_MS = 10000, /* between passes that can't end a recovery */
};

/* The read of one state. It waits until its size fits into RESERVED_MAX. */
struct examination {
    struct states_task task;
    struct list link; /* in `waiting` or `reading` */
    eviction_found_fn *done;
    void *arg;
    size_t reserved;
    uint64_t replica_set; /* that is read */
    struct entry entry;   /* its item is after this structure */
};

static void start_reads(struct node *node);

/* --- One state ------------------------------------------------------------ */

static void finish(struct node *node, struct examination *one, int rv,
                   bool loads)
{
    list_remove(&one->link);
    node->states->recovered.reserved -= one->reserved;
    if (loads) {
        rv = eviction_load(node, one->entry.id, one->done, one->arg);
    }
    if (!loads || rv != 0) {
        one->done(node, one->arg, rv, NULL);
    }
    mem_free(one);
}

static bool is_reachable(const struct node *node, const struct entry *entry)
{
    const struct replica_set set =
        entry_replica_set(&node->machine.registry, entry);

    return replica_sets_has_majority(node, set.replicas, set.count);
}

/* Returns the number of the entry's replica set, which changes with a move. */
static uint64_t number_of(const struct node *node, const struct entry *entry)
{
    return entry_replica_set(&node->machine.registry, entry).number;
}

/* Returns whether the state has work that its entry doesn't show. */
static bool has_changed(const struct node *node, const struct entry *entry,
                        struct bytes value)
{
    const struct sandbox sandbox =
        entry_sandbox(&node->machine.registry, entry);
    const struct states_alarm read = states_read_alarm(node, &sandbox, value);

    return read.has_outbox_work ||
           states_alarm_is_earlier(read, entry->alarm_ms);
}

/* Also loads the sandbox in two unclear cases. The read has failed although a
 * majority is connected: replicas that differ or are damaged are repaired only
 * for a loaded sandbox. Or the set has moved during the read: its former
 * replicas may have no state. */
static void was_read(struct node *node, struct states_task *task,
                     const struct state_completion *done)
{
    struct examination *one = LIST_ENTRY(task, struct examination, task);

    if (done->rv != 0) {
        finish(node, one, done->rv, is_reachable(node, &one->entry));
    } else {
        finish(node, one, 0,
               number_of(node, &one->entry) != one->replica_set ||
                   has_changed(node, &one->entry, done->value));
    }
    start_reads(node);
}

static void start_read(struct node *node, struct examination *one)
{
    struct recovered_sweep *recovered = &node->states->recovered;
    struct state_request request = {.type = STATE_READ,
                                    .has_task = true,
                                    .deadline_ms = node->now_ms + TIMEOUT_MS,
                                    .user = (uintptr_t)&one->task};
    size_t size;
    int rv = ERR_NO_QUORUM;

    list_remove(&one->link);
    list_append(&recovered->reading, &one->link);
    if (is_reachable(node, &one->entry) && !node->is_stopping) {
        one->reserved =
            states_size_here(node, one->entry.id, &size) && size > SIZE_MIN
                ? size
                : SIZE_MIN;
        recovered->reserved += one->reserved;
        states_address(&request, one->entry.id,
                       entry_replica_set(&node->machine.registry, &one->entry));
        one->replica_set = request.replica_set;
        rv = states_start(node, &request);
    }
    if (rv != 0) {
        finish(node, one, rv, false);
    }
}

static void start_reads(struct node *node)
{
    struct recovered_sweep *recovered = &node->states->recovered;

    while (!list_is_empty(&recovered->waiting) &&
           recovered->reserved < RESERVED_MAX) {
        start_read(node, LIST_ENTRY(recovered->waiting.next, struct examination,
                                    link));
    }
}

/* The sweep calls this for each wanted entry, instead of loading it. The read
 * begins in the next tick, since `done` must not be called before this
 * returns. */
static int examine(struct node *node, const struct entry *entry,
                   eviction_found_fn *done, void *arg)
{
    struct examination *one = mem_alloc(sizeof(*one) + entry->item.size);
    uint8_t *room;
    int rv;

    if (one == NULL) {
        return ERR_NOMEM;
    }
    room = (uint8_t *)(one + 1);
    rv = entry_decode(bytes_copy_to(&room, entry->item), &one->entry);
    if (rv != 0) {
        mem_free(one);
        return rv;
    }
    one->task.done = was_read;
    one->done = done;
    one->arg = arg;
    list_append(&node->states->recovered.waiting, &one->link);
    return 0;
}

/* --- Passes --------------------------------------------------------------- */

/* Selects the entries with timers or an outbox in recovered sets. A set whose
 * states are all lost is left to evicted_sweep.c, which loads its sandboxes. */
static bool wants(const struct node *node, const struct entry *entry)
{
    const struct registry *registry = &node->machine.registry;
    const struct evicted_set *set = evicted_set(registry, entry->set);

    return set != NULL && !set->is_lost &&
           entry_follows_recovery(registry, entry) &&
           entry_replica_set(registry, entry).count > 0;
}

static void ended(struct node *node, void *arg,
                  const struct command_result *result)
{
    (void)arg;
    (void)result;
    node->states->holder.proposals--;
}

static void end_recovery(struct node *node, const struct evicted_set *set)
{
    const struct command command = {
        .type = COMMAND_MOVE_EVICTED,
        .epoch = set->recovered,
        .eviction = {.set = set->id, .step = EVICTED_MOVE_RECOVERED}};

    if (node->states->holder.proposals == 0) {
        if (consensus_propose(node, &command, ended, NULL) == 0) {
            node->states->holder.proposals++;
        }
    }
}

static bool is_in_pass(const struct eviction_sweep *sweep)
{
    return sweep->pending > 0 || sweep->after_size > 0;
}

/* Nothing is added to a recovered set. So a whole pass has seen all of its
 * sandboxes, if it began after the recovery. A new recovery therefore discards
 * the finished passes, and the pass under way. */
static void follow_recoveries(struct recovered_sweep *recovered,
                              const struct evicted *evicted)
{
    for (uint32_t i = 0; i < evicted->set_count; i++) {
        if (evicted->sets[i].recovered > recovered->epoch) {
            recovered->epoch = evicted->sets[i].recovered;
            recovered->sweep.passes = 0;
            recovered->sweep.has_failed = is_in_pass(&recovered->sweep);
        }
    }
}

/* While any bucket is unchecked or lost (`unsound`), a pass still loads
 * sandboxes, but doesn't count, and is repeated after a pause. */
static void continue_pass(struct node *node, struct recovered_sweep *recovered)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    struct eviction_sweep *sweep = &recovered->sweep;
    bool is_unsound = evicted->unsound[ENTRIES_MEMBERS] > 0 ||
                      evicted->unsound[ENTRIES_DATABASE] > 0;

    if (is_unsound && !is_in_pass(sweep) &&
        node->now_ms < recovered->again_ms) {
        return;
    }
    eviction_sweep(node, sweep);
    if (is_in_pass(sweep)) {
        /* The missing entries of a bucket may still come back. */
        if (is_unsound) {
            sweep->has_failed = true;
        }
        recovered->again_ms = node->now_ms + UNSOUND_MS;
    }
}

void recovered_sweep_tick(struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    struct recovered_sweep *recovered = &node->states->recovered;
    bool is_needed = false;

    start_reads(node);
    if (evicted == NULL || !consensus_is_leader(node)) {
        return;
    }
    follow_recoveries(recovered, evicted);
    for (uint32_t i = 0; i < evicted->set_count; i++) {
        const struct evicted_set *set = &evicted->sets[i];

        if (set->states == 0 || set->recovered == 0 || set->is_lost ||
            evicted_set_moves_survivors(set)) {
            continue;
        }
        if (recovered->sweep.passes > 0) {
            end_recovery(node, set);
        } else {
            if (set->count == 0 ||
                replica_sets_has_majority(node, set->replicas, set->count)) {
                is_needed = true;
            }
        }
    }
    if (is_needed) {
        continue_pass(node, recovered);
    }
}

void recovered_sweep_init(struct node *node)
{
    struct recovered_sweep *recovered = &node->states->recovered;

    list_init(&recovered->waiting);
    list_init(&recovered->reading);
    recovered->sweep.wants = wants;
    recovered->sweep.examine = examine;
}

/* The operations have ended before. */
void recovered_sweep_close(struct node *node)
{
    struct recovered_sweep *recovered = &node->states->recovered;
    struct list *first;

    list_append_all(&recovered->waiting, &recovered->reading);
    while ((first = list_take_first(&recovered->waiting)) != NULL) {
        mem_free(LIST_ENTRY(first, struct examination, link));
    }
}
