/* SPDX-License-Identifier: Apache-2.0
 * `quorate log level`: shows or changes the log level of a member. */
#include "base/err.h"
#include "cli/arguments.h"
#include "cli/commands.h"
#include "etf/writer.h"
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

static void put_call(struct buf *out, const struct options *options)
{
    const struct options_local *local = &options->local;

    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorate");
    if (local->word_count == 0) {
        etf_put_atom(out, "log_level");
        etf_put_nil(out);
        return;
    }
    etf_put_atom(out, "set_log_level");
    etf_put_list(out, 2);
    etf_put_atom(out, local->part == NULL ? "all" : local->part);
    etf_put_atom(out, local->words[0]);
    etf_put_nil(out);
}

const struct question log_level_question = {
    .put_call = put_call,
    .read_words = read_words,
    .may_lack_words = true,
    .name = "log_level",
};
