/* SPDX-License-Identifier: Apache-2.0
 * Compares crc32c() with the portable form, for a system without cmocka. */
#include "base/crc32c.h"

#include <stdlib.h>

int main(void)
{
    uint8_t data[300];

    for (size_t i = 0; i < sizeof(data); i++) {
        data[i] = (uint8_t)(i * 167 + 13);
    }
    for (size_t begin = 0; begin < 9; begin++) {
        for (size_t size = 0; begin + size <= sizeof(data); size++) {
            const struct bytes bytes = {.data = data + begin, .size = size};

            if (crc32c(7, bytes) != crc32c_portable(7, bytes)) {
                return EXIT_FAILURE;
            }
        }
    }
    return EXIT_SUCCESS;
}
