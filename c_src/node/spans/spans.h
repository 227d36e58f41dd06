/* SPDX-License-Identifier: Apache-2.0
 * The spans that this member holds (docs/operations/tracing.md). Recording
 * can't fail or block: what exceeds a limit is dropped and counted. Nothing of
 * it is in the log or on disk.
 *
 *   spans.c       the rings, their rate limits, and the reports of workers
 *   find.c        searches the rings
 *   ownerships.c  the trace of each ownership, from the events of the log
 *   replicas.c    when each replica answered
 *
 * node/calls/traces.c records requests; node/tracing/ answers questions. */
#ifndef QUORATE_NODE_SPANS_SPANS_H
#define QUORATE_NODE_SPANS_SPANS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"
#include "trace/ring.h"
#include "trace/span.h"

enum {
    SPANS_PER_SECOND_MAX = 5000, /* for each ring */
    SPANS_FOUND_MAX = 1000,      /* of each ring, in one search */
    SPANS_TRACES_MAX = 64,       /* in one query */
};

/* Separate rings, so that a flood of one kind leaves the others alone. */
enum spans_ring {
    SPANS_SAMPLED,   /* also new and woken sandboxes */
    SPANS_PROBLEMS,  /* slow and failed requests */
    SPANS_FAILOVERS, /* also moves and restarts */
    SPANS_EVENTS,    /* of users */
    SPANS_RINGS
};

extern const struct part spans_part;

static inline bool spans_are_on(const struct node *node)
{
    return node->settings->trace_buffer_size > 0;
}

/* Of the requests without a context; 0: none. */
uint32_t spans_sample_one_in(const struct node *node);

/* Sets the cluster's number, which is part of derived trace ids. */
void spans_set_cluster(struct node *node, uint64_t cluster);
struct trace_id spans_derive_trace(const struct node *node, uint64_t number,
                                   struct bytes name);
uint64_t spans_new_id(struct node *node);

/* Returns whether the rate limit allows `count` more spans. Otherwise they
 * count as dropped. */
[[nodiscard]] bool spans_admit(struct node *node, enum spans_ring ring,
                               uint32_t count);
void spans_add(struct node *node, enum spans_ring ring,
               const struct span *span);

/* Takes {Dropped, [Span]} from a worker. */
void spans_receive_report(struct node *node, struct bytes worker,
                          struct bytes body);
/* Appends the settings that workers need, as a map. */
void spans_put_settings(const struct node *node, struct buf *body);

const struct span_ring *spans_ring(const struct node *node,
                                   enum spans_ring ring);

/* --- find.c --------------------------------------------------------------- */

struct spans_query {
    /* A sandbox id, an operation id, a trace id or a traceparent. Empty: the
     * slow and failed requests. */
    struct bytes id;
    /* If there are any: finds the other spans of these traces instead. */
    size_t trace_count;
    struct trace_id traces[SPANS_TRACES_MAX];
    bool omits_events;
};

/* Returns the trace that an id names, or no id. */
struct trace_id spans_trace_of(struct bytes id);

/* Appends the newest matches as a list, in no order. False: there are more. */
bool spans_put_found(const struct node *node, const struct spans_query *query,
                     struct buf *term);
/* The same, sorted by time. */
void spans_put_sorted(const struct node *node, const struct spans_query *query,
                      struct buf *term);
/* Appends the sorted spans of an id, without users' events. */
void spans_put_public(const struct node *node, struct bytes id,
                      struct buf *term);

/* --- ownerships.c --------------------------------------------------------- */

/* Return the trace of an ownership, and the id of its root span. */
struct trace_id ownership_trace(const struct node *node, struct bytes id,
                                uint64_t epoch);
uint64_t ownership_root_span(struct trace_id trace);

/* Returns whether the start of a sandbox is traced, and its span `start`. */
[[nodiscard]] bool ownership_start_context(const struct node *node,
                                           const struct sandbox *sandbox,
                                           struct trace_context *ret_context);

/* Links the ownership that is about to begin to a request that waits for it.
 * False: it isn't traced. */
bool ownership_link_request(struct node *node, struct bytes id,
                            const struct trace_context *request);

/* Records that the state for a start was recovered, or not, by the operation
 * `user`, for which replicas_watch() was called. */
void ownership_recovered(struct node *node, struct bytes id, uint64_t epoch,
                         uint64_t user, int rv);

/* --- replicas.c ----------------------------------------------------------- */

/* Times the answers to an operation on a state, which is known by its `user`.
 * replicas_record() or replicas_forget() must follow. */
void replicas_watch(struct node *node, uint64_t user);
void replicas_answered(struct node *node, uint64_t user, uint64_t member);
/* Adds a child of `parent` for each replica that has answered. */
void replicas_record(struct node *node, uint64_t user, enum spans_ring ring,
                     const struct span *parent);
void replicas_forget(struct node *node, uint64_t user);

#endif
