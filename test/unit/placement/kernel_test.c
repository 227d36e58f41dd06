/* SPDX-License-Identifier: Apache-2.0
 * The loops over many workers have the results of the rules for one, also at
 * the edges of what 32 bits can hold. */
#include "lib/test.h"
#include "placement/judge.h"
#include "placement/kernel.h"

enum { ROUNDS = 20000 };

static uint32_t any_amount(struct rng *rng, uint32_t most)
{
    return most == UINT32_MAX ? (uint32_t)rng_next(rng)
                              : (uint32_t)rng_below(rng, (uint64_t)most + 1);
}

/* What is committed and what is needed often fill the capacity, or an exact
 * part of it, or are one too many. */
static struct placement_candidate any_row(struct rng *rng, uint32_t need)
{
    static const uint32_t capacities[] = {300, 100000, 16000, UINT32_MAX};
    uint32_t capacity = 1 + any_amount(rng, capacities[rng_below(rng, 4)] - 1);
    uint32_t part = capacity / (1 + (uint32_t)rng_below(rng, 4));
    uint32_t committed = rng_below(rng, 3) == 0 ? any_amount(rng, capacity)
                         : part > need ? part - need + any_amount(rng, 1)
                                       : 0;

    return (struct placement_candidate){
        .cpu_capacity = capacity,
        .memory_capacity = capacity,
        .cpu_committed = committed,
        .memory_committed = committed / 2,
        .cpu_load_permille = (uint16_t)rng_below(rng, 1100),
        .memory_load_permille = (uint16_t)rng_below(rng, 1100),
        .sandboxes = (uint32_t)rng_below(rng, 120),
        .is_ready = true};
}

static void scores_are_exact(void **state)
{
    struct placement_workers workers = {0};
    struct rng rng;

    (void)state;
    rng_init(&rng, 2);
    assert_ok(placement_workers_resize(&workers, PLACEMENT_BLOCK));
    for (int round = 0; round < ROUNDS; round++) {
        const struct placement_request request = {
            .cpu = (uint32_t)rng_below(&rng, 400),
            .memory = (uint32_t)rng_below(&rng, 400),
            .profile = (enum placement_profile)(round % PLACEMENT_PROFILES)};
        const struct placement_size size = {.cpu = request.cpu,
                                            .memory = request.memory,
                                            .profile = request.profile};
        int32_t scores[PLACEMENT_BLOCK];

        for (size_t i = 0; i < PLACEMENT_BLOCK; i++) {
            struct placement_candidate row = any_row(&rng, request.cpu);

            placement_workers_set(&workers, i, &row);
        }
        kernel_score(&workers.blocks[0], &size, scores);
        for (size_t i = 0; i < PLACEMENT_BLOCK; i++) {
            const struct placement_candidate *row = &workers.rows[i];
            enum placement_verdict verdict = judge_resources(row, &request);
            struct placement_terms terms = judge_terms(row, &request);
            int32_t score = scores[i];

            if (verdict != PLACEMENT_FITS && verdict != PLACEMENT_BUSY) {
                assert_int_equal(score, PLACEMENT_NO_SCORE);
                continue;
            }
            score += verdict == PLACEMENT_BUSY ? KERNEL_BUSY : 0;
            assert_int_equal(score / PLACEMENT_WEIGHTS,
                             judge_score(&terms, request.profile));
        }
    }
    placement_workers_close(&workers);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(scores_are_exact)};

    return cmocka_run_group_tests_name("kernel", tests, NULL, NULL);
}
