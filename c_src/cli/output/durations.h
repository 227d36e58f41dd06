/* SPDX-License-Identifier: Apache-2.0
 * Shows how a command has understood its durations. Private to cli/. */
#ifndef QUORATE_CLI_OUTPUT_DURATIONS_H
#define QUORATE_CLI_OUTPUT_DURATIONS_H

#include "cli/arguments/options.h"

/* With its unit, in a form that every option reads. */
struct duration_text {
    char text[32];
};
struct duration_text duration_text(uint64_t ms);

/* Warns on standard error of each number without a unit that is so small that
 * seconds were probably meant. */
void durations_warn(const struct options *options);

#endif
