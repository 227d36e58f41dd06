/* SPDX-License-Identifier: Apache-2.0
 * The last lines of a command that has brought earlier states back. Private to
 * cli/. */
#ifndef QUORATE_CLI_CLIENT_HELD_WORK_H
#define QUORATE_CLI_CLIENT_HELD_WORK_H

#include "cli/arguments/options.h"

#define HELD_WORK_COMMANDS                                         \
    "see it with `quorate work list`, and then run `quorate work " \
    "release` or `quorate work discard`"

/* Has a worker count the held work of one sandbox, or of all if `id` is NULL,
 * for a few seconds. Prints the amount and the next commands to standard error,
 * unless there is none, or the output is for a program. */
void held_work_tell(const struct options *options, const char *id);

#endif
