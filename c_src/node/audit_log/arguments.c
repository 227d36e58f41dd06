/* SPDX-License-Identifier: Apache-2.0
 * What the audit log shows of a call's arguments: only the kinds of arguments
 * and the keys of maps that are listed here. All others may have secrets or
 * data of users, and so may those that are added later.
 *
 * Names may be personal data. So a record has only the labels of a `name`
 * filter and of `forget`, and only if they are atoms. Of `job_options` it has
 * the keys. Names from `quorate jobs` and the dashboard are text, and always
 * hidden. */
#include "api/arguments.h"

#include "api/config.h"
#include "base/err.h"
#include "etf/match.h"
#include "node/audit_log/internal.h"

#include "json/json.h"

/* Bytes; leaves room for the options and the revision in a record's field. */
enum { KEYS_SIZE_MAX = 200 };

typedef void put_fn(struct buf *text, struct bytes raw);

/* A key of a map that is shown. Tables end with a NULL key. */
struct field {
    const char *key;
    put_fn *put;
};

/* Parts of a text, which are separated by blanks. */
struct words {
    struct buf *text;
    size_t start;
    const struct field *fields;
};

/* --- Values and keys ------------------------------------------------------ */

static void put_value(struct buf *text, struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);

    if (term_has_type(raw, ETF_STRING) || term_has_type(raw, ETF_NIL)) {
        buf_put_bytes(text, term_string(raw));
    } else if (json_put_plain(text, &reader) != 0 &&
               json_put_term(text, raw) != 0) {
        buf_printf(text, "?");
    }
}

static void next_word(const struct words *words)
{
    buf_printf(words->text, "%s", words->text->size > words->start ? " " : "");
}

/* ERR_BADARG: it is no key. ERR_LIMIT: there is no capacity for it. */
static int add_key(void *arg, struct bytes raw, struct bytes value)
{
    const struct words *words = (const struct words *)arg;
    uint8_t room[REGISTRY_ID_SIZE_MAX];
    struct buf nowhere;
    struct bytes key;

    (void)value;
    buf_init(&nowhere, 0);
    if (arguments_sandbox_id(raw, "key", room, &key, &nowhere) != 0) {
        return ERR_BADARG;
    }
    next_word(words);
    if (words->text->size - words->start > KEYS_SIZE_MAX) {
        buf_printf(words->text, "...");
        return ERR_LIMIT;
    }
    buf_put_bytes(words->text, key);
    return 0;
}

/* Appends the keys of a map, or of a list of pairs. */
static void put_keys_of_pairs(struct buf *text, struct bytes raw)
{
    struct words words = {.text = text, .start = text->size};

    (void)config_each_pair(raw, add_key, &words); /* as far as it goes */
}

/* Appends a key, or a list of keys. */
static void put_keys(struct buf *text, struct bytes raw)
{
    struct words words = {.text = text, .start = text->size};
    struct term_iterator keys = term_elements(raw);
    const struct bytes none = bytes_of(NULL, 0);

    if (add_key(&words, raw, none) != 0) {
        while (term_next(&keys)) {
            keys.error = add_key(&words, keys.value, none);
        }
    }
}

/* --- Maps ----------------------------------------------------------------- */

static int add_field(void *arg, struct bytes key, struct bytes value)
{
    const struct words *words = (const struct words *)arg;

    for (const struct field *field = words->fields; field->key != NULL;
         field++) {
        if (term_is(key, field->key)) {
            next_word(words);
            buf_printf(words->text, "%s=", field->key);
            field->put(words->text, value);
            break;
        }
    }
    return 0;
}

/* Appends NAME=VALUE for these fields of a map, or of a list of pairs. */
static void put_fields(struct buf *text, struct bytes raw,
                       const struct field *fields)
{
    struct words words = {.text = text, .start = text->size, .fields = fields};

    (void)config_each_pair(raw, add_field, &words); /* as far as it goes */
}

/* The arguments of a policy's functions may be credentials. */
static void put_policy(struct buf *text, struct bytes raw)
{
    static const struct field fields[] = {
        {.key = "read", .put = put_value},
        {.key = "code", .put = put_value},
        {.key = "network", .put = put_value},
        {.key = "send", .put = put_value},
        {.key = "limits", .put = put_value},
        {.key = "functions", .put = put_keys_of_pairs},
        {.key = "memory", .put = put_value},
        {.key = "cpu", .put = put_value},
        {.key = "priority", .put = put_value},
        {.key = "on_violation", .put = put_value},
        {.key = NULL}};

    buf_printf(text, "{");
    put_fields(text, raw, fields);
    buf_printf(text, "}");
}

static void put_release(struct buf *text, struct bytes raw)
{
    static const struct field fields[] = {{.key = "vsn", .put = put_value},
                                          {.key = "digest", .put = put_value},
                                          {.key = NULL}};

    buf_printf(text, "{");
    put_fields(text, raw, fields);
    buf_printf(text, "}");
}

static const struct field options[] = {{.key = "node", .put = put_value},
                                       {.key = "address", .put = put_value},
                                       {.key = "isolation", .put = put_policy},
                                       {.key = NULL}};

static const struct field action_fields[] = {
    {.key = "action", .put = put_value},
    {.key = "filter", .put = put_value},
    {.key = "changed", .put = put_value},
    {.key = NULL}};

static const struct field config_options[] = {
    {.key = "label", .put = put_value},  {.key = "delete", .put = put_keys},
    {.key = "expect", .put = put_value}, {.key = "validate", .put = put_value},
    {.key = "hidden", .put = put_value}, {.key = NULL}};
static const struct field config_outcome[] = {
    {.key = "revision", .put = put_value}, {.key = NULL}};

static const struct field deployment_options[] = {
    {.key = "to", .put = put_value},
    {.key = "canary", .put = put_value},
    {.key = "auto_revert", .put = put_value},
    {.key = "auto_promote", .put = put_value},
    {.key = "drop_writes", .put = put_value},
    {.key = "revert_state", .put = put_value},
    {.key = "force", .put = put_value},
    {.key = NULL}};
static const struct field deployment_outcome[] = {
    {.key = "app", .put = put_value},
    {.key = "deployment", .put = put_value},
    {.key = "to", .put = put_release},
    {.key = NULL}};

static const struct field backup_options[] = {
    {.key = "name", .put = put_value},   {.key = "run", .put = put_value},
    {.key = "id", .put = put_value},     {.key = "drill", .put = put_value},
    {.key = "failed", .put = put_value}, {.key = NULL}};

static const struct field store_options[] = {
    {.key = "hold_work", .put = put_value},
    {.key = "hold_timers", .put = put_value},
    {.key = "run_work", .put = put_value},
    {.key = "dry_run", .put = put_value},
    {.key = "cluster", .put = put_value},
    {.key = "force", .put = put_value},
    {.key = NULL}};

/* The name of a job may be personal data. */
static void put_hidden(struct buf *text, struct bytes raw)
{
    (void)raw;
    buf_printf(text, "(hidden)");
}

static const struct field job_request[] = {
    {.key = "do", .put = put_value},
    {.key = "servers", .put = put_value},
    {.key = "status", .put = put_value},
    {.key = "kind", .put = put_value},
    {.key = "name", .put = put_hidden},
    {.key = "function", .put = put_value},
    {.key = "error", .put = put_value},
    {.key = "id", .put = put_value},
    {.key = "older_than", .put = put_value},
    {.key = "newer_than", .put = put_value},
    {.key = NULL}};

/* The modules with maps of their own. */
static const struct module {
    const char *name;
    const struct field *options;
    const struct field *outcome; /* of an answer {ok, Map}; or NULL */
} modules[] = {
    {.name = "config_sync",
     .options = config_options,
     .outcome = config_outcome},
    {.name = "deployment",
     .options = deployment_options,
     .outcome = deployment_outcome},
    {.name = "backup_manager", .options = backup_options},
    {.name = "store_manager", .options = store_options},
};

static const struct module *module_of(const struct api_function *function)
{
    for (size_t i = 0; i < sizeof(modules) / sizeof(modules[0]); i++) {
        if (bytes_is(function->module, modules[i].name)) {
            return &modules[i];
        }
    }
    return NULL;
}

/* --- Arguments ------------------------------------------------------------ */

/* Returns whether an argument only names what a call is about. */
static bool is_shown(uint8_t argument)
{
    static const uint8_t shown[] = {
        API_ARG_ID,     API_ARG_NODE, API_ARG_NODES,   API_ARG_WORKER,
        API_ARG_LABELS, API_ARG_PART, API_ARG_LEVEL,   API_ARG_PERIOD,
        API_ARG_EPOCH,  API_ARG_COPY, API_ARG_CLUSTER, API_ARG_COUNT,
        API_ARG_SERIALS};

    return memchr(shown, argument, sizeof(shown)) != NULL;
}

static void put_function(struct buf *text, struct bytes raw)
{
    struct bytes module;
    struct bytes function;

    if (TERM_MATCH_TUPLE(raw, AS_ATOM(&module), AS_ATOM(&function), AS_ANY) ==
        0) {
        buf_printf(text, "%.*s:%.*s", (int)module.size, module.data,
                   (int)function.size, function.data);
    }
}

/* Appends the first argument of a change of the configuration. */
static void put_change(struct buf *text, enum api_type type, struct bytes raw)
{
    if (type == API_CONFIG_SET) {
        put_keys_of_pairs(text, raw);
    } else if (type == API_CONFIG_DELETE || type == API_CONFIG_REVERT) {
        put_keys(text, raw); /* a revision is a number, or `current` */
    }
}

static void put_argument(struct buf *text, const struct api_function *function,
                         uint8_t argument, struct bytes raw)
{
    const struct module *module = module_of(function);
    size_t start = text->size;

    if (is_shown(argument) || function->type == API_STORE_MIGRATE) {
        put_value(text, raw);
    } else if (function->type == API_INIT_CLUSTER) {
        put_fields(text, raw, store_options);
    } else if (function->type == API_ANNOUNCE_ACTION) {
        put_fields(text, raw, action_fields);
    } else if (function->type == API_CHANGE_JOBS) {
        put_fields(text, raw, job_request);
    } else if (argument == API_ARG_MFA) {
        put_function(text, raw);
    } else if (argument == API_ARG_OPTIONS) {
        put_fields(text, raw, options);
    } else if (argument == API_ARG_CONFIG) {
        put_change(text, function->type, raw);
    } else if (module != NULL && argument != API_ARG_STATE) {
        put_fields(text, raw, module->options);
    }
    buf_printf(text, "%s", text->size == start ? "_" : "");
}

void audit_put_arguments(struct buf *text, const struct audit_call *call)
{
    struct term_iterator args = term_elements(call->args);

    while (term_next(&args) && args.index < call->function->arity) {
        buf_printf(text, "%s", args.index == 0 ? "" : ", ");
        put_argument(text, call->function,
                     call->function->arguments[args.index], args.value);
    }
}

void audit_put_outcome(struct buf *text, const struct api_function *function,
                       struct bytes answer)
{
    const struct module *module = module_of(function);
    struct bytes map = term_untag(answer, "ok");

    if (module != NULL && module->outcome != NULL &&
        term_has_type(map, ETF_MAP)) {
        buf_printf(text, " -> ");
        put_fields(text, map, module->outcome);
    }
}
