/* SPDX-License-Identifier: Apache-2.0
 * The checksum of erlang:crc32/1, whose polynomial is not that of crc32c.h. */
#ifndef QUORATE_BASE_CRC32_H
#define QUORATE_BASE_CRC32_H

#include "base/bytes.h"

#include <stdint.h>

/* For one thread only: the first call fills a table. */
uint32_t crc32_ieee(struct bytes bytes);

#endif
