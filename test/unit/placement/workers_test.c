/* SPDX-License-Identifier: Apache-2.0
 * The table of workers: what a search finds after any changes is what it finds
 * in a new table. */
#include "base/mem.h"
#include "lib/placement_steps.h"
#include "lib/test.h"
#include "placement/explain.h"
#include "placement/workers.h"
#include "unit/placement/select.h"

#include <string.h>

enum { COUNT = 300, STEPS = 20000 };

static struct placement_candidate any_row(struct rng *rng)
{
    return (struct placement_candidate){
        .cpu_capacity = 16000,
        .memory_capacity = 65536,
        .cpu_committed = (uint32_t)rng_below(rng, 16000),
        .memory_committed = (uint32_t)rng_below(rng, 65536),
        .sandboxes = (uint32_t)rng_below(rng, 64),
        .sandboxes_max = 64,
        .cpu_load_permille = (uint16_t)rng_below(rng, 1200),
        .condition =
            rng_below(rng, 9) == 0 ? PLACEMENT_IS_CORDONED : PLACEMENT_NORMAL,
        .is_ready = true};
}

static struct placement_request any_request(struct rng *rng)
{
    return (struct placement_request){
        .cpu = (uint32_t)rng_below(rng, 2) * 1500,
        .memory = (uint32_t)rng_below(rng, 3) * 4096,
        .profile = (enum placement_profile)rng_below(rng, PLACEMENT_PROFILES)};
}

/* The choice without a table. */
static size_t choice_of_array(const struct placement_workers *workers,
                              const struct placement_request *request,
                              struct rng rng)
{
    static struct placement_candidate rows[3 * COUNT];
    size_t index = SIZE_MAX;

    memcpy(rows, workers->rows, workers->count * sizeof(*rows));
    if (placement_select(rows, workers->count, request, &rng, &index) != 0) {
        return SIZE_MAX;
    }
    return index;
}

/* The choice in a new table with the same rows. */
static size_t choice_anew(const struct placement_workers *workers,
                          const struct placement_request *request,
                          struct rng rng)
{
    struct placement_workers copy = {0};
    size_t index = SIZE_MAX;

    assert_ok(placement_workers_resize(&copy, workers->count));
    for (size_t i = 0; i < workers->count; i++) {
        placement_workers_set(&copy, i, &workers->rows[i]);
    }
    if (placement_choose(&copy, request, &rng, &index) != 0) {
        index = SIZE_MAX;
    }
    placement_workers_close(&copy);
    return index;
}

static void changes_are_seen(void **state)
{
    struct placement_workers workers = {0};
    struct rng rng;
    size_t count = COUNT;

    (void)state;
    rng_init(&rng, 9);
    assert_ok(placement_workers_resize(&workers, count));
    for (int step = 0; step < STEPS; step++) {
        struct placement_candidate row = any_row(&rng);
        struct placement_request request = any_request(&rng);
        struct rng before;
        size_t index = SIZE_MAX;

        placement_workers_set(&workers, rng_below(&rng, count), &row);
        /* More than the table remembers, so that old scores are of no use. */
        for (int i = 0; step % 50 == 0 && i < PLACEMENT_CHANGES_MAX + 50; i++) {
            row = any_row(&rng);
            placement_workers_set(&workers, rng_below(&rng, count), &row);
        }
        if (step % 4000 == 3999) {
            count = 1 + rng_below(&rng, 2 * COUNT);
            assert_ok(placement_workers_resize(&workers, count));
        }
        before = rng;
        if (placement_choose(&workers, &request, &rng, &index) == 0) {
            placement_workers_reserve(&workers, index, &request);
        }
        if (step % 20 == 0) {
            if (index != SIZE_MAX) {
                placement_workers_release(&workers, index, &request);
            }
            assert_int_equal(choice_anew(&workers, &request, before), index);
            assert_int_equal(choice_of_array(&workers, &request, before),
                             index);
        }
    }
    placement_workers_close(&workers);
}

/* The verdicts and scores of explain.h are those by which it was chosen. */
static void the_explanation_is_true(void **state)
{
    struct placement_workers workers = {0};
    struct rng rng;

    (void)state;
    rng_init(&rng, 10);
    assert_ok(placement_workers_resize(&workers, COUNT));
    for (int step = 0; step < 2000; step++) {
        struct placement_candidate row = any_row(&rng);
        struct placement_request request = any_request(&rng);
        uint32_t counts[PLACEMENT_VERDICTS];
        uint32_t best = 0;
        size_t index = SIZE_MAX;
        int rv;

        placement_workers_set(&workers, rng_below(&rng, COUNT), &row);
        rv = placement_choose(&workers, &request, &rng, &index);
        placement_explain(&workers, &request, index);
        placement_count_verdicts(&workers, counts);
        for (size_t i = 0; i < COUNT; i++) {
            if (workers.rows[i].verdict == PLACEMENT_FITS &&
                workers.rows[i].score_milli > best) {
                best = workers.rows[i].score_milli;
            }
        }
        assert_int_equal(counts[PLACEMENT_CHOSEN], rv == 0);
        if (rv == 0 && request.profile != PLACEMENT_RANDOM) {
            assert_true(workers.rows[index].score_milli + 2000 >= best);
        } else if (rv != 0) {
            assert_int_equal(counts[PLACEMENT_FITS] + counts[PLACEMENT_BUSY],
                             0);
        }
    }
    placement_workers_close(&workers);
}

static void reservations_never_overflow(void **state)
{
    const struct placement_request huge = {
        .cpu = UINT32_MAX, .memory = UINT32_MAX, .custom = {UINT32_MAX}};
    struct placement_candidate row = {.is_ready = true, .custom_free = {7}};
    struct placement_workers workers = {0};

    (void)state;
    assert_ok(placement_workers_resize(&workers, 1));
    placement_workers_set(&workers, 0, &row);
    placement_workers_reserve(&workers, 0, &huge);
    placement_workers_reserve(&workers, 0, &huge);
    assert_int_equal(workers.rows[0].cpu_committed, UINT32_MAX);
    assert_int_equal(workers.rows[0].sandboxes, 2);
    assert_int_equal(workers.rows[0].custom_free[0], 0);
    for (int i = 0; i < 3; i++) {
        placement_workers_release(&workers, 0, &huge);
    }
    assert_int_equal(workers.rows[0].memory_committed, 0);
    assert_int_equal(workers.rows[0].sandboxes, 0);
    placement_workers_close(&workers);
}

static void old_reports_make_suspects(void **state)
{
    const struct placement_candidate row = {.is_ready = true};
    const struct placement_request request = {0};
    struct placement_workers workers = {0};
    struct rng rng;
    size_t index;

    (void)state;
    rng_init(&rng, 1);
    assert_ok(placement_workers_resize(&workers, 2));
    placement_workers_set(&workers, 0, &row);
    placement_workers_set(&workers, 1, &row);
    placement_workers_report(&workers, 0, 800, 800);
    placement_workers_report(&workers, 1, 900, 900);
    placement_workers_age(&workers, 14999, 5000);
    placement_workers_report(&workers, 1, 900, 900);
    assert_ok(placement_choose(&workers, &request, &rng, &index));
    assert_int_equal(index, 0);
    placement_workers_age(&workers, 1, 5000);
    assert_int_equal(workers.rows[0].condition, PLACEMENT_IS_SUSPECT);
    assert_ok(placement_choose(&workers, &request, &rng, &index));
    assert_int_equal(index, 1);
    assert_int_equal(workers.rows[0].cpu_load_permille, 800);
    placement_workers_age(&workers, 35000, 5000);
    assert_int_equal(workers.rows[0].cpu_load_permille, 0);
    assert_int_equal(workers.rows[0].age_ms, 50000);
    placement_workers_report(&workers, 0, 100, 100);
    assert_ok(placement_choose(&workers, &request, &rng, &index));
    assert_int_equal(index, 0);
    placement_workers_age(&workers, UINT32_MAX, 5000);
    assert_int_equal(workers.rows[0].age_ms, UINT32_MAX);
    placement_workers_close(&workers);
}

static void without_memory_nothing_changes(void **state)
{
    struct placement_workers workers = {0};
    struct placement_candidate row = {.is_ready = true};
    struct placement_request request = {0};
    struct rng rng;
    size_t index = 5;

    (void)state;
    rng_init(&rng, 1);
    assert_ok(placement_workers_resize(&workers, 10));
    placement_workers_set(&workers, 3, &row);
    for (uint64_t i = 0; i < 3; i++) {
        mem_fail_after(i);
        assert_err(placement_workers_resize(&workers, 100), ERR_NOMEM);
        assert_int_equal(workers.count, 10);
    }
    /* The first choice needs memory, and the second one of a size. */
    for (uint64_t i = 0; i < 2; i++) {
        mem_fail_after(0);
        index = 5;
        assert_err(placement_choose(&workers, &request, &rng, &index),
                   ERR_NOMEM);
        assert_int_equal(index, 5);
        mem_fail_after(UINT64_MAX);
        assert_ok(placement_choose(&workers, &request, &rng, &index));
        assert_int_equal(index, 3);
    }
    placement_workers_close(&workers);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(changes_are_seen),
        cmocka_unit_test(the_explanation_is_true),
        cmocka_unit_test(reservations_never_overflow),
        cmocka_unit_test(old_reports_make_suspects),
        cmocka_unit_test(without_memory_nothing_changes),
    };

    return cmocka_run_group_tests_name("workers", tests, NULL, NULL);
}
