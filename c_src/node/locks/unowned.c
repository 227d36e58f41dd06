/* SPDX-License-Identifier: Apache-2.0
 * replicate_state(Id, State), for ids that nobody owns. The leader takes a
 * short lock for each write, so the log orders the writers:
 *
 *   LOCK ──> seal ──> write {Epoch, 1} ──> UNLOCK ──> answer
 *
 * Other writers wait in waiting.c meanwhile. The lock promises no time to
 * anybody: if it ends too early, the next seal fences this write. */
#include "api/results.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/journal/recorder.h"
#include "node/locks/internal.h"
#include "registry/tables.h"

static struct lock *lock_of(const struct node *node,
                            const struct request *request)
{
    return registry_lock_at(&node->machine.registry, request->api.id,
                            request->epoch);
}

/* However the call ends, the next writer needn't wait for the deadline. */
static void give_up(struct node *node, struct request *request)
{
    struct lock *lock = node->is_stopping ? NULL : lock_of(node, request);

    if (lock != NULL) {
        lock_deadlines_give_up(&node->machine.registry, lock);
    }
}

static void answer(struct node *node, struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    results_put_replicated(result_begin(node), request->epoch, 1,
                           sandbox == NULL ? 0 : sandbox->replica_count);
    request_finish(node, request);
}

/* The state is stored, and the lock expires if UNLOCK gets lost. So the write
 * has succeeded, whatever becomes of that command. */
static void unlocked(struct node *node, void *arg,
                     const struct command_result *result)
{
    uint64_t *number = (uint64_t *)arg;
    struct request *request =
        node->is_stopping ? NULL : requests_find(node, *number);

    (void)result;
    mem_free(number);
    if (request != NULL) {
        answer(node, request);
    }
}

static void written(struct node *node, struct request *request,
                    const struct state_completion *done)
{
    const struct command command = {
        .type = COMMAND_UNLOCK, .id = request->api.id, .epoch = request->epoch};
    uint64_t *number;

    if (done->rv != 0) {
        sealing_fail(node, request, done->rv);
        return;
    }
    recorder_acknowledged(node, request->api.id, done->version);
    request_phase(node, request, PHASE_COMMIT);
    number = mem_alloc(sizeof(*number));
    if (number != NULL) {
        *number = request->number;
    }
    if (number == NULL ||
        consensus_propose(node, &command, unlocked, number) != 0) {
        mem_free(number);
        answer(node, request);
    }
}

static void write_state(struct node *node, struct request *request)
{
    const struct lock *lock = lock_of(node, request);
    struct state_request write = {.type = STATE_WRITE,
                                  .epoch = request->epoch,
                                  .seq = 1,
                                  .is_plain = true,
                                  .value = request->api.state,
                                  .blob = request->blob,
                                  .has_crc = request->has_crc,
                                  .crc = request->crc,
                                  .deadline_ms = request->deadline.key,
                                  .user = request->number};
    int rv = ERR_STALE_EPOCH;

    if (lock != NULL) {
        request->writes_state = true;
        states_address(&write, request->api.id,
                       registry_replica_set_of(lock->sandbox));
        rv = states_start(node, &write);
    }
    if (rv != 0) {
        sealing_fail(node, request, rv);
    }
}

void unowned_turn(struct node *node)
{
    struct list *all = &node->locks->sealed;

    while (!list_is_empty(all)) {
        struct request *request = LIST_ENTRY(all->next, struct request, queue);

        if (states_pause_delays(node, request)) {
            return;
        }
        list_remove(&request->queue);
        write_state(node, request);
    }
}

static void sealed(struct node *node, uint64_t number, struct lock *lock,
                   const struct state_completion *done)
{
    struct request *request = requests_find(node, number);

    (void)lock;
    if (request != NULL && done->rv != 0) {
        sealing_fail(node, request, done->rv);
    } else if (request != NULL) {
        (void)states_pause_delays(node, request); /* it may have little time */
        list_append(&node->locks->sealed, &request->queue);
    }
}

static void locked(struct node *node, struct request *request,
                   const struct command_result *result)
{
    struct lock *lock = taking_result(node, request, result);

    if (lock != NULL) {
        lock_deadlines_keep(lock, request->deadline.key);
        request->forget = give_up;
        sealing_start_for(node, request, lock, sealed);
    }
}

const struct handler unowned_handlers[] = {
    {.type = API_REPLICATE_UNOWNED,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_LOCK,
     .lead = taking_lead,
     .at_read = taking_at_read,
     .applied = locked,
     .stored = written},
    {0},
};
