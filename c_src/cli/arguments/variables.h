/* SPDX-License-Identifier: Apache-2.0
 * Reads the environment: variables of Quorate, and some of others.
 * `environment` is NULL-terminated. Private to cli/. */
#ifndef QUORATE_CLI_ARGUMENTS_VARIABLES_H
#define QUORATE_CLI_ARGUMENTS_VARIABLES_H

#include "base/buf.h"
#include "cli/arguments/options.h"
#include "settings/settings.h"

/* Returns the value of a variable, or NULL. An empty or blank value counts as
 * not set. */
const char *variables_find(const char *const environment[], const char *name);

/* Appends a sentence on the first variable that looks like a misspelt one of
 * Quorate. False: none. */
bool variables_misspelt(const char *const environment[], struct buf *text);

/* Fills an empty buffer with the names of the variables with QUORATE_ that have
 * no effect, as far as they fit, with commas between them. Those of Kubernetes
 * are left out. False: none. */
bool variables_unused(const char *const environment[], struct buf *names);

/* Checks that ERL_EPMD_PORT, which all Erlang nodes use for epmd, is a port.
 * ERR_BADARG, with a sentence appended to `error`. */
[[nodiscard]] int variables_check_epmd(const char *const environment[],
                                       struct buf *error);

/* Sets Erlang's own cookie file if none is given: .erlang.cookie in $HOME, or
 * else in the directory `erlang` of the user's configuration. */
void variables_default_cookie(const char *const environment[],
                              struct settings *settings);

/* Takes the embedded member of RELEASE_NODE as the target, and RELEASE_COOKIE
 * as the cookie, unless the options have their own. ERR_BADARG, with a
 * sentence. */
[[nodiscard]] int variables_read_release(const char *const environment[],
                                         struct options *options,
                                         struct buf *error);

#endif
