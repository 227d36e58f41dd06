/* SPDX-License-Identifier: Apache-2.0
 * Violations: their table under floods, and their way to all members. */
#include "base/err.h"
#include "base/mem.h"
#include "node/violations/violation_table.h"
#include "unit/node/fixture.h"

#include <stdio.h>

struct totals {
    size_t rows;
    uint64_t count;
    uint64_t without_object;
};

static void add_up(void *arg, const struct violation *row)
{
    struct totals *totals = arg;

    totals->rows++;
    totals->count += row->count;
    totals->without_object += row->has_object ? 0 : row->count;
}

static struct totals totals_of(const struct violation_table *table,
                               const char *id)
{
    struct totals totals = {0};

    violation_table_each(table, bytes_of_string(id), add_up, &totals);
    return totals;
}

static int report(struct violation_table *table, const char *id,
                  unsigned object)
{
    static uint64_t now_ms;
    char text[32];

    (void)snprintf(text, sizeof(text), "/%u", object);
    now_ms++;
    return violation_table_add(
        table, &(struct violation){.sandbox = bytes_of_string(id),
                                   .kind = bytes_of_string("file"),
                                   .object = bytes_of_string(text),
                                   .has_object = true,
                                   .worker = bytes_of_string("w@h"),
                                   .count = 2,
                                   .first_ms = now_ms,
                                   .last_ms = now_ms});
}

static void a_flood_keeps_its_count_and_spares_the_others(void **state)
{
    struct violation_table table;
    struct violation_table copy;
    const struct violation *row;

    (void)state;
    violation_table_init(&table, 1);
    violation_table_init(&copy, 2);
    assert_ok(report(&table, "quiet", 0));
    for (unsigned i = 0; i < 10000; i++) {
        assert_ok(report(&table, "loud", i));
        while (i % 100 == 99 &&
               (row = violation_table_take_updates(&table)) != NULL) {
            assert_ok(violation_table_merge(&copy, row));
            assert_ok(violation_table_merge(&copy, row));
        }
    }
    for (int i = 0; i < 2; i++) {
        const struct violation_table *each = i == 0 ? &table : &copy;

        assert_int_equal(totals_of(each, "quiet").count, 2);
        assert_int_equal(totals_of(each, "loud").rows,
                         VIOLATION_OBJECTS_MAX + 1);
        assert_int_equal(totals_of(each, "loud").count, 20000);
    }
    violation_table_close(&table);
    violation_table_close(&copy);
}

static void a_full_table_forgets_the_oldest(void **state)
{
    struct violation_table table;
    char id[32];

    (void)state;
    violation_table_init(&table, 1);
    for (unsigned i = 0; i <= VIOLATION_ROWS_MAX; i++) {
        (void)snprintf(id, sizeof(id), "%u", i);
        assert_ok(report(&table, id, 0));
    }
    assert_int_equal(totals_of(&table, "0").rows, 0);
    assert_int_equal(totals_of(&table, "1").rows, 1);
    for (unsigned i = 0; i < 1000; i++) {
        assert_ok(report(&table, "loud", i));
    }
    assert_int_equal(totals_of(&table, "").rows, VIOLATION_ROWS_MAX);
    assert_int_equal(totals_of(&table, "loud").count, 2000);
    assert_int_equal(totals_of(&table, "loud").without_object, 2000 - 2 * 8);
    assert_int_equal(totals_of(&table, "10").rows, 1);
    violation_table_close(&table);
}

static void a_failed_allocation_adds_nothing(void **state)
{
    int rv = ERR_NOMEM;

    (void)state;
    for (uint64_t i = 0; rv != 0; i++) {
        struct violation_table table;

        violation_table_init(&table, 1);
        mem_fail_after(i);
        rv = report(&table, "a", 0);
        mem_fail_after(UINT64_MAX);
        assert_int_equal(totals_of(&table, "").rows, rv == 0);
        violation_table_close(&table);
    }
}

static bool lists(struct fixture *f, struct remote *caller, const char *part)
{
    return strstr(ask(f, caller, "isolation_enforcer", "violations", "[a]"),
                  part) != NULL;
}

static void every_member_has_them_also_after_its_restart(void **state)
{
    struct fixture *f = *state;
    struct remote *worker;
    struct remote *caller;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    (void)fixture_leader(f);
    worker = fixture_connect(f, 0, "w@127.0.0.1", 0);
    caller = fixture_connect(f, 1, "c@127.0.0.1", 2);
    remote_tell(worker, "quorate", "violations",
                "[{\"a\", file, \"/x\", 2}, {\"b\", file, \"/y\", 1}]");
    await(f, lists(f, caller, "object=>\"/x\",count=>2,"));
    assert_false(lists(f, caller, "/y"));

    /* The worker moves to another member, which continues the count. */
    fixture_disconnect(f, worker);
    worker = fixture_connect(f, 0, "w@127.0.0.1", 1);
    await(f, lists(f, worker, "count=>2,"));
    remote_tell(worker, "quorate", "violations", "[{\"a\", file, \"/x\", 3}]");
    await(f, lists(f, caller, "count=>5,"));

    /* The measured values of a budget replace each other. */
    remote_tell(worker, "quorate", "violations",
                "[{\"a\", budget_memory, \"9 MiB\", 1}]");
    await(f, lists(f, caller, "object=>\"9 MiB\",count=>1,"));
    remote_tell(worker, "quorate", "violations",
                "[{\"a\", budget_memory, \"12 MiB\", 1}]");
    await(f, lists(f, caller, "object=>\"12 MiB\",count=>2,"));
    assert_false(lists(f, caller, "9 MiB"));

    fixture_disconnect(f, caller);
    fixture_stop(f, 2);
    fixture_start(f, 2);
    caller = fixture_connect(f, 1, "c@127.0.0.1", 2);
    await(f, lists(f, caller, "count=>5,"));
}

static void malformed_reports_are_left_out(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_connect(f, 0, "w@127.0.0.1", 0);
    const char *answer;

    remote_tell(worker, "quorate", "violations", "nothing");
    remote_tell(worker, "quorate", "violations",
                "[7, {\"a\", file, \"/zero\", 0}, {\"a\", file, x, 1}, "
                "{\"a\", k%040d, \"/long\", 1}, {\"a\", file, \"%0256d\", 1}, "
                "{\"%0256d\", file, \"/id\", 1}, {\"a\", file, undefined, 9}]",
                0, 0, 0);
    answer = ask(f, worker, "isolation_enforcer", "violations", "[]");
    assert_has(answer,
               "[#{sandbox=>\"a\",kind=>file,object=>undefined,count=>9,");
    assert_null(strstr(answer, "},"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_flood_keeps_its_count_and_spares_the_others),
        cmocka_unit_test(a_full_table_forgets_the_oldest),
        cmocka_unit_test(a_failed_allocation_adds_nothing),
        cmocka_unit_test_setup_teardown(
            every_member_has_them_also_after_its_restart, fixture_three,
            fixture_close),
        cmocka_unit_test_setup_teardown(malformed_reports_are_left_out,
                                        fixture_alone, fixture_close),
    };

    return cmocka_run_group_tests_name("node_violations", tests, NULL, NULL);
}
