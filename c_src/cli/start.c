/* SPDX-License-Identifier: Apache-2.0
 * `quorate start`: runs a member in this process. */
#include "cli/commands.h"
#include "cli/own_address.h"
#include "cli/variables.h"
#include "io/sys.h"
#include "node/member.h"

#include <unistd.h>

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
    /* The application overrides its own defaults in this way. */
    if (options->overridden[0] != '\0' && !options->settings.supervised) {
        log_line(LOG_WARN, "option_repeated", "options=\"%s\"",
                 options->overridden);
    }
    return member_run(&settings);
}
