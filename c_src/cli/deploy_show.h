/* SPDX-License-Identifier: Apache-2.0
 * Shows the answers of the module `deployment`. Private to cli/. */
#ifndef QUORATE_CLI_DEPLOY_SHOW_H
#define QUORATE_CLI_DEPLOY_SHOW_H

#include "cli/options.h"

/* Returns the Value of {ok, Value}, or nothing. */
struct bytes deploy_value(struct bytes answer);

/* Returns the raw value of a key, or nothing. */
struct bytes deploy_field(struct bytes map, const char *key);

/* Returns the application or the number that the command names. Elixir users
 * may write the application as `:shop`. */
struct bytes deploy_target(const struct options *options);

/* Returns whether the value of a key is this atom. */
bool deploy_has(struct bytes map, const char *key, const char *atom);

/* Writes one line about a status. */
void deploy_progress(struct bytes status, char *ret_line, size_t room);

int deploy_render_plan(struct buf *text, enum options_output output,
                       struct bytes answer);
int deploy_render_status(struct buf *text, enum options_output output,
                         struct bytes answer);
int deploy_describe_list(struct buf *text, struct bytes answer);

#endif
