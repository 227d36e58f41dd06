/* SPDX-License-Identifier: Apache-2.0
 * What operators see of held locks: their age, their waiters, and the holders
 * that make callers give up. None of it is in the log.
 *
 * Each member counts the age from when it has applied the LOCK. Only the leader
 * has the queues, so it reports them each second (node/links/README.md). */
#include "api/results.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/build.h"
#include "etf/match.h"
#include "etf/term.h"
#include "node/locks/internal.h"

enum {
    REPORT_MS = 1000,
    REPORT_LASTS_MS = 3 * REPORT_MS,
    REPORT_ROWS_MAX = 4096,
    REPORT_SIZE_MAX = (REPORT_ROWS_MAX + 1) * (REGISTRY_ID_SIZE_MAX + 32),
    /* with_lock waits for ever in steps of this length. */
    STANDBY_WAIT_MS = API_WAIT_MS_MAX - LOCK_TTL_MS_MAX,
    /* In units of `health_window_ms`: for how long callers must give up, and
     * after how long without such a caller the count begins again. */
    STALL_WINDOWS = 2,
    FORGET_WINDOWS = 10,
};

struct reported_queue {
    uint32_t waiter_count;
    struct bytes id; /* after this structure */
};

void contention_open(struct node *node)
{
    map_init(&node->locks->contention.reported, REPORT_ROWS_MAX,
             node->locks->seed[0]);
}

void contention_close(struct node *node)
{
    struct map *reported = &node->locks->contention.reported;
    struct reported_queue *queue;
    size_t position = 0;

    while ((queue = map_next(reported, &position)) != NULL) {
        mem_free(queue);
    }
    map_close(reported);
}

/* --- Age and waiters ------------------------------------------------------ */

void contention_locked(struct node *node, const struct sandbox *sandbox)
{
    struct lock *lock = registry_lock(&node->machine.registry, sandbox->id);

    if (lock != NULL) {
        lock->taken_ms = node->now_ms;
    }
}

void contention_restored(struct node *node)
{
    node->locks->contention.restored_ms = node->now_ms;
}

static uint64_t taken_ms(const struct node *node, const struct lock *lock)
{
    return lock->taken_ms != 0
               ? lock->taken_ms
               : u64_max(node->locks->contention.restored_ms, node->started_ms);
}

static bool has_report(const struct node *node)
{
    return node->now_ms < node->locks->contention.report_until_ms;
}

bool contention_describe(const struct node *node, struct bytes id,
                         struct lock_use *ret_use)
{
    const struct contention *contention = &node->locks->contention;
    const struct lock *lock = registry_lock(&node->machine.registry, id);
    const struct reported_queue *queue = map_get(&contention->reported, id);

    if (lock == NULL) {
        return false;
    }
    *ret_use = (struct lock_use){
        .age_ms = u64_minus(node->now_ms, taken_ms(node, lock))};
    if (consensus_is_leader(node)) {
        ret_use->knows_waiters = true;
        ret_use->waiter_count = queues_count(node, id);
    } else if (has_report(node)) {
        ret_use->knows_waiters = queue != NULL || contention->is_complete;
        ret_use->waiter_count = queue != NULL ? queue->waiter_count : 0;
    }
    return true;
}

/* --- Callers that give up ------------------------------------------------- */

static uint64_t windows_ms(const struct node *node, uint64_t count)
{
    return count * node->settings->health_window_ms;
}

static bool is_stalled(const struct node *node, const struct lock *lock)
{
    return node->now_ms < lock->refused_ms + windows_ms(node, FORGET_WINDOWS) &&
           lock->refused_ms >=
               lock->refusing_since_ms + windows_ms(node, STALL_WINDOWS);
}

/* Only the calls of with_lock count, which always name `ephemeral`. A standby
 * without the library repeats a short wait, and is refused all day. */
void contention_gave_up(struct node *node, const struct request *request)
{
    const struct api_request *api = &request->api;
    struct lock *lock = registry_lock(&node->machine.registry, api->id);
    uint64_t forget_ms = windows_ms(node, FORGET_WINDOWS);

    if (lock == NULL || !api->has_ephemeral ||
        api->wait_ms >= STANDBY_WAIT_MS) {
        return;
    }
    if (lock->refused_ms == 0 || node->now_ms >= lock->refused_ms + forget_ms) {
        lock->refusing_since_ms =
            u64_max(taken_ms(node, lock), request->trace.began_ms);
    }
    lock->refused_ms = node->now_ms;
    if (is_stalled(node, lock)) {
        node->locks->contention.stalls_until_ms = node->now_ms + forget_ms;
    }
}

static void note_stall(struct contention *contention, struct bytes id,
                       uint64_t epoch)
{
    uint8_t *room = contention->stalled_id;

    contention->stalled_id_size = bytes_copy_to(&room, id).size;
    contention->stalled_epoch = epoch;
}

/* Looks at all held locks, but only while one of them may be stalled. The
 * example is the oldest epoch. */
static void find_stalls(struct node *node)
{
    struct contention *contention = &node->locks->contention;
    const struct lock *lock;
    size_t position = 0;

    contention->stall_count = 0;
    note_stall(contention, bytes_of_string(""), 0);
    while (node->now_ms < contention->stalls_until_ms &&
           (lock = map_next(&node->machine.registry.locks, &position)) !=
               NULL) {
        if (is_stalled(node, lock) &&
            (contention->stall_count++ == 0 ||
             lock->sandbox->epoch < contention->stalled_epoch)) {
            note_stall(contention, lock->sandbox->id, lock->sandbox->epoch);
        }
    }
    if (contention->stall_count == 0) {
        contention->stalls_until_ms = 0;
    }
}

static struct bytes stalled_id(const struct contention *contention)
{
    return bytes_of(contention->stalled_id, contention->stalled_id_size);
}

const struct sandbox *locks_stalled(const struct node *node,
                                    uint32_t *ret_count)
{
    const struct contention *contention = &node->locks->contention;
    const struct lock *lock;

    *ret_count = contention->stall_count;
    if (contention->stall_count == 0 || !has_report(node)) {
        return NULL;
    }
    lock = registry_lock_at(&node->machine.registry, stalled_id(contention),
                            contention->stalled_epoch);
    return lock != NULL ? lock->sandbox : NULL;
}

/* --- Reports -------------------------------------------------------------- */

void contention_tick(struct node *node)
{
    struct contention *contention = &node->locks->contention;
    struct buf report;

    if (!consensus_is_leader(node) || node->machine.registry.locks.count == 0 ||
        node->now_ms < contention->report_ms) {
        return;
    }
    contention->report_ms = node->now_ms + REPORT_MS;
    contention->report_until_ms = node->now_ms + REPORT_LASTS_MS;
    find_stalls(node);
    buf_init(&report, REPORT_SIZE_MAX);
    TERM_PUT_TUPLE(
        &report, OF_U64(contention->stall_count),
        OF_BINARY(stalled_id(contention)), OF_U64(contention->stalled_epoch),
        OF_BOOL(node->locks->queues.count <= REPORT_ROWS_MAX), OF_NEXT);
    queues_put(node, REPORT_ROWS_MAX, &report);
    links_tell_members(node, "lock_queues", &report);
    buf_close(&report);
}

static int add_reported(struct map *reported, struct bytes row)
{
    struct reported_queue *queue;
    uint32_t count;
    struct bytes id;
    uint8_t *room;
    int rv = TERM_MATCH_TUPLE(row, AS_BINARY_IN(&id, 1, REGISTRY_ID_SIZE_MAX),
                              AS_U32_IN(&count, 1, UINT32_MAX));

    if (rv != 0 || map_get(reported, id) != NULL) {
        return ERR_MALFORMED;
    }
    queue = mem_alloc(sizeof(*queue) + id.size);
    if (queue == NULL) {
        return ERR_NOMEM;
    }
    room = (uint8_t *)(queue + 1);
    queue->waiter_count = count;
    queue->id = bytes_copy_to(&room, id);
    rv = map_put(reported, queue->id, queue);
    if (rv != 0) {
        mem_free(queue);
    }
    return rv;
}

/* A report that can't be read is dropped, since nothing depends on it. */
int contention_receive(struct node *node, struct link *link, struct bytes body,
                       struct blob *shared)
{
    struct contention *contention = &node->locks->contention;
    uint32_t stall_count;
    struct bytes id;
    uint64_t epoch;
    bool is_complete;
    struct bytes rows;

    (void)shared;
    if (link->member->id != consensus_leader(node)) {
        return 0;
    }
    if (TERM_MATCH_TUPLE(body, AS_U32_IN(&stall_count, 0, UINT32_MAX),
                         AS_BINARY_IN(&id, 0, REGISTRY_ID_SIZE_MAX),
                         AS_U64(&epoch), AS_BOOL(&is_complete),
                         AS_RAW(&rows)) != 0) {
        node->counters.unknown_messages++;
        return 0;
    }
    contention_close(node);
    contention_open(node);
    TERM_FOREACH (row, rows) {
        is_complete &= add_reported(&contention->reported, row) == 0;
    }
    note_stall(contention, id, epoch);
    contention->stall_count = stall_count;
    contention->is_complete = is_complete;
    contention->report_until_ms = node->now_ms + REPORT_LASTS_MS;
    return 0;
}
