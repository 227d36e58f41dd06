/* SPDX-License-Identifier: Apache-2.0
 * placement/restart_window: beside workers that need a certain time for each
 * start. */
#include "lib/test.h"
#include "placement/restart_window.h"

enum { MIN = 10, MAX = 256, USUAL_MS = 4, BATCHES = 200, CREATED = 40 };

/* New sandboxes start without restarts. */
static void begin(struct restart_window *window)
{
    *window = (struct restart_window){0};
    for (int i = 0; i < 1000; i++) {
        restart_window_created(window, USUAL_MS, false);
    }
}

/* Beside each batch new sandboxes start, and wait for `wait_us` for each
 * sandbox of the batch. Returns the size that comes of it. */
static uint32_t settle(struct restart_window *window, uint32_t wait_us)
{
    uint32_t size = 0;

    for (int batch = 0; batch < BATCHES; batch++) {
        size = restart_window_next(window, MIN, MAX);
        assert_in_range(size, MIN, MAX);
        assert_int_equal(restart_window_size(window, MIN, MAX), size);
        for (int i = 0; i < CREATED; i++) {
            restart_window_created(window, USUAL_MS + size * wait_us / 1000,
                                   true);
        }
    }
    return size;
}

static void grows_while_new_sandboxes_start_as_usual(void **state)
{
    struct restart_window window;

    (void)state;
    begin(&window);
    assert_int_equal(settle(&window, 0), MAX);
}

static void settles_where_they_begin_to_take_longer(void **state)
{
    struct restart_window window;

    (void)state;
    begin(&window);
    /* 4 ms + 0.025 ms for each, in whole ms: 5 ms from 40 on, 6 from 80. */
    assert_in_range(settle(&window, 25), 40, 46);
    assert_int_equal(settle(&window, 0), MAX);
    assert_in_range(settle(&window, 25), 60, 79);
}

static void shrinks_to_the_least_size_where_workers_bear_no_more(void **state)
{
    struct restart_window window;

    (void)state;
    begin(&window);
    assert_int_equal(settle(&window, 0), MAX);
    assert_int_equal(settle(&window, 1000), MIN);
    assert_int_equal(settle(&window, 0), MAX); /* and grows again */
}

static void learns_the_usual_time_beside_small_batches(void **state)
{
    struct restart_window window = {0};

    (void)state;
    assert_int_equal(restart_window_next(&window, MIN, MAX), MIN);
    assert_int_equal(restart_window_next(&window, MIN, MAX), MIN);
    assert_int_equal(settle(&window, 0), MAX);
}

static void stays_while_too_few_have_started(void **state)
{
    struct restart_window window;

    (void)state;
    begin(&window);
    for (int i = 0; i < 31; i++) {
        restart_window_created(&window, 1000, true);
        assert_int_equal(restart_window_next(&window, MIN, MAX), MIN);
    }
    restart_window_created(&window, USUAL_MS, true);
    assert_int_equal(restart_window_next(&window, MIN, MAX), MIN);
    for (int i = 0; i < 32; i++) {
        restart_window_created(&window, USUAL_MS, true);
    }
    assert_in_range(restart_window_next(&window, MIN, MAX), MIN + 1, MAX);
}

static void follows_a_machine_that_gets_slower(void **state)
{
    struct restart_window window;

    (void)state;
    begin(&window);
    for (int i = 0; i < 4000; i++) {
        restart_window_created(&window, 40, false);
    }
    /* 40 ms and 0.005 ms for each are within its bounds. */
    assert_int_equal(settle(&window, 5), MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(grows_while_new_sandboxes_start_as_usual),
        cmocka_unit_test(settles_where_they_begin_to_take_longer),
        cmocka_unit_test(shrinks_to_the_least_size_where_workers_bear_no_more),
        cmocka_unit_test(learns_the_usual_time_beside_small_batches),
        cmocka_unit_test(stays_while_too_few_have_started),
        cmocka_unit_test(follows_a_machine_that_gets_slower),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
