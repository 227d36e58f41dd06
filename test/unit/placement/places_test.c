/* SPDX-License-Identifier: Apache-2.0
 * The index of places, beside a table of counts. */
#include "base/mem.h"
#include "lib/test.h"
#include "placement/places.h"

#include <string.h>

enum { NAMES = 5, WORKERS = 150, STEPS = 30000 };

static const char *const names[NAMES] = {"zone=a", "ssd", "group 1", "", "x"};

static void check(const struct placement_places *places,
                  uint32_t (*counts)[WORKERS])
{
    for (size_t i = 0; i < NAMES; i++) {
        const struct placement_place *place =
            placement_places_find(places, bytes_of_string(names[i]));
        size_t workers = 0;

        for (size_t j = 0; j < WORKERS; j++) {
            workers += counts[i][j] > 0;
            assert_int_equal(place != NULL &&
                                 (place->workers[j / 64] >> j % 64 & 1) != 0,
                             counts[i][j] > 0);
        }
        assert_int_equal(place == NULL ? 0 : place->member_count, workers);
        for (size_t j = 0; j < workers; j++) {
            assert_int_equal(place->members[j].count,
                             counts[i][place->members[j].worker]);
        }
    }
}

static void counts_are_kept(void **state)
{
    static uint32_t counts[NAMES][WORKERS];
    struct placement_places places;
    struct rng rng;

    (void)state;
    rng_init(&rng, 1);
    placement_places_init(&places, 100, 7);
    for (int step = 0; step < STEPS; step++) {
        size_t name = rng_below(&rng, NAMES);
        uint32_t worker =
            (uint32_t)rng_below(&rng, step < STEPS / 2 ? WORKERS / 3 : WORKERS);
        /* More come than go for a while, and then the other way round. */
        bool comes = rng_below(&rng, 10) < (step / 3000 % 2 == 0 ? 7 : 2);

        assert_ok(placement_places_resize(&places, worker + 1));
        if (comes) {
            assert_ok(placement_places_add(
                &places, bytes_of_string(names[name]), worker));
            counts[name][worker]++;
        } else {
            placement_places_remove(&places, bytes_of_string(names[name]),
                                    worker);
            counts[name][worker] -= counts[name][worker] > 0;
        }
        if (step % 500 == 0) {
            assert_ok(placement_places_resize(&places, WORKERS));
            check(&places, counts);
        }
    }
    placement_places_close(&places);
}

static void labels_restrict_the_choice(void **state)
{
    const struct placement_candidate row = {.is_ready = true};
    struct placement_workers workers = {0};
    struct placement_places places;
    struct placement_rule rule = {.refusal = PLACEMENT_LABEL};
    struct placement_request request = {.rules = &rule, .rule_count = 1};
    struct rng rng;
    size_t index;

    (void)state;
    rng_init(&rng, 1);
    placement_places_init(&places, 100, 7);
    assert_ok(placement_places_resize(&places, 70));
    assert_ok(placement_workers_resize(&workers, 70));
    for (size_t i = 0; i < 70; i++) {
        placement_workers_set(&workers, i, &row);
    }
    assert_ok(placement_places_add(&places, bytes_of_string("ssd"), 66));
    rule.workers =
        placement_places_find(&places, bytes_of_string("ssd"))->workers;
    assert_ok(placement_choose(&workers, &request, &rng, &index));
    assert_int_equal(index, 66);
    placement_workers_close(&workers);
    placement_places_close(&places);
}

static void without_memory_nothing_changes(void **state)
{
    struct placement_places places;
    struct bytes name = bytes_of_string("ssd");

    (void)state;
    placement_places_init(&places, 1, 7);
    assert_ok(placement_places_resize(&places, 10));
    for (uint64_t i = 0; i < 4; i++) {
        mem_fail_after(i);
        assert_err(placement_places_add(&places, name, 3), ERR_NOMEM);
        assert_null(placement_places_find(&places, name));
    }
    mem_fail_after(UINT64_MAX);
    assert_ok(placement_places_add(&places, name, 3));
    assert_err(placement_places_add(&places, bytes_of_string("y"), 3),
               ERR_LIMIT);
    mem_fail_after(0);
    assert_err(placement_places_resize(&places, 1000), ERR_NOMEM);
    mem_fail_after(UINT64_MAX);
    assert_int_equal(placement_places_find(&places, name)->workers[0], 8);
    placement_places_remove(&places, name, 4);
    placement_places_remove(&places, name, 4000);
    placement_places_remove(&places, name, 3);
    assert_null(placement_places_find(&places, name));
    placement_places_close(&places);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(counts_are_kept),
        cmocka_unit_test(labels_restrict_the_choice),
        cmocka_unit_test(without_memory_nothing_changes),
    };

    return cmocka_run_group_tests_name("places", tests, NULL, NULL);
}
