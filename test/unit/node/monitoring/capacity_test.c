/* SPDX-License-Identifier: Apache-2.0
 * Capacity and error rates of members in this process. */
#include "io/peers_internal.h"
#include "node/links/internal.h"
#include "node/monitoring/internal.h"
#include "registry/locks.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <unistd.h>

/* Returns the detail of a finding, also before it is reported; or NULL. */
static const char *finding_of(struct node *node, const char *name)
{
    const struct findings *findings = checks_look(node);

    for (size_t i = 0; i < findings->count; i++) {
        if (strcmp(findings->list[i].check->name, name) == 0) {
            return findings->list[i].detail;
        }
    }
    return NULL;
}

static const char *file_of(const struct fixture *f, size_t member)
{
    static char path[SETTINGS_PATH_SIZE_MAX + 16];

    (void)snprintf(path, sizeof(path), "%s/capacity",
                   f->members[member].settings.data_dir);
    return path;
}

/* The state store, of 16 MiB, has grown by 1 MiB a day to 13 MiB. */
static void write_history(const struct fixture *f, size_t member)
{
    unsigned long long hour = sys_wall_s() / 3600 - 72;
    struct buf text;

    buf_init(&text, TRENDS_TEXT_SIZE_MAX);
    buf_printf(&text, "quorate capacity 1\n");
    for (unsigned i = 0; i <= 72; i++) {
        buf_printf(&text, "%llu 0 %u 0 0 0 0 0\n", hour + i, (240 + i) * 43690);
    }
    assert_ok(sys_make_dirs(f->members[member].settings.data_dir));
    assert_ok(sys_write_file(file_of(f, member), buf_bytes(&text)));
    buf_close(&text);
}

static void any_member_tells_that_a_store_is_full_soon(void **state)
{
    struct fixture *f = (struct fixture *)*state;
    struct remote *client;
    const char *answer = NULL;

    write_history(f, 1);
    fixture_start(f, 0);
    fixture_start(f, 1);
    client = fixture_connect(f, 0, "c@127.0.0.1", 0);
    await(f,
          strstr(ask(f, client, "health_checker", "perform_health_check", "[]"),
                 "states: full in about 3 days") != NULL);
    assert_null(finding_of(f->node, "storage_full_soon"));
    answer = strstr(ask(f, client, "quorate", "capacity", "[]"), "growing");
    assert_non_null(answer);
    assert_int_equal(number_of(answer, "growth_per_day"), 24 * 43690);
    assert_in_range(number_of(answer, "full_in_ms") / 3600000, 70, 73);
}

static void the_history_is_saved_and_damage_is_survived(void **state)
{
    struct fixture *f = (struct fixture *)*state;

    write_history(f, 0);
    fixture_start(f, 0);
    assert_int_equal(unlink(file_of(f, 0)), 0);
    f->node->monitoring->capacity.save_due_ms = 0;
    await(f, f->node->monitoring->capacity.save_due_ms != 0 &&
                 f->node->monitoring->capacity.save == NULL);
    fixture_stop(f, 0);
    fixture_start(f, 0);
    assert_true(f->node->monitoring->capacity.trends.hours >= 72);
    fixture_stop(f, 0);
    assert_int_equal(truncate(file_of(f, 0), 30), 0);
    fixture_start(f, 0);
    assert_int_equal(f->node->monitoring->capacity.trends.hours, 0);
}

static void workers_without_spare_capacity_are_a_finding(void **state)
{
    const char *options = "#{resources => #{memory => 3000}}";
    struct fixture *f = (struct fixture *)*state;
    struct remote *one = fixture_worker(f, 0, "w1@127.0.0.1", "[]");
    struct remote *other;

    assert_has(worker_create(f, one, "a", options), "{ok,");
    assert_has(ask(f, one, "quorate", "capacity", "[]"), "no_worker=>1");
    assert_null(finding_of(f->node, "no_spare_capacity"));
    other = fixture_worker(f, 1, "w2@127.0.0.1", "[]");
    assert_has(ask(f, one, "quorate", "capacity", "[]"), "fits=>true");
    assert_has(worker_create(f, other, "b", options), "{ok,");
    assert_has(ask(f, one, "quorate", "capacity", "[]"),
               "used=>6000,limit=>8000");
    assert_string_equal(
        finding_of(f->node, "no_spare_capacity"),
        "1 of 1 sandboxes would not fit without worker w1@127.0.0.1");
}

/* --- Error rates ---------------------------------------------------------- */

static void pass_a_minute(struct node *node)
{
    for (int i = 0; i < ERROR_RATES_MARKS; i++) {
        node->monitoring->error_rates.due_ms = 0;
        error_rates_tick(node);
    }
}

static void calls_that_fail_are_counted_for_a_minute(void **state)
{
    struct fixture *f = (struct fixture *)*state;
    struct remote *client = fixture_connect(f, 0, "c@127.0.0.1", 0);

    /* These are the caller's own errors. */
    assert_has(ask(f, client, "quorate", "sandbox", "[\"a\"]"), "not_found");
    assert_has(ask(f, client, "quorate", "sandbox", "[{}]"), "badarg");
    assert_int_equal(f->node->counters.failed_calls, 0);
    for (int i = 0; i < 5; i++) {
        assert_null(finding_of(f->node, "calls_failing"));
        assert_has(
            ask(f, client, "quorate", "create_sandbox", "[\"a\", {m, f, []}]"),
            "no_capacity");
    }
    assert_string_equal(finding_of(f->node, "calls_failing"),
                        "5 of 7 in the last minute");
    f->node->counters.calls += 93;
    assert_non_null(finding_of(f->node, "calls_failing"));
    f->node->counters.calls++;
    assert_null(finding_of(f->node, "calls_failing"));
    f->node->counters.calls--;
    assert_null(finding_of(f->node, "sandbox_calls_failing"));
    f->node->counters.worker_calls += 50;
    f->node->counters.worker_calls_failed += 6;
    assert_string_equal(finding_of(f->node, "sandbox_calls_failing"),
                        "6 of 50 in the last minute");
    pass_a_minute(f->node);
    assert_null(finding_of(f->node, "sandbox_calls_failing"));
    assert_null(finding_of(f->node, "calls_failing"));
}

static void starts_that_fail_are_counted_for_a_minute(void **state)
{
    struct fixture *f = (struct fixture *)*state;

    await(f, f->node->is_ready);
    for (int i = 0; i < 20; i++) {
        monitoring_part.event(
            f->node, &(struct command_event){.type = i < 5 ? EVENT_START_FAILED
                                                           : EVENT_STARTED});
    }
    assert_string_equal(finding_of(f->node, "starts_failing"),
                        "5 of 20 in the last minute");
    pass_a_minute(f->node);
    assert_null(finding_of(f->node, "starts_failing"));
}

/* The checks read only the counts, so these stand in for full tables. */
static void tables_warn_before_they_are_full(void **state)
{
    struct fixture *f = (struct fixture *)*state;
    struct registry *registry = &f->node->machine.registry;
    const struct {
        size_t *count;
        size_t max;
        const char *check;
        const char *detail;
    } tables[] = {
        {&registry->locks.count, LOCKS_HELD_MAX, "locks_filling",
         "locks: 80000 of 100000"},
        {&registry->names.count, REGISTRY_NAMES_MAX, "names_filling",
         "names: 800000 of 1000000"},
    };

    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]); i++) {
        *tables[i].count = tables[i].max / 5 * 4 - 1;
        assert_null(finding_of(f->node, tables[i].check));
        ++*tables[i].count;
        assert_string_equal(finding_of(f->node, tables[i].check),
                            tables[i].detail);
        *tables[i].count = 0;
    }
}

static void connections_warn_before_they_are_refused(void **state)
{
    struct fixture *f = (struct fixture *)*state;

    assert_non_null(fixture_connect(f, 0, "c@127.0.0.1", 0));
    assert_null(finding_of(f->node, "connections_filling"));
    f->node->links->peers->connections_max = 1;
    assert_string_equal(finding_of(f->node, "connections_filling"),
                        "connections: 1 of 1");
}

#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(any_member_tells_that_a_store_is_full_soon, fixture_three),
        TEST(the_history_is_saved_and_damage_is_survived, fixture_idle),
        TEST(workers_without_spare_capacity_are_a_finding, fixture_alone),
        TEST(tables_warn_before_they_are_full, fixture_alone),
        TEST(connections_warn_before_they_are_refused, fixture_alone),
        TEST(calls_that_fail_are_counted_for_a_minute, fixture_alone),
        TEST(starts_that_fail_are_counted_for_a_minute, fixture_alone),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
