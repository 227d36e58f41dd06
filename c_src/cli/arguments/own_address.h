/* SPDX-License-Identifier: Apache-2.0
 * Resolves the listen addresses of a member that are given as host names.
 * Private to cli/. */
#ifndef QUORATE_CLI_ARGUMENTS_OWN_ADDRESS_H
#define QUORATE_CLI_ARGUMENTS_OWN_ADDRESS_H

#include "base/buf.h"
#include "cli/arguments/options.h"

/* Replaces the hosts of `listen` and `http_listen` by numeric addresses. Can
 * block until the name server answers. Returns CLI_EXIT_OK, or the program's
 * exit code with a sentence appended to `error`. */
[[nodiscard]] enum cli_exit own_address_find(struct settings *settings,
                                             struct buf *error);

#endif
