/* SPDX-License-Identifier: Apache-2.0
 * `quorate help`: creates the texts from the tables. */
#include "cli/client/question.h"
#include "cli/commands.h"
#include "cli/tables.h"

#include <stdio.h>
#include <string.h>

enum {
    COLUMN = 30, /* column of the explanations */
    TEXT_SIZE_MAX = 65536
};

static const char config_file_rules[] =
    "\n"
    "A file contains a JSON object or `key = value` lines, where [shop]\n"
    "prefixes the following keys with `shop.`. Its extension selects\n"
    "the rules:\n"
    "  .env         `export` is ignored, and # after a space begins a\n"
    "               comment. Variables are not expanded\n"
    "  .ini         the same, and ; after a space begins a comment too\n"
    "  .properties  Java's escapes (\\:, \\u00E9), continued lines and\n"
    "               `key: value`. A comment after a value is refused\n"
    "  .toml        TOML's keys and values; dates become strings.\n"
    "               Multi-line strings, arrays of tables, dotted keys\n"
    "               in inline tables, inf and nan are refused\n"
    "  any other    and standard input: as .env, but a value that\n"
    "               depends on the format is refused, such as `a ; b`,\n"
    "               `a\\:b` or `1_000`\n"
    "\n"
    "Files can be UTF-8, or UTF-16 with a byte-order mark, with any\n"
    "line endings. An error is reported with its line, and nothing is\n"
    "set. Keys missing from the file are kept. In every format, quoted\n"
    "values become strings without the quotes, and keys keep their\n"
    "case.\n";

/* Appends "  LEFT   RIGHT", on two lines if LEFT is too long. */
static void put_line(struct buf *text, const char *left, const char *right)
{
    int size = snprintf(NULL, 0, "  %s", left);

    if (size + 2 <= COLUMN) {
        buf_printf(text, "  %-*s%s\n", COLUMN - 2, left, right);
    } else {
        buf_printf(text, "  %s\n%*s%s\n", left, COLUMN, "", right);
    }
}

static void put_option(struct buf *text, enum cli_option_id id)
{
    const struct cli_option *option = cli_option(id);
    char left[CLI_FLAG_SIZE_MAX * 2];
    char letter[] = "-x, ";

    letter[1] = option->letter;
    (void)snprintf(left, sizeof(left), "%s--%s%s%s",
                   option->letter == 0 ? "" : letter, option->name,
                   option->argument == NULL ? "" : " ",
                   option->argument == NULL ? "" : option->argument);
    put_line(text, left, option->help);
}

/* Appends --timeout, whose unit and default depend on the command. */
static void put_timeout(struct buf *text, enum options_command command)
{
    bool is_in_seconds = cli_command(command)->question->is_in_seconds;
    char right[CLI_FLAG_SIZE_MAX * 2];

    (void)snprintf(right, sizeof(right), "%s (default %us; no unit: %s)",
                   cli_option(CLI_OPTION_TIMEOUT)->help,
                   (unsigned)options_default_timeout_ms(command) / 1000,
                   is_in_seconds ? "s" : "ms");
    put_line(text, "--timeout TIME", right);
}

static const char *argument_of(enum setting_type type)
{
    switch (type) {
    case SETTING_NAME:
        return " NAME@HOST";
    case SETTING_PATH:
        return " PATH";
    case SETTING_TEXT:
        return " TEXT";
    case SETTING_ADDRESS:
        return " ADDR:PORT";
    case SETTING_MEMBER:
        return " NAME@HOST=ADDR:PORT";
    case SETTING_PEER_COOKIE:
        return " PATTERN=PATH";
    case SETTING_NODES:
        return " NAME@HOST,...";
    case SETTING_ROLE:
        return " PATTERN=ROLE";
    case SETTING_BOOL:
        return "[=true|false]";
    case SETTING_WORD:
        return " "; /* followed by the words of its row */
    case SETTING_NUMBER:
        return " N";
    case SETTING_SIZE:
        return " SIZE";
    }
    return "";
}

static void put_setting(struct buf *text, const struct setting *setting)
{
    char name[CLI_FLAG_SIZE_MAX];
    char left[CLI_FLAG_SIZE_MAX * 2];
    char right[CLI_FLAG_SIZE_MAX * 3];

    cli_flag_name(setting, name);
    (void)snprintf(left, sizeof(left), "--%s%s%s", name,
                   argument_of(setting->type),
                   setting->argument == NULL ? "" : setting->argument);
    (void)snprintf(right, sizeof(right), "%s", setting->help);
    put_line(text, left, right);
    if (setting->default_text != NULL) {
        buf_printf(text, "%*s(default %s)\n", COLUMN, "",
                   setting->default_text);
    }
}

/* Appends the settings of commands that ask a member. */
static void put_shared_settings(struct buf *text)
{
    size_t count;
    const struct setting *all = settings_schema(&count);

    for (size_t i = 0; i < count; i++) {
        if (all[i].is_shared) {
            put_setting(text, &all[i]);
        }
    }
}

static void put_settings(struct buf *text)
{
    size_t count;
    const struct setting *schema = settings_schema(&count);

    buf_printf(text, "\nSettings (each also as QUORATE_NAME in the environment "
                     "and in the file):\n");
    for (size_t i = 0; i < count; i++) {
        put_setting(text, &schema[i]);
    }
}

/* Appends a command with its words. */
static void put_command(struct buf *text, const struct cli_command *command)
{
    char left[CLI_FLAG_SIZE_MAX * 2];

    (void)snprintf(left, sizeof(left), "%s%s%s", command->name,
                   command->operand == NULL ? "" : " ",
                   command->operand == NULL ? "" : command->operand);
    put_line(text, left, command->help);
}

static void put_exit_codes(struct buf *text)
{
    buf_printf(text, "\n"
                     "`quorate help COMMAND` shows the options of a command.\n"
                     "Exit codes: 0 done, 64 usage, 65 data is damaged, 69 no "
                     "member answers,\n"
                     "70 internal error, 74 I/O error, 75 timeout or no quorum "
                     "(try again),\n"
                     "78 invalid configuration. `health`: 1 warning, 2 "
                     "critical. `verify`:\n"
                     "1 violation, 2 incomplete journals, 3 a sandbox stopped "
                     "too late.\n");
}

static void put_overview(struct buf *text)
{
    buf_printf(text, "quorate keeps an Erlang or Elixir cluster quorate.\n\n"
                     "Usage: quorate COMMAND [OPTION...]\n\nCommands:\n");
    for (int i = 0; i < OPTIONS_COMMANDS; i++) {
        put_command(text, cli_command((enum options_command)i));
    }
    put_exit_codes(text);
}

void options_help_group(struct buf *text, const char *group)
{
    for (size_t i = 0; cli_group(i) != NULL; i++) {
        if (strcmp(cli_group(i)->name, group) == 0) {
            buf_printf(text, "quorate %s: %s.\n\nCommands:\n", group,
                       cli_group(i)->help);
        }
    }
    for (int i = 0; i < OPTIONS_COMMANDS; i++) {
        enum options_command command = (enum options_command)i;

        if (cli_is_in_group(command, group)) {
            put_command(text, cli_command(command));
        }
    }
    put_exit_codes(text);
}

void options_help(struct buf *text, enum options_command topic)
{
    const struct cli_command *command = cli_command(topic);
    enum options_settings settings = options_settings_of(topic);

    if (topic == OPTIONS_HELP) {
        put_overview(text);
        return;
    }
    buf_printf(text, "quorate %s%s%s: %s.\n\nOptions:\n", command->name,
               command->operand == NULL ? "" : " ",
               command->operand == NULL ? "" : command->operand, command->help);
    for (int i = 0; i < CLI_OPTION_COUNT; i++) {
        if (i == CLI_OPTION_TIMEOUT && command->question != NULL) {
            put_timeout(text, topic);
        } else if (command->needs[i] != CLI_REFUSED &&
                   cli_option((enum cli_option_id)i)->help != NULL) {
            put_option(text, (enum cli_option_id)i);
        }
        if (i == CLI_OPTION_TARGET && settings == OPTIONS_SHARED_SETTINGS) {
            put_shared_settings(text);
        }
    }
    if (settings == OPTIONS_ALL_SETTINGS) {
        put_settings(text);
    }
    if (topic == OPTIONS_CONFIG_SET) {
        buf_printf(text, "%s", config_file_rules);
    }
}

int help_run(const struct options *options)
{
    struct buf text;

    buf_init(&text, TEXT_SIZE_MAX);
    if (options->help_group != NULL) {
        options_help_group(&text, options->help_group);
    } else {
        options_help(&text, options->help_topic);
    }
    (void)fwrite(text.data, 1, text.size, stdout);
    buf_close(&text);
    return CLI_EXIT_OK;
}
