/* SPDX-License-Identifier: Apache-2.0
 * Loops without branches, which gcc and clang turn into operations on up to 16
 * workers at once. Each is compiled with AVX2 for CPUs that have it, and
 * without; the longest one also with AVX-512. All have the same results. */
#include "placement/kernel.h"

#define ALWAYS_INLINE static inline __attribute__((always_inline))

enum {
    HALF = PLACEMENT_BLOCK / 2,
    SANDBOX_WEIGHT = 2, /* of PLACEMENT_WEIGHTS */
};

#define FOUR_BITS(n)  1U << (n), 2U << (n), 4U << (n), 8U << (n)
#define EIGHT_BITS(n) FOUR_BITS(n), FOUR_BITS((n) + 4)
static const uint32_t bits[HALF] = {EIGHT_BITS(0), EIGHT_BITS(8),
                                    EIGHT_BITS(16), EIGHT_BITS(24)};

ALWAYS_INLINE int32_t choose(bool is_first, int32_t first, int32_t second)
{
    int32_t mask = -(int32_t)is_first;

    return (first & mask) | (second & ~mask);
}

ALWAYS_INLINE int32_t greater(int32_t a, int32_t b)
{
    return a > b ? a : b;
}

/* --- Scores --------------------------------------------------------------- */

ALWAYS_INLINE bool fits(const struct placement_amounts *amounts, size_t i,
                        uint32_t need)
{
    return (amounts->committed[i] <= UINT32_MAX - need) &
           (amounts->committed[i] + need <= amounts->limit[i]);
}

/* Returns the part of a capacity, 0..SCORE_MAX. Vectors only convert signed
 * numbers, hence the offset. */
ALWAYS_INLINE int32_t part_of(const struct placement_amounts *amounts, size_t i,
                              uint32_t amount)
{
    uint32_t limited = amount < amounts->limit[i] ? amount : amounts->limit[i];
    double exact = (double)(int32_t)(limited ^ 0x80000000U) + 0x1p31;

    return (int32_t)(exact * amounts->scale[i]);
}

ALWAYS_INLINE int32_t cpu_load(const struct placement_block *block, size_t i,
                               uint32_t need)
{
    return choose(need >= PLACEMENT_HEAVY_CPU, block->latest_cpu[i],
                  block->cpu.load[i]);
}

/* Returns whether the measured load leaves no capacity. */
ALWAYS_INLINE bool is_busy(const struct placement_amounts *amounts, size_t i,
                           uint32_t need, int32_t load)
{
    return part_of(amounts, i, need) + load > PLACEMENT_SCORE_MAX;
}

ALWAYS_INLINE int32_t weigh(const struct placement_block *block, size_t i,
                            struct placement_size size)
{
    const int32_t all = PLACEMENT_WEIGHTS * PLACEMENT_SCORE_MAX;
    int32_t sandboxes = SANDBOX_WEIGHT * block->sandboxes[i];
    int32_t cpu = part_of(&block->cpu, i, block->cpu.committed[i] + size.cpu);
    int32_t memory =
        part_of(&block->memory, i, block->memory.committed[i] + size.memory);

    if (size.profile == PLACEMENT_PACK) {
        /* Only committed resources attract a sandbox, not the measured load. */
        return 4 * (cpu + memory) + sandboxes;
    }
    cpu = greater(cpu, cpu_load(block, i, size.cpu));
    memory = greater(memory, block->memory.load[i]);
    if (size.profile == PLACEMENT_BALANCED) {
        return all - 8 * greater(cpu, memory) - sandboxes;
    }
    return all - 4 * (cpu + memory) - sandboxes;
}

ALWAYS_INLINE int32_t score_one(const struct placement_block *block, size_t i,
                                struct placement_size size)
{
    int32_t points = weigh(block, i, size);
    bool has_cpu = fits(&block->cpu, i, size.cpu);
    bool has_memory = fits(&block->memory, i, size.memory);

    if (size.profile != PLACEMENT_SPREAD) {
        bool is_cpu_busy =
            is_busy(&block->cpu, i, size.cpu, cpu_load(block, i, size.cpu));
        bool is_memory_busy =
            is_busy(&block->memory, i, size.memory, block->memory.load[i]);

        points -= choose(is_cpu_busy | is_memory_busy, KERNEL_BUSY, 0);
    }
    return choose(has_cpu & has_memory, points, PLACEMENT_NO_SCORE);
}

ALWAYS_INLINE void score_by(enum placement_profile profile,
                            const struct placement_block *block,
                            struct placement_size size,
                            int32_t *restrict ret_scores)
{
    size.profile = profile;
    for (size_t i = 0; i < PLACEMENT_BLOCK; i++) {
        ret_scores[i] = score_one(block, i, size);
    }
}

/* Each loop knows its profile, so it has no branches. */
ALWAYS_INLINE void score(const struct placement_block *block,
                         struct placement_size size, int32_t *ret_scores)
{
    if (size.profile == PLACEMENT_PACK) {
        score_by(PLACEMENT_PACK, block, size, ret_scores);
    } else if (size.profile == PLACEMENT_BALANCED) {
        score_by(PLACEMENT_BALANCED, block, size, ret_scores);
    } else if (size.profile == PLACEMENT_RANDOM) {
        score_by(PLACEMENT_RANDOM, block, size, ret_scores);
    } else {
        score_by(PLACEMENT_SPREAD, block, size, ret_scores);
    }
}

ALWAYS_INLINE void add_half(uint32_t set, int32_t points, int32_t *sums)
{
    for (size_t i = 0; i < HALF; i++) {
        sums[i] += choose((set & bits[i]) != 0, points, 0);
    }
}

ALWAYS_INLINE void add(uint64_t set, int32_t points, int32_t *sums)
{
    add_half((uint32_t)set, points, sums);
    add_half((uint32_t)(set >> HALF), points, sums + HALF);
}

ALWAYS_INLINE void prefer(const int32_t *scores, int32_t *restrict sums)
{
    for (size_t i = 0; i < PLACEMENT_BLOCK; i++) {
        int32_t least = choose(scores[i] < 0, -KERNEL_BUSY, 0);
        int32_t sum = greater(greater(scores[i], least) + sums[i], least);

        sums[i] = choose(scores[i] == PLACEMENT_NO_SCORE, scores[i], sum);
    }
}

ALWAYS_INLINE void count_surplus(const struct placement_block *block,
                                 const int32_t *scores, int32_t *ret_scores)
{
    for (size_t i = 0; i < PLACEMENT_BLOCK; i++) {
        ret_scores[i] =
            scores[i] + SANDBOX_WEIGHT * PLACEMENT_POINT *
                            (PLACEMENT_SURPLUS_MAX - block->surplus[i]);
    }
}

/* --- Sets ----------------------------------------------------------------- */

ALWAYS_INLINE int32_t best_half(const int32_t *scores, uint32_t set)
{
    int32_t most = PLACEMENT_NO_SCORE;

    for (size_t i = 0; i < HALF; i++) {
        most = greater(
            most, choose((set & bits[i]) != 0, scores[i], PLACEMENT_NO_SCORE));
    }
    return most;
}

ALWAYS_INLINE int32_t best(const int32_t *scores, uint64_t set)
{
    return greater(best_half(scores, (uint32_t)set),
                   best_half(scores + HALF, (uint32_t)(set >> HALF)));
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

ALWAYS_INLINE uint32_t half_with_amount(const uint32_t *amounts, uint32_t least)
{
    uint32_t set = 0;

    for (size_t i = 0; i < HALF; i++) {
        set |= amounts[i] >= least ? bits[i] : 0;
    }
    return set;
}

ALWAYS_INLINE uint64_t with_amount(const uint32_t *amounts, uint32_t least)
{
    return half_with_amount(amounts, least) |
           (uint64_t)half_with_amount(amounts + HALF, least) << HALF;
}

/* --- For each CPU --------------------------------------------------- */

#if defined(__x86_64__)
#define AVX2         __attribute__((target("avx2")))
#define HAS_AVX2()   __builtin_cpu_supports("avx2")
#define AVX512       __attribute__((target("avx512f")))
/* Not the CPUs before those with VBMI2, which get slower by it. */
#define HAS_AVX512() __builtin_cpu_supports("avx512vbmi2")
#else
#define AVX2
#define HAS_AVX2() false
#define AVX512
#define HAS_AVX512() false
#endif

AVX2 static void score_avx2(const struct placement_block *block,
                            const struct placement_size *size,
                            int32_t *ret_scores)
{
    score(block, *size, ret_scores);
}

AVX512 static void score_avx512(const struct placement_block *block,
                                const struct placement_size *size,
                                int32_t *ret_scores)
{
    score(block, *size, ret_scores);
}

AVX2 static void add_avx2(uint64_t set, int32_t points, int32_t *sums)
{
    add(set, points, sums);
}

AVX2 static void prefer_avx2(const int32_t *scores, int32_t *sums)
{
    prefer(scores, sums);
}

AVX2 static void count_surplus_avx2(const struct placement_block *block,
                                    const int32_t *scores, int32_t *ret_scores)
{
    count_surplus(block, scores, ret_scores);
}

AVX2 static uint64_t with_amount_avx2(const uint32_t *amounts, uint32_t least)
{
    return with_amount(amounts, least);
}

AVX2 static int32_t best_avx2(const int32_t *scores, uint64_t set)
{
    return best(scores, set);
}

AVX2 static uint64_t at_least_avx2(const int32_t *scores, int32_t least)
{
    return at_least(scores, least);
}

void kernel_score(const struct placement_block *block,
                  const struct placement_size *size, int32_t *ret_scores)
{
    if (HAS_AVX512()) {
        score_avx512(block, size, ret_scores);
    } else if (HAS_AVX2()) {
        score_avx2(block, size, ret_scores);
    } else {
        score(block, *size, ret_scores);
    }
}

void kernel_score_one(const struct placement_block *block,
                      const struct placement_size *size, size_t index,
                      int32_t *ret_scores)
{
    ret_scores[index] = score_one(block, index, *size);
}

void kernel_add(uint64_t set, int32_t points, int32_t *sums)
{
    if (HAS_AVX2()) {
        add_avx2(set, points, sums);
    } else {
        add(set, points, sums);
    }
}

void kernel_prefer(const int32_t *scores, int32_t *sums)
{
    if (HAS_AVX2()) {
        prefer_avx2(scores, sums);
    } else {
        prefer(scores, sums);
    }
}

void kernel_count_surplus(const struct placement_block *block,
                          const int32_t *scores, int32_t *ret_scores)
{
    if (HAS_AVX2()) {
        count_surplus_avx2(block, scores, ret_scores);
    } else {
        count_surplus(block, scores, ret_scores);
    }
}

uint64_t kernel_with_amount(const uint32_t *amounts, uint32_t least)
{
    return HAS_AVX2() ? with_amount_avx2(amounts, least)
                      : with_amount(amounts, least);
}

int32_t kernel_best(const int32_t *scores, uint64_t set)
{
    return HAS_AVX2() ? best_avx2(scores, set) : best(scores, set);
}

uint64_t kernel_at_least(const int32_t *scores, int32_t least)
{
    return HAS_AVX2() ? at_least_avx2(scores, least) : at_least(scores, least);
}
