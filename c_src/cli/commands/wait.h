/* SPDX-License-Identifier: Apache-2.0
 * The conditions of `quorate wait` that a member's status decides. Private to
 * cli/. */
#ifndef QUORATE_CLI_COMMANDS_WAIT_H
#define QUORATE_CLI_COMMANDS_WAIT_H

#include "cli/arguments/options.h"

/* Returns what is missing; NULL: nothing. "Ready" has the same meaning as in
 * the member's log. */
const char *wait_missing_in(struct bytes status, enum options_wait wait);

#endif
