/* SPDX-License-Identifier: Apache-2.0
 * Reads the arguments by the tables. Options can precede or follow the command.
 * Whether the command takes them is checked at the end. */
#include "cli/arguments/arguments.h"

#include "base/err.h"
#include "cli/client/question.h"
#include "settings/suggest.h"
#include "settings/value.h"

#include <stdio.h>
#include <string.h>

enum { COMMAND_SIZE_MAX = 2 * CLI_FLAG_SIZE_MAX }; /* bytes, with the 0 */

struct reader {
    struct options *options;
    const char *const *next;       /* next argument */
    bool has_command;              /* the command is complete */
    bool has_topic;                /* the topic of `help` is complete */
    const struct cli_group *group; /* set after the first word of a command */
    struct arguments *arguments;
    const struct setting *misplaced; /* a setting that only `start` takes */
    const struct setting *shared;    /* a setting that clients take, too */
    struct bytes option_values[CLI_OPTION_COUNT]; /* the last ones given */
    struct bytes setting_values[SETTINGS_COUNT];
    struct buf *error;
};

/* An option on the command line. */
struct flag {
    const char *text;   /* the whole argument, for messages */
    struct bytes name;  /* without hyphens */
    struct bytes value; /* after the `=`, or the next argument */
    bool has_value;
};

static int unknown_command(struct bytes words, struct buf *error)
{
    struct suggestion suggestion;

    suggestion_init(&suggestion, words);
    for (int i = 0; i < OPTIONS_COMMANDS; i++) {
        suggestion_consider(&suggestion,
                            options_command_name((enum options_command)i));
    }
    for (size_t i = 0; cli_group(i) != NULL; i++) {
        suggestion_consider(&suggestion, cli_group(i)->name);
    }
    buf_printf(error, "unknown command ");
    value_put_quoted(error, words);
    if (suggestion.best != NULL) {
        buf_printf(error, "; did you mean '%s'?", suggestion.best);
    } else {
        buf_printf(error, "; `quorate help` lists them all");
    }
    return ERR_NOT_FOUND;
}

/* Reads a word of a command's name. *ret_is_whole: the name is complete;
 * otherwise the word is a group. */
static int take_command(struct reader *reader, const char *word,
                        enum options_command *ret_command, bool *ret_is_whole)
{
    char words[COMMAND_SIZE_MAX];
    int size = snprintf(words, sizeof(words), "%s%s%s",
                        reader->group == NULL ? "" : reader->group->name,
                        reader->group == NULL ? "" : " ", word);

    if (size < 0 || (size_t)size >= sizeof(words)) {
        return unknown_command(bytes_of_string(word), reader->error);
    }
    for (int i = 0; i < OPTIONS_COMMANDS; i++) {
        if (strcmp(words, options_command_name((enum options_command)i)) == 0) {
            *ret_command = (enum options_command)i;
            *ret_is_whole = true;
            reader->group = NULL;
            return 0;
        }
    }
    for (size_t i = 0; cli_group(i) != NULL; i++) {
        if (reader->group == NULL && strcmp(word, cli_group(i)->name) == 0) {
            reader->group = cli_group(i);
            *ret_is_whole = false;
            return 0;
        }
    }
    return unknown_command(bytes_of_string(words), reader->error);
}

static int unknown_flag(const struct flag *flag, struct buf *error)
{
    struct suggestion suggestion;
    size_t count;
    const struct setting *schema = settings_schema(&count);
    char name[CLI_FLAG_SIZE_MAX];

    suggestion_init(&suggestion, flag->name);
    for (int i = 0; i < CLI_OPTION_COUNT; i++) {
        suggestion_consider(&suggestion,
                            cli_option((enum cli_option_id)i)->name);
    }
    for (size_t i = 0; i < count; i++) {
        suggestion_consider(&suggestion, schema[i].name);
    }
    buf_printf(error, "unknown option ");
    value_put_quoted(error, bytes_of_string(flag->text));
    if (suggestion.best == NULL) {
        buf_printf(error, "; `quorate help COMMAND` lists them all");
        return ERR_NOT_FOUND;
    }
    (void)snprintf(name, sizeof(name), "%s", suggestion.best);
    for (char *next = name; *next != '\0'; next++) {
        if (*next == '_') {
            *next = '-';
        }
    }
    buf_printf(error, "; did you mean '--%s'?", name);
    return ERR_NOT_FOUND;
}

/* Reads the value of an option: after `=`, or the next argument. */
static int need_value(struct reader *reader, struct flag *flag,
                      const char *argument)
{
    if (!flag->has_value && *reader->next != NULL) {
        flag->value = bytes_of_string(*reader->next++);
        flag->has_value = true;
    }
    if (!flag->has_value || flag->value.size == 0) {
        buf_printf(reader->error, "%s needs a value; give %s", flag->text,
                   argument);
        return ERR_BADARG;
    }
    return 0;
}

/* Returns whether a value replaces a different value. */
static bool replaces(struct bytes *last, struct bytes value)
{
    bool differs = last->size > 0 && !bytes_equal(*last, value);

    *last = value;
    return differs;
}

static void note_overridden(struct options *options, struct bytes name)
{
    size_t size = strlen(options->overridden);

    (void)snprintf(options->overridden + size,
                   sizeof(options->overridden) - size, "%s--%.*s",
                   size > 0 ? ", " : "", (int)name.size, name.data);
}

/* Wrapper scripts give defaults for the options that all commands have, which
 * are those with a variable. Any other option says what the command is to do.
 */
static int check_repeated(struct reader *reader, enum cli_option_id id,
                          struct bytes value)
{
    const struct cli_option *option = cli_option(id);

    if (option->kind == CLI_KIND_NODE || option->kind == CLI_KIND_SAN ||
        option->kind == CLI_KIND_IDS ||
        !replaces(&reader->option_values[id], value)) {
        return 0;
    }
    if (option->variable != NULL) {
        note_overridden(reader->options, bytes_of_string(option->name));
        return 0;
    }
    buf_printf(reader->error,
               "--%s takes one value, and is given twice; run the command once "
               "for each value",
               option->name);
    return ERR_BADARG;
}

static int read_option(struct reader *reader, struct flag *flag,
                       enum cli_option_id id)
{
    const struct cli_option *option = cli_option(id);
    size_t error_size = reader->error->size;
    int rv;

    reader->arguments->is_set[id] = true;
    if (option->argument == NULL) {
        if (flag->has_value) {
            buf_printf(reader->error, "--%s takes no value", option->name);
            return ERR_BADARG;
        }
        return arguments_set_option(reader->options, id, "", reader->error);
    }
    rv = need_value(reader, flag, option->argument);
    rv = rv != 0 ? rv : check_repeated(reader, id, flag->value);
    if (rv != 0) {
        return rv;
    }
    buf_printf(reader->error, "--%s: ", option->name);
    /* The value ends with its argument, so it is NUL-terminated. */
    rv = arguments_set_option(reader->options, id,
                              (const char *)flag->value.data, reader->error);
    if (rv == 0) {
        reader->error->size = error_size;
    }
    return rv;
}

/* Checks that the command takes the given settings. */
static int check_settings(const struct reader *reader)
{
    const struct cli_command *line = cli_command(reader->options->command);
    enum options_settings taken = options_settings_of(reader->options->command);
    const struct setting *misplaced = reader->misplaced;
    char name[CLI_FLAG_SIZE_MAX];

    if (misplaced == NULL && taken == OPTIONS_NO_SETTINGS) {
        misplaced = reader->shared;
    }
    if (misplaced == NULL || taken == OPTIONS_ALL_SETTINGS) {
        return 0;
    }
    cli_flag_name(misplaced, name);
    buf_printf(reader->error,
               "--%s is an option of `quorate start`, not of `quorate %s`",
               name, line->name);
    return ERR_BADARG;
}

/* Returns whether the next argument is the value of a boolean setting. `quorate
 * start` takes no words, so after it any word counts as the value, and is
 * refused if it isn't one. */
static bool is_bool(const struct reader *reader, const char *next)
{
    struct buf nowhere;
    bool value;

    buf_init(&nowhere, 0);
    return next != NULL &&
           ((reader->has_command && next[0] != '-') ||
            value_bool(bytes_of_string(next), &value, &nowhere) == 0);
}

static int read_setting(struct reader *reader, struct flag *flag,
                        const struct setting *setting)
{
    size_t count;
    struct bytes *last =
        &reader->setting_values[setting - settings_schema(&count)];
    int rv;

    if (setting->is_shared) {
        reader->shared = setting;
    } else {
        reader->misplaced = setting;
    }
    if (setting->type == SETTING_BOOL && !flag->has_value) {
        flag->value = bytes_of_string("true");
        if (is_bool(reader, *reader->next)) {
            flag->value = bytes_of_string(*reader->next++);
        }
    } else {
        rv = need_value(reader, flag, setting->help);
        if (rv != 0) {
            return rv;
        }
    }
    /* A misplaced setting is reported before an error in its value. */
    if (reader->has_command && check_settings(reader) != 0) {
        return ERR_BADARG;
    }
    if (!setting_is_list(setting) && replaces(last, flag->value)) {
        note_overridden(reader->options, flag->name);
    }
    return settings_set(&reader->options->settings, SETTINGS_FLAG,
                        bytes_of_string(setting->name), flag->value,
                        reader->error);
}

/* Splits "--name", "--name=value", "-o" and "-ovalue". */
static struct flag split_flag(const char *text)
{
    struct flag flag = {.text = text};
    const char *name = text + 1;
    const char *equals;

    if (*name != '-') {
        flag.name = bytes_of(name, 1);
        flag.has_value = name[1] != '\0';
        flag.value = bytes_of_string(name + 1);
        return flag;
    }
    name++;
    equals = strchr(name, '=');
    flag.has_value = equals != NULL;
    if (equals == NULL) {
        flag.name = bytes_of_string(name);
    } else {
        flag.name = bytes_of(name, (size_t)(equals - name));
        flag.value = bytes_of_string(equals + 1);
    }
    return flag;
}

/* Returns whether an option is meant. If a setting has the same name, that
 * depends on whether the command takes the option. */
static bool is_meant(const struct reader *reader, enum cli_option_id id)
{
    return settings_find(bytes_of_string(cli_option(id)->name)) == NULL ||
           (reader->has_command &&
            cli_command(reader->options->command)->needs[id] != CLI_REFUSED);
}

static bool awaits_id(const struct reader *reader)
{
    const char *operand = cli_command(reader->options->command)->operand;

    return reader->has_command && reader->options->local.word_count == 0 &&
           operand != NULL && strncmp(operand, "ID", 2) == 0;
}

static int read_flag(struct reader *reader)
{
    struct flag flag = split_flag(*reader->next++);
    bool is_long = flag.text[1] == '-';
    size_t count;
    const struct setting *schema = settings_schema(&count);
    char name[CLI_FLAG_SIZE_MAX];

    for (int i = 0; i < CLI_OPTION_COUNT; i++) {
        enum cli_option_id id = (enum cli_option_id)i;
        const struct cli_option *option = cli_option(id);

        if (is_long ? bytes_is(flag.name, option->name) && is_meant(reader, id)
                    : flag.name.data[0] == (uint8_t)option->letter) {
            return read_option(reader, &flag, id);
        }
    }
    for (size_t i = 0; is_long && i < count; i++) {
        cli_flag_name(&schema[i], name);
        if (bytes_is(flag.name, name)) {
            return read_setting(reader, &flag, &schema[i]);
        }
    }
    if (!is_long && awaits_id(reader)) {
        buf_printf(reader->error, "unknown option ");
        value_put_quoted(reader->error, bytes_of_string(flag.text));
        buf_printf(reader->error, "; if it is a sandbox id, put -- before it");
        return ERR_NOT_FOUND;
    }
    return unknown_flag(&flag, reader->error);
}

/* Reads a word that isn't an option: part of the command, the topic of `help`,
 * or a word after the command. */
static int read_word(struct reader *reader)
{
    struct options *options = reader->options;
    const char *word = *reader->next++;

    if (!reader->has_command) {
        return take_command(reader, word, &options->command,
                            &reader->has_command);
    }
    if (options->command == OPTIONS_HELP && !reader->has_topic) {
        return take_command(reader, word, &options->help_topic,
                            &reader->has_topic);
    }
    if (options->local.word_count <
        cli_command(options->command)->operands_max) {
        options->local.words[options->local.word_count++] = word;
        return 0;
    }
    value_put_quoted(reader->error, bytes_of_string(word));
    buf_printf(reader->error,
               " is an unexpected argument; options begin with --");
    return ERR_BADARG;
}

/* Checks that the command takes all given options, and has the required
 * ones. */
static int check_placement(const struct reader *reader)
{
    const struct cli_command *line = cli_command(reader->options->command);

    for (int i = 0; i < CLI_OPTION_COUNT; i++) {
        const struct cli_option *option = cli_option((enum cli_option_id)i);
        bool is_set = reader->arguments->is_set[i];

        if (is_set && line->needs[i] == CLI_REFUSED) {
            buf_printf(reader->error, "--%s is not an option of `quorate %s`",
                       option->name, line->name);
            return ERR_BADARG;
        }
        if (!is_set && line->needs[i] == CLI_NEEDED) {
            buf_printf(reader->error, "`quorate %s` needs --%s %s", line->name,
                       option->name, option->argument);
            return ERR_BADARG;
        }
    }
    if (line->operands_max > 0 && reader->options->local.word_count == 0 &&
        (line->question == NULL || !line->question->may_lack_words)) {
        buf_printf(reader->error, "`quorate %s` needs an argument; give %s",
                   line->name, line->operand);
        return ERR_BADARG;
    }
    return check_settings(reader);
}

/* Refuses a group without a second word. */
static int lone_group(const struct cli_group *group, struct buf *error)
{
    size_t begin;

    buf_printf(error, "`quorate %s` needs a subcommand; give ", group->name);
    begin = error->size;
    for (int i = 0; i < OPTIONS_COMMANDS; i++) {
        enum options_command command = (enum options_command)i;

        if (cli_is_in_group(command, group->name)) {
            buf_printf(error, "%s`%s`", error->size > begin ? " or " : "",
                       options_command_name(command));
        }
    }
    return ERR_BADARG;
}

static int read_all(struct reader *reader)
{
    bool has_options = true; /* until `--` */

    while (*reader->next != NULL) {
        const char *text = *reader->next;
        int rv = 0;

        if (has_options && strcmp(text, "--") == 0) {
            has_options = false;
            reader->next++;
        } else if (has_options && text[0] == '-' && text[1] != '\0') {
            rv = read_flag(reader);
        } else {
            rv = read_word(reader);
        }
        if (rv != 0) {
            return rv;
        }
    }
    return 0;
}

int arguments_read(struct options *options, const char *const *argv,
                   struct arguments *ret_arguments, struct buf *error)
{
    struct reader reader = {.options = options,
                            .next = argv,
                            .arguments = ret_arguments,
                            .error = error};
    int rv;

    *ret_arguments = (struct arguments){.is_set = {false}};
    rv = read_all(&reader);
    if (rv != 0) {
        return rv;
    }
    if (ret_arguments->is_set[CLI_OPTION_VERSION]) {
        options->command = OPTIONS_VERSION;
        return 0;
    }
    if (ret_arguments->is_set[CLI_OPTION_HELP]) {
        if (!reader.has_topic) {
            options->help_topic =
                reader.has_command ? options->command : OPTIONS_HELP;
        }
        options->command = OPTIONS_HELP;
    }
    if (options->command == OPTIONS_HELP && reader.group != NULL) {
        options->help_group = reader.group->name;
    }
    if (ret_arguments->is_set[CLI_OPTION_HELP]) {
        return 0;
    }
    if (!reader.has_command && reader.group != NULL) {
        return lone_group(reader.group, error);
    }
    if (!reader.has_command) {
        buf_printf(error, "no command given; `quorate help` lists them all");
        return ERR_BADARG;
    }
    return check_placement(&reader);
}
