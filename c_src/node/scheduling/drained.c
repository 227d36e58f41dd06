/* SPDX-License-Identifier: Apache-2.0
 * Remembers the sandboxes that have left a draining worker until they run
 * again, for the option `await_starts`. Every member does, so that a new leader
 * and a repeated drain know them too. */
#include "base/mem.h"
#include "etf/build.h"
#include "node/scheduling/internal.h"
#include "registry/id_buf.h"

struct drained {
    struct id_buf id;
    uint64_t worker; /* members_id_of() its name */
    uint64_t left_ms;
};

void drained_open(struct node *node)
{
    map_init(&node->scheduling->drained, REGISTRY_SANDBOXES_MAX,
             rng_next(&node->rng));
}

void drained_close(struct node *node)
{
    struct drained *record;
    size_t position = 0;

    while ((record = map_next(&node->scheduling->drained, &position)) != NULL) {
        mem_free(record);
    }
    map_close(&node->scheduling->drained);
}

static void add(struct node *node, struct bytes id, const struct worker *worker)
{
    struct map *all = &node->scheduling->drained;
    struct drained *record = mem_alloc(sizeof(*record));

    if (record == NULL) {
        return;
    }
    id_buf_set(&record->id, id);
    record->worker = members_id_of(worker->name);
    record->left_ms = node->now_ms;
    mem_free(map_remove(all, id));
    if (map_put(all, id_buf_bytes(&record->id), record) != 0) {
        mem_free(record);
    }
}

void drained_event(struct node *node, const struct command_event *event)
{
    struct map *all = &node->scheduling->drained;

    if (event->type == EVENT_STARTED || event->type == EVENT_REMOVED) {
        if (all->count > 0) {
            mem_free(map_remove(all, event->sandbox->id));
        }
    } else if (event->type == EVENT_UNPLACED && event->worker != NULL &&
               event->worker->standing == WORKER_DRAINING &&
               event->sandbox->status != SANDBOX_SLEEPING) {
        add(node, event->sandbox->id, event->worker);
    }
}

/* Returns the sandbox if it came from this worker and has yet to start. A
 * snapshot may have replaced the event of its start. */
static const struct sandbox *
pending(const struct node *node, const struct drained *record, uint64_t worker)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, id_buf_bytes(&record->id));

    if (record->worker != worker || sandbox == NULL) {
        return NULL;
    }
    return sandbox->status == SANDBOX_STARTING ||
                   sandbox->status == SANDBOX_UNPLACED ||
                   sandbox->status == SANDBOX_FAILED
               ? sandbox
               : NULL;
}

enum drained_status drained_status(const struct node *node, struct bytes worker,
                                   uint64_t wait_ms)
{
    enum drained_status status = DRAINED_RUNNING;
    uint64_t from = members_id_of(worker);
    const struct drained *record;
    size_t position = 0;

    while ((record = map_next(&node->scheduling->drained, &position)) != NULL) {
        const struct sandbox *sandbox = pending(node, record, from);

        if (sandbox == NULL) {
            continue;
        }
        if (sandbox->status != SANDBOX_FAILED &&
            sandbox->failures < COMMAND_START_FAILURES_MAX &&
            node->now_ms - record->left_ms < wait_ms) {
            return DRAINED_STARTING;
        }
        status = DRAINED_FAILING;
    }
    return status;
}

void drained_put(const struct node *node, struct bytes worker, uint32_t max,
                 struct buf *result)
{
    struct term_list list = term_list_begin(result);
    uint64_t from = members_id_of(worker);
    const struct drained *record;
    size_t position = 0;

    while (list.count < max &&
           (record = map_next(&node->scheduling->drained, &position)) != NULL) {
        const struct sandbox *sandbox = pending(node, record, from);

        if (sandbox != NULL && sandbox->reason.size > 0) {
            TERM_PUT_TUPLE(term_list_add(&list), OF_BINARY(sandbox->id),
                           OF_RAW(sandbox->reason));
        } else if (sandbox != NULL) {
            TERM_PUT_TUPLE(term_list_add(&list), OF_BINARY(sandbox->id),
                           OF_ATOM("undefined"));
        }
    }
    term_list_end(&list);
}
