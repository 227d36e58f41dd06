/* SPDX-License-Identifier: Apache-2.0
 * Calls that are meant to wait: await_unlock, and acquire_lock with `wait`.
 * They can last an hour, so their number is limited, and they end as soon as
 * nobody expects their answer:
 *
 *   erpc gives up, or its caller exits     it removes its monitor, unless it
 *                                          has no spawn reply yet
 *   the caller of a gen_server call exits  this member monitors that process
 *   the caller's node disconnects          the link goes down
 *   the forwarding member drops the call   it sends `cancel`
 *   the forwarding member is removed       its link stays open, but is no
 *                                          longer that of a member
 *
 * An acquisition whose caller has exited is still answered, because the answer
 * may go to the alias of another process. with_lock cancels that way, and
 * releases a lock that was granted meanwhile (quorate_lock_renewer). */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/calls/internal.h"
#include "registry/locks.h"

enum {
    MESSAGE_SIZE_MAX = 16,
    ANSWER_MS = 3000, /* for a cancelled call; a leader of 0.13 sends none */
};

struct long_poll {
    struct request *request;
    bool has_monitor;
    uint64_t answer_by_ms; /* 0: it is not cancelled */
    struct list link;      /* in calls->cancelled or calls->unanswered */
    /* In calls->long_polls: the reference of the monitor, or a forward_key.
     * Empty: it is not in that map. */
    struct bytes key;
};

/* It is shorter than any reference of this member. */
struct forward_key {
    uint64_t member;
    uint64_t number;
};

bool request_is_long_poll(const struct request *request)
{
    return request->api.type == API_AWAIT_UNLOCK || request->api.wait_ms > 0;
}

uint32_t long_polls_count(const struct node *node)
{
    return node->calls->long_poll_count;
}

/* Half of the requests are left to other calls, such as renewals. */
uint32_t long_polls_max(const struct node *node)
{
    return (node->settings->requests_max + 1) / 2;
}

/* --- Beginning and end ---------------------------------------------------- */

static int add(struct node *node, struct request *request, struct bytes key)
{
    struct long_poll *poll = mem_alloc(sizeof(*poll) + key.size);
    uint8_t *room;

    if (poll == NULL) {
        return ERR_NOMEM;
    }
    room = (uint8_t *)(poll + 1);
    poll->request = request;
    list_init(&poll->link);
    poll->key = bytes_copy_to(&room, key);
    if (key.size > 0) {
        /* A member that has restarted uses its numbers again. */
        (void)map_remove(&node->calls->long_polls, key);
        if (map_put(&node->calls->long_polls, poll->key, poll) != 0) {
            mem_free(poll);
            return ERR_NOMEM;
        }
    }
    request->long_poll = poll;
    node->calls->long_poll_count++;
    return 0;
}

/* A spawned call needs no monitor. A node would close the link if it were asked
 * to monitor a process of another node. */
static bool needs_monitor(const struct request *request)
{
    const struct call *call = request->call;
    struct etf_reader reader = etf_reader_of(call->from);
    struct etf_pid pid;

    return (call->kind == CALL_GEN || call->kind == CALL_BLOCK ||
            call->kind == CALL_REX) &&
           etf_read_pid(&reader, &pid) == 0 &&
           bytes_equal(pid.node, request->link->inbox_peer.name);
}

static void demonitor(struct node *node, struct link *link,
                      struct bytes reference)
{
    outbox_demonitor(links_inbox(node), &link->inbox_peer, reference,
                     peer_out(link->peer));
}

static int add_monitored(struct node *node, struct request *request)
{
    struct link *link = request->link;
    struct buf reference;
    int rv;

    buf_init(&reference, INBOX_REFERENCE_SIZE_MAX);
    rv = outbox_monitor(links_inbox(node), &link->inbox_peer,
                        request->call->from, peer_out(link->peer), &reference);
    if (rv == 0) {
        rv = add(node, request, buf_bytes(&reference));
        if (rv == 0) {
            request->long_poll->has_monitor = true;
        } else {
            demonitor(node, link, buf_bytes(&reference));
        }
    }
    buf_close(&reference);
    return rv;
}

/* An acquisition of a free id won't wait, so it may use half of the rest. */
static uint32_t limit_for(const struct node *node,
                          const struct request *request)
{
    bool is_free =
        request->api.type == API_ACQUIRE_LOCK &&
        registry_lock(&node->machine.registry, request->api.id) == NULL;
    uint32_t max = long_polls_max(node);

    return is_free ? max + max / 2 : max;
}

bool long_polls_admit(struct node *node, struct request *request)
{
    struct forward_key key = {.number = request->forward_number};

    if (request->long_poll != NULL) {
        return true;
    }
    if (request->link == NULL ||
        long_polls_count(node) >= limit_for(node, request)) {
        return false;
    }
    if (request->call == NULL) {
        key.member = request->link->member->id;
        return add(node, request, bytes_of(&key, sizeof(key))) == 0;
    }
    return (needs_monitor(request)
                ? add_monitored(node, request)
                : add(node, request, bytes_of(NULL, 0))) == 0;
}

void long_polls_forget(struct node *node, struct request *request)
{
    struct long_poll *poll = request->long_poll;

    if (poll == NULL) {
        return;
    }
    if (poll->has_monitor && request->link != NULL) {
        demonitor(node, request->link, poll->key);
    }
    if (poll->key.size > 0 &&
        map_get(&node->calls->long_polls, poll->key) == poll) {
        (void)map_remove(&node->calls->long_polls, poll->key);
    }
    list_remove(&poll->link);
    node->calls->long_poll_count--;
    request->long_poll = NULL;
    mem_free(poll);
}

/* --- Calls that nobody waits for ------------------------------------------ */

/* The request is freed later in the turn, since its link may be closing. */
void long_polls_abandon(struct node *node, struct request *request)
{
    if (request_is_long_poll(request)) {
        request->link = NULL;
        list_remove(&request->link_node);
        list_append(&node->calls->abandoned, &request->link_node);
    }
}

static void cancel_by_key(struct node *node, struct bytes key)
{
    struct long_poll *poll = map_get(&node->calls->long_polls, key);

    if (poll == NULL || poll->answer_by_ms != 0) {
        return;
    }
    if (poll->request->api.type == API_ACQUIRE_LOCK) {
        poll->answer_by_ms = node->now_ms + ANSWER_MS;
        list_append(&node->calls->cancelled, &poll->link);
    } else {
        long_polls_abandon(node, poll->request);
    }
}

void long_polls_caller_down(struct node *node, struct link *link,
                            const struct inbox_event *event)
{
    (void)link;
    cancel_by_key(node, event->reference);
}

void long_polls_unwatched(struct node *node, struct link *link,
                          const struct inbox_event *event)
{
    (void)link;
    long_polls_abandon(node, (struct request *)event->owner);
}

void long_polls_member_down(struct node *node)
{
    struct request *request;
    size_t position = 0;

    while ((request = requests_next(node, &position)) != NULL) {
        if (request->call == NULL && request->link != NULL &&
            request->link->member == NULL) {
            long_polls_abandon(node, request);
        }
    }
}

int long_polls_receive_cancel(struct node *node, struct link *link,
                              struct bytes body, struct blob *shared)
{
    struct forward_key key = {.member = link->member->id};
    int rv = TERM_MATCH(body, AS_U64(&key.number));

    (void)shared;
    if (rv == 0) {
        cancel_by_key(node, bytes_of(&key, sizeof(key)));
    }
    return rv;
}

/* If the message is lost, so is the link, and the leader drops the call. */
static void cancel_at_leader(struct node *node, const struct request *request)
{
    struct link *leader = links_member(node, request->passed_to);
    struct buf body;

    if (leader != NULL) {
        buf_init(&body, MESSAGE_SIZE_MAX);
        etf_put_u64(&body, request->number);
        links_tell(node, leader, "cancel", &body);
        buf_close(&body);
    }
}

bool long_polls_is_cancelled(const struct request *request)
{
    return request->long_poll != NULL && request->long_poll->answer_by_ms != 0;
}

void long_polls_answer_cancelled(struct node *node, struct request *request)
{
    request_refuse(node, request, "cancelled");
}

/* A call that may have got its lock continues until it knows. */
static void continue_cancelled(struct node *node, struct long_poll *poll)
{
    struct request *request = poll->request;

    if (request->passed_to == 0 && request->attempts == 0 &&
        !request->is_unknown && request->epoch == 0) {
        long_polls_answer_cancelled(node, request);
        return;
    }
    if (request->passed_to != 0) {
        cancel_at_leader(node, request);
    }
    list_append(&node->calls->unanswered, &poll->link);
}

static void end_cancelled(struct node *node)
{
    struct list *unanswered = &node->calls->unanswered;
    struct list *first;

    while ((first = list_take_first(&node->calls->cancelled)) != NULL) {
        continue_cancelled(node, LIST_ENTRY(first, struct long_poll, link));
    }
    while (!list_is_empty(unanswered)) {
        struct long_poll *poll =
            LIST_ENTRY(unanswered->next, struct long_poll, link);

        if (node->now_ms < poll->answer_by_ms) {
            break;
        }
        list_remove(&poll->link);
        long_polls_abandon(node, poll->request);
    }
}

void long_polls_turn(struct node *node)
{
    struct list *first;

    end_cancelled(node);
    while ((first = list_take_first(&node->calls->abandoned)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, link_node);

        if (request->passed_to != 0) {
            cancel_at_leader(node, request);
        }
        request_drop(node, request);
    }
}
