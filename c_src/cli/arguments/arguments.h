/* SPDX-License-Identifier: Apache-2.0
 * Reads the arguments of the program. Private to cli/. */
#ifndef QUORATE_CLI_ARGUMENTS_ARGUMENTS_H
#define QUORATE_CLI_ARGUMENTS_ARGUMENTS_H

#include "base/buf.h"
#include "cli/arguments/options.h"
#include "cli/tables.h"

/* The options that the arguments have set. The environment doesn't override
 * them. */
struct arguments {
    bool is_set[CLI_OPTION_COUNT];
};

/* Reads the words and options of `argv`, which begins after the program's name
 * and is NULL-terminated. On error appends a sentence to `error`. */
[[nodiscard]] int arguments_read(struct options *options,
                                 const char *const *argv,
                                 struct arguments *ret_arguments,
                                 struct buf *error);

/* Sets an option that isn't a setting. `text` must outlive the options.
 * ERR_BADARG, with a sentence in `error`. */
[[nodiscard]] int arguments_set_option(struct options *options,
                                       enum cli_option_id id, const char *text,
                                       struct buf *error);

/* Points *ret_text to a NUL-terminated copy of `text` that lives as long as
 * `local`. ERR_LIMIT, with a sentence in `error`. */
[[nodiscard]] int arguments_copy(struct options_local *local, struct bytes text,
                                 const char **ret_text, struct buf *error);

/* Replaces *text by a trimmed copy in lower case. */
[[nodiscard]] int arguments_lower(struct options_local *local,
                                  const char **text, struct buf *error);

/* Checks the sandbox ids after the command, and trims the node names. */
[[nodiscard]] int arguments_check_words(struct options *options,
                                        struct buf *error);

#endif
