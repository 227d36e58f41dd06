/* SPDX-License-Identifier: Apache-2.0 */
#include "etf/build.h"
#include "etf/match.h"
#include "node/shared/metric_read.h"
#include "node/spans/internal.h"
#include "settings/text.h"

#include <stdlib.h>

enum { BUFFER_SIZE_MIN = 1024 * 1024, ONE_IN_MAX = 1000000000 };

/* Returns the rate of the sampler that the variables of OpenTelemetry name. */
static uint32_t one_in_of_environment(void)
{
    const char *name = getenv("OTEL_TRACES_SAMPLER");
    const char *argument = getenv("OTEL_TRACES_SAMPLER_ARG");
    struct bytes sampler =
        text_trimmed(bytes_of_string(name == NULL ? "" : name));
    double ratio = 0;

    if (text_is(sampler, "always_on") ||
        text_is(sampler, "parentbased_always_on")) {
        ratio = 1;
    } else if (text_is(sampler, "traceidratio") ||
               text_is(sampler, "parentbased_traceidratio")) {
        ratio = argument == NULL ? 1 : strtod(argument, NULL);
    }
    return ratio <= 1 && ratio * ONE_IN_MAX >= 1 ? (uint32_t)(1 / ratio + 0.5)
                                                 : 0;
}

uint32_t spans_sample_one_in(const struct node *node)
{
    return node->spans->sample_one_in;
}

void spans_set_cluster(struct node *node, uint64_t cluster)
{
    node->spans->cluster = cluster;
}

struct trace_id spans_derive_trace(const struct node *node, uint64_t number,
                                   struct bytes name)
{
    return trace_id_derive(node->spans->cluster, number, name);
}

uint64_t spans_new_id(struct node *node)
{
    return rng_next(&node->rng) | 1;
}

uint64_t spans_key(const struct node *node, struct bytes id)
{
    return id.size == 0 ? 0 : map_hash(node->spans->seed, id) | 1;
}

const struct span_ring *spans_ring(const struct node *node,
                                   enum spans_ring ring)
{
    return &node->spans->rings[ring];
}

bool spans_budget_take(const struct node *node, struct spans_budget *budget,
                       uint32_t count, uint32_t count_max)
{
    if (budget->second != node->now_ms / 1000) {
        *budget = (struct spans_budget){.second = node->now_ms / 1000};
    }
    if (count > count_max - budget->used) {
        return false;
    }
    budget->used += count;
    return true;
}

bool spans_admit(struct node *node, enum spans_ring ring, uint32_t count)
{
    struct spans *spans = node->spans;

    if (!spans_are_on(node)) {
        return false;
    }
    if (!spans_budget_take(node, &spans->budgets[ring], count,
                           SPANS_PER_SECOND_MAX)) {
        spans->dropped += count;
        return false;
    }
    return true;
}

void spans_add(struct node *node, enum spans_ring ring, const struct span *span)
{
    struct spans *spans = node->spans;
    const struct span_slot slot = {
        .trace = span->trace,
        .key = spans_key(node, span->kind == SPAN_EVENT ? span->operation
                                                        : span->sandbox),
        .added_ms = node->now_ms,
        .is_copy = span->is_copy};

    buf_clear(&spans->term);
    span_put_term(&spans->term, span);
    if (buf_error(&spans->term) == 0 &&
        span_ring_add(&spans->rings[ring], &slot, buf_bytes(&spans->term)) ==
            0) {
        spans->recorded++;
    } else {
        spans->dropped++;
    }
}

/* --- Workers -------------------------------------------------------------- */

static enum spans_ring ring_for(const struct node *node,
                                const struct span *span)
{
    if (span->kind == SPAN_EVENT) {
        return SPANS_EVENTS;
    }
    if (span->error.size > 0 ||
        span->duration_us / 1000 >= node->settings->trace_slow_ms) {
        return SPANS_PROBLEMS;
    }
    return ownerships_is_of_failover(span) ? SPANS_FAILOVERS : SPANS_SAMPLED;
}

static void take_reported(struct node *node, struct bytes worker,
                          struct bytes raw)
{
    struct span span;
    enum spans_ring ring;

    if (span_read_term(raw, node->spans->seed[0], &span) != 0) {
        node->spans->dropped++;
        return;
    }
    span.node = worker; /* it reports only for itself */
    span.is_copy = false;
    ring = ring_for(node, &span);
    if (spans_admit(node, ring, 1)) {
        spans_add(node, ring, &span);
    }
}

void spans_receive_report(struct node *node, struct bytes worker,
                          struct bytes body)
{
    struct bytes list = bytes_of(NULL, 0);
    uint64_t dropped = 0;
    int rv = TERM_MATCH_TUPLE(body, AS_U64(&dropped), AS_REST(&list));
    struct term_iterator spans = term_elements(list);

    node->spans->dropped += dropped < UINT32_MAX ? dropped : UINT32_MAX;
    while (term_next(&spans)) {
        if (spans.index == SPANS_PER_SECOND_MAX) {
            node->spans->dropped += 1 + (uint64_t)spans.list.left;
            return;
        }
        take_reported(node, worker, spans.value);
    }
    node->counters.unknown_messages += rv != 0 || spans.error != 0;
}

void spans_put_settings(const struct node *node, struct buf *body)
{
    struct term_map map = term_map_begin(body);

    pair_bool(&map, "on", spans_are_on(node));
    pair_u64(&map, "sample_one_in", node->spans->sample_one_in);
    pair_u64(&map, "slow_ms", node->settings->trace_slow_ms);
}

/* --- The part ------------------------------------------------------------- */

METRIC_READ(recorded, node->spans->recorded)
METRIC_READ(dropped, node->spans->dropped)
METRIC_READ(skipped, node->spans->ownerships_skipped)

static const struct metric metrics[] = {
    {"quorate_spans_total", METRIC_COUNTER, METRIC_COUNT,
     "Spans and events recorded by this member, including those of its "
     "workers.",
     .read = read_recorded},
    {"quorate_spans_dropped_total", METRIC_COUNTER, METRIC_COUNT,
     "Spans and events that this member or its workers dropped, because they "
     "exceeded a limit.",
     .read = read_dropped},
    {"quorate_ownerships_untraced_total", METRIC_COUNTER, METRIC_COUNT,
     "Ownerships without a trace, because too many began at once.",
     .read = read_skipped},
    {0},
};

static void open_spans(struct node *node)
{
    struct spans *spans = node->spans;
    size_t size = (size_t)node->settings->trace_buffer_size;

    spans->sample_one_in = node->settings->trace_sample_one_in;
    /* An embedded member has the variables of an application, whose own sampler
     * decides about the requests that matter to it. */
    if (spans->sample_one_in == 0 && !node->settings->supervised) {
        spans->sample_one_in = one_in_of_environment();
    }
    spans->seed[0] = rng_next(&node->rng);
    spans->seed[1] = rng_next(&node->rng);
    buf_init(&spans->term, SPAN_TERM_SIZE_MAX);
    for (int i = 0; i < SPANS_RINGS; i++) {
        span_ring_init(&spans->rings[i],
                       (size < BUFFER_SIZE_MIN ? BUFFER_SIZE_MIN : size) /
                           SPANS_RINGS);
    }
    ownerships_open(node);
}

static void close_spans(struct node *node)
{
    ownerships_clear(node);
    map_close(&node->spans->ownerships);
    for (int i = 0; i < SPANS_RINGS; i++) {
        span_ring_close(&node->spans->rings[i]);
    }
    buf_close(&node->spans->term);
}

const struct part spans_part = {.name = "spans",
                                .size = sizeof(struct spans),
                                .place = offsetof(struct node, spans),
                                .metrics = metrics,
                                .open = open_spans,
                                .close = close_spans,
                                .event = ownerships_event,
                                .state_leaves = ownerships_clear};
