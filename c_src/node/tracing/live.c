/* SPDX-License-Identifier: Apache-2.0
 * Delivers new spans to subscribers, at each tick. A member with subscribers
 * asks the other members for their spans, and repeats that every second. The
 * rings are the only queue. */
#include "base/err.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/partitions/partitions.h"
#include "node/tracing/internal.h"

enum {
    FOLLOW_MS = 1000,
    FOLLOW_LASTS_MS = 10 * FOLLOW_MS,
    /* A subscription begins before the other members learn of it. */
    FOLLOW_REWIND_MS = 500,
    BATCH_SIZE = 256 * 1024, /* bytes for each reader and tick */
    BATCH_SIZE_MAX = BATCH_SIZE + 2 * SPAN_TERM_SIZE_MAX,
};

/* Returns a cursor before the spans that were added since `since_ms`. */
static struct span_cursor cursor_since(const struct node *node,
                                       uint64_t since_ms)
{
    struct span_cursor cursor = {.missed = 0};

    for (int i = 0; i < SPANS_RINGS; i++) {
        const struct span_ring *ring = spans_ring(node, (enum spans_ring)i);
        uint64_t next = ring->end;

        while (next > ring->first &&
               span_ring_at(ring, next - 1)->added_ms >= since_ms) {
            next--;
        }
        cursor.next[i] = next;
    }
    return cursor;
}

/* Begins the message {quorate, trace, Span}. */
static struct buf *begin_message(struct node *node)
{
    struct buf *message = result_begin(node);

    TERM_PUT_TUPLE(message, OF_ATOM("quorate"), OF_ATOM("trace"), OF_NEXT);
    return message;
}

static void tell(struct node *node, const struct buf *message)
{
    if (buf_error(message) == 0) {
        partitions_tell(node, API_TOPIC_TRACES, buf_bytes(message));
    }
}

/* --- The member with subscribers ------------------------------------------ */

static void deliver_own(struct node *node)
{
    const struct span_slot *slot;
    size_t size = 0;

    while (size < BATCH_SIZE &&
           (slot = tracing_next(node, &node->tracing->own)) != NULL) {
        struct buf *message = begin_message(node);

        etf_put_raw(message, span_slot_term(slot));
        tell(node, message);
        size += slot->size;
    }
}

static void follow_members(struct node *node)
{
    static const uint8_t nil[] = {106};

    node->tracing->follow_due_ms = node->now_ms + FOLLOW_MS;
    for (uint32_t i = 0; i < node->members.count; i++) {
        struct link *link =
            links_member(node, members_at(&node->members, i)->id);

        if (link != NULL &&
            links_send(node, link, "follow_spans",
                       &(struct chunks_message){
                           .body = bytes_of(nil, sizeof(nil))}) != 0) {
            node->counters.dropped_messages++;
        }
    }
}

int live_receive_spans(struct node *node, struct link *link, struct bytes body,
                       struct blob *shared)
{
    struct term_iterator spans = term_elements(body);
    struct span span;

    (void)link;
    (void)shared;
    if (body.size > BATCH_SIZE_MAX) {
        return ERR_LIMIT;
    }
    while (term_next(&spans)) {
        if (span_read_term(spans.value, rng_next(&node->rng), &span) == 0) {
            struct buf *message = begin_message(node);

            span_put_term(message, &span);
            tell(node, message);
        }
    }
    return spans.error;
}

/* --- The other members ---------------------------------------------------- */

int live_receive_follow(struct node *node, struct link *link, struct bytes body,
                        struct blob *shared)
{
    struct follower *followers = node->tracing->followers;
    struct follower *follower = &followers[0];

    (void)body;
    (void)shared;
    /* The row of this member, or else the one that ends first. */
    for (size_t i = 1; i < MEMBERS_MAX && follower->member != link->member->id;
         i++) {
        if (followers[i].member == link->member->id ||
            followers[i].until_ms < follower->until_ms) {
            follower = &followers[i];
        }
    }
    if (follower->member != link->member->id ||
        follower->until_ms <= node->now_ms) {
        follower->member = link->member->id;
        follower->cursor =
            cursor_since(node, node->now_ms > FOLLOW_REWIND_MS
                                   ? node->now_ms - FOLLOW_REWIND_MS
                                   : 0);
    }
    follower->until_ms = node->now_ms + FOLLOW_LASTS_MS;
    return 0;
}

static void send_new(struct node *node, struct follower *follower)
{
    struct link *link = links_member(node, follower->member);
    const struct span_slot *slot;
    struct buf body;
    struct term_list spans = term_list_begin(&body);

    /* The spans wait in their rings while the link has better things to do. */
    if (link == NULL || peer_is_busy(link->peer)) {
        return;
    }
    buf_init(&body, BATCH_SIZE_MAX);
    while (body.size < BATCH_SIZE &&
           (slot = tracing_next(node, &follower->cursor)) != NULL) {
        etf_put_raw(term_list_add(&spans), span_slot_term(slot));
    }
    term_list_end(&spans);
    if (spans.count > 0) {
        links_tell(node, link, "new_spans", &body);
    }
    buf_close(&body);
}

void live_tick(struct node *node)
{
    struct tracing *tracing = node->tracing;

    if (partitions_has_subscribers(node, API_TOPIC_TRACES)) {
        deliver_own(node);
        if (node->now_ms >= tracing->follow_due_ms) {
            follow_members(node);
        }
    } else {
        tracing->own = cursor_since(node, UINT64_MAX);
        tracing->follow_due_ms = 0;
    }
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (tracing->followers[i].until_ms > node->now_ms) {
            send_new(node, &tracing->followers[i]);
        }
    }
}
