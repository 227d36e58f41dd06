/* SPDX-License-Identifier: Apache-2.0
 * Prints what a member has answered, or why it has not. Private to cli/. */
#ifndef QUORATE_CLI_CLIENT_CLIENT_H
#define QUORATE_CLI_CLIENT_CLIENT_H

#include "cli/client/ask.h"

/* Takes the result of ask(), and returns it. Unless it is CLI_EXIT_OK, prints
 * what went wrong, why, and what to do, in one line. */
enum cli_exit client_tell_failure(const struct client *client,
                                  enum cli_exit code);

/* As client_tell_failure(), but the answer {error, Reason} is a failure, too.
 */
enum cli_exit client_check(const struct client *client, enum cli_exit code);

/* Returns the exit code for the result of reading or printing an answer, and
 * explains an error. */
enum cli_exit client_check_output(const struct options *options, int rv);

/* Prints and judges an answer as the command's question says. */
enum cli_exit client_print(const struct options *options, struct bytes answer);

/* Runs a command that asks several questions, and returns its exit code. */
int client_run_with(const struct options *options,
                    enum cli_exit (*command)(struct client *client));

#endif
