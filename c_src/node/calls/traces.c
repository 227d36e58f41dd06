/* SPDX-License-Identifier: Apache-2.0
 * The spans of calls. A call is recorded at its answer if it is sampled, slow
 * or has failed: one span, and a child for each phase. So every request notes
 * its phases, but only a sampled one reads the clock for that. */
#include "etf/term.h"
#include "node/calls/internal.h"
#include "node/spans/spans.h"

#include <stdio.h>

enum { NAME_SIZE_MAX = 256 };

static const char *const phase_names[] = {
    [PHASE_AWAIT_LEADER] = "await_leader", [PHASE_FORWARD] = "forward",
    [PHASE_READ] = "read_index",           [PHASE_COMMIT] = "commit",
    [PHASE_START] = "await_start",         [PHASE_STOP] = "await_stop",
    [PHASE_REPLICAS] = "replicas",
};

/* --- Arrival -------------------------------------------------------------- */

/* The distance is random, so that no pattern of calls hides from it. */
void traces_plan_sample(struct node *node)
{
    uint64_t one_in = spans_sample_one_in(node);

    node->calls->until_sample = one_in == 0 || !spans_are_on(node)
                                    ? UINT64_MAX
                                    : 1 + rng_below(&node->rng, 2 * one_in - 1);
}

static void arrive(struct node *node, const struct trace_context *parent)
{
    if (spans_are_on(node)) {
        node->calls->arrival = (struct call_arrival){
            .has_context = true, .parent = *parent, .us = loop_clock_us()};
    }
}

void traces_arrive(struct node *node, const struct call *call)
{
    struct etf_reader reader = etf_reader_of(call->trace);
    struct trace_context parent = {.is_sampled = true};
    struct bytes pair;

    if (node->calls->until_sample == 0) {
        traces_plan_sample(node);
        parent.trace.high = rng_next(&node->rng);
        parent.trace.low = spans_new_id(node);
        arrive(node, &parent);
    }
    if (etf_read_tuple_of(&reader, 2) == 0 &&
        etf_read_rest(&reader, &pair) == 0 &&
        traceparent_read_pair(pair, &parent)) {
        arrive(node, &parent);
    }
}

void traces_take_option(struct node *node, const struct api_request *api)
{
    struct trace_context parent;

    if (traceparent_read_pair(api->traceparent, &parent)) {
        arrive(node, &parent);
    }
}

int traces_remove_option(struct node *node, struct request **request,
                         struct buf *why)
{
    const struct api_request *api = &(*request)->api;
    struct bytes args = (*request)->args;
    struct request_source source = {.function = api->function};
    size_t before = (size_t)(api->traceparent.data - args.data);
    size_t after = before + api->traceparent.size;
    struct request *plain = NULL;
    struct buf copy;
    int rv;

    buf_init(&copy, args.size);
    buf_put(&copy, args.data, before);
    buf_put(&copy, args.data + after, args.size - after);
    rv = buf_error(&copy);
    if (rv == 0) {
        buf_patch_u32(&copy, (size_t)(api->options.data - args.data) + 1,
                      term_count(api->options) - 1);
        source.args = buf_bytes(&copy);
        rv = request_new(node, &source, why, &plain);
    }
    buf_close(&copy);
    if (rv == 0) {
        request_drop(node, *request);
        *request = plain;
    }
    return rv;
}

void traces_adopt(struct node *node, struct request *request,
                  const struct trace_context *parent, uint64_t arrived_us)
{
    request->trace.parent = *parent;
    request->trace.span = spans_new_id(node);
    request->trace.began_us = arrived_us;
}

/* --- Phases --------------------------------------------------------------- */

static uint64_t elapsed_us(const struct node *node,
                           const struct request_trace *trace)
{
    if (trace->parent.is_sampled) {
        return loop_clock_us() - trace->began_us;
    }
    return node->now_ms > trace->began_ms
               ? (node->now_ms - trace->began_ms) * 1000
               : 0;
}

/* Phases are numbered by kind, so that a leader can name the first `forward`
 * without being told its id. */
static uint64_t phase_id(uint64_t span, enum request_phase phase,
                         size_t ordinal)
{
    return span_id_derive(span, (uint64_t)phase * REQUEST_PHASES_MAX + ordinal);
}

static uint64_t phase_id_at(const struct request_trace *trace, size_t index)
{
    size_t ordinal = 0;

    for (size_t i = 0; i < index; i++) {
        ordinal += trace->phases[i] == trace->phases[index];
    }
    return phase_id(trace->span, (enum request_phase)trace->phases[index],
                    ordinal);
}

void request_phase(struct node *node, struct request *request,
                   enum request_phase phase)
{
    struct request_trace *trace = &request->trace;
    size_t count = trace->phase_count;
    uint64_t at_us;

    if (count > 0 && trace->phases[count - 1] == phase) {
        return;
    }
    count -= count == REQUEST_PHASES_MAX; /* the last one matters most */
    at_us = elapsed_us(node, trace);
    trace->phases[count] = (uint8_t)phase;
    trace->phases_us[count] = at_us < UINT32_MAX ? (uint32_t)at_us : UINT32_MAX;
    trace->phase_count = (uint8_t)(count + 1);
    if (phase == PHASE_REPLICAS && trace->parent.is_sampled) {
        replicas_watch(node, request->number);
    } else if (phase == PHASE_START) {
        struct trace_context own = trace->parent;

        own.span = trace->span;
        trace->has_ownership =
            ownership_link_request(node, request->api.id, &own);
    }
}

struct trace_context traces_forwarded(const struct request *request)
{
    struct trace_context context = request->trace.parent;

    context.span =
        phase_id_at(&request->trace, (size_t)request->trace.phase_count - 1);
    return context;
}

/* --- Answers -------------------------------------------------------------- */

/* Returns the reason of {error, Reason} as a word; empty for other answers,
 * and for errors that are ordinary answers. */
static struct bytes failure_of(struct bytes answer)
{
    struct bytes term = term_untag(answer, "error");
    struct bytes reason =
        term_atom(term_has_type(term, ETF_TUPLE) ? term_at(term, 0) : term);

    if (term.size > 0 && reason.size == 0) {
        return bytes_of_string("error");
    }
    return bytes_is(reason, "not_found") || bytes_is(reason, "not_in_memory") ||
                   bytes_is(reason, "already_exists") ||
                   bytes_is(reason, "locked") ||
                   bytes_is(reason, "cancelled") ||
                   bytes_is(reason, "expired") ||
                   bytes_is(reason, "other_cluster")
               ? bytes_of(NULL, 0)
               : reason;
}

static bool is_problem(const struct node *node, const struct span *span)
{
    return span->error.size > 0 ||
           span->duration_us / 1000 >= node->settings->trace_slow_ms;
}

static void log_problem(const struct span *span)
{
    const struct trace_text trace = trace_id_text(span->trace);

    if (span->error.size > 0) {
        log_line(LOG_INFO, "request_failed",
                 "call=%.*s error=%.*s took_ms=%llu trace_id=%s",
                 (int)span->name.size, (const char *)span->name.data,
                 (int)span->error.size, (const char *)span->error.data,
                 (unsigned long long)(span->duration_us / 1000), trace.text);
    } else {
        log_line(LOG_INFO, "request_slow", "call=%.*s took_ms=%llu trace_id=%s",
                 (int)span->name.size, (const char *)span->name.data,
                 (unsigned long long)(span->duration_us / 1000), trace.text);
    }
}

/* Completes the span of a call that ends now, and adds it. */
static void add_call(struct node *node, struct span *span,
                     const struct api_function *function,
                     const struct link *caller)
{
    char name[NAME_SIZE_MAX];

    (void)snprintf(name, sizeof(name), "%.*s:%.*s", (int)function->module.size,
                   (const char *)function->module.data,
                   (int)function->function.size,
                   (const char *)function->function.data);
    span->kind = SPAN_SERVER;
    span->name = bytes_of_string(name);
    span->node = node->self->name;
    span->start_us = sys_wall_us() - span->duration_us;
    if (caller != NULL) {
        span_add_text(span, "caller", caller->inbox_peer.name);
    }
    spans_add(node, is_problem(node, span) ? SPANS_PROBLEMS : SPANS_SAMPLED,
              span);
    if (caller != NULL && is_problem(node, span)) {
        log_problem(span);
    }
    span->name = bytes_of(NULL, 0);
}

/* Looking at traces must not add any. */
static bool admit(struct node *node, const struct span *span,
                  const struct api_function *function, bool is_sampled,
                  uint32_t count)
{
    return (is_sampled || is_problem(node, span)) && function != NULL &&
           !bytes_is(function->module, "tracing") &&
           spans_admit(node,
                       is_problem(node, span) ? SPANS_PROBLEMS : SPANS_SAMPLED,
                       count);
}

void traces_replied(struct node *node, const struct link *link,
                    const struct call *call, const struct api_request *api)
{
    const struct call_arrival *arrival = &node->calls->arrival;
    struct bytes error = failure_of(buf_bytes(&node->result.term));
    const struct api_function *function;
    struct span span;

    if (error.size == 0 && !arrival->has_context) {
        return;
    }
    span = (struct span){.error = error};
    if (arrival->has_context) {
        span.trace = arrival->parent.trace;
        span.parent = arrival->parent.span;
        span.duration_us = loop_clock_us() - arrival->us;
    } else {
        span.trace.high = rng_next(&node->rng);
        span.trace.low = spans_new_id(node);
    }
    function = api != NULL
                   ? api->function
                   : api_lookup(call->module, call->function, call->arity);
    if (admit(node, &span, function,
              arrival->has_context && arrival->parent.is_sampled, 1)) {
        span.id = spans_new_id(node);
        span.sandbox = api != NULL ? api->id : bytes_of(NULL, 0);
        add_call(node, &span, function, link);
    }
}

/* Gives ids to a slow or failed request without a context. If it has a request
 * id, they derive from that, so the leader's spans join the same trace. False:
 * only the member that forwarded it records it. */
static bool give_ids(struct node *node, struct request *request)
{
    struct request_trace *trace = &request->trace;
    bool is_forwarded = request->call == NULL;
    uint64_t session = request->id.session;

    if (request->id.number == 0) {
        trace->parent.trace.high = rng_next(&node->rng);
        trace->parent.trace.low = spans_new_id(node);
    } else {
        trace->parent.trace = spans_derive_trace(
            node, span_id_derive(session, 0) + request->id.number,
            bytes_of(NULL, 0));
    }
    trace->span = span_id_derive(trace->parent.trace.low, 0);
    if (is_forwarded) {
        trace->parent.span = phase_id(trace->span, PHASE_FORWARD, 0);
        trace->span = spans_new_id(node);
    }
    return !is_forwarded || request->id.number != 0;
}

static void link_ownership(const struct node *node, struct span *span)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, span->sandbox);

    if (sandbox != NULL) {
        struct trace_id trace =
            ownership_trace(node, sandbox->id, sandbox->epoch);

        span_add_link(span, "ownership", trace, ownership_root_span(trace));
    }
}

static void add_phases(struct node *node, const struct request *request,
                       const struct span *call)
{
    const struct request_trace *trace = &request->trace;
    enum spans_ring ring =
        is_problem(node, call) ? SPANS_PROBLEMS : SPANS_SAMPLED;

    for (size_t i = 0; i < trace->phase_count; i++) {
        uint64_t from_us = trace->phases_us[i];
        uint64_t to_us = i + 1 < trace->phase_count ? trace->phases_us[i + 1]
                                                    : call->duration_us;
        struct span span = span_child(call, phase_names[trace->phases[i]],
                                      phase_id_at(trace, i));

        span.start_us += from_us;
        span.duration_us = to_us > from_us ? to_us - from_us : 0;
        if (trace->phases[i] == PHASE_START && trace->has_ownership) {
            link_ownership(node, &span);
        }
        spans_add(node, ring, &span);
        if (trace->phases[i] == PHASE_REPLICAS) {
            replicas_record(node, request->number, ring, &span);
        }
    }
}

void traces_finish(struct node *node, struct request *request)
{
    const struct request_trace *trace = &request->trace;
    struct span span = {.error = failure_of(buf_bytes(&node->result.term)),
                        .duration_us = elapsed_us(node, trace),
                        .sandbox = request->api.id};

    /* A waiter that gets `locked` has neither failed, nor was it slow. */
    if (request_is_long_poll(request) && span.error.size == 0 &&
        !trace->parent.is_sampled) {
        return;
    }
    if (!trace_id_is_set(trace->parent.trace) &&
        (!is_problem(node, &span) || !give_ids(node, request))) {
        return;
    }
    if (admit(node, &span, request->api.function, trace->parent.is_sampled,
              1U + trace->phase_count)) {
        span.trace = trace->parent.trace;
        span.id = trace->span;
        span.parent = trace->parent.span;
        add_call(node, &span, request->api.function,
                 request->call != NULL ? request->link : NULL);
        add_phases(node, request, &span);
    }
}
