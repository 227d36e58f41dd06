/* SPDX-License-Identifier: Apache-2.0
 * `quorate start`: runs a member in this process. */
#include "cli/arguments/own_address.h"
#include "cli/arguments/variables.h"
#include "cli/commands.h"
#include "io/sys.h"
#include "node/member.h"

#include <stdio.h>
#include <unistd.h>

enum { UNUSED_SIZE_MAX = 1024 };

/* Logs a warning of a misspelt variable, since it has no effect. */
static void warn_of_variables(void)
{
    struct buf text;

    buf_init(&text, SETTINGS_ERROR_SIZE_MAX);
    if (variables_misspelt((const char *const *)environ, &text)) {
        log_line(LOG_WARN, "variable_unknown", "why=\"%.*s\"", (int)text.size,
                 (const char *)text.data);
    }
    buf_close(&text);
}

/* Such variables may be the user's own, so this is no warning. A supervisor
 * gets only warnings as log lines, and so has a line of its own for it. */
static void tell_unused_variables(const struct settings *settings)
{
    struct buf names;

    buf_init(&names, UNUSED_SIZE_MAX);
    if (!variables_unused((const char *const *)environ, &names)) {
        buf_close(&names);
        return;
    }
    if (settings->supervised && settings->log_to == SETTINGS_LOG_SUPERVISOR) {
        (void)printf("unused %.*s\n", (int)names.size,
                     (const char *)names.data);
        (void)fflush(stdout);
    } else {
        log_line(LOG_INFO, "variables_unused", "names=%.*s", (int)names.size,
                 (const char *)names.data);
    }
    buf_close(&names);
}

int start_run(const struct options *options)
{
    static struct settings settings; /* big, so it is static */
    struct buf error;
    enum cli_exit code;

    settings = options->settings;
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    code = own_address_find(&settings, &error);
    if (code != CLI_EXIT_OK) {
        print_sentence(&error);
        buf_close(&error);
        return (int)code;
    }
    buf_close(&error);
    log_configure(&settings);
    warn_of_variables();
    tell_unused_variables(&settings);
    /* The application overrides its own defaults in this way. */
    if (options->overridden[0] != '\0' && !options->settings.supervised) {
        log_line(LOG_WARN, "option_repeated", "options=\"%s\"",
                 options->overridden);
    }
    return member_run(&settings);
}
