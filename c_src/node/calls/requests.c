/* SPDX-License-Identifier: Apache-2.0
 * Calls from their frame to their answer or timeout. routes.c decides which
 * member answers. */
#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/audit_log/audit_log.h"
#include "node/calls/internal.h"
#include "node/links/access.h"
#include "node/spans/spans.h"

enum { WHY_SIZE_MAX = 4096 }; /* text about a wrong argument */

/* --- Life of a request ---------------------------------------------------- */

static void request_free(struct node *node, struct request *request)
{
    struct calls *calls = node->calls;

    if (request->number != 0) {
        (void)map_remove(&calls->requests,
                         bytes_of(request->key, sizeof(request->key)));
        heap_remove(&calls->deadlines, &request->deadline);
    }
    if (request->trace.parent.is_sampled) {
        replicas_forget(node, request->number);
    }
    if (request->entry != NULL) {
        audit_end(node, request->entry, "unknown");
    }
    validation_forget(request);
    if (request->forget != NULL) {
        request->forget(node, request);
    }
    long_polls_forget(node, request);
    list_remove(&request->link_node);
    list_remove(&request->queue);
    list_remove(&request->start_link);
    list_remove(&request->read.link);
    call_free(links_inbox(node), request->call);
    ensure(calls->request_bytes >= request->args.size);
    calls->request_bytes -= request->args.size;
    blob_release(request->blob);
    evicted_read_end(request);
    mem_free(request);
}

void request_drop(struct node *node, struct request *request)
{
    request_free(node, request);
}

int request_renumber(struct node *node, struct request *request)
{
    struct bytes key = bytes_of(request->key, sizeof(request->key));

    (void)map_remove(&node->calls->requests, key);
    request->number = ++node->calls->request_number;
    memcpy(request->key, &request->number, sizeof(request->key));
    return map_put(&node->calls->requests, key, request);
}

struct request *requests_find(const struct node *node, uint64_t number)
{
    return (struct request *)map_get(&node->calls->requests,
                                     bytes_of(&number, sizeof(number)));
}

struct request *requests_next(const struct node *node, size_t *position)
{
    return map_next(&node->calls->requests, position);
}

size_t requests_count(const struct node *node)
{
    return node->calls->requests.count;
}

size_t requests_size(const struct node *node)
{
    return node->calls->request_bytes;
}

/* A long poll is meant to wait, so it is never slow. */
static bool is_slow(const struct node *node, const struct request *request)
{
    return node->now_ms >=
               request->trace.began_ms + node->settings->trace_slow_ms &&
           !request_is_long_poll(request);
}

void request_finish(struct node *node, struct request *request)
{
    struct call_result result;
    struct link *link = request->link;
    /* Its timeout is no failure. */
    bool only_watches = request->api.type == API_AWAIT_UNLOCK;

    if (evicted_takes_back(node, request)) {
        return;
    }
    if (node->machine.database.key != 0 && parts_defer_answer(node, request)) {
        result_end(node);
        return;
    }
    if (absence_is_premature(node, &request->api)) {
        results_put_error_code(result_begin(node), ERR_NO_QUORUM);
    } else if (absence_awaits_restore(node, &request->api)) {
        results_put_error_code(result_begin(node), ERR_BUSY);
    }
    result = answer_result(node);
    if (request->entry != NULL) {
        audited_finish(node, request);
    }
    if (!only_watches &&
        (request->trace.parent.is_sampled || traces_may_be_error(node) ||
         is_slow(node, request))) {
        traces_finish(node, request);
    }
    if (link != NULL && request->call != NULL && only_watches) {
        answer_send(node, link, request->call, &result);
    } else if (link != NULL && request->call != NULL) {
        answer_reply(node, link, request->call, &result);
        if (!request_is_long_poll(request)) {
            histogram_count(&node->calls->durations,
                            loop_clock_us() - request->began_us);
        }
    } else if (link != NULL) {
        answer_forwarded(node, request);
    }
    request_free(node, request);
    result_end(node);
}

void request_fail(struct node *node, struct request *request, int err)
{
    struct buf *result = result_begin(node);

    if (request->api.type == API_STATUS) {
        /* The status of this member is available without the others, and needed
         * most when they are missing. The answer says that it is local. */
        request->api.route = API_LOCAL;
        (void)handler_answer(node, &request->api, result);
    } else {
        results_put_error_code(result,
                               err == ERR_STALE_REQUEST ? ERR_TIMEOUT : err);
    }
    request_finish(node, request);
}

/* Allocates a request that holds or copies its arguments. NULL: no memory. */
static struct request *new_with_args(const struct request_source *source)
{
    size_t copied = source->blob == NULL ? source->args.size : 0;
    struct request *request = mem_alloc(sizeof(*request) + copied);

    if (request == NULL) {
        return NULL;
    }
    request->args = source->args;
    if (source->blob != NULL) {
        request->blob = blob_hold(source->blob);
    } else {
        request->args.data = (const uint8_t *)(request + 1);
        memcpy(request + 1, source->args.data, copied);
    }
    return request;
}

int request_new(struct node *node, const struct request_source *source,
                struct buf *why, struct request **ret_request)
{
    struct request *request;
    int rv;

    if (source->args.size > CALLS_BYTES_MAX - node->calls->request_bytes) {
        return ERR_BUSY;
    }
    request = new_with_args(source);
    if (request == NULL) {
        return ERR_NOMEM;
    }
    node->calls->request_bytes += request->args.size;
    list_init(&request->link_node);
    list_init(&request->queue);
    list_init(&request->start_link);
    list_init(&request->read.link);
    /* Decoded at their final place, since `api` points into them. */
    rv = api_decode_args(source->function, request->args, source->spans,
                         &request->api, why);
    if (rv != 0) {
        request_free(node, request);
        return rv;
    }
    *ret_request = request;
    return 0;
}

int request_enter(struct node *node, struct request *request, struct link *link,
                  uint64_t timeout_ms)
{
    struct calls *calls = node->calls;
    int rv;

    request->link = link;
    request->origin = members_id_of(link->inbox_peer.name);
    request->number = ++calls->request_number;
    memcpy(request->key, &request->number, sizeof(request->key));
    /* `waited` is counted back from the deadline, and the time of the turn may
     * be from before a pause of this process. */
    request->deadline.key =
        (request->api.wait_ms > 0 ? loop_clock_ms() : node->now_ms) +
        timeout_ms;
    request->trace.began_ms = node->now_ms;
    list_append(&link->requests, &request->link_node);
    starts_note(node, request);
    rv = map_put(&calls->requests, bytes_of(request->key, sizeof(request->key)),
                 request);
    if (rv == 0) {
        rv = heap_put(&calls->deadlines, &request->deadline);
    }
    return rv == ERR_LIMIT ? ERR_BUSY : rv;
}

/* --- Calls of peers ------------------------------------------------------- */

const struct trace_context *requests_context(const struct node *node)
{
    const struct call_arrival *arrival = &node->calls->arrival;

    /* A sampled call has no parent, and no caller who would know its trace. */
    return arrival->has_context && arrival->parent.span != 0 ? &arrival->parent
                                                             : NULL;
}

/* Answers with the term in node->result, without a request. `api` is NULL if
 * the arguments were not decoded. */
static void reply(struct node *node, struct link *link, const struct call *call,
                  const struct api_request *api)
{
    struct call_result result = answer_result(node);

    if (node->calls->arrival.audited != NULL) {
        audited_refuse(node, link, call);
    }
    answer_reply(node, link, call, &result);
    if (node->calls->arrival.has_context || traces_may_be_error(node)) {
        traces_replied(node, link, call, api);
    }
    result_end(node);
}

static void refuse(struct node *node, struct link *link,
                   const struct call *call, int error)
{
    results_put_error_code(result_begin(node), error);
    reply(node, link, call, NULL);
}

/* Checks the rights of the caller, and the terms in the arguments. */
static int check(struct node *node, const struct link *link,
                 const struct call *call, const struct api_request *api,
                 struct buf *why)
{
    if (api->traceparent.size > 0) {
        traces_take_option(node, api);
    }
    if (!access_allows_call(node, link, api)) {
        return ERR_FORBIDDEN;
    }
    return call->arity == 0
               ? 0
               : api_check_terms(api, VALIDATION_SIZE_MIN, &node->rng, why);
}

/* Answers with an error, or with node->result if `rv` is 0. */
static void reply_as_told(struct node *node, struct link *link,
                          const struct call *call,
                          const struct api_request *api, int rv,
                          const struct buf *why)
{
    if (rv == ERR_BADARG) {
        node->counters.bad_calls++;
        results_put_badarg(result_begin(node), buf_bytes(why));
    } else if (rv != 0) {
        results_put_error_code(result_begin(node), rv);
    }
    reply(node, link, call, rv == 0 ? api : NULL);
}

static bool has_answer(struct node *node, const struct api_request *api)
{
    return handler_answer(node, api, result_begin(node)) &&
           !absence_is_premature(node, api) &&
           !absence_awaits_restore(node, api);
}

/* Answers from memory without a request, as for most calls. False: not possible
 * now. */
static bool answer_at_once(struct node *node, struct link *link,
                           const struct call *call,
                           const struct request_source *source)
{
    struct api_request api;
    struct buf why;
    int rv;

    if (source->function->route != API_LOCAL ||
        node->calls->arrival.audited != NULL) {
        return false;
    }
    buf_init(&why, WHY_SIZE_MAX);
    rv = api_decode_args(source->function, source->args, source->spans, &api,
                         &why);
    rv = rv == 0 ? check(node, link, call, &api, &why) : rv;
    /* With the option `consistency` it may be a linearizable read. */
    if (rv == 0 && (api.route != API_LOCAL || access_is_audited(link, &api) ||
                    !has_answer(node, &api))) {
        buf_close(&why);
        return false;
    }
    reply_as_told(node, link, call, &api, rv, &why);
    buf_close(&why);
    return true;
}

void request_proceed(struct node *node, struct request *request)
{
    const struct link *link = request->link;

    if (validation_is_big(&request->api) ||
        (link != NULL && link->validation_count > 0 &&
         request->api.route == API_STATE)) {
        validation_start(node, request);
    } else {
        request_start(node, request);
    }
}

/* Adds a request that is answered later. */
static void wait_for_answer(struct node *node, struct link *link,
                            const struct call *call, struct request *request)
{
    int rv = request_enter(node, request, link, request->api.timeout_ms);

    if (rv == 0) {
        request->call = call_copy(links_inbox(node), &link->inbox_peer, call);
        rv = request->call == NULL ? ERR_NOMEM : 0;
    }
    if (rv != 0) {
        request_free(node, request);
        refuse(node, link, call, rv);
        return;
    }
    request->call->owner = request;
    request->began_us = loop_clock_us();
    if (node->calls->arrival.has_context) {
        traces_adopt(node, request, &node->calls->arrival.parent,
                     node->calls->arrival.us);
    }
    if (node->calls->arrival.audited != NULL) {
        audited_accept(node, call, request);
    } else {
        request_proceed(node, request);
    }
}

static void start_call(struct node *node, struct link *link,
                       const struct call *call,
                       const struct request_source *source)
{
    struct call_arrival *arrival = &node->calls->arrival;
    struct request *request = NULL;
    struct buf why;
    int rv;

    buf_init(&why, WHY_SIZE_MAX);
    rv = request_new(node, source, &why, &request);
    if (rv == 0) {
        if (access_is_audited(link, &request->api)) {
            arrival->audited = source->function;
            arrival->is_decoded = true;
        }
        rv = check(node, link, call, &request->api, &why);
    }
    /* A call with a start() stays here, and may have a big state. */
    if (rv == 0 && request->api.traceparent.size > 0 &&
        handler_of(node, &request->api)->start == NULL) {
        rv = traces_remove_option(node, &request, &why);
    }
    if (rv == 0 && api_creates_tree(&request->api)) {
        rv = trees_wrap_creation(node, &request, &why);
    }
    if (rv == 0 &&
        (request->api.route != API_LOCAL || arrival->audited != NULL ||
         !has_answer(node, &request->api))) {
        buf_close(&why);
        wait_for_answer(node, link, call, request);
        return;
    }
    reply_as_told(node, link, call, request == NULL ? NULL : &request->api, rv,
                  &why);
    buf_close(&why);
    if (request != NULL) {
        request_free(node, request);
    }
}

static void take_call(struct node *node, struct link *link,
                      const struct call *call)
{
    struct request_source source = {
        .function = api_lookup(call->module, call->function, call->arity),
        .args = call->args,
        .spans = call->spans};

    node->counters.calls++;
    if (source.function != NULL && source.function->right == RIGHT_MANAGE) {
        node->calls->arrival.audited = source.function;
    }
    if (peer_is_busy(link->peer)) {
        /* The peer doesn't read its answers. An answer can be long, but this
         * error is short. */
        refuse(node, link, call, ERR_BUSY);
        return;
    }
    if (!parts_continue(node, call_cluster(call)) ||
        (node_has_forgotten(node, link->born) && call_cluster(call) != 0)) {
        results_put_error(result_begin(node), "other_cluster");
        reply(node, link, call, NULL);
        return;
    }
    if (source.function == NULL) {
        answer_reply(node, link, call,
                     &(struct call_result){.type = CALL_UNDEF});
        return;
    }
    if (call->args.size >= STATE_SHARED_MIN && !call->is_batched) {
        source.blob = peer_take_frame(link->peer);
    }
    if (!answer_at_once(node, link, call, &source)) {
        start_call(node, link, call, &source);
    }
    /* The blob had the bytes of the call until now. */
    blob_release(source.blob);
}

static void receive_call(struct node *node, struct link *link,
                         const struct inbox_event *event)
{
    struct calls *calls = node->calls;

    if (--calls->until_sample == 0 || event->call.trace.size > 0) {
        traces_arrive(node, &event->call);
    }
    take_call(node, link, &event->call);
    calls->arrival.has_context = false;
    calls->arrival.audited = NULL;
    calls->arrival.is_decoded = false;
}

/* --- Commands ------------------------------------------------------------- */

/* A proposal refers to its request by number, since the request may be gone
 * when the command is applied. */
struct request_proposal {
    uint64_t number;
    request_applied_fn *applied;
};

static void request_applied(struct node *node, void *arg,
                            const struct command_result *result)
{
    struct request_proposal *proposal = (struct request_proposal *)arg;
    struct request *request = requests_find(node, proposal->number);

    if (request != NULL && result == NULL) {
        request_again(node, request);
    } else if (request != NULL && result->rv == ERR_EVICTED) {
        request_check_again(node, request);
    } else if (request != NULL) {
        proposal->applied(node, request, result);
    }
    mem_free(proposal);
}

void request_propose(struct node *node, struct request *request,
                     const struct command *command, request_applied_fn *applied)
{
    struct request_proposal *proposal = mem_alloc(sizeof(*proposal));
    int rv = ERR_NOMEM;

    request_phase(node, request, PHASE_COMMIT);
    if (proposal != NULL) {
        struct command checked = *command;

        checked.checked = u64_max(command->checked, request->checked);
        proposal->number = request->number;
        proposal->applied = applied;
        rv = consensus_propose(node, &checked, request_applied, proposal);
    }
    if (rv != 0) {
        mem_free(proposal);
        if (rv == ERR_NOT_LEADER) {
            request_again(node, request);
        } else {
            request_fail(node, request, rv);
        }
    }
}

/* --- The part ------------------------------------------------------------- */

/* Handles the end of a spawned call by a signal: there is nobody to answer.
 * Work that has begun continues, except for a long poll. */
static void cancel(struct node *node, struct link *link,
                   const struct inbox_event *event)
{
    struct request *request = (struct request *)event->owner;

    (void)link;
    validation_forget(request);
    request->link = NULL;
    list_remove(&request->link_node);
    long_polls_abandon(node, request);
}

static void link_down(struct node *node, struct link *link)
{
    struct list *first;

    while ((first = list_take_first(&link->requests)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, link_node);

        validation_forget(request);
        request->link = NULL;
        long_polls_abandon(node, request);
    }
}

static void member_down(struct node *node, struct member *member)
{
    routes_member_lost(node, member->id);
    long_polls_member_down(node);
}

static void tick(struct node *node)
{
    struct heap_node *first;

    starts_tick(node);
    while ((first = heap_first(&node->calls->deadlines)) != NULL &&
           first->key <= node->now_ms) {
        struct request *request = LIST_ENTRY(first, struct request, deadline);
        bool is_read = request->api.route == API_READ;
        bool is_untouched = request->is_parked && !request->is_unknown;
        bool has_quorum = consensus_has_quorum(node);
        int rv = is_untouched || (is_read && !has_quorum) ? ERR_NO_QUORUM
                                                          : ERR_TIMEOUT;
        bool awaits_adoption = has_quorum &&
                               node->machine.registry.is_incomplete &&
                               routes_lacks_sandboxes(node, &request->api);

        request_fail(node, request, awaits_adoption ? ERR_BUSY : rv);
    }
    retries_tick(node);
    routes_tick(node);
    evicted_calls_tick(node);
}

static void open_calls(struct node *node)
{
    struct calls *calls = node->calls;

    handlers_open(node);
    starts_open(node);
    traces_plan_sample(node);
    map_init(&calls->requests, node->settings->requests_max,
             rng_next(&node->rng));
    heap_init(&calls->deadlines, node->settings->requests_max);
    map_init(&calls->long_polls, node->settings->requests_max,
             rng_next(&node->rng));
    list_init(&calls->abandoned);
    list_init(&calls->cancelled);
    list_init(&calls->unanswered);
    list_init(&calls->waiting_leader);
    list_init(&calls->waiting_entries);
    list_init(&calls->unrecorded);
    list_init(&calls->validations);
}

static void close_calls(struct node *node)
{
    struct heap_node *first;

    validation_close(node);
    mem_free(node->calls->absences);
    node->calls->absences = NULL;
    while ((first = heap_first(&node->calls->deadlines)) != NULL) {
        request_free(node, LIST_ENTRY(first, struct request, deadline));
    }
    map_close(&node->calls->requests);
    map_close(&node->calls->long_polls);
    heap_close(&node->calls->deadlines);
}

static const struct member_message messages[] = {
    {.kind = "forward", .receive = forwards_receive},
    {.kind = "forwarded", .receive = forwards_receive_result},
    {.kind = "not_taken", .receive = forwards_receive_refusal},
    {.kind = "cancel", .receive = long_polls_receive_cancel},
    {.kind = NULL},
};

const struct part calls_part = {
    .name = "calls",
    .size = sizeof(struct calls),
    .metrics = calls_metrics,
    .handlers = PART_HANDLERS(audited_handlers),
    .place = offsetof(struct node, calls),
    .messages = messages,
    .inbox = {[INBOX_CALL] = receive_call,
              [INBOX_UNWATCHED] = long_polls_unwatched,
              [INBOX_CANCEL] = cancel},
    .process_down = long_polls_caller_down,
    .open = open_calls,
    .close = close_calls,
    .tick = tick,
    .submitted = requests_submitted,
    .event = starts_event,
    .applied = starts_continue,
    .link_down = link_down,
    .member_down = member_down};
