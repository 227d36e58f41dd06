/* SPDX-License-Identifier: Apache-2.0
 * Shows the answers of the module `deployment`. Private to cli/. */
#ifndef QUORATE_CLI_OUTPUT_DEPLOY_SHOW_H
#define QUORATE_CLI_OUTPUT_DEPLOY_SHOW_H

#include "cli/arguments/options.h"

/* Returns the application or the number that the command names. Elixir users
 * may write the application as `:shop`. */
struct bytes deploy_target(const struct options *options);

/* Writes one line about a status. */
void deploy_progress(struct bytes status, char *ret_line, size_t room);

void deploy_describe_plan(struct buf *text, struct bytes plan);
void deploy_describe_status(struct buf *text, struct bytes status);
void deploy_describe_list(struct buf *text, struct bytes answer);

#endif
