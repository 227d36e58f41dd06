/* SPDX-License-Identifier: Apache-2.0 */
#include "api/config.h"

#include "api/arguments.h"
#include "base/err.h"
#include "etf/term.h"

int config_each_pair(struct bytes raw, config_pair_cb *take, void *arg)
{
    struct term_iterator pairs = term_keywords(raw);
    int rv = 0;

    while (rv == 0 && term_next(&pairs)) {
        rv = take(arg, pairs.key, pairs.value);
    }
    return pairs.error == 0 ? rv : ERR_MALFORMED;
}

#define IS(function) (request->type == API_CONFIG_##function)
#define AS_REVISION(config)           \
    AS_NOTED(&(config)->has_revision, \
             AS_U64_IN(&(config)->revision, 0, INT64_MAX))

int config_take_options(struct bytes raw, struct api_request *request,
                        struct buf *reason)
{
    struct api_config *config = &request->config;
    const bool gets = IS(GET) || IS(WATCH);
    const bool changes = IS(SET) || IS(DELETE) || IS(REVERT);
    bool validates = true;
    const struct term_key keys[] = {
        {"timeout", AS_TIMEOUT(&request->timeout_ms)},
        {IS(GET) || IS(LIST) || IS(HISTORY) || IS(EXPORT) ? "consistency"
                                                          : NULL,
         AS_CONSISTENCY(&request->route)},
        {gets || IS(SET) || IS(DELETE) ? "label" : NULL,
         AS_RAW(&config->label)},
        {gets ? "worker" : NULL, AS_ID(&request->worker, request->text[1])},
        {IS(LIST) ? "prefix" : NULL, AS_ID(&request->prefix, request->text[0])},
        {IS(HISTORY) ? "key" : NULL, AS_ID(&request->prefix, request->text[0])},
        {IS(HISTORY) ? "limit" : NULL,
         AS_U32_IN(&request->limit, 1, API_LIMIT_MAX)},
        {IS(WATCH) ? "after" : NULL, AS_REVISION(config)},
        {changes ? "expect" : NULL, AS_REVISION(config)},
        {changes ? "validate" : NULL, AS_BOOL(&validates)},
        {changes || IS(SYNC) ? "wait" : NULL,
         AS_NOTED(&config->has_wait,
                  AS_U32_IN(&config->wait_ms, 0, API_TIMEOUT_MS_MAX))},
        {IS(SET) ? "hidden" : NULL,
         AS_NOTED(&config->has_hidden, AS_BOOL(&config->is_hidden))},
        {IS(SET) ? "delete" : NULL, AS_RAW(&config->terms[1])},
    };
    int rv = arguments_map(raw, (struct term_pattern)AS_KEYWORDS(keys, NULL),
                           "options", reason);

    config->skips_validation = !validates;
    return rv;
}
