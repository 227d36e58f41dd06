/* SPDX-License-Identifier: Apache-2.0
 * What is around a value, and files as editors save them. */
#include "lib/test.h"
#include "settings/text.h"

#include <string.h>

enum { TEXT_SIZE_MAX = 1024 };

static void assert_decoded(struct bytes raw, const char *expected)
{
    struct buf room;
    struct bytes text;

    buf_init(&room, TEXT_SIZE_MAX);
    assert_ok(text_decode(raw, &room, &text));
    assert_bytes(text, expected, strlen(expected));
    buf_close(&room);
}

static void mark_decides_how_a_file_is_read(void **state)
{
    (void)state;
    assert_decoded(bytes_of(NULL, 0), "");
    assert_decoded(bytes_of_string("a"), "a");
    assert_decoded(bytes_of_string("\xef\xbb\xbf"), "");
    assert_decoded(bytes_of_string("\xef\xbb\xbfq=\xc3\xa4"), "q=\xc3\xa4");
    assert_decoded(bytes_of("\xff\xfe", 2), "");
    assert_decoded(bytes_of("\xff\xfeq\0=\0\xe4\0\xac\x20", 10),
                   "q=\xc3\xa4\xe2\x82\xac");
    assert_decoded(bytes_of("\xfe\xff\0q\0=\0\xe4\x20\xac", 10),
                   "q=\xc3\xa4\xe2\x82\xac");
    assert_decoded(bytes_of("\xff\xfe\x3d\xd8\x00\xde", 6), "\xf0\x9f\x98\x80");
}

static void broken_utf16_is_refused(void **state)
{
    static const char *const texts[] = {
        "\xff\xfeq",                /* half a unit */
        "\xff\xfe\x3d\xd8",         /* the first half of a pair */
        "\xff\xfe\x3d\xd8\x41\x41", /* and then another character */
        "\xff\xfe\x01\xde",         /* the second half */
        "\xff\xfe\x3d\xd8\x3d\xd8", /* two first halves */
    };

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        struct buf room;
        struct bytes text;

        buf_init(&room, TEXT_SIZE_MAX);
        assert_err(text_decode(bytes_of_string(texts[i]), &room, &text),
                   ERR_MALFORMED);
        buf_close(&room);
    }
}

static void parts_stand_between_commas(void **state)
{
    struct bytes rest = bytes_of_string(" a ,, b\r\n,c ,");
    struct bytes part;

    (void)state;
    assert_true(text_next_part(&rest, &part));
    assert_bytes(part, "a", 1);
    assert_true(text_next_part(&rest, &part));
    assert_bytes(part, "b", 1);
    assert_true(text_next_part(&rest, &part));
    assert_bytes(part, "c", 1);
    assert_false(text_next_part(&rest, &part));
    assert_int_equal(text_trimmed(bytes_of_string(" \t\r\n")).size, 0);
    assert_bytes(text_trimmed(bytes_of_string("\xc2\xa0q\xc2\xa0 ")), "q", 1);
    assert_bytes(text_trimmed(bytes_of_string("\xc3\xa0")), "\xc3\xa0", 2);
}

static void quotes_of_all_kinds_are_refused(void **state)
{
    static const char *const texts[] = {"\"/d\"", "'/d'", "\"",
                                        "\xe2\x80\x9c/d\xe2\x80\x9d",
                                        "\xe2\x80\x9e/d\xe2\x80\x9c"};
    struct buf error;

    (void)state;
    buf_init(&error, TEXT_SIZE_MAX);
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_err(text_check(bytes_of_string(texts[i]), &error), ERR_BADARG);
    }
    buf_clear(&error);
    assert_ok(text_check(bytes_of_string("/d\"\t'\xe2\x80\x9c"), &error));
    assert_ok(text_check(bytes_of_string("\xe2\x82\xac"), &error));
    assert_ok(text_check(bytes_of(NULL, 0), &error));
    assert_int_equal(error.size, 0);
    buf_close(&error);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(mark_decides_how_a_file_is_read),
        cmocka_unit_test(broken_utf16_is_refused),
        cmocka_unit_test(parts_stand_between_commas),
        cmocka_unit_test(quotes_of_all_kinds_are_refused),
    };

    return cmocka_run_group_tests_name("config_text", tests, NULL, NULL);
}
