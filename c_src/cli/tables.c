/* SPDX-License-Identifier: Apache-2.0
 * The tables of the command line, built from command_table.h. */
#include "cli/tables.h"

#include "base/ensure.h"
#include "cli/commands.h"
#include "pki/pki.h"
#include "registry/release_limits.h"

#include <stdint.h>
#include <stdio.h>
#include <string.h>

#define TAKES(id) [CLI_OPTION_##id] = CLI_TAKEN,
#define NEEDS(id) [CLI_OPTION_##id] = CLI_NEEDED,
#define EACH      TAKES(HELP)
#define RUN(id, words, function, behind, most, options, line, ...) \
    [OPTIONS_##id] = {.name = (words),                             \
                      .run = (function),                           \
                      .operand = (behind),                         \
                      .operands_max = (most),                      \
                      .help = (line),                              \
                      .needs = {options EACH}},
#define ASK(id, words, function, asked, behind, most, options, line, ...) \
    [OPTIONS_##id] = {.name = (words),                                    \
                      .run = (function),                                  \
                      .question = &(asked),                               \
                      .operand = (behind),                                \
                      .operands_max = (most),                             \
                      .help = (line),                                     \
                      .needs = {options EACH}},

static const struct cli_command commands[] = {CLI_COMMANDS(RUN, ASK)};

#define GROUP(word, line) {(word), (line)},

static const struct cli_group groups[] = {CLI_GROUPS(GROUP)};

/* The field for an option's value; 0: handled in argument_values.c. */
#define FIELD(name)         offsetof(struct options_local, name)
#define PLACE_PATH(name)    FIELD(name)
#define PLACE_TEXT(name)    FIELD(name)
#define PLACE_WORD(name)    FIELD(name)
#define PLACE_NUMBER(name)  FIELD(name)
#define PLACE_INDEX(name)   FIELD(name)
#define PLACE_FLAG(name)    FIELD(name)
#define PLACE_IDS(name)     0
#define PLACE_SAN(name)     0
#define PLACE_NODE(name)    0
#define PLACE_TARGET(name)  0
#define PLACE_OUTPUT(name)  0
#define PLACE_TIMEOUT(name) 0
#define PLACE_CONFIG(name)  0
#define PLACE_WAIT(name)    0
#define PLACE_NONE(name)    0

#define OPTION(id, word, sign, type, value, known, most, line, text) \
    [CLI_OPTION_##id] = {.name = #word,                              \
                         .letter = (sign),                           \
                         .kind = CLI_KIND_##type,                    \
                         .offset = PLACE_##type(word),               \
                         .max = (most),                              \
                         .argument = (value),                        \
                         .variable = (known),                        \
                         .help = (line)},

static struct cli_option cli_options[] = {CLI_OPTIONS(OPTION)};

const struct cli_command *cli_command(enum options_command command)
{
    ensure((size_t)command < sizeof(commands) / sizeof(commands[0]));
    return &commands[command];
}

const struct cli_group *cli_group(size_t i)
{
    return i < sizeof(groups) / sizeof(groups[0]) ? &groups[i] : NULL;
}

bool cli_is_in_group(enum options_command command, const char *group)
{
    const char *name = cli_command(command)->name;
    size_t size = strlen(group);

    return strncmp(name, group, size) == 0 && name[size] == ' ';
}

static void hyphenate(const char *name, char *ret_name)
{
    int size = snprintf(ret_name, CLI_FLAG_SIZE_MAX, "%s", name);

    ensure(size > 0 && size < CLI_FLAG_SIZE_MAX);
    for (char *next = ret_name; *next != '\0'; next++) {
        if (*next == '_') {
            *next = '-';
        }
    }
}

const struct cli_option *cli_option(enum cli_option_id id)
{
    static char names[CLI_OPTION_COUNT][CLI_FLAG_SIZE_MAX];

    ensure((size_t)id < CLI_OPTION_COUNT);
    /* The field key_file is the option --key-file. */
    if (cli_options[id].name != names[id]) {
        hyphenate(cli_options[id].name, names[id]);
        cli_options[id].name = names[id];
    }
    return &cli_options[id];
}

const char *options_command_name(enum options_command command)
{
    return cli_command(command)->name;
}

void cli_flag_name(const struct setting *setting, char *ret_name)
{
    hyphenate(setting->name, ret_name);
}

void cli_variable_name(const struct setting *setting, char *ret_name)
{
    int size =
        snprintf(ret_name, CLI_FLAG_SIZE_MAX, "QUORATE_%s", setting->name);

    ensure(size > 0 && size < CLI_FLAG_SIZE_MAX);
    for (char *next = ret_name; *next != '\0'; next++) {
        if (*next >= 'a' && *next <= 'z') {
            *next = (char)(*next - 'a' + 'A');
        }
    }
}
