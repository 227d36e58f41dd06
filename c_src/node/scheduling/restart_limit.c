/* SPDX-License-Identifier: Apache-2.0
 * Limits how many sandboxes of lost workers are started at once. Agents and the
 * log work in the order of arrival, so a new request waits for all earlier
 * requests. Ten thousand restarts at once would delay it for seconds.
 *
 * Restarts come in batches: the next one begins when most of the last one have
 * started. One by one they would need several times as much CPU time, since
 * each would have its own log entries, fsyncs and messages.
 *
 * A batch has 128 sandboxes for each worker. While clients create sandboxes,
 * its size follows the time that these need (placement/restart_window.h), but
 * is at least 8 for each worker, or 5/8 of the creations in progress if that is
 * more. The total limit is IN_ALL_MAX.
 *
 * While creations follow each other closely, even small batches without a pause
 * take all CPU time that is left, and each step of a creation waits for a CPU.
 * Then a batch begins every PERIOD_MS, and has at least PACED for each worker.
 * The agents spread it over that time (quorate_restarts.erl).
 *
 * Only recent starts count (YOUNG_MS). A slower start is blocked on its own
 * work, and delays no others. Creations whose worker was lost are not limited,
 * because their callers wait. */
#include "base/ensure.h"
#include "node/scheduling/internal.h"

enum {
    YOUNG_MS = 200,      /* how long a start counts */
    CREATING_MS = 1000,  /* after a creation, more are expected */
    SLOW_MS = 10000,     /* how long a creation counts */
    BESIDE_MS = 1000,    /* after a restart, creations may be slower */
    BESIDE_CREATING = 8, /* restarts per worker during creations, at least */
    CLOSELY_MS = 50,     /* between creations */
    PERIOD_MS = 15,
    PACED = 14,        /* restarts per worker and period, at least */
    PACED_BATCHES = 4, /* under way at a time */
    ALONE = 128,       /* restarts per worker otherwise */
    IN_ALL_MAX = 1024,
    LEFT_PART = 4, /* of a batch, that may be under way when the next begins */
};

void restart_limit_init(struct node *node)
{
    list_init(&node->scheduling->restarts.fresh);
    list_init(&node->scheduling->restarts.moved);
    list_init(&node->scheduling->restarts.waited);
}

static void leave(struct node *node, struct sandbox_local *local)
{
    uint32_t *count = local->restart_ring == RESTART_MOVED
                          ? &node->scheduling->restarts.moved_count
                          : &node->scheduling->restarts.fresh_count;

    if (list_is_empty(&local->pace_link)) {
        return;
    }
    list_remove(&local->pace_link);
    if (local->restart_ring != RESTART_WAITED) {
        ensure(*count > 0);
        *count -= 1;
    }
}

void restart_limit_leave(struct node *node, struct sandbox_local *local)
{
    leave(node, local);
}

static void leave_until(struct node *node, struct list *ring, uint64_t from_ms)
{
    while (!list_is_empty(ring)) {
        struct sandbox_local *local =
            LIST_ENTRY(ring->next, struct sandbox_local, pace_link);

        if (local->paced_ms > from_ms) {
            return; /* the oldest are first */
        }
        leave(node, local);
    }
}

void restart_limit_leave_all(struct node *node)
{
    leave_until(node, &node->scheduling->restarts.fresh, UINT64_MAX);
    leave_until(node, &node->scheduling->restarts.moved, UINT64_MAX);
    leave_until(node, &node->scheduling->restarts.waited, UINT64_MAX);
}

static void join(struct node *node, struct sandbox *sandbox)
{
    struct sandbox_local *local = sandbox_local(sandbox);
    struct restart_limit *restarts = &node->scheduling->restarts;

    if (local == NULL) {
        return; /* then it isn't counted */
    }
    leave(node, local);
    local->paced_ms = node->now_ms;
    if (sandbox->created_epoch != sandbox->epoch) {
        local->restart_ring = RESTART_MOVED;
        restarts->moved_count++;
        restarts->moved_ms = node->now_ms;
        list_append(&restarts->moved, &local->pace_link);
    } else {
        local->restart_ring = RESTART_FRESH;
        restarts->fresh_count++;
        restarts->created_ms = node->now_ms;
        list_append(&restarts->fresh, &local->pace_link);
    }
}

void restart_limit_await(struct node *node, struct sandbox_local *local)
{
    if (local->sandbox->status == SANDBOX_UNPLACED &&
        list_is_empty(&local->pace_link) && !list_is_empty(&local->waiters)) {
        local->restart_ring = RESTART_WAITED;
        local->paced_ms = node->now_ms;
        list_append(&node->scheduling->restarts.waited, &local->pace_link);
    }
}

static uint64_t before(const struct node *node, uint64_t ms)
{
    return node->now_ms > ms ? node->now_ms - ms : 0;
}

/* Notes the time that a new sandbox has needed. */
static void note_creation(struct node *node, const struct sandbox_local *local)
{
    struct restart_limit *restarts = &node->scheduling->restarts;

    if (local->restart_ring == RESTART_FRESH &&
        !list_is_empty(&local->pace_link)) {
        restart_window_created(&restarts->window,
                               node->now_ms - local->paced_ms,
                               restarts->moved_ms > before(node, BESIDE_MS));
    }
}

void restart_limit_event(struct node *node, const struct command_event *event)
{
    struct sandbox *sandbox = event->sandbox;

    if (sandbox == NULL) {
        return;
    }
    if (event->type == EVENT_CLAIMED) {
        if (consensus_is_leader(node)) {
            join(node, sandbox);
        }
    } else if (sandbox->user_data != NULL) {
        struct sandbox_local *local =
            (struct sandbox_local *)sandbox->user_data;

        if (event->type == EVENT_STARTED) {
            note_creation(node, local);
        }
        leave(node, local);
        restart_limit_await(node, local);
    }
}

static uint32_t ready_workers(const struct node *node)
{
    const struct map *workers = &node->machine.registry.workers;
    const struct worker *worker;
    size_t position = 0;
    uint32_t count = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        count += worker->lease != 0;
    }
    return count;
}

static uint32_t at_most(uint32_t count, uint32_t limit)
{
    return count < limit ? count : limit;
}

static uint32_t at_least(uint32_t count, uint32_t limit)
{
    return count > limit ? count : limit;
}

/* Returns the size of the batch that is due. A slightly late batch doesn't
 * shift the later periods. */
static uint32_t paced_batch(struct node *node, uint32_t under_way,
                            uint32_t least, uint32_t most)
{
    struct restart_limit *restarts = &node->scheduling->restarts;
    uint32_t size = restart_window_size(&restarts->window, least, most);

    if (node->now_ms < restarts->batch_ms ||
        under_way + size > at_most(PACED_BATCHES * size, IN_ALL_MAX)) {
        return 0;
    }
    if (restarts->batch_ms < before(node, PERIOD_MS / 2)) {
        restarts->batch_ms = node->now_ms;
    }
    restarts->batch_ms += PERIOD_MS;
    return at_most(restart_window_next(&restarts->window, least, most),
                   IN_ALL_MAX - under_way);
}

uint32_t restart_limit_budget(struct node *node)
{
    struct restart_limit *restarts = &node->scheduling->restarts;
    bool is_paced = restarts->created_ms > before(node, CLOSELY_MS);
    uint32_t workers = ready_workers(node);
    uint32_t most = at_most(workers * ALONE, IN_ALL_MAX);
    uint32_t least = workers * (is_paced ? PACED : BESIDE_CREATING);
    uint32_t under_way;

    leave_until(node, &restarts->fresh, before(node, SLOW_MS));
    leave_until(node, &restarts->moved, before(node, YOUNG_MS));
    under_way = node->scheduling->places_in_flight + restarts->moved_count;
    if (restarts->fresh_count == 0 &&
        restarts->created_ms <= before(node, CREATING_MS)) {
        return under_way <= most / LEFT_PART ? most - under_way : 0;
    }
    least = at_most(at_least(least, restarts->fresh_count * 5 / 8), IN_ALL_MAX);
    most = at_least(most, least);
    if (is_paced) {
        return paced_batch(node, under_way, least, most);
    }
    if (under_way >
        restart_window_size(&restarts->window, least, most) / LEFT_PART) {
        return 0;
    }
    return restart_window_next(&restarts->window, least, most) - under_way;
}

uint64_t restart_limit_deadline_ms(const struct node *node)
{
    uint64_t batch_ms = node->scheduling->restarts.batch_ms;

    return node->machine.registry.unplaced_count > 0 && batch_ms > node->now_ms
               ? batch_ms
               : UINT64_MAX;
}
