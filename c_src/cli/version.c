/* SPDX-License-Identifier: Apache-2.0
 * `quorate version`: prints the version and the commit. */
#include "base/version.h"

#include "cli/commands.h"

#include <stdio.h>

int version_run(const struct options *options)
{
    if (options->output == OPTIONS_JSON) {
        (void)printf("{\"schema\":\"quorate.version/1\","
                     "\"version\":\"%s\",\"commit\":\"%s\"}\n",
                     version_release, version_commit);
    } else {
        (void)printf("quorate %s (commit %s)\n", version_release,
                     version_commit);
    }
    return CLI_EXIT_OK;
}
