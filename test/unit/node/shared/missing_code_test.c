/* SPDX-License-Identifier: Apache-2.0
 * Workers without the code: what their reasons say, and for how long. */
#include "base/buf.h"
#include "etf/writer.h"
#include "lib/test.h"
#include "node/shared/missing_code.h"
#include "registry/tree_spec.h"

enum { AGES_MS = 10 * 60 * 1000 };

static void put_call(struct buf *buf, const char *module)
{
    etf_put_tuple(buf, 3);
    etf_put_atom(buf, module);
    etf_put_atom(buf, "start_link");
    etf_put_nil(buf);
}

/* #{id => ID, start => {Module, start_link, []}}. */
static void put_spec(struct buf *buf, const char *module)
{
    buf_clear(buf);
    etf_put_map(buf, 2);
    etf_put_atom(buf, "id");
    etf_put_atom(buf, "start");
    etf_put_atom(buf, "start");
    put_call(buf, module);
}

/* {error, CLASS, [{Module, start_link, []}]}. */
static void put_reason(struct buf *buf, const char *class, const char *module)
{
    buf_clear(buf);
    etf_put_tuple(buf, 3);
    etf_put_atom(buf, "error");
    etf_put_atom(buf, class);
    etf_put_list(buf, 1);
    put_call(buf, module);
    etf_put_nil(buf);
}

static void older_code_counts_as_missing(void **state)
{
    static const char *const whys[] = {"newer_state", "exception"};
    struct buf buf;

    (void)state;
    buf_init(&buf, 1000);
    for (size_t i = 0; i < 2; i++) {
        buf_clear(&buf);
        etf_put_tuple(&buf, 3);
        etf_put_atom(&buf, "cannot_restore");
        etf_put_nil(&buf);
        etf_put_tuple(&buf, 3);
        etf_put_atom(&buf, whys[i]);
        etf_put_atom(&buf, "2");
        etf_put_atom(&buf, "1");
        assert_int_equal(missing_code_is(buf_bytes(&buf)), i == 0);
    }
    buf_close(&buf);
}

static void undef_is_known_in_each_form(void **state)
{
    struct buf buf;

    (void)state;
    buf_init(&buf, 1000);
    put_reason(&buf, "undef", "wares");
    assert_true(missing_code_is(buf_bytes(&buf)));
    put_reason(&buf, "badarg", "wares");
    assert_false(missing_code_is(buf_bytes(&buf)));
    buf_clear(&buf);
    etf_put_tuple(&buf, 2);
    etf_put_atom(&buf, "undef");
    etf_put_nil(&buf);
    assert_true(missing_code_is(buf_bytes(&buf)));
    assert_true(missing_code_is(missing_code_reason()));
    assert_false(missing_code_is(bytes_of("", 0)));
    buf_close(&buf);
}

static void module_is_found_in_each_form(void **state)
{
    struct buf buf;
    uint64_t module;

    (void)state;
    buf_init(&buf, 1000);
    put_spec(&buf, "wares");
    module = missing_code_module(buf_bytes(&buf));
    assert_int_not_equal(module, 0);
    buf_clear(&buf);
    put_call(&buf, "wares");
    assert_int_equal(missing_code_module(buf_bytes(&buf)), module);
    buf_clear(&buf);
    etf_put_tuple(&buf, 6);
    etf_put_atom(&buf, "id");
    put_call(&buf, "wares");
    assert_int_equal(missing_code_module(buf_bytes(&buf)), module);
    put_spec(&buf, "other");
    assert_int_not_equal(missing_code_module(buf_bytes(&buf)), module);
    assert_int_equal(missing_code_module(bytes_of("", 0)), 0);
    buf_close(&buf);
}

/* A start function that is there and calls what isn't says nothing of other
 * sandboxes that start with it. */
static void only_the_start_function_counts_for_a_worker(void **state)
{
    struct missing_code missing = {0};
    struct buf spec;
    struct buf reason;
    uint64_t module;

    (void)state;
    buf_init(&spec, 1000);
    buf_init(&reason, 1000);
    put_spec(&spec, "gen_server");
    module = missing_code_module(buf_bytes(&spec));
    put_reason(&reason, "undef", "wares");
    missing_code_note(&missing, buf_bytes(&spec), buf_bytes(&reason), AGES_MS);
    assert_false(missing_code_has(&missing, module, AGES_MS));
    put_reason(&reason, "undef", "gen_server");
    missing_code_note(&missing, buf_bytes(&spec), buf_bytes(&reason), AGES_MS);
    assert_true(missing_code_has(&missing, module, AGES_MS));
    assert_false(missing_code_has(&missing, module, 2 * AGES_MS));
    assert_false(missing_code_has(&missing, 0, AGES_MS));
    buf_close(&spec);
    buf_close(&reason);
}

static void a_worker_refuses_once(void **state)
{
    struct missing_code_leases refused = {0};

    (void)state;
    assert_false(missing_code_refused(&refused, 7));
    assert_true(missing_code_refuse(&refused, 7));
    assert_true(missing_code_refuse(&refused, 7));
    assert_true(missing_code_refuse(&refused, 8));
    assert_int_equal(refused.count, 2);
    assert_true(missing_code_refused(&refused, 8));
    missing_code_forget(&refused);
    assert_false(missing_code_refused(&refused, 7));
}

static uint64_t put_tree(struct buf *buf, const char *module)
{
    struct buf start;

    buf_init(&start, 1000);
    etf_put_atom(&start, module);
    buf_clear(buf);
    tree_spec_put(buf, &(struct tree_spec){.start = buf_bytes(&start)});
    buf_close(&start);
    return missing_code_module(buf_bytes(buf));
}

static void a_tree_needs_its_module_and_the_library(void **state)
{
    struct missing_code missing = {0};
    struct buf spec;
    struct buf reason;
    uint64_t plain;
    uint64_t carts;
    uint64_t rooms;

    (void)state;
    buf_init(&spec, 1000);
    buf_init(&reason, 1000);
    put_spec(&spec, "carts");
    plain = missing_code_module(buf_bytes(&spec));
    carts = put_tree(&spec, "carts");
    rooms = put_tree(&spec, "rooms");
    put_reason(&reason, "undef", "rooms");
    missing_code_note(&missing, buf_bytes(&spec), buf_bytes(&reason), AGES_MS);
    assert_true(missing_code_has(&missing, rooms, AGES_MS));
    assert_false(missing_code_has(&missing, carts, AGES_MS));
    put_reason(&reason, "undef", "quorate_tree");
    missing_code_note(&missing, buf_bytes(&spec), buf_bytes(&reason), AGES_MS);
    assert_true(missing_code_has(&missing, carts, AGES_MS));
    assert_false(missing_code_has(&missing, plain, AGES_MS));
    buf_close(&spec);
    buf_close(&reason);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(undef_is_known_in_each_form),
        cmocka_unit_test(older_code_counts_as_missing),
        cmocka_unit_test(module_is_found_in_each_form),
        cmocka_unit_test(only_the_start_function_counts_for_a_worker),
        cmocka_unit_test(a_tree_needs_its_module_and_the_library),
        cmocka_unit_test(a_worker_refuses_once),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
