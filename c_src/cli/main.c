/* SPDX-License-Identifier: Apache-2.0
 * The program `quorate`: a member, or a command that asks one. */
#include "cli/arguments/options.h"
#include "cli/arguments/variables.h"
#include "cli/client/destructive.h"
#include "cli/output/durations.h"
#include "cli/output/render.h"

#include <stdio.h>
#include <unistd.h>

/* Warns of a misspelt variable, since it has no effect. A member logs the
 * warning instead. */
static void warn_of_variables(const struct options *options)
{
    struct buf text;

    if (options->command == OPTIONS_START ||
        options_settings_of(options->command) == OPTIONS_NO_SETTINGS) {
        return;
    }
    buf_init(&text, SETTINGS_ERROR_SIZE_MAX);
    if (variables_misspelt((const char *const *)environ, &text)) {
        print_sentence(&text);
    }
    buf_close(&text);
}

int main(int argc, char *argv[])
{
    static struct options options; /* big, so it is static */
    struct buf error;
    enum cli_exit code;

    (void)argc;
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    code = options_read(&options, (const char *const *)argv,
                        (const char *const *)environ, &error);
    if (code != CLI_EXIT_OK) {
        print_sentence(&error);
    }
    buf_close(&error);
    if (code != CLI_EXIT_OK) {
        return (int)code;
    }
    warn_of_variables(&options);
    if (options.overridden[0] != '\0' && options.command != OPTIONS_START) {
        (void)fprintf(stderr,
                      "quorate: given more than once, so only the last value "
                      "counts: %s\n",
                      options.overridden);
    }
    durations_warn(&options);
    return destructive_run(&options);
}
