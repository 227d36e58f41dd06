/* SPDX-License-Identifier: Apache-2.0
 * The node name under which a command asks a member. Private to cli/. */
#ifndef QUORATE_CLI_CLIENT_CLIENT_NAME_H
#define QUORATE_CLI_CLIENT_CLIENT_NAME_H

#include "dist/node_name.h"
#include "io/tls.h"

enum { CLIENT_NAME_SIZE = NODE_NAME_SIZE_MAX + 1 };

/* Creates a unique name: NAME-cli-PID-RANDOM@HOST, with NAME and HOST of the
 * certificate unless `tls` is NULL. */
void client_name_make(const struct tls *tls, char ret_name[CLIENT_NAME_SIZE]);

#endif
