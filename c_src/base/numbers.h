/* SPDX-License-Identifier: Apache-2.0
 * Small functions on unsigned numbers. */
#ifndef QUORATE_BASE_NUMBERS_H
#define QUORATE_BASE_NUMBERS_H

#include <endian.h>
#include <stdckdint.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

static inline uint64_t u64_min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t u64_max(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Appends a decimal digit. false: the number no longer fits. */
[[nodiscard]] static inline bool u64_add_digit(uint64_t *number, uint64_t digit)
{
    return !ckd_mul(number, *number, 10) && !ckd_add(number, *number, digit);
}

/* Returns a - b, or 0 if b is greater. */
static inline uint64_t u64_minus(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static inline uint32_t u32_minus(uint32_t a, uint32_t b)
{
    return a > b ? a - b : 0;
}

/* Returns -1, 0 or 1. */
static inline int u64_compare(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static inline bool u64_is_among(uint64_t value, const uint64_t *values,
                                size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (values[i] == value) {
            return true;
        }
    }
    return false;
}

static inline bool has_bit(uint32_t set, uint32_t i)
{
    return (set & (1U << i)) != 0;
}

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
