/* SPDX-License-Identifier: Apache-2.0
 * Prints the answers of `quorate config`. Private to cli/. */
#ifndef QUORATE_CLI_CONFIG_SHOW_H
#define QUORATE_CLI_CONFIG_SHOW_H

#include "cli/options.h"

/* Prints the answer or the error of the options' command, and returns the exit
 * code. */
enum cli_exit config_show(const struct options *options, struct bytes answer);

#endif
