/* SPDX-License-Identifier: Apache-2.0
 * Times as Quorate and other programs print them. */
#include "cli/arguments/state_at.h"
#include "etf/reader.h"
#include "lib/test.h"

#define NOON_MS UINT64_C(1709294400000) /* of the 1st of March 2024 */

/* 0: it is refused. */
static uint64_t time_of(const char *word)
{
    struct buf term;
    uint64_t ms = 0;

    buf_init(&term, 1024);
    if (state_at_put(&term, bytes_of_string(word), NOON_MS + 7200000, &term) ==
        0) {
        struct etf_reader reader = etf_reader_of(buf_bytes(&term));

        assert_ok(etf_read_tuple_of(&reader, 2));
        assert_true(etf_take_atom(&reader, "time"));
        assert_ok(etf_read_u64(&reader, &ms));
    }
    buf_close(&term);
    return ms;
}

static void printed_times_are_read(void **state)
{
    static const char *const words[] = {"2024-03-01T12:00:00Z",
                                        "2024-03-01 12:00:00.000 UTC",
                                        "2024-03-01 12:00:00Z",
                                        "2024-03-01 07:00:00 -0500",
                                        "2024-03-01 07:00:00 -0500 EST",
                                        "2024-03-01t17:30+05:30",
                                        "2024-02-29 23:00-13",
                                        "20240301T120000Z",
                                        "1709294400000",
                                        "2h",
                                        "7200 s",
                                        "2 hours ago"};

    (void)state;
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        assert_int_equal(time_of(words[i]), NOON_MS);
    }
    assert_int_equal(time_of("2024-03-01T12:00:00,123456Z"), NOON_MS + 123);
}

static void ambiguous_and_impossible_times_are_refused(void **state)
{
    static const char *const words[] = {"2024-03-01 12:00:00",
                                        "2024-03-01 12:00 CST",
                                        "2100-02-29T12:00Z",
                                        "2024-00-01T12:00Z",
                                        "2024-03-01T24:00Z",
                                        "2024-03-01T12:00:61Z",
                                        "2024-03-01T12:00+01:60",
                                        "1969-12-31T12:00Z",
                                        "1709294400",
                                        "600",
                                        ""};

    (void)state;
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        assert_int_equal(time_of(words[i]), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(printed_times_are_read),
        cmocka_unit_test(ambiguous_and_impossible_times_are_refused),
    };

    return cmocka_run_group_tests_name("state_at", tests, NULL, NULL);
}
