/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shared/locals.h"

#include "api/results.h"
#include "base/mem.h"
#include "node/shared/node.h"

struct sandbox_local *sandbox_local(struct sandbox *sandbox)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;

    if (local == NULL) {
        local = mem_alloc(sizeof(*local));
        if (local != NULL) {
            local->sandbox = sandbox;
            list_init(&local->waiters);
            list_init(&local->order_link);
            list_init(&local->pace_link);
            sandbox->user_data = local;
        }
    }
    return local;
}

void sandbox_local_free(struct sandbox *sandbox)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;

    if (local != NULL) {
        missing_code_forget(&local->refused);
        missing_code_forget(&local->tried);
        mem_free(local);
        sandbox->user_data = NULL;
    }
}

void sandbox_locals_free(struct node *node)
{
    struct sandbox *sandbox;
    size_t position = 0;

    while ((sandbox = map_next(&node->machine.registry.sandboxes, &position)) !=
           NULL) {
        sandbox_local_free(sandbox);
    }
}

void worker_locals_init(struct node *node)
{
    map_init(&node->worker_locals, REGISTRY_WORKERS_MAX, rng_next(&node->rng));
}

struct worker_local *worker_local(struct node *node, struct worker *worker)
{
    struct worker_local *local = (struct worker_local *)worker->user_data;

    if (local != NULL) {
        return local;
    }
    local = map_get(&node->worker_locals, worker->name);
    if (local == NULL) {
        local = mem_alloc(sizeof(*local) + worker->name.size);
        if (local == NULL) {
            return NULL;
        }
        memcpy(local + 1, worker->name.data, worker->name.size);
        local->name = bytes_of(local + 1, worker->name.size);
        local->renewed_ms = node->now_ms;
        local->load_ms = node->now_ms;
        if (map_put(&node->worker_locals, local->name, local) != 0) {
            mem_free(local);
            return NULL;
        }
    }
    worker->user_data = local;
    return local;
}

uint64_t worker_load_age(const struct node *node, const struct worker *worker)
{
    const struct worker_local *local =
        (const struct worker_local *)worker->user_data;

    return local != NULL && node->now_ms > local->load_ms
               ? node->now_ms - local->load_ms
               : 0;
}

uint64_t worker_silence(const struct node *node, const struct worker *worker)
{
    const struct worker_local *local =
        worker == NULL ? NULL : (const struct worker_local *)worker->user_data;

    return local == NULL || worker->lease == 0
               ? RESULTS_NEVER_HEARD
               : node->now_ms - local->renewed_ms;
}

void worker_locals_close(struct node *node)
{
    struct worker_local *local;
    size_t position = 0;

    while ((local = map_next(&node->worker_locals, &position)) != NULL) {
        mem_free(local);
    }
    map_close(&node->worker_locals);
}
