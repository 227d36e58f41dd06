/* SPDX-License-Identifier: Apache-2.0
 * Reads the values for `quorate config set` as people type and save them.
 *
 * A value is JSON if it is a number, true, false or null, or begins with a
 * quote or a bracket. 'Single quotes' enclose a text without escapes. Anything
 * else is a text.
 *
 * A file is a JSON object, or has lines of `key = value`. The ending of its
 * name says whether the rules of .env, INI, properties or TOML apply. With any
 * other name, what these read differently is refused. Private to cli/. */
#ifndef QUORATE_CLI_ARGUMENTS_CONFIG_VALUES_H
#define QUORATE_CLI_ARGUMENTS_CONFIG_VALUES_H

#include "base/buf.h"
#include "base/bytes.h"

enum { CONFIG_FILE_SIZE_MAX = 4 * 1024 * 1024 };

/* The pairs so far, as a raw list of {Key, Value} that lacks its end. */
struct config_values {
    struct buf pairs;
    uint32_t count;
    struct buf error; /* a sentence, after ERR_BADARG */
};

void config_values_init(struct config_values *input);
void config_values_close(struct config_values *input);

/* Add the pair of an argument, or those of a file. ERR_BADARG. */
[[nodiscard]] int config_values_add(struct config_values *input,
                                    struct bytes key, struct bytes value);
[[nodiscard]] int config_values_add_file(struct config_values *input,
                                         const char *name,
                                         struct bytes content);

void config_values_each_key(const struct config_values *input,
                            void (*visit)(struct bytes key));

#endif
