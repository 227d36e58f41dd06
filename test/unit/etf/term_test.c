/* SPDX-License-Identifier: Apache-2.0
 * Building, looking into and matching whole terms. */
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "lib/test.h"

#define RAW(text) bytes_of(text, sizeof(text) - 1)

/* #{n => 7, l => [1, 2], m => #{u => undefined}, t => {ok, {<<"x">>, true}}} */
#define SAMPLE                                                           \
    "t\0\0\0\4w\1na\7w\1ll\0\0\0\2a\1a\2jw\1mt\0\0\0\1w\1uw\11undefined" \
    "w\1th\2w\2okh\2m\0\0\0\1xw\4true"

static void put_sample(struct buf *buf)
{
    struct term_map map = term_map_begin(buf);
    struct term_map inner;
    struct term_list list;

    pair_u64(&map, "n", 7);
    list = pair_list(&map, "l");
    etf_put_u64(term_list_add(&list), 1);
    etf_put_u64(term_list_add(&list), 2);
    term_list_end(&list);
    inner = pair_map(&map, "m");
    pair_optional_string(&inner, "u", "");
    TERM_PUT_TUPLE(pair_key(&map, "t"), OF_ATOM("ok"),
                   OF_TUPLE(OF_STRING("x"), OF_BOOL(true)));
}

static void containers_count_their_elements(void **state)
{
    struct buf buf;

    (void)state;
    buf_init(&buf, 1024);
    put_sample(&buf);
    assert_bytes(buf_bytes(&buf), SAMPLE, sizeof(SAMPLE) - 1);
    buf_close(&buf);
    for (size_t size = 0; size < sizeof(SAMPLE) - 1; size++) {
        buf_init(&buf, size);
        put_sample(&buf);
        assert_int_equal(buf_error(&buf), ERR_LIMIT);
        buf_close(&buf);
    }
}

static void getters_take_any_term(void **state)
{
    struct bytes map = RAW(SAMPLE);
    struct bytes pair = term_untag(term_get(map, "t"), "ok");

    (void)state;
    assert_int_equal(term_get_u64(map, "n"), 7);
    assert_int_equal(term_get_u64(map, "l"), 0);
    assert_int_equal(term_get_u64(term_get(map, "absent"), "n"), 0);
    assert_int_equal(term_get_u64(RAW("t\0\0\0\2a\1w\1nw\1na\3"), "n"), 3);
    assert_false(term_has(RAW("t\0\0\0\2a\1w\1nw\1na\3"), "n"));
    assert_true(term_has(map, "t"));
    assert_int_equal(term_count(map), 4);
    assert_int_equal(term_count(term_get(map, "l")), 2);
    assert_bytes(term_text(term_at(pair, 0)), "x", 1);
    assert_true(term_is(term_at(pair, 1), "true"));
    assert_int_equal(term_at(pair, 2).size, 0);
    assert_true(term_is_list(RAW("j")));
    assert_false(term_is_list(RAW("l\0\0\0\1a\1a\2")));
}

static void loops_break_and_continue(void **state)
{
    uint64_t sum = 0;

    (void)state;
    TERM_FOREACH (element, RAW("k\0\5\1\2\4\10\20")) {
        if (term_u64(element) == 2) {
            continue;
        }
        if (term_u64(element) == 8) {
            break;
        }
        sum += term_u64(element);
    }
    assert_int_equal(sum, 5);
    TERM_FOREACH_PAIR (pair, RAW(SAMPLE)) {
        sum += term_is(pair.key, "m") ? pair.index : term_u64(pair.value);
    }
    assert_int_equal(sum, 5 + 7 + 2);
}

static void patterns_are_strict(void **state)
{
    struct bytes text = {0};
    struct bytes wrong = {0};
    uint8_t number = 0;
    bool flag = false;
    const struct term_key keys[] = {
        {"n", AS_REQUIRED(AS_U8_IN(&number, 1, 7))},
        {NULL, AS_ANY},
        {"t",
         AS_TUPLE(IS_ATOM("ok"), AS_TUPLE(AS_BINARY(&text), AS_BOOL(&flag)))},
    };
    const struct term_pattern open = AS_MAP(keys);
    const struct term_pattern closed = AS_CLOSED_MAP(keys, &wrong);
    int rv = TERM_MATCH_TUPLE(RAW("h\2a\1a\2"), AS_ANY);

    (void)state;
    assert_int_equal(rv, ERR_BADARG);
    assert_ok(term_match(RAW(SAMPLE), &open));
    assert_true(number == 7 && flag && bytes_is(text, "x"));
    assert_int_equal(term_match(RAW(SAMPLE), &closed), ERR_NOT_FOUND);
    assert_true(term_is(wrong, "l"));
    assert_int_equal(term_match(RAW("t\0\0\0\1w\1na\10"), &closed), ERR_BADARG);
    assert_true(term_is(wrong, "n"));
    assert_int_equal(term_match(RAW("t\0\0\0\0"), &open), ERR_BADARG);
    assert_int_equal(term_match(RAW("t\0\0\0\2w\1na\1a\1a\1"), &open),
                     ERR_BADARG);
    for (size_t size = 0; size < sizeof(SAMPLE) - 1; size++) {
        assert_int_not_equal(term_match(bytes_of(SAMPLE, size), &open), 0);
    }
}

static void keywords_are_maps_or_lists_of_pairs(void **state)
{
    struct bytes wrong = {0};
    uint8_t word = 9;
    const struct term_key keys[] = {
        {"k", IS_ATOM_OR("z", AS_WORD(&word, "x", "y"))},
    };
    const struct term_pattern keywords = AS_KEYWORDS(keys, &wrong);

    (void)state;
    assert_ok(term_match(RAW("t\0\0\0\1w\1kw\1z"), &keywords));
    assert_int_equal(word, 9);
    assert_ok(term_match(RAW("l\0\0\0\1h\2w\1kw\1yj"), &keywords));
    assert_int_equal(word, 1);
    assert_err(term_match(RAW("l\0\0\0\1w\1kj"), &keywords), ERR_BADARG);
    assert_int_equal(wrong.size, 0);
    assert_err(term_match(RAW("l\0\0\0\1h\2w\1kw\1qj"), &keywords), ERR_BADARG);
    assert_true(term_is(wrong, "k"));
    assert_err(term_match(RAW("l\0\0\0\1h\2a\1a\1j"), &keywords),
               ERR_NOT_FOUND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(containers_count_their_elements),
        cmocka_unit_test(getters_take_any_term),
        cmocka_unit_test(loops_break_and_continue),
        cmocka_unit_test(patterns_are_strict),
        cmocka_unit_test(keywords_are_maps_or_lists_of_pairs),
    };

    return cmocka_run_group_tests_name("etf_term", tests, NULL, NULL);
}
