/* SPDX-License-Identifier: Apache-2.0
 * The functions and questions named in command_table.h. A function returns the
 * exit code. It prints results to standard output, and an error as one line to
 * standard error. Private to cli/. */
#ifndef QUORATE_CLI_COMMANDS_H
#define QUORATE_CLI_COMMANDS_H

#include "cli/command_table.h"
#include "cli/output/render.h"

#define RUN(id, words, function, ...) \
    int function(const struct options *options);
#define ASK(id, words, function, asked, ...)     \
    int function(const struct options *options); \
    extern const struct question asked;
CLI_COMMANDS(RUN, ASK)
#undef RUN
#undef ASK

/* Returns the exit code for the `verdict` of a map. */
enum cli_exit health_judge(const struct options *options, struct bytes answer);

/* Appends how many lost voters are survived, by the `tolerance` of a map, if
 * any loss is. */
void health_describe_tolerance(struct buf *text, struct bytes answer);

#endif
