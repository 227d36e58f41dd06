/* SPDX-License-Identifier: Apache-2.0
 * io/log_output: standard error as a pipe that nobody reads for a while. */
#include "io/log_output.h"
#include "lib/test.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { LINE_SIZE = 100 };

/* Writes the lines before it reads any. Returns how many were dropped. */
static uint64_t put_and_read(int count)
{
    int saved = dup(STDERR_FILENO);
    uint64_t dropped = 0;
    int received = 0;
    int in_order = 0;
    char line[LINE_SIZE + 1];
    char got[LINE_SIZE];
    int ends[2];

    assert_int_equal(pipe(ends), 0);
    assert_int_equal(fcntl(ends[0], F_SETFL, O_NONBLOCK), 0);
    assert_int_equal(dup2(ends[1], STDERR_FILENO), STDERR_FILENO);
    for (int i = 0; i < count; i++) {
        (void)snprintf(line, sizeof(line), "%99d\n", i);
        log_output_put(line, LINE_SIZE);
    }
    while (read(ends[0], got, sizeof(got)) == LINE_SIZE) {
        (void)snprintf(line, sizeof(line), "%99d\n", received++);
        in_order += memcmp(line, got, LINE_SIZE) == 0;
        dropped += log_output_flush();
    }
    assert_int_equal(dup2(saved, STDERR_FILENO), STDERR_FILENO);
    assert_int_equal(close(saved) | close(ends[0]) | close(ends[1]), 0);
    assert_int_equal(in_order, received);
    assert_int_equal((uint64_t)received + dropped, count);
    return dropped;
}

static void a_short_stall_drops_nothing(void **state)
{
    (void)state;
    assert_int_equal(put_and_read(2000), 0);
}

static void a_long_one_counts_what_it_drops(void **state)
{
    (void)state;
    assert_true(put_and_read(20000) > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_short_stall_drops_nothing),
        cmocka_unit_test(a_long_one_counts_what_it_drops),
    };

    return cmocka_run_group_tests_name("io/log_output", tests, NULL, NULL);
}
