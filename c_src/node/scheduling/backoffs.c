/* SPDX-License-Identifier: Apache-2.0
 * Ends the backoffs after failed starts when a worker with other code attaches,
 * since that may be the fix. Until it runs, a sandbox remembers the workers and
 * the codes that it has tried, so each code ends its backoff only once. The
 * scheduler then places it at the pace of all restarts.
 *
 * A worker has to read its modules to name its code, so it is asked only while
 * some backoff is long (node/workers/codes.c). */
#include "base/numbers.h"
#include "node/scheduling/internal.h"

enum {
    LONG_MS = 1000,
    ASK_AGAIN_MS = 5000,
    OTHERS_MS = 2000, /* for their answers */
};

/* Codes share a list with the ids of leases, which lack this bit. */
#define CODE_BIT (UINT64_C(1) << 63)

static bool has_tried(const struct sandbox_local *local, uint64_t what)
{
    return missing_code_refused(&local->tried, what);
}

/* Without memory, it only makes an attempt too many. */
static void note_tried(struct sandbox_local *local, uint64_t what)
{
    bool is_noted = missing_code_refuse(&local->tried, what);

    (void)is_noted;
}

bool backoffs_note_failure(struct sandbox_local *local,
                           const struct worker *worker)
{
    const struct worker_local *owner = worker->user_data;
    bool is_first = !has_tried(local, selector_lease_id(worker));

    local->hopeful_lease = 0;
    note_tried(local, selector_lease_id(worker));
    if (owner != NULL && owner->code_lease == worker->lease) {
        note_tried(local, owner->code | CODE_BIT);
    }
    return is_first;
}

void backoffs_begin(const struct node *node, struct sandbox_local *local,
                    uint64_t ms)
{
    local->place_after_ms = node->now_ms + ms;
    node->scheduling->backoffs_end_ms =
        u64_max(node->scheduling->backoffs_end_ms, local->place_after_ms);
}

static bool is_open(const struct worker *worker)
{
    return worker->lease != 0 && worker->serves == SERVES_ALL &&
           worker->standing == WORKER_OPEN;
}

struct worker *backoffs_untried(const struct node *node,
                                const struct sandbox_local *local,
                                uint64_t lease)
{
    const struct map *workers = &node->machine.registry.workers;
    struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        if (is_open(worker) &&
            (lease == 0 || selector_lease_id(worker) == lease) &&
            !has_tried(local, selector_lease_id(worker))) {
            break;
        }
    }
    return worker;
}

bool backoffs_ask_for_code(struct node *node, struct worker *worker)
{
    struct worker_local *local = worker_local(node, worker);

    if (local == NULL || !is_open(worker) ||
        local->code_lease == worker->lease ||
        (local->code_asked_lease == worker->lease &&
         node->now_ms < local->code_asked_ms + ASK_AGAIN_MS)) {
        return false;
    }
    local->code_asked_lease = worker->lease;
    local->code_asked_ms = node->now_ms;
    return true;
}

bool backoffs_are_long(const struct node *node)
{
    return node->machine.registry.unplaced_count > 0 &&
           node->scheduling->backoffs_end_ms > node->now_ms + LONG_MS;
}

/* Returns whether this has ended a backoff. */
static bool offer_code(const struct node *node, struct sandbox_local *local,
                       const struct worker *worker, uint64_t code)
{
    if (local->tried.count == 0 || has_tried(local, code | CODE_BIT)) {
        return false;
    }
    note_tried(local, code | CODE_BIT);
    if (has_tried(local, selector_lease_id(worker))) {
        return false;
    }
    local->hopeful_lease = selector_lease_id(worker);
    local->place_after_ms = u64_min(local->place_after_ms, node->now_ms);
    return true;
}

/* Offers the code to the sandboxes that have tried this worker, or to all. */
static void offer_to_unplaced(const struct node *node,
                              const struct worker *worker, bool is_for_all)
{
    const struct registry *registry = &node->machine.registry;
    const struct worker_local *own = worker->user_data;
    uint32_t ended = 0;

    for (size_t i = 0; i <= REGISTRY_PRIORITY_MAX; i++) {
        LIST_FOREACH (item, &registry->unplaced[i]) {
            struct sandbox_local *local =
                LIST_ENTRY(item, struct sandbox, worker_link)->user_data;

            if (local != NULL &&
                (is_for_all || has_tried(local, selector_lease_id(worker)))) {
                ended += offer_code(node, local, worker, own->code);
            }
        }
    }
    if (ended > 0) {
        log_line(LOG_INFO, "backoffs_ended", "worker=%.*s sandboxes=%u",
                 (int)worker->name.size, (const char *)worker->name.data,
                 (unsigned)ended);
    }
}

void backoffs_take_code(struct node *node, struct bytes name, uint64_t code)
{
    struct worker *worker = registry_worker(&node->machine.registry, name);
    struct worker_local *local = worker == NULL ? NULL : worker->user_data;

    if (local == NULL || local->code_asked_lease != worker->lease) {
        return;
    }
    local->code = code;
    local->code_lease = worker->lease;
    local->code_offer_ms = node->now_ms + OTHERS_MS;
    offer_to_unplaced(node, worker, false);
}

static bool are_codes_known(const struct map *workers)
{
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        const struct worker_local *local = worker->user_data;

        if (is_open(worker) && local != NULL &&
            local->code_lease != worker->lease) {
            return false;
        }
    }
    return true;
}

/* Until the other workers have answered, a code may be one that has failed. */
void backoffs_offer_codes(const struct node *node)
{
    const struct map *workers = &node->machine.registry.workers;
    bool are_known = are_codes_known(workers);
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        struct worker_local *local = worker->user_data;

        if (local != NULL && local->code_lease == worker->lease &&
            local->code_offer_ms != 0 &&
            (are_known || node->now_ms >= local->code_offer_ms)) {
            local->code_offer_ms = 0;
            offer_to_unplaced(node, worker, true);
        }
    }
}
