/* SPDX-License-Identifier: Apache-2.0
 * The commands that destroy data ask first, or need --yes without a terminal,
 * and then say on standard error what they have done. Private to cli/. */
#ifndef QUORATE_CLI_CLIENT_DESTRUCTIVE_H
#define QUORATE_CLI_CLIENT_DESTRUCTIVE_H

#include "cli/arguments/options.h"

/* Runs any command, with the question and the report if it destroys data. */
int destructive_run(const struct options *options);

/* Reports the counts in a command's result, if it has destroyed anything. */
void destructive_tell_counts(const struct options *options,
                             struct bytes result);

/* Reads the answer to a question that ends with "[y/N]". */
bool destructive_read_yes(void);

#endif
