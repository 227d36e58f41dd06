/* SPDX-License-Identifier: Apache-2.0
 * Finds the state that `previous` means. Private to cli/. */
#ifndef QUORATE_CLI_CLIENT_STATE_PREVIOUS_H
#define QUORATE_CLI_CLIENT_STATE_PREVIOUS_H

#include "cli/client/ask.h"

/* As ask(), for state_at of the command's sandbox. For a server the answer is
 * the newest version whose state differs from the present state.
 * `*ret_is_server` is false if the first answer had no value of a server. */
[[nodiscard]] enum cli_exit state_ask_previous(struct client *client,
                                               bool *ret_is_server);

#endif
