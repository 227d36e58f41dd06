/* SPDX-License-Identifier: Apache-2.0
 * Forwards calls between members (node/links/README.md):
 *
 *   forward ──▶ the leader          with the call's request id, and the term
 *   ◀── forwarded: the result       in which the receiver leads
 *   ◀── not_taken: ask the next leader
 *   cancel ──▶ nobody waits for it any more (long_polls.c) */
#include "base/err.h"
#include "base/numbers.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/calls/internal.h"

enum { FORWARD_HEAD_MAX = 2048, WHY_SIZE_MAX = 4096 };

static uint64_t time_left_ms(const struct node *node,
                             const struct request *request)
{
    return request->deadline.key > node->now_ms
               ? u64_min(request->deadline.key - node->now_ms,
                         request->api.timeout_ms)
               : 1;
}

void forwards_pass(struct node *node, struct request *request,
                   struct link *leader)
{
    const struct api_function *function = request->api.function;
    bool has_trace = trace_id_is_set(request->trace.parent.trace);
    struct buf head;
    int rv = 0;

    if (request->passed_term != 0) {
        /* With a new number, a late answer to the first attempt is ignored. */
        rv = request_renumber(node, request);
    }
    if (rv != 0) {
        request_fail(node, request, request->is_unknown ? ERR_TIMEOUT : rv);
        return;
    }

    node->counters.forwarded++;
    request_phase(node, request, PHASE_FORWARD);
    request->passed_to = leader->member->id;
    request->passed_term = consensus_term(node);
    buf_init(&head, FORWARD_HEAD_MAX);
    etf_put_tuple(&head, 6);
    etf_put_u64(&head, request->number);
    etf_put_u64(&head, time_left_ms(node, request));
    etf_put_tuple(&head, 5U + has_trace);
    etf_put_u64(&head, request->passed_term);
    etf_put_u64(&head, request->id.session);
    etf_put_u64(&head, request->id.number);
    etf_put_bool(&head, request->is_unknown);
    etf_put_u64(&head, request->origin);
    if (has_trace) {
        const struct trace_context context = traces_forwarded(request);
        const struct trace_text traceparent = traceparent_text(&context);

        etf_put_string_binary(&head, traceparent.text);
    }
    etf_put_atom_bytes(&head, function->module);
    etf_put_atom_bytes(&head, function->function);
    rv = buf_error(&head);
    if (rv == 0) {
        struct chunks_message body = {.head = buf_bytes(&head),
                                      .body = request->args};

        rv = links_send(node, leader, "forward", &body);
    }
    buf_close(&head);
    if (rv != 0) {
        request->passed_to = 0;
        request_fail_or_park(node, request, rv);
    }
}

void forwards_decline(struct node *node, struct link *link, uint64_t number,
                      bool is_lost)
{
    struct buf text;

    buf_init(&text, FORWARD_HEAD_MAX);
    TERM_PUT_TUPLE(&text, OF_U64(number), OF_BOOL(is_lost));
    /* If it isn't sent, the timeout of the other member ends the call. */
    links_tell(node, link, "not_taken", &text);
    buf_close(&text);
}

/* A forwarded call, as received. */
struct forward {
    uint64_t number;
    uint64_t timeout_ms;
    uint64_t term; /* for the sender, this member leads in it */
    struct request_id id;
    uint64_t origin; /* the calling node */
    bool is_unknown;
    struct bytes traceparent; /* empty: none */
    struct bytes module;
    struct bytes function;
    struct bytes args;
};

static int read_forward(struct bytes body, struct forward *ret_forward)
{
    struct etf_reader reader = etf_reader_of(body);
    uint32_t arity = 0;
    int rv = etf_read_tuple_of(&reader, 6);

    ret_forward->traceparent = bytes_of(NULL, 0);
    rv = rv == 0 ? etf_read_u64(&reader, &ret_forward->number) : rv;
    rv = rv == 0 ? etf_read_u64(&reader, &ret_forward->timeout_ms) : rv;
    rv = rv == 0 ? etf_read_tuple(&reader, &arity) : rv;
    rv = rv == 0 && (arity < 5 || arity > 6) ? ERR_MALFORMED : rv;
    rv = rv == 0 ? etf_read_u64(&reader, &ret_forward->term) : rv;
    rv = rv == 0 ? etf_read_u64(&reader, &ret_forward->id.session) : rv;
    rv = rv == 0 ? etf_read_u64(&reader, &ret_forward->id.number) : rv;
    rv = rv == 0 ? etf_read_bool(&reader, &ret_forward->is_unknown) : rv;
    rv = rv == 0 ? etf_read_u64(&reader, &ret_forward->origin) : rv;
    rv = rv == 0 && arity == 6
             ? etf_read_binary(&reader, &ret_forward->traceparent)
             : rv;
    rv = rv == 0 ? etf_read_atom(&reader, &ret_forward->module) : rv;
    rv = rv == 0 ? etf_read_atom(&reader, &ret_forward->function) : rv;
    rv = rv == 0 ? etf_read_raw(&reader, &ret_forward->args) : rv;
    if (rv == 0 &&
        ((ret_forward->id.session == 0) != (ret_forward->id.number == 0) ||
         (ret_forward->is_unknown && ret_forward->id.number == 0))) {
        rv = ERR_MALFORMED;
    }
    return rv;
}

static int count_args(struct bytes args, uint32_t *ret_arity)
{
    struct term_iterator list = term_elements(args);

    *ret_arity = 0;
    while (term_next(&list)) {
        *ret_arity += 1;
    }
    return list.error;
}

/* Returns whether members forward such calls. API_EXECUTE isn't forwarded: a
 * function only runs for callers of this member. */
static bool is_for_leader(const struct node *node,
                          const struct api_request *api)
{
    return api->route != API_LOCAL && api->type != API_EXECUTE &&
           handler_of(node, api)->start == NULL;
}

static int make_request(struct node *node, const struct forward *forward,
                        struct request **ret_request)
{
    struct request_source source = {.args = forward->args};
    struct buf why;
    uint32_t arity;
    int rv = count_args(forward->args, &arity);

    if (rv != 0) {
        return rv;
    }
    source.function = api_lookup(forward->module, forward->function, arity);
    if (source.function == NULL) {
        return ERR_MALFORMED;
    }
    buf_init(&why, WHY_SIZE_MAX);
    rv = request_new(node, &source, &why, ret_request);
    buf_close(&why);
    if (rv == 0 &&
        (!is_for_leader(node, &(*ret_request)->api) ||
         forward->timeout_ms >
             u64_max((*ret_request)->api.timeout_ms, API_TIMEOUT_MS_MAX))) {
        request_drop(node, *ret_request);
        rv = ERR_MALFORMED;
    }
    return rv;
}

int forwards_receive(struct node *node, struct link *link, struct bytes body,
                     struct blob *shared)
{
    struct forward forward;
    struct trace_context parent;
    struct request *request = NULL;
    int rv = read_forward(body, &forward);

    (void)shared;
    if (rv != 0) {
        return rv;
    }
    if (!consensus_is_leader(node) || consensus_term(node) != forward.term) {
        /* The sender may already have asked the next leader and answered. So a
         * call from another term must not be carried out. */
        forwards_decline(node, link, forward.number, false);
        return 0;
    }
    rv = make_request(node, &forward, &request);
    if (rv == 0 &&
        request_enter(node, request, link, forward.timeout_ms) != 0) {
        request_drop(node, request);
        rv = ERR_BUSY;
    }
    if (rv != 0) {
        /* Without resources the timeout of the other member ends the call. */
        return rv == ERR_BUSY || rv == ERR_NOMEM ? 0 : rv;
    }
    request->forward_number = forward.number;
    request->forward_term = forward.term;
    request->origin = forward.origin;
    if (traceparent_read(forward.traceparent, &parent)) {
        traces_adopt(node, request, &parent, loop_clock_us());
    }
    if (forward.id.number != 0) {
        request->id = forward.id;
        request->id.member = link->member->id;
        request->is_unknown = forward.is_unknown;
    }
    request_start(node, request);
    return 0;
}

int forwards_receive_refusal(struct node *node, struct link *link,
                             struct bytes body, struct blob *shared)
{
    struct request *request;
    uint64_t number;
    bool is_lost;
    int rv = TERM_MATCH_TUPLE(body, AS_U64(&number), AS_BOOL(&is_lost));

    (void)shared;
    if (rv != 0) {
        return rv;
    }
    request = requests_find(node, number);
    if (request == NULL || request->passed_to != link->member->id) {
        return 0;
    }
    request->passed_to = 0;
    request->refused_term = request->passed_term;
    if (is_lost) {
        request_again(node, request);
    } else {
        request_start(node, request);
    }
    return 0;
}

int forwards_receive_result(struct node *node, struct link *link,
                            struct bytes body, struct blob *shared)
{
    struct request *request;
    uint64_t number;
    struct bytes result;
    int rv = TERM_MATCH_TUPLE(body, AS_U64(&number), AS_REST(&result));

    if (rv != 0) {
        return rv;
    }
    request = requests_find(node, number);
    /* A call that was taken back may have been carried out here by now. */
    if (request != NULL && request->call != NULL &&
        request->passed_to == link->member->id) {
        struct buf *answer = result_begin(node);

        if (shared != NULL) {
            result_splice(node, result, shared);
        } else {
            etf_put_raw(answer, result);
        }
        request->is_settled = true;
        request_finish(node, request);
    }
    return 0;
}
