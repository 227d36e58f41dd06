/* SPDX-License-Identifier: Apache-2.0
 * The ring of earlier owners, against a list of everything that was added. */
#include "base/mem.h"
#include "base/rng.h"
#include "lib/test.h"
#include "node/dashboard/past_owners.h"

enum { CAPACITY = 16, IDS = 11, ADDED = 500 };

static void the_newest_records_of_each_id_are_found(void **state)
{
    static uint8_t ids[ADDED + 1];
    struct ownership found[CAPACITY];
    struct past_owners owners;
    struct rng rng;

    (void)state;
    rng_init(&rng, 1);
    assert_ok(past_owners_init(&owners, CAPACITY, 7));
    for (uint64_t n = 1; n <= ADDED; n++) {
        const uint64_t worker = n / 3; /* always new names */
        const uint64_t oldest = n > CAPACITY ? n - CAPACITY + 1 : 1;

        ids[n] = (uint8_t)rng_below(&rng, IDS);
        past_owners_add(&owners, bytes_of(&ids[n], 1),
                        &(struct ownership){.worker = bytes_of(&worker, 8),
                                            .epoch = n,
                                            .ended_ms = n * 10});
        assert_int_equal(owners.since_ms, (oldest - 1) * 10);
        assert_in_range(owners.names.count, 1, CAPACITY / 3 + 2);
        for (uint8_t id = 0; id < IDS; id++) {
            size_t count =
                past_owners_find(&owners, bytes_of(&id, 1), found, CAPACITY);
            size_t i = 0;

            for (uint64_t m = n; m >= oldest; m--) {
                const uint64_t name = m / 3;

                if (ids[m] == id) {
                    assert_true(i < count);
                    assert_int_equal(found[i].epoch, m);
                    assert_bytes(found[i++].worker, &name, 8);
                }
            }
            assert_int_equal(count, i);
        }
    }
    assert_int_equal(
        past_owners_find(&owners, bytes_of(&ids[ADDED], 1), found, 1), 1);
    past_owners_close(&owners);
}

static void without_memory_the_gap_is_noted(void **state)
{
    const struct ownership ownership = {.worker = bytes_of_string("w@h"),
                                        .ended_ms = 42};
    struct ownership found;
    struct past_owners owners;

    (void)state;
    mem_fail_after(1);
    assert_int_equal(past_owners_init(&owners, CAPACITY, 7), ERR_NOMEM);
    past_owners_add(&owners, bytes_of_string("a"), &ownership);
    assert_int_equal(past_owners_find(&owners, bytes_of_string("a"), &found, 1),
                     0);
    for (uint64_t allowed = 0; allowed < 2; allowed++) {
        mem_fail_after(UINT64_MAX);
        assert_ok(past_owners_init(&owners, CAPACITY, 7));
        mem_fail_after(allowed);
        past_owners_add(&owners, bytes_of_string("a"), &ownership);
        assert_int_equal(owners.count, 0);
        assert_int_equal(owners.since_ms, 42);
        past_owners_close(&owners);
    }
    mem_fail_after(UINT64_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_newest_records_of_each_id_are_found),
        cmocka_unit_test(without_memory_the_gap_is_noted),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
