/* SPDX-License-Identifier: Apache-2.0
 * The rows of server modules. dashboard_servers_SUITE has real workers. */
#include "base/mem.h"
#include "node/server_modules/internal.h"
#include "registry/lists.h"
#include "registry/servers.h"
#include "registry/sleeping.h"
#include "registry/tables.h"
#include "unit/node/fixture.h"
#include "unit/node/terms.h"

#include <stdio.h>

#define SPEC(scope) \
    "#{start => {quorate_server, start_link, [#{scope => \"" scope "\"}]}}"

static void restore(struct registry *registry, const char *id, const char *spec)
{
    struct buf term;

    buf_init(&term, 1024);
    terms_put(&term, spec, bytes_of(NULL, 0));
    assert_ok(registry_restore_sandbox(
        registry, &(struct sandbox){.id = bytes_of_string(id),
                                    .spec = buf_bytes(&term),
                                    .created_epoch = 1,
                                    .epoch = 1,
                                    .status = SANDBOX_SLEEPING}));
    buf_close(&term);
}

static void assert_counts(const struct registry *registry, uint32_t awake,
                          uint32_t asleep)
{
    struct server_counts counts =
        registry_servers_of(registry, bytes_of_string("A"));

    assert_int_equal(counts.awake, awake);
    assert_int_equal(counts.asleep, asleep);
    assert_int_equal(registry->servers.awake, awake);
    assert_int_equal(registry->servers.asleep, asleep + 1);
}

static void the_registry_counts_servers(void **state)
{
    struct registry restored;
    struct registry registry;
    struct sandbox *sandbox;

    (void)state;
    registry_init(&restored, 1);
    restore(&restored, "A/1", SPEC(""));
    restore(&restored, "A/2/3", SPEC(""));
    restore(&restored, "AB/1", SPEC(""));
    restore(&restored, "A/plain", "{m, f, []}");
    restore(&restored, "test:A/1", SPEC("test:"));
    assert_ok(registry_join_lists(&restored));
    registry_move(&registry, &restored);
    assert_counts(&registry, 0, 2);
    sandbox = registry_sandbox(&registry, bytes_of_string("A/1"));
    registry_wake(&registry, sandbox);
    assert_counts(&registry, 1, 1);
    registry_put_spec(&registry, sandbox, bytes_of(mem_copy("j", 1), 1));
    assert_counts(&registry, 0, 1);
    sandbox = registry_sandbox(&registry, bytes_of_string("A/2/3"));
    registry_take_sandbox(&registry, sandbox);
    registry_free_sandbox(sandbox);
    assert_counts(&registry, 0, 0);
    registry_close(&registry);
    registry_close(&restored);
}

static void report(struct fixture *f, const char *row, const char *exception)
{
    char text[512];
    struct buf term;

    (void)snprintf(text, sizeof(text),
                   "#{ms => 1000, modules => [%.200s], exceptions => [%.200s]}",
                   row, exception);
    buf_init(&term, 1024);
    terms_put(&term, text, bytes_of(NULL, 0));
    server_modules_report(f->node, bytes_of_string("w@h"), buf_bytes(&term));
    buf_close(&term);
}

/* Returns the text, until the next call. */
static const char *view(struct fixture *f, const char *module)
{
    static char copy[FIXTURE_TEXT_MAX];
    struct buf *term = result_begin(f->node);
    struct buf text;

    server_modules_put_view(f->node, bytes_of_string(module), term);
    buf_init(&text, sizeof(copy));
    terms_print(&text, buf_bytes(term));
    buf_put_u8(&text, 0);
    assert_ok(buf_error(&text));
    memcpy(copy, text.data, text.size);
    buf_close(&text);
    return copy;
}

static void pass(struct fixture *f, uint64_t ms)
{
    f->node->now_ms += ms;
    server_modules_part.tick(f->node);
}

static void report_limit(struct fixture *f, int number, int waiting)
{
    char text[128];
    struct buf term;

    (void)snprintf(text, sizeof(text),
                   "#{limits => [#{name => \"L%d\", waiting => %d}]}", number,
                   waiting);
    buf_init(&term, 1024);
    terms_put(&term, text, bytes_of(NULL, 0));
    server_modules_report(f->node, bytes_of_string("w@h"), buf_bytes(&term));
    buf_close(&term);
}

static void limits_are_replaced_bounded_and_expire(void **state)
{
    struct fixture *f = *state;

    report_limit(f, 0, 7);
    report_limit(f, 0, 5);
    assert_int_equal(f->node->server_modules->limit_count, 1);
    assert_has(view(f, ""), "running=>0,waiting=>5,");
    for (int i = 0; i < JOB_LIMITS_MAX + 5; i++) {
        report_limit(f, i, 1);
    }
    assert_int_equal(f->node->server_modules->limit_count, JOB_LIMITS_MAX);
    pass(f, 20000);
    assert_has(view(f, ""), "limits=>[]");
}

static void rows_are_bounded_and_expire(void **state)
{
    struct fixture *f = *state;
    char row[64];

    for (int i = 0; i < SERVER_MODULES_MAX + 50; i++) {
        (void)snprintf(row, sizeof(row), "#{module => \"M%d\", calls => 2}", i);
        report(f, row, "");
    }
    assert_int_equal(f->node->server_modules->count, SERVER_MODULES_MAX + 1);
    assert_has(view(f, "(other)"), "calls=>100,");
    assert_has(view(f, "M99"), "calls=>2,");
    assert_has(view(f, "M100"), "modules=>[]");
    pass(f, 400000);
    assert_has(view(f, ""), "modules=>[]");
}

static void a_report_replaces_the_gauges_of_its_worker(void **state)
{
    struct fixture *f = *state;

    (void)fixture_worker(f, 0, "w@h", "[]");
    report(f, "#{module => \"A\", timers_failing => 2, waiting_work => 3}", "");
    assert_has(view(f, "A"), "timers_failing=>2,waiting_work=>3,");
    report(f, "#{module => \"A\", waiting_work => 1}", "");
    assert_has(view(f, "A"), "timers_failing=>0,waiting_work=>1,");
    pass(f, 31000);
    assert_has(view(f, "A"), "waiting_work=>0,");
}

static void exceptions_are_grouped_and_bounded(void **state)
{
    struct fixture *f = *state;
    char text[128];

    for (int i = 1; i < 30; i++) {
        (void)snprintf(text, sizeof(text), "#{module => \"A\", group => %d}",
                       i);
        report(f, "", text);
        report(f, "",
               "#{module => \"A\", group => 0, count => 2, message => "
               "\"secret\", frames => [{secret}]}");
    }
    assert_has(view(f, "A"), "group=>0,count=>58,");
    assert_has(view(f, "A"), "group=>21,count=>1,");
    assert_null(strstr(view(f, "A"), "group=>20,"));
    assert_null(strstr(view(f, "A"), "secret"));
}

static void invalid_rows_are_skipped(void **state)
{
    static const char *const rows[] = {
        "1",
        "#{calls => 1}",
        "#{module => \"\"}",
        "#{module => \"A\", calls => 4294967296}",
        "#{module => \"A\", buckets => [1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1]}",
    };
    struct fixture *f = *state;

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        report(f, rows[i], "#{module => a}");
    }
    assert_has(view(f, ""), "modules=>[]");
    assert_int_equal(f->node->counters.unknown_messages, 10);
}

static size_t count_given_up(const struct fixture *f, struct given_up *last)
{
    struct bytes position = bytes_of("", 0);
    size_t count = 0;

    while (server_modules_next_given_up(f->node, &position, last)) {
        count++;
    }
    return count;
}

static void outcomes_count_for_each_function(void **state)
{
    struct fixture *f = *state;
    struct given_up found;

    report(f,
           "#{module => \"A\", outcomes => #{cast => {9, 0}}, functions => "
           "#{job => [{\"good\", {11, 0}}, {\"bad\", {0, 1}}, {bad, 1}]}}",
           "");
    assert_int_equal(count_given_up(f, &found), 1);
    assert_true(bytes_equal(found.module, bytes_of_string("A")));
    assert_true(bytes_equal(found.function, bytes_of_string("bad")));
    /* A success is remembered for longer than its module. */
    pass(f, 86400000);
    assert_has(view(f, ""), "modules=>[]");
    report(f, "#{module => \"A\", functions => #{job => [{\"good\", {0, 1}}]}}",
           "");
    assert_int_equal(count_given_up(f, &found), 0);
    report(f, "#{module => \"B\", outcomes => #{cast => {0, 1}}}", "");
    assert_int_equal(count_given_up(f, &found), 1);
    assert_string_equal(found.kind, "cast");
}

static void functions_are_bounded(void **state)
{
    struct fixture *f = *state;
    struct given_up found;
    char row[128];

    for (int i = 0; i < WORK_FUNCTIONS_MAX + 10; i++) {
        (void)snprintf(
            row, sizeof(row),
            "#{module => \"A\", functions => #{job => [{\"f%d\", {0, 1}}]}}",
            i);
        report(f, row, "");
    }
    assert_int_equal(count_given_up(f, &found), WORK_FUNCTIONS_MAX);
}

#define ALONE(test) \
    cmocka_unit_test_setup_teardown(test, fixture_alone, fixture_close)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_registry_counts_servers),
        ALONE(rows_are_bounded_and_expire),
        ALONE(limits_are_replaced_bounded_and_expire),
        ALONE(a_report_replaces_the_gauges_of_its_worker),
        ALONE(exceptions_are_grouped_and_bounded),
        ALONE(invalid_rows_are_skipped),
        ALONE(outcomes_count_for_each_function),
        ALONE(functions_are_bounded),
    };

    return cmocka_run_group_tests_name("server_modules", tests, NULL, NULL);
}
