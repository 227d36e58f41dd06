/* SPDX-License-Identifier: Apache-2.0
 * Node names, NAME@HOST. */
#ifndef QUORATE_DIST_NODE_NAME_H
#define QUORATE_DIST_NODE_NAME_H

#include "base/bytes.h"

enum { NODE_NAME_SIZE_MAX = 255 }; /* bytes */

/* Splits a name of 1 to 255 printable ASCII characters with one '@' between two
 * non-empty parts, which are borrowed. 0, or ERR_BADARG. */
[[nodiscard]] int node_name_split(struct bytes name, struct bytes *ret_alive,
                                  struct bytes *ret_host);

bool node_name_is_valid(struct bytes name);

#endif
