/* SPDX-License-Identifier: Apache-2.0
 * The output of `quorate recover plan`. Private to cli/. */
#ifndef QUORATE_CLI_OUTPUT_RECOVER_SHOW_H
#define QUORATE_CLI_OUTPUT_RECOVER_SHOW_H

#include "cli/arguments/options.h"
#include "recovery/recover.h"

/* Prints the plan. */
[[nodiscard]] int recover_show(struct recover *recover,
                               enum options_output form, struct buf *error);

#endif
