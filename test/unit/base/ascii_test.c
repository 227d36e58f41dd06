/* SPDX-License-Identifier: Apache-2.0
 * Copies of untrusted text for logs and terminals. */
#include "base/ascii.h"
#include "lib/test.h"

static void unprintable_bytes_are_replaced(void **state)
{
    char text[16];

    (void)state;
    assert_int_equal(ascii_copy_printable(text, sizeof(text),
                                          bytes_of(" ~\0\n\x1f\x7f\xff", 7)),
                     7);
    assert_string_equal(text, " ~?????");
}

static void a_copy_always_ends_with_a_zero(void **state)
{
    char text[] = "xxxx";

    (void)state;
    assert_int_equal(ascii_copy_printable(text, 3, bytes_of_string("abc")), 2);
    assert_memory_equal(text, "ab\0x", 4);
    assert_int_equal(ascii_copy_printable(text, 3, bytes_of(NULL, 0)), 0);
    assert_string_equal(text, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(unprintable_bytes_are_replaced),
        cmocka_unit_test(a_copy_always_ends_with_a_zero),
    };

    return cmocka_run_group_tests_name("base_ascii", tests, NULL, NULL);
}
