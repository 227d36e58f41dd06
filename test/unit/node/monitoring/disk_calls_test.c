/* SPDX-License-Identifier: Apache-2.0
 * Only the time inside one call to the disk counts as a hang. */
#include "lib/test.h"
#include "store/disk_calls.h"

#include <fcntl.h>
#include <unistd.h>

enum { TICK_MS = 50 };

static uint64_t pass(struct disk_calls_view *view, uint64_t ms)
{
    uint64_t waited_ms = 0;

    for (uint64_t i = 0; i < ms / TICK_MS; i++) {
        waited_ms = disk_calls_sample(view, view->sampled_ms + TICK_MS);
    }
    return waited_ms;
}

static void slow_calls_in_a_row_do_not_add_up(void **state)
{
    struct disk_calls_view view = {.sampled_ms = 0};

    (void)state;
    for (int i = 0; i < 3; i++) {
        disk_call_begin();
        assert_in_range(pass(&view, 6000), 5900, 6000);
        disk_call_end();
    }
    assert_int_equal(pass(&view, TICK_MS), 0);
}

static void a_pause_of_the_process_does_not_count(void **state)
{
    struct disk_calls_view view = {.sampled_ms = 0};

    (void)state;
    disk_call_begin();
    assert_in_range(pass(&view, 1000), 900, 1000);
    assert_in_range(disk_calls_sample(&view, 60000), 900, 1500);
    disk_call_end();
}

static void each_write_of_a_commit_counts_alone(void **state)
{
    struct disk_calls_view view = {.sampled_ms = 0};
    int fd;

    (void)state;
    if (access("/proc/self/io", R_OK) != 0) {
        skip(); /* this kernel doesn't count writes */
    }
    fd = open("/dev/null", O_WRONLY | O_CLOEXEC);
    disk_call_begin();
    for (int i = 0; i < 3; i++) {
        assert_in_range(pass(&view, 6000), 5900, 6000);
        assert_int_equal(write(fd, "x", 1), 1);
    }
    disk_call_end();
    assert_int_equal(close(fd), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(slow_calls_in_a_row_do_not_add_up),
        cmocka_unit_test(a_pause_of_the_process_does_not_count),
        cmocka_unit_test(each_write_of_a_commit_counts_alone),
    };

    return cmocka_run_group_tests_name("store/disk_calls", tests, NULL, NULL);
}
