/* SPDX-License-Identifier: Apache-2.0
 * Bytes as lower-case hexadecimal digits. */
#ifndef QUORATE_BASE_HEX_H
#define QUORATE_BASE_HEX_H

#include "base/buf.h"

/* Writes as many bytes as fit into a text of `size` bytes with its zero. */
void hex_format(char *ret_text, size_t size, struct bytes bytes);

void hex_put(struct buf *text, struct bytes bytes);

#endif
