/* SPDX-License-Identifier: Apache-2.0
 * Seals the state of a lock: a majority of its replicas promises to refuse
 * earlier epochs, and reports the newest state (state/coordinator.h). This is
 * the fence against former holders.
 *
 * The seal always writes. An id without a lock may be read at any time, and a
 * seal with `may_keep` would leave promises above the stored version. */
#include "base/err.h"
#include "base/mem.h"
#include "node/journal/recorder.h"
#include "node/locks/internal.h"
#include "node/postgres/postgres.h"
#include "registry/tables.h"

/* As for sandboxes (node/workers/seals.c). Both times double after a timeout.
 */
enum { SLOW_MS = 120000, DOUBLINGS_MAX = 4 };

struct seal {
    struct states_task task;
    struct list link; /* in locks->seals */
    sealing_done_fn *done;
    uint64_t user;
    uint64_t epoch;
    bool expects_state; /* the log knew of a state when the seal began */
    struct bytes id;    /* after this structure */
};

/* Returns whether the store lacks a state that it has acknowledged. A seal
 * that is repeated may miss a first write that its holder sends meanwhile. */
static bool is_lost(const struct node *node, const struct seal *seal,
                    const struct sandbox *sandbox,
                    const struct state_completion *done)
{
    if (done->rv == ERR_STORE) {
        return postgres_has_lost(node, sandbox->id);
    }
    return done->rv == 0 && !done->has_value && seal->expects_state &&
           sandbox->has_state && !sandbox->is_restoring;
}

/* If this command gets lost, the seal before the expiry finds the loss again.
 */
static void record_loss(struct node *node, const struct sandbox *sandbox)
{
    const struct command command = {.type = COMMAND_UNLOCK,
                                    .id = sandbox->id,
                                    .epoch = sandbox->epoch,
                                    .lock.is_lost = 1};

    consensus_submit(node, &command);
}

/* A seal that waits for lost replicas gets no more time, since it keeps others
 * from their turn. */
static void note_end(const struct node *node, struct lock *lock, int rv)
{
    struct state_request replicas = {0};

    lock->is_sealing = false;
    states_address(&replicas, lock->sandbox->id,
                   registry_replica_set_of(lock->sandbox));
    if (rv != ERR_TIMEOUT || !states_are_reachable(node, &replicas)) {
        lock->seal_timeouts = 0;
    } else if (lock->seal_timeouts < DOUBLINGS_MAX) {
        lock->seal_timeouts++;
    }
}

static void sealed(struct node *node, struct states_task *task,
                   const struct state_completion *done)
{
    struct seal *seal = LIST_ENTRY(task, struct seal, task);
    struct lock *lock =
        registry_lock_at(&node->machine.registry, seal->id, seal->epoch);
    struct state_completion result = *done;

    if (done->rv == 0) {
        recorder_sealed(node, seal->id, seal->epoch, done->found);
    }
    if (lock != NULL) {
        note_end(node, lock, done->rv);
    }
    if (lock == NULL) {
        result.rv = ERR_STALE_EPOCH;
    } else if (is_lost(node, seal, lock->sandbox, done)) {
        result.rv = ERR_STATE_LOST;
        record_loss(node, lock->sandbox);
    } else if (done->rv == 0) {
        lock->is_sealed = true;
        if (done->value.size > 0) {
            states_note_lock_saved(node, lock->sandbox);
        }
    }
    list_remove(&seal->link);
    seal->done(node, seal->user, lock, &result);
    mem_free(seal);
}

int sealing_start(struct node *node, struct lock *lock, uint64_t deadline_ms,
                  sealing_done_fn *done, uint64_t user)
{
    const struct sandbox *sandbox = lock->sandbox;
    struct seal *seal = mem_alloc(sizeof(*seal) + sandbox->id.size);
    struct state_request request = {
        .type = STATE_SEAL,
        .epoch = sandbox->epoch,
        .deadline_ms = deadline_ms,
        .limit_ms = deadline_ms + ((uint64_t)SLOW_MS << lock->seal_timeouts)};
    uint8_t *room;
    int rv;

    if (seal == NULL) {
        return ERR_NOMEM;
    }
    room = (uint8_t *)(seal + 1);
    *seal = (struct seal){.task.done = sealed,
                          .done = done,
                          .user = user,
                          .epoch = sandbox->epoch,
                          .expects_state =
                              sandbox->has_state && !sandbox->is_restoring,
                          .id = bytes_copy_to(&room, sandbox->id)};
    list_append(&node->locks->seals, &seal->link);
    request.user = (uint64_t)(uintptr_t)&seal->task;
    states_address(&request, sandbox->id, registry_replica_set_of(sandbox));
    lock->is_sealing = true;
    rv = states_start(node, &request);
    if (rv != 0) {
        lock->is_sealing = false;
        list_remove(&seal->link);
        mem_free(seal);
    }
    return rv;
}

void sealing_start_for(struct node *node, struct request *request,
                       struct lock *lock, sealing_done_fn *done)
{
    int rv;

    request_phase(node, request, PHASE_REPLICAS);
    rv =
        sealing_start(node, lock, request->deadline.key, done, request->number);
    if (rv != 0) {
        sealing_fail(node, request, rv);
    }
}

/* If the lock has ended, an earlier attempt of this call may have written. */
void sealing_fail(struct node *node, struct request *request, int rv)
{
    request_fail(node, request,
                 rv == ERR_STALE_EPOCH || rv == ERR_NOT_FOUND ? ERR_TIMEOUT
                                                              : rv);
}

void sealing_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->locks->seals)) != NULL) {
        mem_free(LIST_ENTRY(first, struct seal, link));
    }
}
