/* SPDX-License-Identifier: Apache-2.0
 * `quorate log level`: shows or changes the log level of a member. */
#include "base/err.h"
#include "cli/arguments/arguments.h"
#include "cli/commands.h"
#include "io/log_levels.h"

static int read_words(struct options *options, struct buf *error)
{
    struct options_local *local = &options->local;
    struct bytes level;

    if (local->word_count == 0) {
        if (local->part != NULL) {
            buf_printf(error, "--part needs a level; give error, warn, info, "
                              "debug or default");
            return ERR_BADARG;
        }
        return 0;
    }
    if (arguments_lower(local, &local->words[0], error) != 0 ||
        (local->part != NULL &&
         arguments_lower(local, &local->part, error) != 0)) {
        return ERR_LIMIT;
    }
    level = bytes_of_string(local->words[0]);
    if (log_level_of(level) == LOG_LEVEL_UNKNOWN &&
        !bytes_is(level, "default")) {
        buf_printf(
            error,
            "unknown log level; give error, warn, info, debug or default");
        return ERR_BADARG;
    }
    return 0;
}

static void put_call(struct member_call *call, const struct options *options)
{
    const struct options_local *local = &options->local;

    if (local->word_count > 0) {
        call->function = "set_log_level";
        etf_put_atom(call_argument(call),
                     local->part == NULL ? "all" : local->part);
        etf_put_atom(call_argument(call), local->words[0]);
    }
}

const struct question log_level_question = {
    .module = "quorate",
    .function = "log_level",
    .put_call = put_call,
    .read_words = read_words,
    .may_lack_words = true,
    .name = "log_level",
};
