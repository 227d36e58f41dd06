/* SPDX-License-Identifier: Apache-2.0
 * Calls that wait for a lock: await_unlock at any member, and on the leader
 * those without `wait` that must let another call take it first. A call that is
 * woken starts again, so waking it needlessly does no harm.
 *
 * await_unlock needs no read, because a lock that has ended in this member's
 * log has ended. But a member without a majority, or whose log is full, would
 * never see that, so it sends its standbys away. */
#include "base/err.h"
#include "node/locks/internal.h"

enum { ELECTIONS_WAITED = 6 }; /* timeouts without a view of the log */

void waiting_add(struct node *node, struct request *request)
{
    list_append(&node->locks->waiting[locks_list_of(node, request->api.id)],
                &request->queue);
}

void waiting_resume(struct node *node, struct request *request)
{
    if (list_is_empty(&node->locks->woken) && !node->is_stopping) {
        loop_wake(node->loop);
    }
    list_remove(&request->queue);
    list_append(&node->locks->woken, &request->queue);
}

void waiting_wake(struct node *node, struct bytes id)
{
    struct list *head = &node->locks->waiting[locks_list_of(node, id)];
    struct list *next;

    queues_wake_first(node, id);
    for (struct list *link = head->next; link != head; link = next) {
        struct request *request = LIST_ENTRY(link, struct request, queue);

        next = link->next;
        if (bytes_equal(request->api.id, id)) {
            waiting_resume(node, request);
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
    while ((first = list_take_first(&again)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);

        if (request->link != NULL) {
            request_start(node, request);
        } else {
            request_drop(node, request);
        }
    }
}

void waiting_applied(struct node *node)
{
    list_append_all(&node->locks->woken, &node->locks->behind);
    waiting_continue(node);
}

static bool follows_log(const struct node *node)
{
    return consensus_has_quorum(node) && !consensus_is_full(node);
}

static bool has_lost_log(const struct node *node)
{
    return !follows_log(node) &&
           node->now_ms >= u64_max(node->locks->log_seen_ms, node->started_ms) +
                               (uint64_t)ELECTIONS_WAITED *
                                   node->settings->election_timeout_ms;
}

void waiting_tick(struct node *node)
{
    if (follows_log(node)) {
        node->locks->log_seen_ms = node->now_ms;
    }
    if (long_polls_count(node) > 0 && has_lost_log(node)) {
        waiting_wake_all(node);
    }
    waiting_applied(node);
}

static void await_unlock(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    bool is_behind = consensus_applied_epoch(node) < api->epoch;

    if (!is_behind && registry_lock_at(&node->machine.registry, api->id,
                                       api->epoch) == NULL) {
        if (node_may_miss_epochs(node)) {
            request_fail(node, request, ERR_NO_QUORUM);
        } else {
            request_ok(node, request);
        }
    } else if (has_lost_log(node) || (is_behind && node_is_unjoined(node))) {
        request_fail(node, request, ERR_NO_QUORUM);
    } else if (!long_polls_admit(node, request)) {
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
