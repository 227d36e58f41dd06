/* SPDX-License-Identifier: Apache-2.0
 * Errors of asking a member. Private to cli/. */
#ifndef QUORATE_CLI_CLIENT_H
#define QUORATE_CLI_CLIENT_H

#include "cli/options.h"

/* Prints what went wrong, why, and what to do, in one line. */
void client_tell_failure(const struct options *options, enum cli_exit code,
                         struct bytes why);

/* Prints the answer {error, Reason} with advice, and returns the exit code. */
enum cli_exit client_tell_error(const struct options *options,
                                struct bytes result);

/* Prints an answer as the command's question says. */
enum cli_exit client_print(const struct options *options, struct bytes result);

/* Returns whether the member refused the link because of the cookie. */
bool client_is_about_cookie(struct bytes why);

#endif
