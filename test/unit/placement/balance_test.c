/* SPDX-License-Identifier: Apache-2.0
 * A caller's node gets its servers only as long as the load stays even. */
#include "lib/test.h"
#include "placement/balance.h"
#include "placement/explain.h"
#include "placement/planner.h"

static const struct placement_request plain = {.profile = PLACEMENT_SPREAD};

static struct placement_workers given_workers(size_t count)
{
    const struct placement_candidate row = {.is_ready = true,
                                            .cpu_capacity = 10000};
    struct placement_workers workers = {0};

    assert_ok(placement_workers_resize(&workers, count));
    for (size_t i = 0; i < count; i++) {
        placement_workers_set(&workers, i, &row);
    }
    return workers;
}

static bool may_get(struct placement_workers *workers,
                    const struct placement_request *request, size_t index)
{
    placement_explain(workers, request, SIZE_MAX);
    return placement_keeps_balance(workers, request, index);
}

/* Places a server as the leader does. Returns whether its caller got it. */
static bool place(struct placement_workers *workers,
                  const struct placement_request *request, size_t caller,
                  struct rng *rng)
{
    struct placement_candidate row;
    size_t chosen = 0;

    assert_ok(placement_choose(workers, request, rng, &chosen));
    chosen = may_get(workers, request, caller) ? caller : chosen;
    row = workers->rows[chosen];
    row.sandboxes++;
    row.cpu_committed += request->cpu;
    placement_workers_set(workers, chosen, &row);
    return chosen == caller;
}

static bool is_left_alone(const struct placement_workers *workers)
{
    struct planner planner = {0};
    size_t source;
    bool has_source;

    assert_ok(planner_begin(&planner, workers, 1));
    has_source = planner_source(&planner, workers, &source);
    planner_close(&planner);
    return !has_source;
}

static void one_caller_does_not_get_all(void **state)
{
    enum { KEYS = 3000 };
    static const size_t sizes[] = {2, 3, 5, 10, 30};

    (void)state;
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        for (uint32_t cpu = 0; cpu <= 5; cpu += 5) {
            const struct placement_request request = {.cpu = cpu};
            struct placement_workers workers = given_workers(sizes[i]);
            struct rng rng;

            rng_init(&rng, 1);
            for (int key = 0; key < KEYS; key++) {
                (void)place(&workers, &request, 0, &rng);
                assert_true(is_left_alone(&workers));
            }
            for (size_t j = 0; j < sizes[i]; j++) {
                assert_in_range(workers.rows[j].sandboxes, 1,
                                KEYS * 5 / 4 / sizes[i]);
            }
            placement_workers_close(&workers);
        }
    }
}

static void even_callers_get_nearly_all(void **state)
{
    struct placement_workers workers = given_workers(3);
    uint32_t count = 0;
    struct rng rng;

    (void)state;
    rng_init(&rng, 1);
    for (int key = 0; key < 3000; key++) {
        count += place(&workers, &plain, (size_t)rng_below(&rng, 3), &rng);
    }
    assert_in_range(count, 2850, 3000);
    placement_workers_close(&workers);
}

static void it_is_compared_with_the_others(void **state)
{
    static const struct {
        struct placement_candidate caller;
        struct placement_candidate other;
        bool gets_it;
    } cases[] = {
        {{.sandboxes = 9}, {.sandboxes = 0}, true},
        {{.sandboxes = 10}, {.sandboxes = 0}, false},
        {{.sandboxes = 1699}, {.sandboxes = 1600}, true},
        {{.sandboxes = 1700}, {.sandboxes = 1600}, false},
        {{.cpu_load_permille = 250}, {.sandboxes = 0}, true},
        {{.cpu_load_permille = 260}, {.sandboxes = 0}, false},
        {{.sandboxes = 50}, {.cpu_load_permille = 900}, true},
        {{.sandboxes = 50}, {.condition = PLACEMENT_IS_CORDONED}, true},
        {{.sandboxes = 50}, {.condition = PLACEMENT_IS_SUSPECT}, true},
        {{.sandboxes = 1, .sandboxes_max = 1}, {.sandboxes = 5}, false},
        {{.condition = PLACEMENT_IS_DRAINING}, {.sandboxes = 5}, false},
        {{.condition = PLACEMENT_IS_SUSPECT}, {.sandboxes = 5}, false},
    };
    struct placement_workers workers = given_workers(2);

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct placement_candidate rows[] = {cases[i].caller, cases[i].other};

        for (size_t j = 0; j < 2; j++) {
            rows[j].is_ready = true;
            placement_workers_set(&workers, j, &rows[j]);
        }
        assert_int_equal(may_get(&workers, &plain, 0), cases[i].gets_it);
    }
    placement_workers_close(&workers);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_caller_does_not_get_all),
        cmocka_unit_test(even_callers_get_nearly_all),
        cmocka_unit_test(it_is_compared_with_the_others),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
