/* SPDX-License-Identifier: Apache-2.0 */
#include "api/deployment.h"

#include "api/arguments.h"
#include "base/ensure.h"
#include "base/err.h"
#include "etf/match.h"
#include "registry/options.h"

#include <stddef.h>

enum { PERCENT = RELEASE_SHARE_ALL / 100, MINUTE_MS = 60 * 1000 };

enum key_type { KEY_NUMBER, KEY_PERCENT, KEY_BOOL, KEY_TEXT };

/* The functions that take a key, as bits. */
enum { START = 1, PROMOTE = 2, ROLLBACK = 4 };

#define AT(field) offsetof(struct deployment_options, field)

static const struct key {
    const char *name;
    unsigned functions;
    enum key_type type;
    size_t offset;
    uint32_t min;
    uint32_t max;
} keys[] = {
    {"to", START, KEY_TEXT, AT(to), 0, 0},
    {"canary", START | PROMOTE, KEY_PERCENT, AT(share), 1, RELEASE_SHARE_ALL},
    {"limit", START, KEY_NUMBER, AT(limit), 0, API_LIMIT_MAX},
    {"max_parallel", START, KEY_NUMBER, AT(rules.max_parallel), 1,
     RELEASE_PARALLEL_MAX},
    {"min_healthy_time", START, KEY_NUMBER, AT(rules.min_healthy_ms), 0,
     RELEASE_TIME_MS_MAX},
    {"healthy_deadline", START, KEY_NUMBER, AT(rules.healthy_deadline_ms), 1,
     RELEASE_TIME_MS_MAX},
    {"progress_deadline", START, KEY_NUMBER, AT(rules.progress_deadline_ms), 1,
     RELEASE_TIME_MS_MAX},
    {"tolerance", START, KEY_PERCENT, AT(rules.tolerance), 0,
     RELEASE_SHARE_ALL},
    {"auto_revert", START, KEY_BOOL, AT(rules.auto_revert), 0, 0},
    {"auto_promote", START, KEY_BOOL, AT(rules.auto_promote), 0, 0},
    {"drop_writes", START, KEY_BOOL, AT(rules.may_drop_writes), 0, 0},
    {"revert_state", ROLLBACK, KEY_BOOL, AT(reverts_state), 0, 0},
    {"force", ROLLBACK, KEY_BOOL, AT(is_forced), 0, 0},
};

static unsigned function_of(enum api_type type)
{
    if (type == API_DEPLOY_PLAN || type == API_DEPLOY_START) {
        return START;
    }
    if (type == API_DEPLOY_PROMOTE) {
        return PROMOTE;
    }
    return type == API_DEPLOY_ROLLBACK ? ROLLBACK : 0;
}

/* Reads an integer or a float from 0 to 100. */
static int read_percent(struct bytes raw, uint64_t *ret_share)
{
    double percent;

    if (arguments_number(raw, 0, 100, ret_share) == 0) {
        *ret_share *= PERCENT;
        return 0;
    }
    if (TERM_MATCH(raw, AS_DOUBLE(&percent)) != 0 ||
        !(percent >= 0 && percent <= 100)) {
        return ERR_BADARG;
    }
    *ret_share = ((uint64_t)(percent * 2 * PERCENT) + 1) / 2;
    return 0;
}

static int take_value(struct bytes raw, const struct key *key,
                      struct deployment_options *options)
{
    void *field = (uint8_t *)options + key->offset;
    uint64_t number = 0;
    struct buf no_text;
    bool is_true = false;
    int rv;

    if (key->type == KEY_TEXT) {
        buf_init(&no_text, 0);
        return arguments_id(raw, key->name, options->text, field, &no_text);
    }
    if (key->type == KEY_BOOL) {
        rv = TERM_MATCH(raw, AS_BOOL(&is_true));
        *(uint8_t *)field = is_true;
        return rv;
    }
    rv = key->type == KEY_PERCENT
             ? read_percent(raw, &number)
             : arguments_number(raw, 0, UINT32_MAX, &number);
    *(uint32_t *)field = (uint32_t)number;
    return rv == 0 && number >= key->min && number <= key->max ? 0 : ERR_BADARG;
}

static int take_pair(struct bytes name, struct bytes raw, enum api_type type,
                     struct deployment_options *options, struct buf *reason)
{
    uint64_t timeout_ms;

    if (term_is(name, "traceparent")) {
        return 0;
    }
    if (term_is(name, "timeout")) {
        return arguments_number(raw, 1, API_TIMEOUT_MS_MAX, &timeout_ms) == 0
                   ? 0
                   : arguments_fail(reason, "timeout");
    }
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        if ((keys[i].functions & function_of(type)) != 0 &&
            term_is(name, keys[i].name)) {
            return take_value(raw, &keys[i], options) == 0
                       ? 0
                       : arguments_fail(reason, keys[i].name);
        }
    }
    return arguments_fail_key(reason, name);
}

static int decode(struct bytes raw, enum api_type type,
                  struct deployment_options *options, struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs = 0;
    int rv = 0;

    *options = (struct deployment_options){
        .share = type == API_DEPLOY_PROMOTE ? RELEASE_SHARE_ALL : 5 * PERCENT,
        .limit = 10,
        .rules = {.max_parallel = 128,
                  .min_healthy_ms = 10000,
                  .healthy_deadline_ms = 5 * MINUTE_MS,
                  .progress_deadline_ms = 10 * MINUTE_MS,
                  .tolerance = PERCENT,
                  .auto_revert = true}};
    if (raw.size > 0 && etf_read_map(&reader, &pairs) != 0) {
        return arguments_fail(reason, "options");
    }
    for (; rv == 0 && pairs > 0; pairs--) {
        struct bytes name;
        struct bytes value;

        rv = arguments_pair(&reader, &name, &value) == 0
                 ? take_pair(name, value, type, options, reason)
                 : arguments_fail(reason, "options");
    }
    return rv;
}

int deployment_take_options(struct bytes raw, struct api_request *request,
                            struct buf *reason)
{
    struct deployment_options options;
    struct bytes timeout;
    uint64_t timeout_ms;
    int rv = decode(raw, request->type, &options, reason);

    if (rv != 0) {
        return rv;
    }
    request->plan = raw;
    if (term_find(raw, "timeout", &timeout) &&
        arguments_number(timeout, 1, API_TIMEOUT_MS_MAX, &timeout_ms) == 0) {
        request->timeout_ms = (uint32_t)timeout_ms;
    }
    return 0;
}

void deployment_options_of(const struct api_request *request,
                           struct deployment_options *ret_options)
{
    struct buf no_text;

    buf_init(&no_text, 0);
    ensure(decode(request->plan, request->type, ret_options, &no_text) == 0);
}
