/* SPDX-License-Identifier: Apache-2.0
 * Recovers the states of sandboxes for their start orders. When a worker is
 * lost, hundreds are needed at once, and their sizes are only known afterwards.
 * So as many are recovered at a time as should fit into SEALS_BYTES, by the
 * mean size of the last ones, and as the replicas can send without a long queue
 * (state/seal_window.h).
 *
 * Bulk recoveries, for which no caller is known to wait, are also limited in
 * number. Thousands of them would fill the queues of the replicas, so that they
 * time out and start again, and delay writes and a leaver's handover. */
#include "base/err.h"
#include "base/mem.h"
#include "node/postgres/postgres.h"
#include "node/workers/internal.h"
#include "registry/tables.h"

enum {
    DOUBLINGS_MAX = 5, /* of a recovery's time, after timeouts */
    BIG_SIZE = 256 * 1024,
    REST_FACTOR = 10, /* times as long as a recovery took, until the next */
    SMALL_REST_MAX_MS = 4000,
    SIZE_FIRST = 1024 * 1024, /* expected before any is known, bytes */
    MEAN_OF = 8,              /* the last states, about */
};

/* A recovery that is under way or waits. */
struct seal {
    struct states_task states;
    struct list link; /* in node->workers->seals, seals_waiting or seals_bulk */
    uint64_t epoch;
    bool is_in_window; /* counted in seal_bulk_count */
    bool is_stuck;     /* counted in seal_stuck_count */
    uint64_t added_ms;
    uint64_t began_ms;
    struct bytes id; /* after this structure */
};

void seals_init(struct node *node)
{
    list_init(&node->workers->seals);
    list_init(&node->workers->seals_waiting);
    list_init(&node->workers->seals_bulk);
    node->workers->seal_size = SIZE_FIRST;
}

static void free_all(struct list *seals)
{
    struct list *first;

    while ((first = list_take_first(seals)) != NULL) {
        mem_free(LIST_ENTRY(first, struct seal, link));
    }
}

void seals_close(struct node *node)
{
    free_all(&node->workers->seals);
    free_all(&node->workers->seals_waiting);
    free_all(&node->workers->seals_bulk);
}

/* Returns the sandbox, if it still needs this recovery. */
static struct sandbox *needs(const struct node *node, const struct seal *seal)
{
    struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, seal->id);
    const struct sandbox_local *local =
        sandbox == NULL ? NULL : (struct sandbox_local *)sandbox->user_data;

    return local != NULL && local->sealing_epoch == seal->epoch ? sandbox
                                                                : NULL;
}

static void forget(struct seal *seal, struct sandbox *sandbox)
{
    if (sandbox != NULL) {
        ((struct sandbox_local *)sandbox->user_data)->sealing_epoch = 0;
    }
    list_remove(&seal->link);
    mem_free(seal);
}

uint32_t seals_count_reached(const struct node *node,
                             const struct sandbox *sandbox)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < sandbox->replica_count; i++) {
        uint64_t id = sandbox->replicas[i];

        count += id == DATABASE_REPLICA ? postgres_is_available(node)
                                        : id == node->self->id ||
                                              (links_member(node, id) != NULL &&
                                               parts_are_hearing(node, id));
    }
    return count;
}

/* Gives the next recovery more time, if time was what this one lacked. One that
 * waits for lost replicas must not keep others from their turn for long. */
static void note_outcome(const struct node *node, const struct sandbox *sandbox,
                         int rv)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;

    if (rv != ERR_TIMEOUT ||
        2 * seals_count_reached(node, sandbox) <= sandbox->replica_count) {
        local->seal_timeouts = 0;
    } else if (local->seal_timeouts < DOUBLINGS_MAX) {
        local->seal_timeouts++;
    }
}

/* While a sandbox is slow to start, its order is repeated, each time with a
 * recovery. Those of a big state, or of many, would saturate the links. */
static void rest(const struct node *node, const struct seal *seal,
                 const struct sandbox *sandbox, size_t size)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;

    local->start_again_ms =
        node->now_ms +
        (size >= BIG_SIZE
             ? REST_FACTOR * (node->now_ms - seal->began_ms)
             : size_min(REST_FACTOR * (node->now_ms - seal->added_ms),
                        SMALL_REST_MAX_MS));
}

/* Returns whether the store lacks a state that it has acknowledged. A conflict
 * copy that is being restored takes the place of that state. */
static bool has_lost(struct node *node, const struct sandbox *sandbox,
                     const struct state_completion *done)
{
    if (done->rv == ERR_STORE) {
        return postgres_has_lost(node, sandbox->id);
    }
    return done->rv == 0 && !done->has_value && sandbox->has_state &&
           !sandbox->is_restoring;
}

/* `sandbox` is NULL if it doesn't need the result any more. */
static void finish(struct node *node, const struct seal *seal,
                   struct sandbox *sandbox, const struct state_completion *done)
{
    struct workers *workers = node->workers;

    ownership_recovered(node, seal->id, seal->epoch, done->user, done->rv);
    if (done->rv == 0) {
        workers->seal_size -= workers->seal_size / MEAN_OF;
        workers->seal_size += done->value.size / MEAN_OF;
        seal_window_note(&workers->seal_window, done->value.size, node->now_ms);
        recorder_sealed(node, seal->id, seal->epoch, done->found);
    }
    if (sandbox != NULL) {
        note_outcome(node, sandbox, done->rv);
        sandbox->has_shown_state = done->rv == 0 && done->has_value;
    }
    if (sandbox != NULL && sandbox->epoch == seal->epoch &&
        has_lost(node, sandbox, done)) {
        orders_recovered(node, sandbox,
                         &(struct state_completion){.rv = ERR_NOT_FOUND});
    } else if (done->rv == ERR_STORE) {
        /* The outage has its own line in the log; the order is repeated. */
    } else if (sandbox != NULL && done->rv != 0) {
        const struct trace_text trace =
            trace_id_text(ownership_trace(node, seal->id, seal->epoch));

        log_line(LOG_WARN, "recovery_failed", "epoch=%llu cause=%s trace_id=%s",
                 (unsigned long long)seal->epoch, err_atom(done->rv),
                 trace.text);
    } else if (sandbox != NULL && sandbox->epoch == seal->epoch &&
               !states_may_lack_write(sandbox, done)) {
        struct state_completion begun = *done;

        /* An owner begins with {Epoch, 0}, even if the seal wrote nothing. */
        if (done->has_value && done->version.epoch < seal->epoch) {
            begun.version = (struct state_version){.epoch = seal->epoch};
        }
        rest(node, seal, sandbox, done->value.size);
        orders_recovered(node, sandbox, &begun);
    }
}

static void count_end(struct workers *workers, const struct seal *seal)
{
    workers->seal_count--;
    workers->seal_bulk_count -= seal->is_in_window;
    workers->seal_stuck_count -= seal->is_stuck;
}

static void sealed(struct node *node, struct states_task *states,
                   const struct state_completion *done)
{
    struct seal *seal = LIST_ENTRY(states, struct seal, states);
    struct sandbox *sandbox = needs(node, seal);

    count_end(node->workers, seal);
    finish(node, seal, sandbox, done);
    forget(seal, sandbox);
}

void seals_finish(struct node *node, struct sandbox *sandbox,
                  const struct state_completion *done, uint64_t began_ms)
{
    const struct seal seal = {.epoch = sandbox->epoch,
                              .added_ms = began_ms,
                              .began_ms = began_ms,
                              .id = sandbox->id};

    finish(node, &seal, sandbox, done);
}

/* Returns whether the seal should try to write nothing. The replicas of a
 * sandbox that has slept nearly always agree. */
static bool may_keep(const struct node *node, const struct sandbox *sandbox)
{
    const struct sandbox_local *local =
        (const struct sandbox_local *)sandbox->user_data;

    return local->is_waking && sandbox->next == NULL &&
           seals_count_reached(node, sandbox) == sandbox->replica_count;
}

/* Recovers the newest acknowledged state, and has the replicas refuse older
 * epochs. sealed() continues. */
static int start(struct node *node, struct seal *seal,
                 const struct sandbox *sandbox)
{
    const struct sandbox_local *local =
        (const struct sandbox_local *)sandbox->user_data;
    uint64_t timeout_ms = (uint64_t)SEALS_TIMEOUT_MS << local->seal_timeouts;
    uint64_t limit_ms = (uint64_t)SEALS_LIMIT_MS << local->seal_timeouts;
    struct state_request request = {.type = STATE_SEAL,
                                    .epoch = sandbox->epoch,
                                    .may_keep = may_keep(node, sandbox),
                                    .deadline_ms = node->now_ms + timeout_ms,
                                    .limit_ms = node->now_ms + limit_ms,
                                    .user = (uint64_t)(uintptr_t)&seal->states};
    struct trace_context context;
    int rv;

    states_address(&request, sandbox->id, registry_replica_set_of(sandbox));
    list_remove(&seal->link);
    list_append(&node->workers->seals, &seal->link);
    seal->began_ms = node->now_ms;
    node->workers->seal_count++;
    node->workers->seal_bulk_count += seal->is_in_window;
    node->workers->seal_stuck_count += seal->is_stuck;
    if (ownership_start_context(node, sandbox, &context)) {
        replicas_watch(node, request.user);
    }
    rv = states_start(node, &request);
    if (rv != 0) {
        replicas_forget(node, request.user);
        count_end(node->workers, seal);
    }
    return rv;
}

void seals_add(struct node *node, const struct sandbox *sandbox)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;
    struct seal *seal = mem_alloc(sizeof(*seal) + sandbox->id.size);

    if (seal == NULL) {
        return; /* the order is repeated */
    }
    memcpy(seal + 1, sandbox->id.data, sandbox->id.size);
    seal->id = bytes_of(seal + 1, sandbox->id.size);
    seal->epoch = sandbox->epoch;
    seal->states.done = sealed;
    seal->added_ms = node->now_ms;
    local->sealing_epoch = sandbox->epoch;
    list_append(local->is_waking || !list_is_empty(&local->waiters)
                    ? &node->workers->seals_waiting
                    : &node->workers->seals_bulk,
                &seal->link);
}

bool seals_have_room(const struct node *node)
{
    const struct workers *workers = node->workers;

    return (workers->seal_count < SEALS_MIN ||
            workers->seal_count * workers->seal_size < SEALS_BYTES) &&
           workers->seal_count - workers->seal_stuck_count <
               seal_window_size(&workers->seal_window, node->now_ms);
}

static void start_first(struct node *node, struct list *waiting, bool is_bulk)
{
    struct seal *seal = LIST_ENTRY(waiting->next, struct seal, link);
    struct sandbox *sandbox = needs(node, seal);

    if (sandbox == NULL || sandbox->epoch != seal->epoch ||
        sandbox->status == SANDBOX_RUNNING) {
        forget(seal, sandbox);
        return;
    }
    /* A recovery that waits for lost replicas loads nobody. */
    seal->is_stuck =
        2 * seals_count_reached(node, sandbox) <= sandbox->replica_count;
    seal->is_in_window = is_bulk && !seal->is_stuck;
    if (start(node, seal, sandbox) != 0) {
        forget(seal, sandbox);
    }
}

void seals_turn(struct node *node)
{
    struct workers *workers = node->workers;
    uint64_t window;

    while (!list_is_empty(&workers->seals_waiting) && seals_have_room(node)) {
        start_first(node, &workers->seals_waiting, false);
    }
    if (list_is_empty(&workers->seals_bulk)) {
        return;
    }
    window = replica_sets_depend_on_leavers(node) ? SEALS_BULK_LEAVING_MAX
                                                  : SEALS_BULK_MAX;
    while (!list_is_empty(&workers->seals_bulk) && seals_have_room(node) &&
           workers->seal_bulk_count < window) {
        start_first(node, &workers->seals_bulk, true);
    }
}
