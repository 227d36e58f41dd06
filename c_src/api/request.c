/* SPDX-License-Identifier: Apache-2.0
 * Decodes the arguments by the function's row in the table. */
#include "api/request.h"

#include "api/arguments.h"
#include "api/backup.h"
#include "api/config.h"
#include "api/deployment.h"
#include "api/merge.h"
#include "api/serials.h"
#include "api/stored.h"
#include "base/ensure.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/keys.h"
#include "etf/match.h"
#include "registry/locks.h"
#include "registry/merges.h"

static const uint8_t empty_map[] = {116, 0, 0, 0, 0};

/* Reads a raw term of limited size. */
static int take_term(struct bytes raw, size_t size_max, const char *what,
                     struct bytes *ret_raw, struct buf *reason)
{
    if (raw.size > size_max) {
        return arguments_fail(reason, what);
    }
    *ret_raw = raw;
    return 0;
}

/* Returns whether a call passes on what another call has exported. */
static bool takes_chain(enum api_type type)
{
    return type == API_MERGE_BRING || type == API_KEEP_COPY;
}

static int take_state(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    if (request->type == API_WRITE_CHAIN) {
        if (TERM_MATCH(raw, AS_BINARY(&raw)) != 0 || raw.size == 0) {
            return arguments_fail(reason, "state");
        }
        request->is_chain = true;
    } else if (takes_chain(request->type) && stored_unwrap(raw, &raw)) {
        request->is_chain = true;
    }
    return take_term(raw, API_STATE_SIZE_MAX, "state", &request->state, reason);
}

static int take_pid(struct bytes raw, struct api_request *request,
                    struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct etf_pid pid;

    if (raw.size > REGISTRY_PID_SIZE_MAX || etf_read_pid(&reader, &pid) != 0 ||
        pid.node.size > REGISTRY_NODE_SIZE_MAX) {
        return arguments_fail(reason, "pid");
    }
    request->pid = raw;
    request->worker = pid.node;
    return 0;
}

/* Reads an id. Those that begin like the keys of conflict copies are
 * reserved. */
static int take_id(struct bytes raw, struct api_request *request,
                   struct buf *reason)
{
    int rv =
        arguments_sandbox_id(raw, "id", request->text[0], &request->id, reason);

    if (rv == 0 && registry_id_is_reserved(request->id)) {
        rv = arguments_fail(reason, "id");
    }
    return rv;
}

static int take_topic(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    if (term_is(raw, "partition")) {
        request->subscription.topic = API_TOPIC_PARTITION;
        return 0;
    }
    if (term_is(raw, "traces")) {
        request->subscription.topic = API_TOPIC_TRACES;
        return 0;
    }
    request->subscription.topic = API_TOPIC_CLUSTERS;
    return term_is(raw, "clusters") ? 0 : arguments_fail(reason, "topic");
}

static int take_reference(struct bytes raw, struct api_request *request,
                          struct buf *reason)
{
    request->subscription.reference = raw;
    return raw.size <= API_REFERENCE_SIZE_MAX &&
                   term_has_type(raw, ETF_REFERENCE)
               ? 0
               : arguments_fail(reason, "reference");
}

/* Reads {M, F, Args}, or a fun. The node that runs the function checks the
 * number of arguments. */
static int take_mfa(struct bytes raw, struct api_request *request,
                    struct buf *reason)
{
    struct api_mfa *mfa = &request->mfa;

    if (raw.size <= API_MFA_SIZE_MAX && term_has_type(raw, ETF_FUN)) {
        *mfa = (struct api_mfa){.module = bytes_of_string("erlang"),
                                .function = bytes_of_string("apply"),
                                .args = raw,
                                .is_fun = true};
        return 0;
    }
    if (raw.size > API_MFA_SIZE_MAX ||
        TERM_MATCH_TUPLE(raw, AS_ATOM(&mfa->module), AS_ATOM(&mfa->function),
                         AS_REST(&mfa->args)) != 0 ||
        !term_is_list(mfa->args)) {
        return arguments_fail(reason, "mfa");
    }
    return 0;
}

/* execute_with_quorum also takes the number of required members, or `nil`, in
 * place of its options. */
static int take_options(struct bytes raw, struct api_request *request,
                        struct buf *reason)
{
    if (request->type != API_EXECUTE) {
        return arguments_options(raw, request, reason);
    }
    if (term_has_type(raw, ETF_INTEGER)) {
        return TERM_MATCH(
                   raw, AS_U32_IN(&request->required, 1, API_REQUIRED_MAX)) == 0
                   ? 0
                   : arguments_fail(reason, "required");
    }
    return term_is(raw, "nil") || term_is(raw, "undefined")
               ? 0
               : arguments_options(raw, request, reason);
}

/* Reads `manual`, or #{interval => Ms, callback => {M, F}}. A worker that can't
 * read it would fail each later start of the sandbox. A pid stands for #{}. */
static int take_checkpoint(struct bytes raw, struct api_request *request,
                           struct buf *reason)
{
    struct bytes name;
    uint64_t interval_ms;
    const struct term_key keys[] = {
        {"interval", AS_U64_IN(&interval_ms, 1, UINT32_MAX)},
        {"callback",
         IS_ATOM_OR("get_state", AS_TUPLE(AS_ATOM(&name), AS_ATOM(&name)))},
    };
    int rv = TERM_MATCH(raw, IS_ATOM_OR("manual", AS_CLOSED_MAP(keys, &name)));

    if (term_has_type(raw, ETF_PID)) {
        request->meta = bytes_of(empty_map, sizeof(empty_map));
        return take_term(raw, REGISTRY_PID_SIZE_MAX, "pid", &request->pid,
                         reason);
    }
    request->meta = raw;
    return rv == 0 && term_count(raw) <= 2
               ? 0
               : arguments_fail(reason, "checkpoint");
}

static int take_worker(struct bytes raw, struct api_request *request,
                       struct buf *reason)
{
    return arguments_id(raw, "worker", request->text[1], &request->worker,
                        reason);
}

/* node/configuration/ checks these terms. */
static int take_config(struct bytes raw, struct api_request *request,
                       struct buf *reason)
{
    (void)reason;
    request->config.terms[request->config.terms[0].size > 0] = raw;
    return 0;
}

static int take_about(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    return take_term(raw,
                     request->type == API_RESTORED
                         ? REGISTRY_REASON_SIZE_MAX
                         : REGISTRY_COPY_ABOUT_SIZE_MAX,
                     "about", &request->meta, reason);
}

static int take_policy(struct bytes raw, struct api_request *request,
                       struct buf *reason)
{
    if (term_has_type(raw, ETF_PID)) {
        TERM_PUT_TUPLE(
            reason, OF_ATOM("isolation"),
            OF_TUPLE(
                OF_ATOM("policy"),
                OF_STRING("a running process can't be confined; give a "
                          "policy such as #{} in place of the pid, and the "
                          "sandbox restarts under it")));
        return ERR_BADARG;
    }
    request->meta = raw;
    return arguments_policy(raw, request, reason);
}

#define FIELD(name, field, ...)                     \
    {.what = (name),                                \
     .offset = offsetof(struct api_request, field), \
     .pattern = __VA_ARGS__}
#define TERM(name, field, size) FIELD(name, field, AS_RAW_IN(NULL, 0, size))

/* An argument has a function that reads it, or else a field and a pattern. */
static const struct argument {
    arguments_take_fn *take;
    const char *what; /* its name in an error */
    size_t offset;
    struct term_pattern pattern;
} arguments[] = {
    [API_ARG_ID] = {.take = take_id},
    [API_ARG_SPEC] = TERM("spec", spec, REGISTRY_SPEC_SIZE_MAX),
    [API_ARG_EPOCH] = FIELD("epoch", epoch, AS_U64_IN(NULL, 0, INT64_MAX)),
    [API_ARG_STATE] = {.take = take_state},
    [API_ARG_NAME] = TERM("name", name, REGISTRY_NAME_SIZE_MAX),
    [API_ARG_PID] = {.take = take_pid},
    [API_ARG_META] = TERM("meta", meta, API_META_SIZE_MAX),
    [API_ARG_LABELS] = TERM("labels", meta, REGISTRY_LABELS_SIZE_MAX),
    [API_ARG_POLICY] = {.take = take_policy},
    [API_ARG_RESOURCES] = {.take = arguments_needs},
    [API_ARG_OPTIONS] = {.take = take_options},
    [API_ARG_NODE] = {.take = arguments_node},
    [API_ARG_NODES] = {.take = arguments_nodes},
    [API_ARG_WORKER] = {.take = take_worker},
    [API_ARG_TOPIC] = {.take = take_topic},
    [API_ARG_REFERENCE] = {.take = take_reference},
    [API_ARG_MFA] = {.take = take_mfa},
    [API_ARG_COPY] = FIELD("copy", copy, AS_U64_IN(NULL, 0, INT64_MAX)),
    [API_ARG_ABOUT] = {.take = take_about},
    [API_ARG_PART] = FIELD("part", log.part, AS_ATOM(NULL)),
    [API_ARG_LEVEL] = FIELD("level", log.level, AS_ATOM(NULL)),
    [API_ARG_PLAN] = TERM("plan", moves.plan, SIZE_MAX),
    [API_ARG_SERIALS] = {.take = serials_take},
    [API_ARG_BACKUP] = {.take = backup_take_arguments},
    [API_ARG_CONFIG] = {.take = take_config},
    [API_ARG_CONFIG_OPTIONS] = {.take = config_take_options},
    [API_ARG_DEPLOY] = {.take = deployment_take_options},
    [API_ARG_PERIOD] =
        FIELD("period", moves.period_ms, AS_U32_IN(NULL, 1, API_PERIOD_MS_MAX)),
    [API_ARG_MERGE] = {.take = merge_take},
    [API_ARG_CLUSTER] = {.take = merge_take_target},
    [API_ARG_RECORD] = {.take = merge_take_record},
    [API_ARG_COUNT] =
        FIELD("count", merge.count, AS_U32_IN(NULL, 0, MERGE_SANDBOXES_MAX)),
    [API_ARG_MERGED] = {.take = merge_take_merged},
    [API_ARG_SEEN] = {.take = merge_take_seen},
    [API_ARG_CHECKPOINT] = {.take = take_checkpoint},
    [API_ARG_IDENTITY] = FIELD("identity", merge.identity, AS_BINARY(NULL)),
};

static int take_argument(struct bytes raw, enum api_argument argument,
                         struct api_request *request, struct buf *reason)
{
    const struct argument *row = &arguments[argument];
    struct term_pattern pattern;
    void *field = (uint8_t *)request + row->offset;

    if (row->take != NULL) {
        return row->take(raw, request, reason);
    }
    ensure(row->what != NULL);
    if (row->pattern.kind == TERM_AS_RAW) { /* its end is known */
        return take_term(raw, row->pattern.max, row->what, field, reason);
    }
    pattern = row->pattern;
    pattern.variable = field;
    return term_match(raw, &pattern) == 0 ? 0
                                          : arguments_fail(reason, row->what);
}

/* Returns an element as a raw term that lives as long as the arguments or the
 * request. The integers of a STRING are made while it is read. */
static struct bytes keep_element(const struct etf_list *list, size_t index,
                                 struct api_request *request)
{
    struct cursor cursor = list->element.cursor;
    struct bytes raw = bytes_of(cursor.next, cursor_left(&cursor));

    if (list->is_string) {
        ensure(raw.size == sizeof(request->small[index]));
        memcpy(request->small[index], raw.data, raw.size);
        raw = bytes_of(request->small[index], raw.size);
    }
    return raw;
}

static void set_defaults(struct api_request *request,
                         const struct api_function *function)
{
    *request = (struct api_request){
        .function = function,
        .type = function->type,
        .route = function->route,
        .timeout_ms = API_TIMEOUT_MS_DEFAULT,
        .options = {.data = empty_map, .size = sizeof(empty_map)},
        .profile = PLACEMENT_SPREAD,
        .rf = API_RF_DEFAULT,
        .ttl_ms = LOCK_TTL_MS_DEFAULT,
        .priority = API_PRIORITY_DEFAULT,
        .how = COPY_TAKE,
        .limit = API_LIMIT_MAX};
    if (bytes_is(function->module, "deployment")) {
        deployment_set_defaults(request);
    }
    if (function->right == RIGHT_MANAGE) {
        request->timeout_ms = API_MEMBERS_TIMEOUT_MS_DEFAULT;
    } else if (function->type == API_AWAIT_UNLOCK) {
        request->timeout_ms = API_TIMEOUT_MS_MAX;
    } else if (function->type == API_TRACE_OPERATION) {
        request->meta = request->options;
    }
}

int api_decode(struct bytes module, struct bytes function, struct bytes args,
               uint32_t arity, struct api_request *ret_request,
               struct buf *error_reason)
{
    const struct api_function *row = api_lookup(module, function, arity);

    return row == NULL
               ? ERR_UNDEF
               : api_decode_args(row, args, NULL, ret_request, error_reason);
}

int api_decode_args(const struct api_function *function, struct bytes args,
                    const struct etf_spans *spans,
                    struct api_request *ret_request, struct buf *error_reason)
{
    struct etf_reader reader = etf_reader_of(args);
    struct etf_list list;
    bool has_more = false;

    set_defaults(ret_request, function);
    if (etf_list_begin(&reader, &list) != 0) {
        return arguments_fail(error_reason, "args");
    }
    list.spans = spans;
    for (size_t i = 0; i < function->arity; i++) {
        int rv;

        if (etf_list_next(&list, &has_more) != 0 || !has_more) {
            return arguments_fail(error_reason, "args");
        }
        rv = take_argument(keep_element(&list, i, ret_request),
                           (enum api_argument)function->arguments[i],
                           ret_request, error_reason);
        if (rv != 0) {
            return rv;
        }
    }
    if (etf_list_next(&list, &has_more) != 0 || has_more) {
        return arguments_fail(error_reason, "args");
    }
    if (function->type == API_ADD_MEMBER && ret_request->address.size == 0) {
        return arguments_fail(error_reason, "address");
    }
    return 0;
}

int api_fail_term(int err, const char *what, struct buf *error_reason)
{
    bool is_deep = err == ERR_LIMIT;

    term_tagged(error_reason, is_deep ? "limit" : "equal_keys");
    return arguments_fail(error_reason, is_deep ? "depth" : what);
}

int api_check_terms(const struct api_request *request, size_t size_max,
                    struct rng *rng, struct buf *error_reason)
{
    const struct {
        const char *what;
        struct bytes raw;
        int (*check)(struct bytes raw, uint64_t seed);
    } terms[] = {{"spec", request->spec, etf_keys_differ},
                 {"options", request->options, etf_keys_differ},
                 {"state",
                  request->is_chain ? bytes_of(NULL, 0) : request->state,
                  etf_keys_of_state_differ},
                 {"name", request->name, etf_keys_differ},
                 {"meta", request->meta, etf_keys_differ},
                 {"mfa", request->mfa.args, etf_keys_differ}};

    for (size_t i = 0; i < sizeof(terms) / sizeof(terms[0]); i++) {
        int rv = terms[i].raw.size == 0 || terms[i].raw.size >= size_max
                     ? 0
                     : terms[i].check(terms[i].raw, rng_next(rng));

        if (rv == ERR_MALFORMED || rv == ERR_LIMIT) {
            return api_fail_term(rv, terms[i].what, error_reason);
        }
        if (rv != 0) {
            return rv;
        }
    }
    return 0;
}
