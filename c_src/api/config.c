/* SPDX-License-Identifier: Apache-2.0 */
#include "api/config.h"

#include "api/arguments.h"
#include "base/err.h"
#include "etf/term.h"

/* Each function takes `timeout`, and these options. */
static const struct {
    enum api_type type;
    const char *names[6];
} taken[] = {
    {API_CONFIG_GET, {"consistency", "label", "worker"}},
    {API_CONFIG_LIST, {"consistency", "prefix"}},
    {API_CONFIG_HISTORY, {"consistency", "key", "limit"}},
    {API_CONFIG_WATCH, {"after", "label", "worker"}},
    {API_CONFIG_SET,
     {"expect", "validate", "wait", "label", "hidden", "delete"}},
    {API_CONFIG_DELETE, {"expect", "validate", "wait", "label"}},
    {API_CONFIG_REVERT, {"expect", "validate", "wait"}},
    {API_CONFIG_SYNC, {"wait"}},
    {API_CONFIG_EXPORT, {"consistency"}},
};

struct reading {
    struct api_request *request;
    struct buf *reason;
};

static int each_tuple(struct etf_reader *reader, config_pair_cb *take,
                      void *arg)
{
    struct etf_list list;
    bool has_more = false;
    int rv = 0;

    if (etf_list_begin(reader, &list) != 0) {
        return ERR_MALFORMED;
    }
    while (rv == 0) {
        struct bytes key;
        struct bytes value;

        if (etf_list_next(&list, &has_more) != 0) {
            return ERR_MALFORMED;
        }
        if (!has_more) {
            break;
        }
        rv = etf_read_tuple_of(&list.element, 2) == 0 &&
                     arguments_pair(&list.element, &key, &value) == 0
                 ? take(arg, key, value)
                 : ERR_MALFORMED;
    }
    return rv;
}

int config_each_pair(struct bytes raw, config_pair_cb *take, void *arg)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs = 0;
    int rv = 0;

    if (etf_read_map(&reader, &pairs) != 0) {
        return each_tuple(&reader, take, arg);
    }
    for (; rv == 0 && pairs > 0; pairs--) {
        struct bytes key;
        struct bytes value;

        rv = arguments_pair(&reader, &key, &value) == 0 ? take(arg, key, value)
                                                        : ERR_MALFORMED;
    }
    return rv;
}

/* Returns the name of an option that the function takes, or NULL. */
static const char *name_of(enum api_type type, struct bytes key)
{
    const size_t names_max = sizeof(taken[0].names) / sizeof(taken[0].names[0]);

    for (size_t i = 0; i < sizeof(taken) / sizeof(taken[0]); i++) {
        for (size_t n = 0; taken[i].type == type && n < names_max; n++) {
            const char *name = taken[i].names[n];

            if (name != NULL && term_is(key, name)) {
                return name;
            }
        }
    }
    return term_is(key, "timeout") ? "timeout" : NULL;
}

static bool take_u32(struct bytes raw, uint64_t min, uint64_t max,
                     uint32_t *ret_value)
{
    uint64_t value;

    if (arguments_number(raw, min, max, &value) != 0) {
        return false;
    }
    *ret_value = (uint32_t)value;
    return true;
}

static bool take_number(struct bytes name, struct bytes raw,
                        struct api_request *request)
{
    struct api_config *config = &request->config;

    if (bytes_is(name, "timeout")) {
        return take_u32(raw, 1, API_TIMEOUT_MS_MAX, &request->timeout_ms);
    }
    if (bytes_is(name, "limit")) {
        return take_u32(raw, 1, API_LIMIT_MAX, &request->limit);
    }
    if (bytes_is(name, "wait")) {
        config->has_wait = true;
        return take_u32(raw, 0, API_TIMEOUT_MS_MAX, &config->wait_ms);
    }
    config->has_revision = true; /* `expect` or `after` */
    return arguments_number(raw, 0, INT64_MAX, &config->revision) == 0;
}

static bool take_value(struct bytes name, struct bytes raw,
                       struct api_request *request)
{
    struct api_config *config = &request->config;
    struct etf_reader reader = etf_reader_of(raw);
    bool validates = true;

    if (bytes_is(name, "consistency")) {
        request->route = etf_take_atom(&reader, "local") ? API_LOCAL : API_READ;
        return request->route == API_LOCAL ||
               etf_take_atom(&reader, "linearizable");
    }
    if (bytes_is(name, "hidden")) {
        config->has_hidden = true;
        return etf_read_bool(&reader, &config->is_hidden) == 0;
    }
    if (bytes_is(name, "validate")) {
        int rv = etf_read_bool(&reader, &validates);

        config->skips_validation = !validates;
        return rv == 0;
    }
    if (bytes_is(name, "label")) {
        config->label = raw;
        return true;
    }
    if (bytes_is(name, "delete")) {
        config->terms[1] = raw;
        return true;
    }
    return take_number(name, raw, request);
}

static int take_option(void *arg, struct bytes key, struct bytes raw)
{
    const struct reading *reading = (const struct reading *)arg;
    struct api_request *request = reading->request;
    const char *name = name_of(request->type, key);

    if (name == NULL) {
        return arguments_fail_key(reading->reason, key);
    }
    if (strcmp(name, "worker") == 0) {
        return arguments_id(raw, name, request->text[1], &request->worker,
                            reading->reason);
    }
    if (strcmp(name, "prefix") == 0 || strcmp(name, "key") == 0) {
        return arguments_id(raw, name, request->text[0], &request->prefix,
                            reading->reason);
    }
    return take_value(bytes_of_string(name), raw, request)
               ? 0
               : arguments_fail(reading->reason, name);
}

int config_take_options(struct bytes raw, struct api_request *request,
                        struct buf *reason)
{
    struct reading reading = {.request = request, .reason = reason};
    int rv = config_each_pair(raw, take_option, &reading);

    return rv == ERR_MALFORMED ? arguments_fail(reason, "options") : rv;
}
