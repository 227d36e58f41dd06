/* SPDX-License-Identifier: Apache-2.0
 * Decodes option maps by a table of the keys. */

#include "api/arguments.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "placement/demands.h"
#include "registry/locks.h"
#include "registry/outbox.h"
#include "registry/release_limits.h"
#include "settings/value.h"

static int read_profile(struct bytes raw, void *arg)
{
    struct api_request *request = arg;
    static const struct {
        const char *name;
        enum placement_profile profile;
    } profiles[] = {{"spread", PLACEMENT_SPREAD},
                    {"balanced", PLACEMENT_BALANCED},
                    {"pack", PLACEMENT_PACK},
                    {"random", PLACEMENT_RANDOM}};

    for (size_t i = 0; i < sizeof(profiles) / sizeof(profiles[0]); i++) {
        if (term_is(raw, profiles[i].name)) {
            request->profile = profiles[i].profile;
            return 0;
        }
    }
    return ERR_BADARG;
}

/* The agent checks its keys. */
static int check_map(struct bytes raw, void *arg)
{
    (void)arg;
    return term_pairs(raw).error;
}

/* Reads HOST:PORT, a binary or a string. */
static int read_address(struct bytes raw, struct api_request *request,
                        struct buf *reason)
{
    struct settings_address address;
    struct buf no_text;
    int rv = arguments_id(raw, "address", request->text[1], &request->address,
                          reason);

    buf_init(&no_text, 0);
    if (rv == 0 &&
        value_address(request->address, 1, &address, &no_text) != 0) {
        rv = arguments_fail(reason, "address");
    }
    return rv;
}

/* Reads an id, or a name, which is any term. */
static int read_after(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    if (request->type != API_NAMES) {
        return arguments_sandbox_id(raw, "after", request->text[1],
                                    &request->after, reason);
    }
    if (raw.size > REGISTRY_NAME_SIZE_MAX) {
        return arguments_fail(reason, "after");
    }
    request->name = raw;
    return 0;
}

/* Reads the beginning of an id. All ids begin with an empty prefix. */
static int read_prefix(struct bytes raw, void *arg)
{
    struct api_request *request = arg;
    struct bytes empty;

    return term_has_type(raw, ETF_NIL) ||
                   TERM_MATCH(raw, AS_BINARY_IN(&empty, 0, 0)) == 0
               ? 0
               : TERM_MATCH(raw, AS_ID(&request->prefix, request->text[0]));
}

static int read_sleep_after(struct bytes raw, void *arg)
{
    struct api_request *request = arg;
    uint64_t ms; /* read later from `options` */

    return TERM_MATCH(
        raw, IS_ATOM_OR(
                 "infinity",
                 AS_NOTED(&request->sleeps,
                          AS_U64_IN(&ms, API_SLEEP_AFTER_MS_MIN, UINT32_MAX))));
}

/* The option `placement` is kept with the others; here it is only checked. */
static int read_placement(struct bytes raw, struct api_request *request,
                          struct buf *reason)
{
    struct demands demands = {0};
    struct bytes wrong;
    int rv = demands_read(raw, &demands, &wrong);

    (void)request;
    if (rv == ERR_NOT_FOUND) {
        return arguments_fail_key(reason, wrong);
    }
    if (rv != 0 && wrong.size > 0) {
        TERM_PUT_TUPLE(reason, OF_ATOM("placement"), OF_RAW(wrong));
        return ERR_BADARG;
    }
    return rv == 0 ? 0 : arguments_fail(reason, "placement");
}

/* Reads true, false, or #{max_age => Ms | infinity, max_size => Bytes}. */
static int check_history(struct bytes raw, void *arg)
{
    struct bytes wrong;
    uint64_t limit;
    const struct term_key keys[] = {
        {"max_age", IS_ATOM_OR("infinity", AS_U64_IN(&limit, 1, INT64_MAX))},
        {"max_size", AS_U64_IN(&limit, 1, API_STATE_SIZE_MAX)},
    };

    (void)arg;
    return term_is(raw, "true") || term_is(raw, "false") ||
                   TERM_MATCH(raw, AS_CLOSED_MAP(keys, &wrong)) == 0
               ? 0
               : ERR_BADARG;
}

/* Reads the name of an application, an atom. */
static int check_app(struct bytes raw, void *arg)
{
    struct bytes name;

    (void)arg;
    return term_is(raw, "nil") || term_is(raw, "undefined")
               ? ERR_BADARG
               : TERM_MATCH(raw, AS_ATOM_IN(&name, 1, RELEASE_APP_SIZE_MAX));
}

/* Reads {none | failing | failed, Epoch}. */
static int check_job_status(struct bytes raw, void *arg)
{
    uint64_t epoch;

    (void)arg;
    return TERM_MATCH_TUPLE(raw, AS_WORD(NULL, "none", "failing", "failed"),
                            AS_U64(&epoch));
}

/* Reads {Count, Node}: registry/troubles.h. */
static int check_unfinished_starts(struct bytes raw, void *arg)
{
    uint64_t number;

    (void)arg;
    return TERM_MATCH_TUPLE(raw, AS_U64(&number), AS_U64(&number));
}

/* An option whose reader gives the reason itself. */
struct argument {
    arguments_take_fn *take;
    struct api_request *request;
    struct buf *reason;
};

static int read_argument(struct bytes raw, void *arg)
{
    const struct argument *argument = arg;

    return argument->take(raw, argument->request, argument->reason);
}

/* The name of a key, if the function takes that option. */
#define IF(option, name) \
    ((request->function->options & API_OPTION_##option) != 0 ? (name) : NULL)
#define AS_ARGUMENT(take) \
    AS_CALL(read_argument, (&(struct argument){take, request, reason}))
#define AS_NODE(to)   AS_ATOM_IN(to, 1, REGISTRY_NODE_SIZE_MAX)
#define AS_SWITCH(to) AS_NOTED(to, IS_ATOM("true")) /* can't be turned off */

/* A test with its own clock gives the cutoff in place of `true`. */
static int read_hold_timers(struct bytes raw, void *arg)
{
    ((struct api_request *)arg)->hold_timers = raw;
    return term_is(raw, "true") || term_u64(raw) > 0
               ? 0
               : TERM_MATCH(raw, IS_ATOM("false"));
}

static int check_await_starts(struct bytes raw, void *arg)
{
    uint64_t ms;

    (void)arg;
    return term_is(raw, "true") || term_is(raw, "false")
               ? 0
               : TERM_MATCH(raw, AS_U64_IN(&ms, 1, API_TIMEOUT_MS_MAX));
}

#define AS_TTL(request) \
    AS_U32_IN(&(request)->ttl_ms, LOCK_TTL_MS_MIN, LOCK_TTL_MS_MAX)
#define AS_HOLDER(request) \
    AS_RAW_IN(&(request)->holder, 0, LOCK_HOLDER_SIZE_MAX)
#define AS_WAIT(request)           \
    AS_NOTED(&(request)->has_wait, \
             AS_U32_IN(&(request)->wait_ms, 0, API_WAIT_MS_MAX))
#define AS_EPHEMERAL(request) \
    AS_NOTED(&(request)->has_ephemeral, AS_BOOL(&(request)->is_ephemeral))

static int read_options(struct bytes raw, struct api_request *request,
                        uint8_t *resolves, struct buf *reason)
{
    struct bytes atom; /* read later from `options`, like `number` */
    uint64_t number;
    const struct term_key keys[] = {
        {IF(TIMEOUT, "timeout"), AS_TIMEOUT(&request->timeout_ms)},
        {IF(CONSISTENCY, "consistency"), AS_CONSISTENCY(&request->route)},
        {IF(IN_MEMORY, "in_memory"), AS_SWITCH(&request->stays_in_memory)},
        {IF(SEQ, "seq"),
         AS_NOTED(&request->has_seq, AS_U64_IN(&request->seq, 1, INT64_MAX))},
        {IF(RESOURCES, "resources"), AS_ARGUMENT(arguments_needs)},
        {IF(RF, "rf"), AS_U8_IN(&request->rf, 1, REGISTRY_REPLICAS_MAX)},
        {IF(LOCK, "ttl"), AS_TTL(request)},
        {IF(LOCK, "holder"), AS_HOLDER(request)},
        {IF(LOCK, "wait"), AS_WAIT(request)},
        {IF(LOCK, "ephemeral"), AS_EPHEMERAL(request)},
        {IF(MODE, "mode"), AS_WORD(NULL, "strong", "available")},
        {IF(DURABILITY, "durability"), IS_ATOM("majority_disk")},
        {IF(PROFILE, "profile"), AS_CALL(read_profile, request)},
        {IF(PRIORITY, "priority"),
         AS_U8_IN(&request->priority, 0, API_PRIORITY_MAX)},
        {IF(CHECKPOINT, "checkpoint"),
         IS_ATOM_OR("manual", AS_CALL(check_map, NULL))},
        {IF(RESTARTS, "restarts"), AS_CALL(check_map, NULL)},
        {IF(BUDGET, "budget"), AS_ARGUMENT(arguments_budget)},
        {IF(ISOLATION, "isolation"), AS_ARGUMENT(arguments_policy)},
        {IF(SLEEP_AFTER, "sleep_after"), AS_CALL(read_sleep_after, request)},
        {IF(LIMIT, "limit"), AS_U32_IN(&request->limit, 1, API_LIMIT_MAX)},
        {IF(AFTER, "after"), AS_ARGUMENT(read_after)},
        {IF(PREFIX, "prefix"), AS_CALL(read_prefix, request)},
        {IF(PREFIX, "failed_jobs"), AS_SWITCH(&request->only_marked)},
        {IF(PREFIX, "with_alarm"), AS_SWITCH(&request->only_with_alarm)},
        {IF(WORKER, "worker"), AS_NODE(&request->worker)},
        {IF(ADDRESS, "address"), AS_ARGUMENT(read_address)},
        {IF(REQUIRED, "required"),
         AS_U32_IN(&request->required, 1, API_REQUIRED_MAX)},
        {IF(NODE, "node"), AS_NODE(&request->run_on)},
        /* A module, or registered, earliest or latest. */
        {IF(CONFLICT, "conflict"), AS_ATOM(&atom)},
        {IF(ALLOW_MOVE, "allow_move"), AS_ATOM(&atom)},
        {IF(SPEC, "spec"),
         AS_RAW_IN(&request->spec, 0, REGISTRY_SPEC_SIZE_MAX)},
        {IF(SPEC, "if_spec"), AS_U64(&number)},
        {IF(CHECKPOINT, "tree"), AS_ARGUMENT(arguments_tree)},
        {IF(CHAIN, "history"), AS_CALL(check_history, NULL)},
        {IF(CHAIN, "timers"), IS_ATOM("true")},
        /* A large tree sets `auto` itself (quorate_writer.erl). */
        {IF(CHAIN, "patches"), AS_WORD(NULL, "true", "auto")},
        /* A server sets such an option before it first uses the feature. */
        {IF(CHAIN, "periodic_timers"), IS_ATOM("true")},
        {IF(CHAIN, "outbox"), IS_ATOM("true")},
        {IF(CHAIN, "job_options"), IS_ATOM("true")},
        {IF(CHAIN, "long_request_ids"), IS_ATOM("true")},
        {IF(CHAIN, "job_states"), IS_ATOM("true")},
        {IF(CHAIN, "job_status"), AS_CALL(check_job_status, NULL)},
        {IF(CHAIN, "unfinished_starts"),
         AS_CALL(check_unfinished_starts, NULL)},
        {IF(CHAIN, "timers_held"), AS_U64(&number)},
        {IF(HOLD_TIMERS, "hold_timers"), AS_CALL(read_hold_timers, request)},
        {IF(HOLD_TIMERS, "run_work"), AS_SWITCH(&request->runs_work)},
        {IF(STARTS, "await_starts"), AS_CALL(check_await_starts, NULL)},
        {IF(CHAIN, "app"), AS_CALL(check_app, NULL)},
        {IF(STORE, "store"), AS_WORD(NULL, "members", "postgres")},
        {IF(HOW, "how"), AS_WORD(resolves, "take", "resolve")},
        {IF(PLACEMENT, "placement"), AS_ARGUMENT(read_placement)},
        /* Every function with options takes it, with any value. */
        {"traceparent", AS_RAW(&request->traceparent)},
    };

    return ARGUMENTS_MAP(raw, keys, "options", reason);
}

/* Returns the raw key and value of the pair that has this very value. */
static struct bytes pair_with(struct bytes map, struct bytes value)
{
    TERM_FOREACH_PAIR (pair, map) {
        if (pair.value.data == value.data) {
            return bytes_of(pair.key.data, pair.key.size + value.size);
        }
    }
    return bytes_of(NULL, 0);
}

int arguments_options(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    uint8_t resolves = 0;
    struct bytes spec = bytes_of(NULL, 0);
    int rv;

    if ((request->function->options & API_OPTION_SPEC) != 0) {
        (void)term_find(raw, "spec", &spec); /* has its own limit */
    }
    if (raw.size - spec.size > REGISTRY_OPTIONS_SIZE_MAX) {
        return arguments_fail(reason, "options");
    }
    rv = read_options(raw, request, &resolves, reason);
    if (request->has_wait || request->has_ephemeral) {
        request->timeout_ms += term_has(raw, "timeout") ? 0 : request->wait_ms;
    }
    request->how = resolves != 0 ? COPY_RESOLVE : COPY_TAKE;
    if (request->traceparent.size > 0) {
        request->traceparent = pair_with(raw, request->traceparent);
    }
    if (rv == 0 && request->only_marked && request->worker.size > 0) {
        return arguments_fail(reason, "worker");
    }
    if (rv == 0 && request->only_marked && request->type == API_LOCKS) {
        return arguments_fail(reason, "failed_jobs");
    }
    if (rv == 0 && request->only_with_alarm &&
        (request->worker.size > 0 || request->type == API_LOCKS)) {
        return arguments_fail(reason, "with_alarm");
    }
    /* One that exists may have checkpoints already. A tree gets them. */
    if (rv == 0 && request->sleeps && request->type != API_CHANGE_SANDBOX &&
        !request->has_tree && term_atom(request->spec).size == 0 &&
        !term_has(raw, "checkpoint")) {
        return arguments_fail(reason, "no_checkpoint");
    }
    /* Its virtual machine ends with the lease. */
    if (rv == 0 && term_has(raw, "isolation") &&
        registry_mode_of(raw) == SANDBOX_AVAILABLE) {
        return arguments_fail(reason, "isolation");
    }
    if (rv == 0) {
        request->options = raw;
    }
    return rv;
}
