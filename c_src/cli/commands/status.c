/* SPDX-License-Identifier: Apache-2.0
 * `quorate status`: the state of a member, with or without a quorum. */
#include "cli/commands.h"

#include <stdio.h>

static enum cli_exit judge(const struct options *options, struct bytes answer)
{
    if (term_get_bool(answer, "quorum")) {
        return CLI_EXIT_OK;
    }
    (void)fprintf(stderr,
                  "quorate: %s has no quorum and cannot accept changes; see "
                  "`quorate health`\n",
                  options->target.name);
    return CLI_EXIT_TEMPFAIL;
}

const struct question status_question = {
    .module = "quorate",
    .function = "status",
    .name = "status",
    .judge = judge,
};
