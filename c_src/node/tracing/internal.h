/* SPDX-License-Identifier: Apache-2.0
 * Private to node/tracing/. */
#ifndef QUORATE_NODE_TRACING_INTERNAL_H
#define QUORATE_NODE_TRACING_INTERNAL_H

#include "base/list.h"
#include "node/calls/requests.h"
#include "node/spans/spans.h"
#include "node/tracing/otlp.h"
#include "node/tracing/tracing.h"

/* The next span of each ring that a reader gets. */
struct span_cursor {
    uint64_t next[SPANS_RINGS];
    uint64_t missed; /* spans that left their ring before they were read */
    uint32_t ring;   /* the rings take turns */
};

/* Another member with subscribers. */
struct follower {
    uint64_t member;
    uint64_t until_ms; /* unless it asks again; 0: unused */
    struct span_cursor cursor;
};

struct sender;

struct exporter {
    struct sender *sender; /* NULL: there is no collector */
    struct span_cursor cursor;
    struct otlp_batch batch;
    uint64_t batch_due_ms;
    struct buf request;     /* kept for further attempts */
    uint32_t request_count; /* its spans; 0: there is no request */
    uint32_t attempts;
    uint64_t next_ms; /* of the next attempt, after a failure */
    bool is_sending;
    bool is_failing;
    uint64_t quiet_until_ms; /* about rejected spans */
    uint64_t exported;
    uint64_t lost; /* without those that the cursor missed */
};

struct tracing {
    size_t search_count;    /* correlate.c */
    struct span_cursor own; /* for this member's subscribers */
    uint64_t follow_due_ms;
    struct follower followers[MEMBERS_MAX];
    struct exporter exporter;
};

/* Returns the next span that is no copy, or NULL. */
const struct span_slot *tracing_next(const struct node *node,
                                     struct span_cursor *cursor);

/* correlate.c */
void correlate_start(struct node *node, struct request *request);
[[nodiscard]] int correlate_receive_find(struct node *node, struct link *link,
                                         struct bytes body,
                                         struct blob *shared);
[[nodiscard]] int correlate_receive_found(struct node *node, struct link *link,
                                          struct bytes body,
                                          struct blob *shared);

/* export.c */
extern const struct metric export_metrics[];
void export_tick(struct node *node);
void export_close(struct node *node);

/* live.c */
void live_tick(struct node *node);
[[nodiscard]] int live_receive_follow(struct node *node, struct link *link,
                                      struct bytes body, struct blob *shared);
[[nodiscard]] int live_receive_spans(struct node *node, struct link *link,
                                     struct bytes body, struct blob *shared);

#endif
