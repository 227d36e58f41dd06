/* SPDX-License-Identifier: Apache-2.0
 * Combines arguments, environment and file into options. The arguments are read
 * first, since they name the file. For settings the order doesn't matter,
 * because each one remembers its origin. */
#include "cli/arguments/options.h"

#include "base/err.h"
#include "cli/arguments/arguments.h"
#include "cli/arguments/variables.h"
#include "cli/client/question.h"
#include "cli/tables.h"
#include "settings/text.h"
#include "settings/value.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum {
    TIMEOUT_DEFAULT_MS = 5000,
    LONG_TIMEOUT_DEFAULT_MS = 60000,
    TIMEOUT_MAX_MS = 3600000,
    SECOND_MS = 1000,
};

/* Reads the command's options from the environment, unless arguments have set
 * them. */
/* A flag has no value, but its variable may be `false`. */
static int set_from_variable(struct options *options, enum cli_option_id id,
                             const char *value, struct buf *error)
{
    bool is_set = true;
    int rv =
        cli_option(id)->kind == CLI_KIND_FLAG
            ? value_bool(text_trimmed(bytes_of_string(value)), &is_set, error)
            : 0;

    return rv == 0 && is_set ? arguments_set_option(options, id, value, error)
                             : rv;
}

static int read_option_variables(struct options *options,
                                 const struct arguments *arguments,
                                 const char *const environment[],
                                 struct buf *error)
{
    const uint8_t *needs = cli_command(options->command)->needs;
    size_t error_size = error->size;
    int rv = 0;

    for (int i = 0; rv == 0 && i < CLI_OPTION_COUNT; i++) {
        enum cli_option_id id = (enum cli_option_id)i;
        const char *variable = cli_option(id)->variable;
        const char *value = NULL;

        if (variable != NULL && needs[i] != CLI_REFUSED &&
            !arguments->is_set[id]) {
            value = variables_find(environment, variable);
        }
        if (value != NULL) {
            error->size = error_size;
            buf_printf(error, "%s: ", variable);
            rv = set_from_variable(options, id, value, error);
        }
    }
    if (rv == 0) {
        error->size = error_size;
    }
    return rv;
}

static int read_setting_variables(struct options *options,
                                  const char *const environment[],
                                  struct buf *error)
{
    size_t count;
    const struct setting *schema = settings_schema(&count);
    size_t error_size = error->size;
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < count; i++) {
        char name[CLI_FLAG_SIZE_MAX];
        const char *value;

        cli_variable_name(&schema[i], name);
        value = variables_find(environment, name);
        if (value != NULL) {
            error->size = error_size;
            buf_printf(error, "%s: ", name);
            rv = settings_set(&options->settings, SETTINGS_ENVIRONMENT,
                              bytes_of_string(schema[i].name),
                              bytes_of_string(value), error);
        }
    }
    if (rv == 0) {
        error->size = error_size;
    }
    return rv;
}

/* Reads a file, and one byte more than allowed if it is too big; the parser
 * then refuses it. */
static int read_text(FILE *file, struct buf *text)
{
    uint8_t *room = buf_reserve(text, SETTINGS_FILE_SIZE_MAX + 1);

    if (room == NULL) {
        return ERR_NOMEM;
    }
    buf_commit(text, fread(room, 1, SETTINGS_FILE_SIZE_MAX + 1, file));
    return ferror(file) != 0 ? ERR_IO : 0;
}

static int read_file(struct options *options, struct buf *error)
{
    FILE *file = fopen(options->config_file, "re");
    struct buf text;
    int rv;

    buf_init(&text, SETTINGS_FILE_SIZE_MAX + 1);
    rv = file == NULL ? ERR_IO : read_text(file, &text);
    if (rv == 0) {
        rv = settings_parse_file(&options->settings, options->config_file,
                                 buf_bytes(&text), error);
    } else {
        buf_printf(error, "cannot read the configuration file '%s': %s",
                   options->config_file, strerror(errno));
    }
    if (file != NULL) {
        (void)fclose(file); /* only used for reading */
    }
    buf_close(&text);
    return rv;
}

/* Uses the member of the configuration if there is no --target. */
static int default_target(struct options *options, struct buf *error)
{
    const struct settings *settings = &options->settings;
    struct options_target *target = &options->target;

    if (target->name[0] != '\0' ||
        (settings->name[0] == '\0' &&
         cli_command(options->command)->question->may_lack_target)) {
        return 0;
    }
    if (settings->name[0] == '\0') {
        buf_printf(error, "which member? give --target NAME@HOST or "
                          "--config FILE");
        return ERR_BADARG;
    }
    memcpy(target->name, settings->name, sizeof(target->name));
    target->address = settings->listen;
    target->has_address = settings->listen.port != 0;
    for (uint32_t i = 0; i < settings->member_count; i++) {
        if (strcmp(settings->members[i].name, target->name) == 0) {
            target->address = settings->members[i].address;
            target->has_address = true;
        }
    }
    return 0;
}

enum options_settings options_settings_of(enum options_command command)
{
    const uint8_t *needs = cli_command(command)->needs;

    if (needs[CLI_OPTION_CONFIG] == CLI_REFUSED) {
        return OPTIONS_NO_SETTINGS;
    }
    return needs[CLI_OPTION_TARGET] == CLI_REFUSED ? OPTIONS_ALL_SETTINGS
                                                   : OPTIONS_SHARED_SETTINGS;
}

uint32_t options_default_timeout_ms(enum options_command command)
{
    const struct question *question = cli_command(command)->question;

    return question != NULL && question->is_slow ? LONG_TIMEOUT_DEFAULT_MS
                                                 : TIMEOUT_DEFAULT_MS;
}

/* Sets the timeout. For `quorate wait` a number without a unit is seconds.
 * QUORATE_TIMEOUT is in milliseconds for all commands. */
static int read_timeout(struct options *options,
                        const struct arguments *arguments, struct buf *error)
{
    const struct question *question = cli_command(options->command)->question;

    if (options->timeout_ms == 0) {
        options->timeout_ms = options_default_timeout_ms(options->command);
    } else if (question != NULL && question->is_in_seconds &&
               !options->timeout_has_unit &&
               arguments->is_set[CLI_OPTION_TIMEOUT]) {
        if (options->timeout_ms > TIMEOUT_MAX_MS / SECOND_MS) {
            buf_printf(error, "--timeout: %u is too long; give 1 to %d seconds",
                       (unsigned)options->timeout_ms,
                       (int)TIMEOUT_MAX_MS / SECOND_MS);
            return ERR_BADARG;
        }
        options->timeout_ms *= SECOND_MS;
        options->timeout_has_unit = true;
    }
    return 0;
}

static int read_words(struct options *options, struct buf *error)
{
    const struct question *question = cli_command(options->command)->question;
    int rv = arguments_check_words(options, error);

    return rv != 0 || question == NULL || question->read_words == NULL
               ? rv
               : question->read_words(options, error);
}

/* Reads the settings of a member or a client from all sources. */
static enum cli_exit read_settings(struct options *options,
                                   const char *const environment[],
                                   struct buf *error)
{
    bool asks_epmd;

    if (read_setting_variables(options, environment, error) != 0 ||
        (options->config_file[0] != '\0' && read_file(options, error) != 0)) {
        return CLI_EXIT_CONFIG;
    }
    if (options_settings_of(options->command) == OPTIONS_SHARED_SETTINGS &&
        variables_read_release(environment, options, error) != 0) {
        return CLI_EXIT_CONFIG;
    }
    variables_default_cookie(environment, &options->settings);
    if (options_settings_of(options->command) == OPTIONS_SHARED_SETTINGS) {
        if (default_target(options, error) != 0) {
            return CLI_EXIT_USAGE;
        }
        asks_epmd = !options->target.has_address;
    } else {
        if (settings_check(&options->settings, error) != 0) {
            return CLI_EXIT_CONFIG;
        }
        asks_epmd = options->settings.epmd;
    }
    return !asks_epmd || variables_check_epmd(environment, error) == 0
               ? CLI_EXIT_OK
               : CLI_EXIT_CONFIG;
}

enum cli_exit options_read(struct options *ret_options,
                           const char *const argv[],
                           const char *const environment[], struct buf *error)
{
    struct options *options = ret_options;
    struct arguments arguments;
    enum cli_exit code;

    memset(options, 0, sizeof(*options));
    options->command = OPTIONS_HELP;
    options->help_topic = OPTIONS_HELP;
    settings_init(&options->settings);
    if (arguments_read(options, argv[0] == NULL ? argv : argv + 1, &arguments,
                       error) != 0) {
        return CLI_EXIT_USAGE;
    }
    if (options->command == OPTIONS_HELP ||
        options->command == OPTIONS_VERSION) {
        return CLI_EXIT_OK;
    }
    if (read_option_variables(options, &arguments, environment, error) != 0) {
        return CLI_EXIT_CONFIG;
    }
    if (read_timeout(options, &arguments, error) != 0 ||
        read_words(options, error) != 0) {
        return CLI_EXIT_USAGE;
    }
    if (options_settings_of(options->command) == OPTIONS_NO_SETTINGS) {
        return CLI_EXIT_OK;
    }
    code = read_settings(options, environment, error);
    if (code != CLI_EXIT_OK) {
        size_t error_size = error->size;

        /* A missing setting may be there in a misspelt variable. */
        buf_printf(error, "; ");
        if (!variables_misspelt(environment, error)) {
            error->size = error_size;
        }
    }
    return code;
}
