/* SPDX-License-Identifier: Apache-2.0
 * Decodes option maps by a table of the keys. */
#include "registry/options.h"

#include "api/arguments.h"
#include "base/ensure.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "placement/demands.h"
#include "registry/release_limits.h"
#include "settings/value.h"

static void need_version(struct api_request *request, uint32_t version)
{
    request->since = version > request->since ? version : request->since;
}

static int read_timeout(struct bytes raw, struct api_request *request)
{
    uint64_t value;
    int rv = arguments_number(raw, 1, API_TIMEOUT_MS_MAX, &value);

    if (rv == 0) {
        request->timeout_ms = (uint32_t)value;
    }
    return rv;
}

static int read_rf(struct bytes raw, struct api_request *request)
{
    uint64_t value;
    int rv = arguments_number(raw, 1, REGISTRY_REPLICAS_MAX, &value);

    if (rv == 0) {
        request->rf = (uint8_t)value;
    }
    return rv;
}

static int read_priority(struct bytes raw, struct api_request *request)
{
    uint64_t value;
    int rv = arguments_number(raw, 0, API_PRIORITY_MAX, &value);

    if (rv == 0) {
        request->priority = (uint8_t)value;
    }
    return rv;
}

static int read_limit(struct bytes raw, struct api_request *request)
{
    uint64_t value;
    int rv = arguments_number(raw, 1, API_LIMIT_MAX, &value);

    if (rv == 0) {
        request->limit = (uint32_t)value;
    }
    return rv;
}

static int read_seq(struct bytes raw, struct api_request *request)
{
    int rv = arguments_number(raw, 1, INT64_MAX, &request->seq);

    request->has_seq = rv == 0;
    return rv;
}

/* Whether the term is this atom. */
static bool is_atom(struct bytes raw, const char *name)
{
    return term_is(raw, name);
}

static int read_mode(struct bytes raw, struct api_request *request)
{
    (void)request; /* the registry reads it from `options` */
    return is_atom(raw, "strong") || is_atom(raw, "available") ? 0 : ERR_BADARG;
}

/* Ignored here: the agent reads it from `options`: a module, or of `conflict`
 * registered, earliest or latest. */
static int read_module(struct bytes raw, struct api_request *request)
{
    struct bytes name;

    (void)request;
    return TERM_MATCH(raw, AS_ATOM(&name));
}

static int read_how(struct bytes raw, struct api_request *request)
{
    if (is_atom(raw, "resolve")) {
        request->how = COPY_RESOLVE;
        return 0;
    }
    return is_atom(raw, "take") ? 0 : ERR_BADARG;
}

static int read_durability(struct bytes raw, struct api_request *request)
{
    (void)request; /* there is only one */
    return is_atom(raw, "majority_disk") ? 0 : ERR_BADARG;
}

static int read_profile(struct bytes raw, struct api_request *request)
{
    static const struct {
        const char *name;
        enum placement_profile profile;
    } profiles[] = {{"spread", PLACEMENT_SPREAD},
                    {"balanced", PLACEMENT_BALANCED},
                    {"pack", PLACEMENT_PACK},
                    {"random", PLACEMENT_RANDOM}};

    for (size_t i = 0; i < sizeof(profiles) / sizeof(profiles[0]); i++) {
        if (is_atom(raw, profiles[i].name)) {
            request->profile = profiles[i].profile;
            if (request->profile == PLACEMENT_BALANCED) {
                need_version(request, API_PLACEMENT_SINCE);
            }
            return 0;
        }
    }
    return ERR_BADARG;
}

/* Ignored here: the agent reads it from `options`. */
static int read_agents_own(struct bytes raw, struct api_request *request)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs;

    (void)request;
    return etf_read_map(&reader, &pairs);
}

static int read_checkpoint(struct bytes raw, struct api_request *request)
{
    return is_atom(raw, "manual") ? 0 : read_agents_own(raw, request);
}

/* The agent reads the time from `options`. */
static int read_sleep_after(struct bytes raw, struct api_request *request)
{
    uint64_t value;

    if (is_atom(raw, "infinity")) {
        return 0;
    }
    request->sleeps = true;
    return arguments_number(raw, API_SLEEP_AFTER_MS_MIN, UINT32_MAX, &value);
}

static int read_consistency(struct bytes raw, struct api_request *request)
{
    if (is_atom(raw, "local")) {
        request->route = API_LOCAL;
        return 0;
    }
    if (is_atom(raw, "linearizable")) {
        request->route = API_READ;
        return 0;
    }
    return ERR_BADARG;
}

static int read_node_name(struct bytes raw, struct bytes *ret_name)
{
    struct bytes name;
    int rv = TERM_MATCH(raw, AS_ATOM(&name));

    if (rv != 0 || name.size == 0 || name.size > REGISTRY_NODE_SIZE_MAX) {
        return ERR_BADARG;
    }
    *ret_name = name;
    return 0;
}

static int read_worker(struct bytes raw, struct api_request *request)
{
    return read_node_name(raw, &request->worker);
}

static int read_run_on(struct bytes raw, struct api_request *request)
{
    return read_node_name(raw, &request->run_on);
}

static int read_required(struct bytes raw, struct api_request *request)
{
    uint64_t value;
    int rv = arguments_number(raw, 1, API_REQUIRED_MAX, &value);

    if (rv == 0) {
        request->required = (uint32_t)value;
    }
    return rv;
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
static int read_prefix(struct bytes raw, struct api_request *request)
{
    enum etf_type type = ETF_TUPLE;
    struct bytes text;
    struct buf no_text;

    if ((etf_type_of(raw, &type) == 0 && type == ETF_NIL) ||
        (TERM_MATCH(raw, AS_BINARY(&text)) == 0 && text.size == 0)) {
        return 0;
    }
    buf_init(&no_text, 0);
    return arguments_id(raw, "prefix", request->text[0], &request->prefix,
                        &no_text);
}

/* The option `placement` is kept with the others; here it is only checked. */
static int read_placement(struct bytes raw, struct api_request *request,
                          struct buf *reason)
{
    struct demands demands;
    struct bytes wrong;
    int rv = demands_read(raw, &demands, &wrong);

    need_version(request, demands.close_to.size > 0 ? API_CLOSE_TO_SINCE
                                                    : API_PLACEMENT_SINCE);
    if (rv == ERR_NOT_FOUND) {
        return arguments_fail_key(reason, wrong);
    }
    if (rv != 0 && wrong.size > 0) {
        TERM_PUT_TUPLE(reason, OF_ATOM("placement"), OF_RAW(wrong));
        return ERR_BADARG;
    }
    return rv == 0 ? 0 : arguments_fail(reason, "placement");
}

static bool is_history_pair(struct etf_reader *reader)
{
    bool is_age = etf_take_atom(reader, "max_age");
    uint64_t value;

    if (!is_age && !etf_take_atom(reader, "max_size")) {
        return false;
    }
    return (is_age && etf_take_atom(reader, "infinity")) ||
           (etf_read_u64(reader, &value) == 0 && value > 0 &&
            value <= (is_age ? INT64_MAX : API_STATE_SIZE_MAX));
}

/* Reads true, false, or #{max_age => Ms | infinity, max_size => Bytes}. */
static int read_history(struct bytes raw, struct api_request *request)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs = 0;
    bool is_valid = is_atom(raw, "true") || is_atom(raw, "false") ||
                    etf_read_map(&reader, &pairs) == 0;

    for (uint32_t i = 0; is_valid && i < pairs; i++) {
        is_valid = is_history_pair(&reader);
    }
    need_version(request, API_CHAIN_SINCE);
    return is_valid ? 0 : ERR_BADARG;
}

/* Reads `timers` or `patches`, which can't be turned off. */
static int read_chain_switch(struct bytes raw, struct api_request *request)
{
    need_version(request, API_CHAIN_SINCE);
    return is_atom(raw, "true") ? 0 : ERR_BADARG;
}

/* A server sets it before its first periodic timer, or its outbox. */
static int read_periodic(struct bytes raw, struct api_request *request)
{
    need_version(request, API_PERIODIC_SINCE);
    return is_atom(raw, "true") ? 0 : ERR_BADARG;
}

/* The leader reads it from `options`. */
static int read_store(struct bytes raw, struct api_request *request)
{
    need_version(request, API_CHAIN_SINCE);
    return is_atom(raw, "members") || is_atom(raw, "postgres") ? 0 : ERR_BADARG;
}

/* Reads the name of an application, an atom. */
static int read_app(struct bytes raw, struct api_request *request)
{
    struct bytes name;

    need_version(request, API_CHAIN_SINCE);
    return TERM_MATCH(raw, AS_ATOM(&name)) == 0 && name.size > 0 &&
                   name.size <= RELEASE_APP_SIZE_MAX &&
                   !bytes_is(name, "nil") && !bytes_is(name, "undefined")
               ? 0
               : ERR_BADARG;
}

static int read_spec(struct bytes raw, struct api_request *request)
{
    request->spec = raw;
    return raw.size <= REGISTRY_SPEC_SIZE_MAX ? 0 : ERR_BADARG;
}

static const struct option {
    const char *name;
    uint64_t option; /* API_OPTION_... */
    /* NULL: the reader gives the reason itself. */
    int (*read)(struct bytes raw, struct api_request *request);
} options[] = {
    {"timeout", API_OPTION_TIMEOUT, read_timeout},
    {"resources", API_OPTION_RESOURCES, NULL},
    {"rf", API_OPTION_RF, read_rf},
    {"mode", API_OPTION_MODE, read_mode},
    {"durability", API_OPTION_DURABILITY, read_durability},
    {"profile", API_OPTION_PROFILE, read_profile},
    {"priority", API_OPTION_PRIORITY, read_priority},
    {"checkpoint", API_OPTION_CHECKPOINT, read_checkpoint},
    {"restarts", API_OPTION_RESTARTS, read_agents_own},
    {"budget", API_OPTION_BUDGET, NULL},
    {"isolation", API_OPTION_ISOLATION, NULL},
    {"sleep_after", API_OPTION_SLEEP_AFTER, read_sleep_after},
    {"consistency", API_OPTION_CONSISTENCY, read_consistency},
    {"limit", API_OPTION_LIMIT, read_limit},
    {"after", API_OPTION_AFTER, NULL},
    {"prefix", API_OPTION_PREFIX, read_prefix},
    {"worker", API_OPTION_WORKER, read_worker},
    {"seq", API_OPTION_SEQ, read_seq},
    {"address", API_OPTION_ADDRESS, NULL},
    {"required", API_OPTION_REQUIRED, read_required},
    {"node", API_OPTION_NODE, read_run_on},
    {"conflict", API_OPTION_CONFLICT, read_module},
    {"allow_move", API_OPTION_ALLOW_MOVE, read_module},
    {"spec", API_OPTION_SPEC, read_spec},
    {"history", API_OPTION_CHAIN, read_history},
    {"timers", API_OPTION_CHAIN, read_chain_switch},
    {"periodic_timers", API_OPTION_CHAIN, read_periodic},
    {"outbox", API_OPTION_CHAIN, read_periodic},
    {"patches", API_OPTION_CHAIN, read_chain_switch},
    {"store", API_OPTION_STORE, read_store},
    {"app", API_OPTION_CHAIN, read_app},
    {"how", API_OPTION_HOW, read_how},
    {"placement", API_OPTION_PLACEMENT, NULL},
};

static int read_option(struct bytes key, struct bytes value,
                       struct api_request *request, struct buf *reason)
{
    const struct option *option = NULL;
    struct bytes name;

    if (TERM_MATCH(key, AS_ATOM(&name)) != 0) {
        return arguments_fail_key(reason, key);
    }
    for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++) {
        if ((request->function->options & options[i].option) != 0 &&
            bytes_is(name, options[i].name)) {
            option = &options[i];
        }
    }
    /* Every function with options takes it, with any value. */
    if (option == NULL && bytes_is(name, "traceparent")) {
        request->traceparent = bytes_of(key.data, key.size + value.size);
        return 0;
    }
    if (option == NULL) {
        return arguments_fail_key(reason, key);
    }
    if (option->option == API_OPTION_RESOURCES) {
        return arguments_needs(value, request, reason);
    }
    if (option->option == API_OPTION_ISOLATION) {
        return arguments_policy(value, request, reason);
    }
    if (option->option == API_OPTION_BUDGET) {
        return arguments_budget(value, request, reason);
    }
    if (option->option == API_OPTION_AFTER) {
        return read_after(value, request, reason);
    }
    if (option->option == API_OPTION_ADDRESS) {
        return read_address(value, request, reason);
    }
    if (option->option == API_OPTION_PLACEMENT) {
        return read_placement(value, request, reason);
    }
    ensure(option->read != NULL);
    if (option->read(value, request) != 0) {
        return arguments_fail(reason, option->name);
    }
    return 0;
}

int arguments_options(struct bytes raw, struct api_request *request,
                      struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct bytes spec = bytes_of(NULL, 0);
    uint32_t pairs;
    int rv = 0;

    if ((request->function->options & API_OPTION_SPEC) != 0) {
        (void)term_find(raw, "spec", &spec); /* has its own limit */
    }
    if (raw.size - spec.size > REGISTRY_OPTIONS_SIZE_MAX ||
        etf_read_map(&reader, &pairs) != 0) {
        return arguments_fail(reason, "options");
    }
    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        struct bytes key;
        struct bytes value;

        if (arguments_pair(&reader, &key, &value) != 0) {
            return arguments_fail(reason, "options");
        }
        rv = read_option(key, value, request, reason);
    }
    /* One that exists may have checkpoints already. */
    if (rv == 0 && request->sleeps && request->type != API_CHANGE_SANDBOX &&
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
