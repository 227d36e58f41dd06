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
        request->since = API_CHAIN_SINCE;
    }
    return take_term(raw, API_STATE_SIZE_MAX, "state", &request->state, reason);
}

static int take_number(struct bytes raw, const char *what, uint64_t *ret_number,
                       struct buf *reason)
{
    uint64_t number;

    if (TERM_MATCH(raw, AS_U64(&number)) != 0 || number > INT64_MAX) {
        return arguments_fail(reason, what);
    }
    *ret_number = number;
    return 0;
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
        request->topic = API_TOPIC_PARTITION;
        return 0;
    }
    if (term_is(raw, "traces")) {
        request->topic = API_TOPIC_TRACES;
        return 0;
    }
    request->topic = API_TOPIC_CLUSTERS;
    return term_is(raw, "clusters") ? 0 : arguments_fail(reason, "topic");
}

static int take_reference(struct bytes raw, struct api_request *request,
                          struct buf *reason)
{
    enum etf_type type;

    if (raw.size > API_REFERENCE_SIZE_MAX || etf_type_of(raw, &type) != 0 ||
        type != ETF_REFERENCE) {
        return arguments_fail(reason, "reference");
    }
    request->reference = raw;
    return 0;
}

/* Reads {M, F, Args}. The node that runs the function checks the number of
 * arguments. */
static int take_mfa(struct bytes raw, struct api_request *request,
                    struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct etf_reader args_reader;
    struct etf_list list;
    bool has_more = true;
    int rv = raw.size > API_MFA_SIZE_MAX ? ERR_BADARG : 0;

    rv = rv == 0 ? etf_read_tuple_of(&reader, 3) : rv;
    rv = rv == 0 ? etf_read_atom(&reader, &request->mfa.module) : rv;
    rv = rv == 0 ? etf_read_atom(&reader, &request->mfa.function) : rv;
    rv = rv == 0 ? etf_read_raw(&reader, &request->mfa.args) : rv;
    if (rv != 0) {
        return arguments_fail(reason, "mfa");
    }
    args_reader = etf_reader_of(request->mfa.args);
    rv = etf_list_begin(&args_reader, &list);
    while (rv == 0 && (rv = etf_list_next(&list, &has_more)) == 0 && has_more) {
        rv = list.is_string ? 0 : etf_skip(&list.element);
    }
    return rv == 0 ? 0 : arguments_fail(reason, "mfa");
}

static int take_atom(struct bytes raw, const char *what, struct bytes *ret_name,
                     struct buf *reason)
{
    return TERM_MATCH(raw, AS_ATOM(ret_name)) == 0
               ? 0
               : arguments_fail(reason, what);
}

static int take_binary(struct bytes raw, const char *what,
                       struct bytes *ret_bytes, struct buf *reason)
{
    return TERM_MATCH(raw, AS_BINARY(ret_bytes)) == 0
               ? 0
               : arguments_fail(reason, what);
}

static int take_period(struct bytes raw, struct api_request *request,
                       struct buf *reason)
{
    uint64_t period_ms;

    if (arguments_number(raw, 1, API_PERIOD_MS_MAX, &period_ms) != 0) {
        return arguments_fail(reason, "period");
    }
    request->period_ms = (uint32_t)period_ms;
    return 0;
}

static bool is_checkpoint_pair(struct etf_reader *reader)
{
    struct bytes atom;
    uint64_t interval_ms;

    if (etf_take_atom(reader, "interval")) {
        return etf_read_u64(reader, &interval_ms) == 0 && interval_ms > 0 &&
               interval_ms <= UINT32_MAX;
    }
    return etf_take_atom(reader, "callback") &&
           (etf_take_atom(reader, "get_state") ||
            (etf_read_tuple_of(reader, 2) == 0 &&
             etf_read_atom(reader, &atom) == 0 &&
             etf_read_atom(reader, &atom) == 0));
}

/* Reads `manual`, or #{interval => Ms, callback => {M, F}}. A worker that can't
 * read it would fail each later start of the sandbox. */
static int take_checkpoint(struct bytes raw, struct api_request *request,
                           struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs = 0;
    bool is_valid = etf_take_atom(&reader, "manual") ||
                    (etf_read_map(&reader, &pairs) == 0 && pairs <= 2);

    for (uint32_t i = 0; is_valid && i < pairs; i++) {
        is_valid = is_checkpoint_pair(&reader);
    }
    request->meta = raw;
    return is_valid ? 0 : arguments_fail(reason, "checkpoint");
}

static int take_of_source(struct bytes raw, enum api_argument argument,
                          struct api_request *request, struct buf *reason)
{
    if (argument == API_ARG_MERGE) {
        return merge_take(raw, request, reason);
    }
    if (argument == API_ARG_CLUSTER) {
        return merge_take_target(raw, request, reason);
    }
    if (argument == API_ARG_RECORD) {
        return merge_take_record(raw, request, reason);
    }
    if (argument == API_ARG_SEEN) {
        return merge_take_seen(raw, request, reason);
    }
    return argument == API_ARG_COUNT ? merge_take_count(raw, request, reason)
                                     : merge_take_merged(raw, request, reason);
}

/* Reads an argument that only one module has. */
static int take_of_module(struct bytes raw, enum api_argument argument,
                          struct api_request *request, struct buf *reason)
{
    if (argument == API_ARG_PART) {
        return take_atom(raw, "part", &request->part, reason);
    }
    if (argument == API_ARG_LEVEL) {
        return take_atom(raw, "level", &request->level, reason);
    }
    if (argument == API_ARG_BACKUP) {
        return backup_take_arguments(raw, request, reason);
    }
    if (argument == API_ARG_SERIALS) {
        return serials_take(raw, request, reason);
    }
    if (argument == API_ARG_DEPLOY) {
        return deployment_take_options(raw, request, reason);
    }
    if (argument == API_ARG_CONFIG_OPTIONS) {
        return config_take_options(raw, request, reason);
    }
    if (argument == API_ARG_CONFIG) {
        request->config.terms[request->config.terms[0].size > 0] = raw;
    } else {
        request->plan = raw;
    }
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

static int take_meta(struct bytes raw, enum api_argument argument,
                     struct api_request *request, struct buf *reason)
{
    if (argument == API_ARG_POLICY) {
        request->meta = raw;
        return arguments_policy(raw, request, reason);
    }
    return argument == API_ARG_LABELS
               ? take_term(raw, REGISTRY_LABELS_SIZE_MAX, "labels",
                           &request->meta, reason)
               : take_term(raw, API_META_SIZE_MAX, "meta", &request->meta,
                           reason);
}

static int take_argument(struct bytes raw, enum api_argument argument,
                         struct api_request *request, struct buf *reason)
{
    switch (argument) {
    case API_ARG_ID:
        return take_id(raw, request, reason);
    case API_ARG_SPEC:
        return take_term(raw, REGISTRY_SPEC_SIZE_MAX, "spec", &request->spec,
                         reason);
    case API_ARG_EPOCH:
        return take_number(raw, "epoch", &request->epoch, reason);
    case API_ARG_STATE:
        return take_state(raw, request, reason);
    case API_ARG_NAME:
        return take_term(raw, REGISTRY_NAME_SIZE_MAX, "name", &request->name,
                         reason);
    case API_ARG_PID:
        return take_pid(raw, request, reason);
    case API_ARG_META:
    case API_ARG_LABELS:
    case API_ARG_POLICY:
        return take_meta(raw, argument, request, reason);
    case API_ARG_RESOURCES:
        return arguments_needs(raw, request, reason);
    case API_ARG_OPTIONS:
        return arguments_options(raw, request, reason);
    case API_ARG_NODE:
        return arguments_node(raw, request, reason);
    case API_ARG_NODES:
        return arguments_nodes(raw, &request->nodes, reason);
    case API_ARG_WORKER:
        return arguments_id(raw, "worker", request->text[1], &request->worker,
                            reason);
    case API_ARG_TOPIC:
        return take_topic(raw, request, reason);
    case API_ARG_REFERENCE:
        return take_reference(raw, request, reason);
    case API_ARG_MFA:
        return take_mfa(raw, request, reason);
    case API_ARG_COPY:
        return take_number(raw, "copy", &request->copy, reason);
    case API_ARG_ABOUT:
        return take_about(raw, request, reason);
    case API_ARG_PART:
    case API_ARG_LEVEL:
    case API_ARG_PLAN:
    case API_ARG_SERIALS:
    case API_ARG_BACKUP:
    case API_ARG_CONFIG:
    case API_ARG_CONFIG_OPTIONS:
    case API_ARG_DEPLOY:
        return take_of_module(raw, argument, request, reason);
    case API_ARG_PERIOD:
        return take_period(raw, request, reason);
    case API_ARG_MERGE:
    case API_ARG_CLUSTER:
    case API_ARG_RECORD:
    case API_ARG_COUNT:
    case API_ARG_MERGED:
    case API_ARG_SEEN:
        return take_of_source(raw, argument, request, reason);
    case API_ARG_CHECKPOINT:
        return take_checkpoint(raw, request, reason);
    case API_ARG_IDENTITY:
        return take_binary(raw, "identity", &request->identity, reason);
    case API_ARG_NONE:
        break;
    }
    unreachable();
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
    static const uint8_t empty_map[] = {116, 0, 0, 0, 0};

    *request = (struct api_request){
        .function = function,
        .type = function->type,
        .route = function->route,
        .since = api_since(function->type),
        .timeout_ms = API_TIMEOUT_MS_DEFAULT,
        .options = {.data = empty_map, .size = sizeof(empty_map)},
        .profile = PLACEMENT_SPREAD,
        .rf = API_RF_DEFAULT,
        .priority = API_PRIORITY_DEFAULT,
        .how = COPY_TAKE,
        .limit = API_LIMIT_MAX};
    if (function->right == RIGHT_MANAGE) {
        request->timeout_ms = API_MEMBERS_TIMEOUT_MS_DEFAULT;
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
    } terms[] = {
        {"spec", request->spec},
        {"options", request->options},
        {"state", request->is_chain ? bytes_of(NULL, 0) : request->state},
        {"name", request->name},
        {"meta", request->meta},
        {"mfa", request->mfa.args}};

    for (size_t i = 0; i < sizeof(terms) / sizeof(terms[0]); i++) {
        int rv = terms[i].raw.size == 0 || terms[i].raw.size >= size_max
                     ? 0
                     : etf_keys_differ(terms[i].raw, rng_next(rng));

        if (rv == ERR_MALFORMED || rv == ERR_LIMIT) {
            return api_fail_term(rv, terms[i].what, error_reason);
        }
        if (rv != 0) {
            return rv;
        }
    }
    return 0;
}
