/* SPDX-License-Identifier: Apache-2.0 */
#include "base/hex.h"

void hex_format(char *ret_text, size_t size, struct bytes bytes)
{
    static const char digits[] = "0123456789abcdef";
    size_t end = 0;

    for (size_t i = 0; i < bytes.size && end + 2 < size; i++) {
        ret_text[end++] = digits[bytes.data[i] >> 4];
        ret_text[end++] = digits[bytes.data[i] & 15];
    }
    ret_text[end] = '\0';
}

void hex_put(struct buf *text, struct bytes bytes)
{
    for (size_t i = 0; i < bytes.size; i++) {
        char pair[3];

        hex_format(pair, sizeof(pair), bytes_of(bytes.data + i, 1));
        buf_put(text, pair, 2);
    }
}
