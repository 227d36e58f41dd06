/* SPDX-License-Identifier: Apache-2.0
 * Calls that wait for a lock: await_unlock at any member, and on the leader
 * those that wait for their turn to take it. A call that is woken starts again,
 * so waking it needlessly does no harm.
 *
 * await_unlock needs no read, because a lock that has ended in this member's
 * log has ended. But a member without a majority would never see that, so it
 * sends its standbys away. */
#include "base/err.h"
#include "node/locks/internal.h"

enum {
    ELECTIONS_WAITED = 6, /* timeouts without a majority */
    LISTS_A_TICK = 16,    /* are swept: all of them in about 3 s */
};

void waiting_add(struct node *node, struct request *request)
{
    list_append(&node->locks->waiting[locks_list_of(node, request->api.id)],
                &request->queue);
}

void waiting_wake(struct node *node, struct bytes id)
{
    struct list *head = &node->locks->waiting[locks_list_of(node, id)];
    struct list *next;

    for (struct list *link = head->next; link != head; link = next) {
        next = link->next;
        if (bytes_equal(LIST_ENTRY(link, struct request, queue)->api.id, id)) {
            list_remove(link);
            list_append(&node->locks->woken, link);
        }
    }
}

void waiting_wake_all(struct node *node)
{
    for (size_t i = 0; i < LOCK_LISTS; i++) {
        list_append_all(&node->locks->woken, &node->locks->waiting[i]);
    }
}

void waiting_continue(struct node *node)
{
    struct list again;
    struct list *first;

    list_init(&again);
    list_append_all(&again, &node->locks->woken);
    list_append_all(&again, &node->locks->behind);
    while ((first = list_take_first(&again)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);

        if (request->link == NULL) {
            request_drop(node, request);
        } else {
            request_start(node, request);
        }
    }
}

static bool lacks_quorum(const struct node *node)
{
    return !consensus_has_quorum(node) &&
           node->now_ms >=
               u64_max(node->locks->quorum_seen_ms, node->started_ms) +
                   (uint64_t)ELECTIONS_WAITED *
                       node->settings->election_timeout_ms;
}

/* Wakes the calls whose nodes have disconnected, which would stay for an hour.
 */
static void sweep(struct locks *locks)
{
    struct list *head;
    struct list *next;

    locks->swept = (locks->swept + 1) % LOCK_LISTS;
    head = &locks->waiting[locks->swept];
    for (struct list *link = head->next; link != head; link = next) {
        next = link->next;
        if (LIST_ENTRY(link, struct request, queue)->link == NULL) {
            list_remove(link);
            list_append(&locks->woken, link);
        }
    }
}

void waiting_tick(struct node *node)
{
    struct locks *locks = node->locks;

    if (consensus_has_quorum(node)) {
        locks->quorum_seen_ms = node->now_ms;
    }
    if (locks->standby_count > 0 && lacks_quorum(node)) {
        waiting_wake_all(node);
    }
    for (size_t i = 0; locks->standby_count > 0 && i < LISTS_A_TICK; i++) {
        sweep(locks);
    }
    waiting_continue(node);
}

static void forget_standby(struct node *node, struct request *request)
{
    (void)request;
    node->locks->standby_count--;
}

uint32_t locks_count_standbys(const struct node *node)
{
    return node->locks->standby_count;
}

/* Standbys wait for long, so half of the requests are left to other calls. */
uint32_t locks_standbys_max(const struct node *node)
{
    return (node->settings->requests_max + 1) / 2;
}

static bool admit_standby(struct node *node, struct request *request)
{
    if (request->forget == NULL &&
        node->locks->standby_count < locks_standbys_max(node)) {
        node->locks->standby_count++;
        request->forget = forget_standby;
    }
    return request->forget != NULL;
}

static void await_unlock(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    bool is_behind = consensus_applied_epoch(node) < api->epoch;

    if (!is_behind && registry_lock_at(&node->machine.registry, api->id,
                                       api->epoch) == NULL) {
        request_ok(node, request);
    } else if (lacks_quorum(node)) {
        request_fail(node, request, ERR_NO_QUORUM);
    } else if (!admit_standby(node, request)) {
        request_fail(node, request, ERR_BUSY);
    } else if (is_behind) {
        list_append(&node->locks->behind, &request->queue);
    } else {
        waiting_add(node, request);
    }
}

const struct handler waiting_handlers[] = {
    {.type = API_AWAIT_UNLOCK, .start = await_unlock},
    {0},
};
