/* SPDX-License-Identifier: Apache-2.0
 * Small functions on unsigned numbers. */
#ifndef QUORATE_BASE_NUMBERS_H
#define QUORATE_BASE_NUMBERS_H

#include <endian.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* Writes the lowest `size` bytes of a number, 1 to 8, and returns their end. */
static inline uint8_t *big_endian_put(uint8_t *at, uint64_t value, size_t size)
{
    uint64_t big = htobe64(value << (64 - 8 * size));

    memcpy(at, &big, size);
    return at + size;
}

static inline uint64_t big_endian_get(const uint8_t *at, size_t size)
{
    uint64_t big = 0;

    memcpy(&big, at, size);
    return be64toh(big) >> (64 - 8 * size);
}

#endif
