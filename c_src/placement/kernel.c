/* SPDX-License-Identifier: Apache-2.0
 * Four or eight workers at once, by the vector types of gcc and clang, or by
 * loops that they vectorize. With AVX2 if the processor has it, with the same
 * results. A comparison of vectors gives a mask: all bits of a lane, or none.
 */
#include "placement/kernel.h"

#define ALWAYS_INLINE static inline __attribute__((always_inline))

enum { HALF = PLACEMENT_BLOCK / 2 };

/* Aligned as the columns are, which have elements of the same type. */
#define VECTOR(type)                                                 \
    type __attribute__((vector_size(PLACEMENT_LANES * sizeof(type)), \
                        aligned(__alignof__(type)), may_alias))
typedef VECTOR(double) doubles;
typedef VECTOR(int64_t) masks;
typedef VECTOR(int32_t) ints;

#define FOUR_BITS(n)  1U << (n), 2U << (n), 4U << (n), 8U << (n)
#define EIGHT_BITS(n) FOUR_BITS(n), FOUR_BITS((n) + 4)
static const uint32_t bits[HALF] = {EIGHT_BITS(0), EIGHT_BITS(8),
                                    EIGHT_BITS(16), EIGHT_BITS(24)};

ALWAYS_INLINE ints choose(ints mask, ints yes, ints no)
{
    return (yes & mask) | (no & ~mask);
}

ALWAYS_INLINE ints greater(ints a, ints b)
{
    return choose(a > b, a, b);
}

ALWAYS_INLINE ints weigh(enum placement_profile profile, ints cpu, ints memory,
                         const struct placement_lanes *lanes)
{
    const int32_t all = PLACEMENT_WEIGHTS * PLACEMENT_SCORE_MAX;
    const ints sandboxes = *(const ints *)lanes->sandboxes;

    if (profile == PLACEMENT_PACK) {
        /* Only committed resources attract a sandbox, not the measured load. */
        return 4 * (cpu + memory) + 2 * sandboxes;
    }
    cpu = greater(cpu, *(const ints *)lanes->cpu_load);
    memory = greater(memory, *(const ints *)lanes->memory_load);
    if (profile == PLACEMENT_BALANCED) {
        return all - 8 * greater(cpu, memory) - 2 * sandboxes;
    }
    return all - 4 * (cpu + memory) - 2 * sandboxes;
}

/* Returns the workers whose measured load leaves no room. */
ALWAYS_INLINE ints busy(const struct placement_lanes *lanes,
                        const struct placement_size *size, masks fits)
{
    doubles cpu = (double)size->cpu * *(const doubles *)lanes->cpu_scale;
    doubles memory =
        (double)size->memory * *(const doubles *)lanes->memory_scale;

    cpu = (doubles)((masks)cpu & fits);
    memory = (doubles)((masks)memory & fits);
    return (__builtin_convertvector(cpu, ints) +
                *(const ints *)lanes->cpu_load >
            PLACEMENT_SCORE_MAX) |
           (__builtin_convertvector(memory, ints) +
                *(const ints *)lanes->memory_load >
            PLACEMENT_SCORE_MAX);
}

ALWAYS_INLINE void score_lanes(const struct placement_lanes *lanes,
                               const struct placement_size *size,
                               enum placement_profile profile,
                               int32_t *ret_scores)
{
    /* A full worker has SCORE_MAX; the next possible part is 2e-5 above it. */
    const double full = PLACEMENT_SCORE_MAX + 1e-5;
    const ints none = {PLACEMENT_NO_SCORE, PLACEMENT_NO_SCORE,
                       PLACEMENT_NO_SCORE, PLACEMENT_NO_SCORE};
    doubles cpu = (*(const doubles *)lanes->cpu_committed + (double)size->cpu) *
                  *(const doubles *)lanes->cpu_scale;
    doubles memory =
        (*(const doubles *)lanes->memory_committed + (double)size->memory) *
        *(const doubles *)lanes->memory_scale;
    masks fits = (cpu < full) & (memory < full);
    ints scores;

    /* What doesn't fit may be too large for an integer. */
    cpu = (doubles)((masks)cpu & fits);
    memory = (doubles)((masks)memory & fits);
    scores = weigh(profile, __builtin_convertvector(cpu, ints),
                   __builtin_convertvector(memory, ints), lanes);
    if (profile != PLACEMENT_SPREAD) {
        scores -= KERNEL_BUSY & busy(lanes, size, fits);
    }
    *(ints *)ret_scores =
        choose(__builtin_convertvector(fits, ints), scores, none);
}

/* Scores the workers of `count` structures. */
ALWAYS_INLINE void score_all(const struct placement_lanes *lanes, size_t count,
                             const struct placement_size *size,
                             int32_t *ret_scores)
{
    /* Each loop knows its profile, so it has no branches. */
    if (size->profile == PLACEMENT_PACK) {
        for (size_t i = 0; i < count; i++) {
            score_lanes(&lanes[i], size, PLACEMENT_PACK,
                        &ret_scores[i * PLACEMENT_LANES]);
        }
    } else if (size->profile == PLACEMENT_BALANCED) {
        for (size_t i = 0; i < count; i++) {
            score_lanes(&lanes[i], size, PLACEMENT_BALANCED,
                        &ret_scores[i * PLACEMENT_LANES]);
        }
    } else if (size->profile == PLACEMENT_RANDOM) {
        for (size_t i = 0; i < count; i++) {
            score_lanes(&lanes[i], size, PLACEMENT_RANDOM,
                        &ret_scores[i * PLACEMENT_LANES]);
        }
    } else {
        for (size_t i = 0; i < count; i++) {
            score_lanes(&lanes[i], size, PLACEMENT_SPREAD,
                        &ret_scores[i * PLACEMENT_LANES]);
        }
    }
}

ALWAYS_INLINE int32_t best_half(const int32_t *scores, uint32_t set)
{
    int32_t best = PLACEMENT_NO_SCORE;

    for (size_t i = 0; i < HALF; i++) {
        int32_t mask = -(int32_t)((set & bits[i]) != 0);
        int32_t score = (scores[i] & mask) | (PLACEMENT_NO_SCORE & ~mask);

        best = score > best ? score : best;
    }
    return best;
}

ALWAYS_INLINE int32_t best_of(const int32_t *scores, uint64_t set)
{
    int32_t first = best_half(scores, (uint32_t)set);
    int32_t second = best_half(scores + HALF, (uint32_t)(set >> HALF));

    return first > second ? first : second;
}

ALWAYS_INLINE uint32_t half_at_least(const int32_t *scores, int32_t least)
{
    uint32_t set = 0;

    for (size_t i = 0; i < HALF; i++) {
        set |= scores[i] >= least ? bits[i] : 0;
    }
    return set;
}

ALWAYS_INLINE uint64_t at_least(const int32_t *scores, int32_t least)
{
    return half_at_least(scores, least) |
           (uint64_t)half_at_least(scores + HALF, least) << HALF;
}

#if defined(__x86_64__)
#define AVX2 __attribute__((target("avx2")))

AVX2 static void score_avx2(const struct placement_lanes *lanes, size_t count,
                            const struct placement_size *size,
                            int32_t *ret_scores)
{
    score_all(lanes, count, size, ret_scores);
}

AVX2 static int32_t best_avx2(const int32_t *scores, uint64_t set)
{
    return best_of(scores, set);
}

AVX2 static uint64_t at_least_avx2(const int32_t *scores, int32_t least)
{
    return at_least(scores, least);
}

static bool has_avx2(void)
{
    return __builtin_cpu_supports("avx2");
}
#else
#define score_avx2    score_all
#define best_avx2     best_of
#define at_least_avx2 at_least

static bool has_avx2(void)
{
    return false;
}
#endif

void kernel_score(const struct placement_block *block,
                  const struct placement_size *size, int32_t *ret_scores)
{
    const size_t count = PLACEMENT_BLOCK / PLACEMENT_LANES;

    if (has_avx2()) {
        score_avx2(block->lanes, count, size, ret_scores);
    } else {
        score_all(block->lanes, count, size, ret_scores);
    }
}

void kernel_score_one(const struct placement_block *block,
                      const struct placement_size *size, size_t index,
                      int32_t *ret_scores)
{
    size_t i = index / PLACEMENT_LANES;

    if (has_avx2()) {
        score_avx2(&block->lanes[i], 1, size, &ret_scores[i * PLACEMENT_LANES]);
    } else {
        score_all(&block->lanes[i], 1, size, &ret_scores[i * PLACEMENT_LANES]);
    }
}

int32_t kernel_best(const int32_t *scores, uint64_t set)
{
    return has_avx2() ? best_avx2(scores, set) : best_of(scores, set);
}

uint64_t kernel_at_least(const int32_t *scores, int32_t least)
{
    return has_avx2() ? at_least_avx2(scores, least) : at_least(scores, least);
}
