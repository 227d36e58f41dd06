/* SPDX-License-Identifier: Apache-2.0
 * The calls of acquire_lock that wait for their turn, on the leader
 * (test/sim/models/locks.py). Each id with waiters has a queue, in the order of
 * their arrival. Only the first waiter is woken when the lock ends.
 *
 * A waiter keeps its place while it takes the lock, or reads the log or the
 * entries for that. It leaves when it has the lock, when its `wait` is over, or
 * when its request ends. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/build.h"
#include "node/locks/internal.h"

struct queue {
    struct list waiters; /* never empty */
    uint32_t waiter_count;
    struct bytes id; /* after this structure */
};

struct waiter {
    struct list link;       /* in queue->waiters */
    struct heap_node until; /* in locks->wait_ends */
    struct queue *queue;
    struct request *request;
    bool is_asleep; /* nothing else continues its request */
};

void queues_open(struct node *node)
{
    map_init(&node->locks->queues, node->settings->requests_max,
             rng_next(&node->rng));
    heap_init(&node->locks->wait_ends, node->settings->requests_max);
}

static struct waiter *first_of(const struct queue *queue)
{
    return LIST_ENTRY(queue->waiters.next, struct waiter, link);
}

uint32_t queues_count(const struct node *node, struct bytes id)
{
    const struct queue *queue = map_get(&node->locks->queues, id);

    return queue != NULL ? queue->waiter_count : 0;
}

void queues_put(const struct node *node, size_t count_max, struct buf *out)
{
    const struct queue *queue;
    size_t position = 0;

    for (size_t i = 0; i < count_max && (queue = map_next(&node->locks->queues,
                                                          &position)) != NULL;
         i++) {
        TERM_PUT_TUPLE(term_cons(out), OF_BINARY(queue->id),
                       OF_U64(queue->waiter_count));
    }
    etf_put_nil(out);
}

/* --- Times ---------------------------------------------------------------- */

/* A forwarded call brings the time that is left of its timeout. So counting
 * back from the deadline includes the time at other members. */
static uint64_t until_ms(const struct request *request)
{
    return u64_minus(request->deadline.key + request->api.wait_ms,
                     request->api.timeout_ms);
}

bool queues_may_wait(const struct node *node, const struct request *request)
{
    return request->waiter != NULL ||
           (request->api.wait_ms > 0 && node->now_ms < until_ms(request));
}

uint32_t queues_waited_ms(const struct request *request)
{
    enum { ROUNDING_MS = 2 }; /* of the clocks of two members */

    if (request->api.wait_ms == 0) {
        return 0;
    }
    return (uint32_t)lock_deadlines_at_least_ms(
        u64_minus(loop_clock_ms() + request->api.timeout_ms,
                  request->deadline.key + ROUNDING_MS));
}

/* --- Leaving -------------------------------------------------------------- */

static void wake(struct node *node, struct waiter *waiter)
{
    if (waiter->is_asleep) {
        waiter->is_asleep = false;
        waiting_resume(node, waiter->request);
    }
}

static void free_waiter(struct locks *locks, struct waiter *waiter)
{
    struct queue *queue = waiter->queue;

    waiter->request->waiter = NULL;
    waiter->request->forget = NULL;
    list_remove(&waiter->link);
    queue->waiter_count--;
    heap_remove(&locks->wait_ends, &waiter->until);
    mem_free(waiter);
    if (list_is_empty(&queue->waiters)) {
        ensure(map_remove(&locks->queues, queue->id) == queue);
        mem_free(queue);
    }
}

void queues_leave(struct node *node, struct request *request)
{
    struct waiter *waiter = request->waiter;
    bool was_first;

    if (waiter == NULL) {
        return;
    }
    was_first = waiter == first_of(waiter->queue);
    free_waiter(node->locks, waiter);
    if (was_first) {
        waiting_wake(node, request->api.id);
    }
}

/* The request ends while it waits: it was cancelled, or its time is over. */
static void give_up(struct node *node, struct request *request)
{
    contention_gave_up(node, request);
    queues_leave(node, request);
}

void queues_wake_first(struct node *node, struct bytes id)
{
    const struct queue *queue = map_get(&node->locks->queues, id);

    if (queue != NULL) {
        wake(node, first_of(queue));
    }
}

/* A call whose `wait` is over continues like a call without that option. */
void queues_tick(struct node *node)
{
    struct heap_node *first;

    while ((first = heap_first(&node->locks->wait_ends)) != NULL &&
           first->key <= node->now_ms) {
        struct waiter *waiter = LIST_ENTRY(first, struct waiter, until);

        wake(node, waiter);
        queues_leave(node, waiter->request);
    }
}

void queues_dissolve(struct node *node)
{
    struct heap_node *any;

    while ((any = heap_first(&node->locks->wait_ends)) != NULL) {
        struct waiter *waiter =
            first_of(LIST_ENTRY(any, struct waiter, until)->queue);

        wake(node, waiter);
        free_waiter(node->locks, waiter);
    }
}

void queues_close(struct node *node)
{
    struct heap_node *any;

    while ((any = heap_first(&node->locks->wait_ends)) != NULL) {
        free_waiter(node->locks, LIST_ENTRY(any, struct waiter, until));
    }
    map_close(&node->locks->queues);
    heap_close(&node->locks->wait_ends);
}

/* --- Joining -------------------------------------------------------------- */

bool queues_have_earlier(const struct node *node, const struct request *request)
{
    const struct queue *queue = map_get(&node->locks->queues, request->api.id);

    return queue != NULL &&
           (!queues_may_wait(node, request) ||
            first_of(queue)->request->number < request->number);
}

static struct queue *find_or_add(struct locks *locks, struct bytes id)
{
    struct queue *queue = map_get(&locks->queues, id);
    uint8_t *room;

    if (queue != NULL) {
        return queue;
    }
    queue = mem_alloc(sizeof(*queue) + id.size);
    if (queue == NULL) {
        return NULL;
    }
    room = (uint8_t *)(queue + 1);
    queue->id = bytes_copy_to(&room, id);
    list_init(&queue->waiters);
    if (map_put(&locks->queues, queue->id, queue) != 0) {
        mem_free(queue);
        return NULL;
    }
    return queue;
}

/* Requests are numbered as they arrive. A later one may be here first, if this
 * one had to read before. */
static void insert(struct queue *queue, struct waiter *waiter)
{
    struct list *next = &queue->waiters;

    while (next->prev != &queue->waiters &&
           LIST_ENTRY(next->prev, struct waiter, link)->request->number >
               waiter->request->number) {
        next = next->prev;
    }
    waiter->queue = queue;
    queue->waiter_count++;
    list_init(&waiter->link);
    list_append(next, &waiter->link);
}

static int join(struct locks *locks, struct request *request)
{
    struct waiter *waiter = mem_alloc(sizeof(*waiter));
    struct queue *queue = NULL;

    ensure(request->forget == NULL);
    if (waiter == NULL) {
        return ERR_NOMEM;
    }
    waiter->request = request;
    waiter->until.key = until_ms(request);
    if (heap_put(&locks->wait_ends, &waiter->until) == 0) {
        queue = find_or_add(locks, request->api.id);
    }
    if (queue == NULL) {
        heap_remove(&locks->wait_ends, &waiter->until);
        mem_free(waiter);
        return ERR_NOMEM;
    }
    insert(queue, waiter);
    request->waiter = waiter;
    request->forget = give_up;
    return 0;
}

void queues_wait(struct node *node, struct request *request)
{
    int rv = 0;

    if (request->waiter == NULL) {
        /* It may have been admitted above the limit, while the id was free. */
        rv = long_polls_count(node) > long_polls_max(node)
                 ? ERR_BUSY
                 : join(node->locks, request);
    }
    if (rv != 0) {
        request_fail(node, request, rv);
        return;
    }
    request->attempts = 0;
    request->waiter->is_asleep = true;
}
