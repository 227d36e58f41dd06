/* SPDX-License-Identifier: Apache-2.0 */
#include "base/crc32c.h"

#if defined(__x86_64__)
#include <immintrin.h>
#elif defined(__aarch64__) && defined(__AARCH64EL__)
#define HAS_ARM_CRC
#include <sys/auxv.h>
#endif

enum { NIBBLES = 16 };

/* crc of each 4-bit value under the reflected polynomial 0x82f63b78. */
static const uint32_t table[NIBBLES] = {
    0x00000000, 0x105ec76f, 0x20bd8ede, 0x30e349b1, 0x417b1dbc, 0x5125dad3,
    0x61c69362, 0x7198540d, 0x82f63b78, 0x92a8fc17, 0xa24bb5a6, 0xb21572c9,
    0xc38d26c4, 0xd3d3e1ab, 0xe330a81a, 0xf36e6f75};

uint32_t crc32c_portable(uint32_t crc, struct bytes bytes)
{
    crc = ~crc;
    for (size_t i = 0; i < bytes.size; i++) {
        crc ^= bytes.data[i];
        crc = (crc >> 4) ^ table[crc & 15];
        crc = (crc >> 4) ^ table[crc & 15];
    }
    return ~crc;
}

#if defined(__x86_64__)
enum {
    PART = sizeof(__m128i),
    PARTS = 4, /* side by side, since each step waits for the one before */
    PAIRS_SIZE_MIN = 512, /* bytes */
};

#define FOLDED __attribute__((target("sse4.2,pclmul")))

static uint64_t word_at(const uint8_t *data)
{
    uint64_t word;

    memcpy(&word, data, sizeof(word));
    return word;
}

FOLDED static __m128i part_at(const uint8_t *data)
{
    __m128i part;

    memcpy(&part, data, sizeof(part));
    return part;
}

/* Moves a part over the bytes up to `next`, and adds that. Each half of it is
 * multiplied by x^distance, modulo the polynomial. Bits are reflected, so the
 * first half has the greater powers, and products are one bit too far. */
FOLDED static __m128i fold(__m128i part, __m128i factors, __m128i next)
{
    __m128i first = _mm_clmulepi64_si128(part, factors, 0x00);
    __m128i second = _mm_clmulepi64_si128(part, factors, 0x11);

    return _mm_xor_si128(_mm_xor_si128(first, second), next);
}

/* Does the steps of fold_all() with two parts in each register. */
__attribute__((target("avx2,vpclmulqdq"))) static void
fold_pairs(__m128i parts[PARTS], __m128i by_all, const uint8_t *data,
           size_t size)
{
    const __m256i factors = _mm256_broadcastsi128_si256(by_all);
    __m256i pairs[PARTS / 2];

    for (size_t i = 0; i < PARTS / 2; i++) {
        pairs[i] = _mm256_set_m128i(parts[2 * i + 1], parts[2 * i]);
    }
    for (size_t at = sizeof(pairs); at < size; at += sizeof(pairs)) {
        for (size_t i = 0; i < PARTS / 2; i++) {
            __m256i first = _mm256_clmulepi64_epi128(pairs[i], factors, 0x00);
            __m256i second = _mm256_clmulepi64_epi128(pairs[i], factors, 0x11);
            __m256i next;

            memcpy(&next, data + at + i * sizeof(next), sizeof(next));
            pairs[i] = _mm256_xor_si256(_mm256_xor_si256(first, next), second);
        }
    }
    for (size_t i = 0; i < PARTS / 2; i++) {
        parts[2 * i] = _mm256_castsi256_si128(pairs[i]);
        parts[2 * i + 1] = _mm256_extracti128_si256(pairs[i], 1);
    }
}

/* Returns the state after `size` bytes, a multiple of PARTS * PART. */
FOLDED static uint32_t fold_all(uint32_t state, const uint8_t *data,
                                size_t size)
{
    /* x^(distance - 33) and x^(distance + 31), for 512 and 128 bits */
    const __m128i by_all = _mm_set_epi64x(0x9e4addf8, 0x740eef02);
    const __m128i by_one = _mm_set_epi64x(0x493c7d27, 0xf20c0dfe);
    __m128i parts[PARTS];
    uint64_t halves[2];

    for (size_t i = 0; i < PARTS; i++) {
        parts[i] = part_at(data + i * PART);
    }
    parts[0] = _mm_xor_si128(parts[0], _mm_cvtsi32_si128((int)state));
    if (size >= PAIRS_SIZE_MIN && __builtin_cpu_supports("avx2") &&
        __builtin_cpu_supports("vpclmulqdq")) {
        fold_pairs(parts, by_all, data, size);
    } else {
        for (size_t at = sizeof(parts); at < size; at += sizeof(parts)) {
            for (size_t i = 0; i < PARTS; i++) {
                parts[i] =
                    fold(parts[i], by_all, part_at(data + at + i * PART));
            }
        }
    }
    for (size_t i = 1; i < PARTS; i++) {
        parts[i] = fold(parts[i - 1], by_one, parts[i]);
    }
    memcpy(halves, &parts[PARTS - 1], sizeof(halves));
    return (uint32_t)__builtin_ia32_crc32di(
        __builtin_ia32_crc32di(0, halves[0]), halves[1]);
}

__attribute__((target("sse4.2"))) static uint32_t
crc32c_sse42(uint32_t crc, struct bytes bytes)
{
    const uint8_t *next = bytes.data;
    size_t left = bytes.size;
    uint64_t state = ~crc;

    if (left >= (size_t)2 * PARTS * PART && __builtin_cpu_supports("pclmul")) {
        size_t size = left - left % ((size_t)PARTS * PART);

        state = fold_all((uint32_t)state, next, size);
        next += size;
        left -= size;
    }
    while (left >= 8) {
        state = __builtin_ia32_crc32di(state, word_at(next));
        next += 8;
        left -= 8;
    }
    while (left > 0) {
        state = __builtin_ia32_crc32qi((uint32_t)state, *next);
        next++;
        left--;
    }
    return ~(uint32_t)state;
}
#elif defined(HAS_ARM_CRC)
enum { HWCAP_BIT_CRC32 = 1 << 7 };

/* In assembly, since gcc and clang enable the intrinsics differently. */
static uint32_t crc32c_arm(uint32_t crc, struct bytes bytes)
{
    uint32_t state = ~crc;
    size_t at = 0;

    for (; bytes.size - at >= sizeof(uint64_t); at += sizeof(uint64_t)) {
        uint64_t word;

        memcpy(&word, bytes.data + at, sizeof(word));
        __asm__(".arch_extension crc\n\tcrc32cx %w0, %w0, %x1"
                : "+r"(state)
                : "r"(word));
    }
    for (; at < bytes.size; at++) {
        __asm__(".arch_extension crc\n\tcrc32cb %w0, %w0, %w1"
                : "+r"(state)
                : "r"(bytes.data[at]));
    }
    return ~state;
}
#endif

uint32_t crc32c(uint32_t crc, struct bytes bytes)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("sse4.2")) {
        return crc32c_sse42(crc, bytes);
    }
#elif defined(HAS_ARM_CRC)
    if ((getauxval(AT_HWCAP) & HWCAP_BIT_CRC32) != 0) {
        return crc32c_arm(crc, bytes);
    }
#endif
    return crc32c_portable(crc, bytes);
}
