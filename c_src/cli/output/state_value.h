/* SPDX-License-Identifier: Apache-2.0
 * Finds an application's own state in a stored term. Private to cli/. */
#ifndef QUORATE_CLI_OUTPUT_STATE_VALUE_H
#define QUORATE_CLI_OUTPUT_STATE_VALUE_H

#include "base/bytes.h"

/* Replaces the stored value of a server by its state, which is empty if it has
 * none. Returns the `vsn` of that state as a raw term, or nothing. */
struct bytes state_unwrap_server(struct bytes *state);

/* The state of an isolated sandbox is stored as bytes, which no member has
 * checked. Those that are no term are shown as they are. */
struct bytes state_unwrap_isolated(struct bytes state);

#endif
