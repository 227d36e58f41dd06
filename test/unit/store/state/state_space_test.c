/* SPDX-License-Identifier: Apache-2.0
 * Pages of a file, against a naive model: none is given out twice, and those
 * that are free in a row are found. */
#include "base/rng.h"
#include "lib/test.h"
#include "store/state/state_space.h"

enum { PAGES = 700, STEPS = 20000, COUNT_MAX = 90 };

struct model {
    bool used[PAGES];
    size_t size;
};

static size_t longest_run(const struct model *model)
{
    size_t longest = 0;
    size_t run = 0;

    for (size_t i = 0; i < model->size; i++) {
        run = model->used[i] ? 0 : run + 1;
        longest = run > longest ? run : longest;
    }
    return longest;
}

static void set(struct model *model, size_t first, size_t count, bool to_used)
{
    for (size_t i = first; i < first + count; i++) {
        assert_int_equal(model->used[i], !to_used);
        model->used[i] = to_used;
    }
}

static void no_page_is_given_out_twice(void **state)
{
    struct state_space space = {0};
    struct model model = {0};
    struct rng rng;

    (void)state;
    rng_init(&rng, 4);
    for (int i = 0; i < STEPS; i++) {
        size_t count = 1 + (size_t)rng_below(&rng, COUNT_MAX);
        size_t first = (size_t)rng_below(&rng, PAGES);

        switch (rng_below(&rng, 4)) {
        case 0:
            if (state_space_take(&space, count, &first)) {
                set(&model, first, count, true);
            } else {
                assert_true(longest_run(&model) < count);
            }
            break;
        case 1:
            if (state_space_mark(&space, first, count)) {
                assert_true(first + count <= model.size);
                set(&model, first, count, true);
            }
            break;
        case 2:
            while (first < model.size && model.used[first]) {
                state_space_release(&space, first, 1);
                set(&model, first, 1, false);
                first++;
            }
            break;
        default:
            model.size += (size_t)rng_below(&rng, 3);
            model.size = model.size > PAGES ? PAGES : model.size;
            assert_ok(state_space_extend(&space, model.size));
        }
    }
    assert_int_equal(model.size, PAGES);
    state_space_clear(&space);
    assert_int_equal(space.free_count, PAGES);
    state_space_close(&space);
}

static void pages_outside_are_never_marked(void **state)
{
    struct state_space space = {0};
    size_t first;

    (void)state;
    assert_false(state_space_take(&space, 1, &first));
    assert_false(state_space_mark(&space, 0, 1));
    assert_ok(state_space_extend(&space, 65));
    assert_true(state_space_mark(&space, 60, 5));
    assert_false(state_space_mark(&space, 64, 1));
    assert_false(state_space_mark(&space, 50, 11));
    assert_false(state_space_mark(&space, SIZE_MAX, 2));
    assert_true(state_space_take(&space, 60, &first));
    assert_int_equal(first, 0);
    assert_int_equal(space.free_count, 0);
    state_space_close(&space);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_page_is_given_out_twice),
        cmocka_unit_test(pages_outside_are_never_marked),
    };

    return cmocka_run_group_tests_name("state_space", tests, NULL, NULL);
}
