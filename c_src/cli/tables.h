/* SPDX-License-Identifier: Apache-2.0
 * The rows of command_table.h, for the parser and the help. Private to cli/. */
#ifndef QUORATE_CLI_TABLES_H
#define QUORATE_CLI_TABLES_H

#include "cli/arguments/options.h"

#include <stddef.h>
#include <stdint.h>

/* CLI_OPTION_DIR etc., in the order of the table. */
#define CLI_CONSTANT(id, ...) CLI_OPTION_##id,
enum cli_option_id { CLI_OPTIONS(CLI_CONSTANT) CLI_OPTION_COUNT };

/* Whether a command takes an option. */
enum cli_need : uint8_t {
    CLI_REFUSED,
    CLI_TAKEN,
    CLI_NEEDED /* required */
};

struct question;

struct cli_command {
    const char *name; /* one word, or a group and a word */
    int (*run)(const struct options *options);
    const struct question *question; /* to a member; NULL: none */
    const char *operand; /* words after it, for the help; NULL: none */
    size_t operands_max;
    const char *help;
    enum cli_need needs[CLI_OPTION_COUNT];
};

/* Returns the row of a command. */
const struct cli_command *cli_command(enum options_command command);

/* The first word of commands that have two. */
struct cli_group {
    const char *name;
    const char *help;
};

/* Returns the i-th group; NULL after the last one. */
const struct cli_group *cli_group(size_t i);

/* Returns whether a command is in a group, such as "pki init" in "pki". */
bool cli_is_in_group(enum options_command command, const char *group);

/* The types of options. options.h has their fields. */
enum cli_kind {
    CLI_KIND_NONE,
    CLI_KIND_PATH,
    CLI_KIND_TEXT,
    CLI_KIND_WORD,
    CLI_KIND_NUMBER,
    CLI_KIND_INDEX,
    CLI_KIND_FLAG,
    CLI_KIND_NODE,
    CLI_KIND_TARGET,
    CLI_KIND_OUTPUT,
    CLI_KIND_TIMEOUT,
    CLI_KIND_CONFIG,
    CLI_KIND_WAIT,
    CLI_KIND_IDS,
    CLI_KIND_SAN
};

struct cli_option {
    const char *name; /* without hyphens */
    char letter;      /* 'o' for -o; 0: none */
    enum cli_kind kind;
    size_t offset;        /* its own field; 0: none */
    uint64_t max;         /* for numbers; the minimum is 1 */
    const char *argument; /* describes its value; NULL: no value */
    const char *variable; /* environment variable, or NULL */
    const char *help;
};

const struct cli_option *cli_option(enum cli_option_id id);

enum { CLI_FLAG_SIZE_MAX = 64 }; /* of an option or variable, with the 0 */

/* Converts data_dir to data-dir. `ret_name` has CLI_FLAG_SIZE_MAX bytes. */
void cli_flag_name(const struct setting *setting, char *ret_name);

/* Converts data_dir to QUORATE_DATA_DIR, in the same way. */
void cli_variable_name(const struct setting *setting, char *ret_name);

#endif
