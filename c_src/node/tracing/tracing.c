/* SPDX-License-Identifier: Apache-2.0 */
#include "api/results.h"
#include "base/err.h"
#include "base/numbers.h"
#include "cluster/descriptor.h"
#include "etf/term.h"
#include "node/membership/membership.h"
#include "node/tracing/internal.h"

const struct span_slot *tracing_next(const struct node *node,
                                     struct span_cursor *cursor)
{
    for (int i = 0; i < SPANS_RINGS; i++) {
        uint32_t index = cursor->ring++ % SPANS_RINGS;
        const struct span_ring *ring = spans_ring(node, (enum spans_ring)index);
        uint64_t *next = &cursor->next[index];

        if (*next < ring->first) {
            cursor->missed += ring->first - *next;
            *next = ring->first;
        }
        while (*next < ring->end) {
            const struct span_slot *slot = span_ring_at(ring, (*next)++);

            if (!slot->is_copy) {
                return slot;
            }
        }
    }
    return NULL;
}

/* --- Calls ---------------------------------------------------------------- */

static bool read_type(struct bytes raw, struct span *event)
{
    event->is_type_atom = term_has_type(raw, ETF_ATOM);
    event->name =
        term_has_type(raw, ETF_STRING) ? term_string(raw) : term_text(raw);
    return event->name.size > 0;
}

/* Outside a trace, the events of one operation are a trace of their own.
 * Workers derive the same id. */
static struct trace_id trace_of_operation(struct bytes id)
{
    uint8_t digest[16];

    sys_md5(id, digest);
    return (struct trace_id){.high = big_endian_get(digest, 8),
                             .low = big_endian_get(digest + 8, 8)};
}

static void trace_operation(struct node *node, const struct api_request *api,
                            struct buf *result)
{
    const struct trace_context *context = requests_context(node);
    struct span event = {.trace = context != NULL ? context->trace
                                                  : trace_of_operation(api->id),
                         .id = spans_new_id(node),
                         .parent = context != NULL ? context->span : 0,
                         .kind = SPAN_EVENT,
                         .node = node->self->name,
                         .start_us = sys_wall_us(),
                         .operation = api->id,
                         .metadata = api->meta};

    if (!read_type(api->name, &event)) {
        results_put_badarg_atom(result, "type");
    } else if (span_check_metadata(api->meta, rng_next(&node->rng)) != 0) {
        results_put_badarg_atom(result, "meta");
    } else if (!spans_are_on(node)) {
        results_put_ok(result);
    } else if (!spans_admit(node, SPANS_EVENTS, 1)) {
        results_put_error_code(result, ERR_BUSY);
    } else {
        spans_add(node, SPANS_EVENTS, &event);
        results_put_ok(result);
    }
}

static void put_local_traces(struct node *node, const struct api_request *api,
                             struct buf *result)
{
    spans_put_sorted(node, &(struct spans_query){.id = api->id}, result);
}

static const struct handler handlers[] = {
    {.type = API_TRACE_OPERATION, .answer = trace_operation},
    {.type = API_LOCAL_TRACES, .answer = put_local_traces},
    {.type = API_CORRELATE_TRACES, .start = correlate_start},
    {.type = API_PROBLEM_TRACES, .start = correlate_start},
    {0},
};

/* --- The part ------------------------------------------------------------- */

static const struct member_message messages[] = {
    {.kind = "find_spans", .receive = correlate_receive_find},
    {.kind = "found_spans", .receive = correlate_receive_found},
    {.kind = "follow_spans", .receive = live_receive_follow},
    {.kind = "new_spans", .receive = live_receive_spans},
    {.kind = NULL},
};

static void close_tracing(struct node *node)
{
    export_close(node);
}

static void set_cluster(struct node *node)
{
    spans_set_cluster(node, membership_descriptor(node)->cluster);
}

static void tick(struct node *node)
{
    set_cluster(node);
    live_tick(node);
    export_tick(node);
}

/* A new cluster may create a sandbox before the next tick. */
static void on_event(struct node *node, const struct command_event *event)
{
    if (event->type == EVENT_LEASE_GRANTED) {
        set_cluster(node);
    }
}

const struct part tracing_part = {.name = "tracing",
                                  .size = sizeof(struct tracing),
                                  .place = offsetof(struct node, tracing),
                                  .handlers = PART_HANDLERS(handlers),
                                  .messages = messages,
                                  .metrics = export_metrics,
                                  .close = close_tracing,
                                  .tick = tick,
                                  .event = on_event};
