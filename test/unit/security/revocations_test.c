/* SPDX-License-Identifier: Apache-2.0
 * Serial numbers as people paste them, and the list of revocations. */
#include "base/err.h"
#include "lib/test.h"
#include "security/revocations.h"

enum { NOW_S = 2000000000 };

static struct serial number(uint32_t value)
{
    const uint8_t bytes[] = {(uint8_t)(value >> 8), (uint8_t)value};

    return serial_of(bytes_of(bytes, sizeof(bytes)));
}

static int add(struct revocations *list, uint32_t first, uint32_t count,
               uint64_t expiry_s, uint64_t now_s)
{
    struct buf entries;
    int rv;

    buf_init(&entries, (size_t)2 * REVOCATIONS_SIZE_MAX);
    for (uint32_t i = count; i > 0; i--) {
        revocation_put(&entries,
                       &(struct revocation){number(first + i - 1), expiry_s});
    }
    rv = revocations_add(list, buf_bytes(&entries), now_s);
    buf_close(&entries);
    return rv;
}

static bool has(const struct revocations *list, uint32_t value)
{
    const struct serial serial = number(value);

    return revocations_have(list, &serial);
}

static void serial_numbers_are_read_in_all_usual_forms(void **state)
{
    static const char *const forms[] = {
        "0abc",
        "ABC",
        "0x0ABC",
        " 0a:bc\r\n",
        "serial=0ABC",
        "0a bc",
        "000000000000000000000000000000000000000abc"};
    static const char *const wrong[] = {
        "",     " ",        "0x",
        "12g4", "cert.pem", "10000000000000000000000000000000000000000"};
    char text[SERIAL_TEXT_SIZE];
    struct serial serial;

    (void)state;
    for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++) {
        assert_true(serial_parse(bytes_of_string(forms[i]), &serial));
        serial_format(&serial, text);
        assert_string_equal(text, "0abc");
    }
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_false(serial_parse(bytes_of_string(wrong[i]), &serial));
    }
}

static void a_full_list_refuses_only_new_entries(void **state)
{
    struct revocations list = {0};

    (void)state;
    assert_ok(add(&list, 1, REVOCATIONS_MAX, REVOCATION_FOREVER, NOW_S));
    assert_ok(add(&list, 7, 2, NOW_S, NOW_S));
    assert_err(add(&list, REVOCATIONS_MAX, 2, NOW_S, NOW_S), ERR_LIMIT);
    assert_err(revocations_add(&list, bytes_of_string("x"), 0), ERR_MALFORMED);
    for (uint32_t i = 0; i <= REVOCATIONS_MAX + 1; i++) {
        assert_int_equal(has(&list, i), i >= 1 && i <= REVOCATIONS_MAX);
    }
    revocations_close(&list);
}

static void an_entry_outlasts_its_latest_expiry(void **state)
{
    struct revocations list = {0};

    (void)state;
    assert_ok(add(&list, 1, 1, REVOCATION_FOREVER, NOW_S));
    assert_ok(add(&list, 1, 2, NOW_S, NOW_S));
    assert_ok(add(&list, 0, 0, 0, (uint64_t)NOW_S + REVOCATION_KEPT_S));
    assert_true(has(&list, 2));
    assert_ok(add(&list, 0, 0, 0, (uint64_t)NOW_S + REVOCATION_KEPT_S + 1));
    assert_false(has(&list, 2));
    assert_true(has(&list, 1));
    revocations_close(&list);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(serial_numbers_are_read_in_all_usual_forms),
        cmocka_unit_test(a_full_list_refuses_only_new_entries),
        cmocka_unit_test(an_entry_outlasts_its_latest_expiry),
    };

    return cmocka_run_group_tests_name("security/revocations", tests, NULL,
                                       NULL);
}
