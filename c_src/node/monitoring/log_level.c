/* SPDX-License-Identifier: Apache-2.0
 * The calls for log levels. The next start uses the setting again. */
#include "api/results.h"
#include "etf/build.h"
#include "io/log_levels.h"
#include "node/monitoring/internal.h"

/* #{level => Level, parts => #{Part => Level}} with the parts that have a
 * level of their own. */
static void put_levels(struct buf *result)
{
    const char *part;
    int level;
    struct term_map map;
    struct term_map inner;

    map = term_map_begin(result);
    pair_atom(&map, "level", log_level_name(log_levels_general()));
    inner = pair_map(&map, "parts");
    for (size_t i = 0; (part = log_levels_part(i, &level)) != NULL; i++) {
        if (level != LOG_LEVEL_UNKNOWN) {
            pair_atom(&inner, part, log_level_name((enum log_level)level));
        }
    }
}

static void set_level(struct node *node, const struct api_request *api,
                      struct buf *result)
{
    bool is_default = bytes_is(api->log.level, "default");
    int level = log_level_of(api->log.level);

    if (!is_default && level == LOG_LEVEL_UNKNOWN) {
        results_put_badarg_atom(result, "level");
        return;
    }
    if (bytes_is(api->log.part, "all")) {
        log_set_level(is_default ? (enum log_level)NODE_SETTING(node, log_level)
                                 : (enum log_level)level);
    } else if (log_levels_set_part(api->log.part, level) != 0) {
        results_put_badarg_atom(result, "part");
        return;
    }
    if (!is_default) {
        log_note_level_chosen();
    }
    log_line(LOG_INFO, "log_level", "part=%.*s to=%.*s",
             (int)api->log.part.size, api->log.part.data,
             (int)api->log.level.size, api->log.level.data);
    put_levels(result);
}

static void answer_log_level(struct node *node, const struct api_request *api,
                             struct buf *result)
{
    if (api->type == API_SET_LOG_LEVEL) {
        set_level(node, api, result);
    } else {
        put_levels(result);
    }
}

const struct handler log_level_handlers[] = {
    {.type = API_LOG_LEVEL, .answer = answer_log_level},
    {.type = API_SET_LOG_LEVEL, .answer = answer_log_level},
    {0},
};
