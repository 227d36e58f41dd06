/* SPDX-License-Identifier: Apache-2.0
 * What a sandbox demands of its worker: labels, its group, other groups. */
#include "base/err.h"
#include "node/scheduling/internal.h"
#include "node/workers/internal.h"
#include "node/workers/unreachable.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

enum { WORKERS = 3 };

/* Three workers, in the zones x, x and y; the last one has an ssd. */
static void given_workers(struct fixture *f, struct remote *workers[WORKERS])
{
    static const char *const names[] = {"a@127.0.0.1", "b@127.0.0.1",
                                        "c@127.0.0.1"};
    static const char *const labels[] = {"#{zone => x}", "#{\"zone\" => \"x\"}",
                                         "#{zone => y, disk => ssd}"};

    fixture_keep_leases(f);
    await(f, node_is_at_floor(f->node));
    for (size_t i = 0; i < WORKERS; i++) {
        workers[i] = fixture_worker(f, i, names[i], "[]");
        assert_string_equal(ask(f, workers[i], "quorate", "label_worker",
                                "['%s', %s]", names[i], labels[i]),
                            "ok");
    }
}

/* The workers that such a sandbox could get, as letters; or the error. */
static const char *select_all(struct fixture *f, struct remote *remote,
                              const char *placement)
{
    static char chosen[8];
    const char *answer = ask(f, remote, "node_selector", "select",
                             "[#{}, #{placement => %s}]", placement);
    char *next = chosen;

    if (strncmp(answer, "{error", 6) == 0) {
        return answer;
    }
    for (char name = 'a'; name < 'a' + WORKERS; name++) {
        char row[32];
        const char *found;

        (void)snprintf(row, sizeof(row), "node=>%c@127.0.0.1,", name);
        found = strstr(strstr(answer, "candidates=>"), row);
        assert_non_null(found);
        found = strstr(found, "verdict=>");
        assert_non_null(found);
        if (strncmp(found, "verdict=>fits", 13) == 0 ||
            strncmp(found, "verdict=>chosen", 15) == 0) {
            *next++ = name;
        }
    }
    *next = '\0';
    return chosen;
}

static void labels_restrict_the_choice(void **state)
{
    static const struct {
        const char *placement;
        const char *chosen;
    } rows[] = {
        {"#{}", "abc"},
        {"#{required => #{zone => x}}", "ab"},
        {"#{required => #{\"zone\" => \"y\", disk => ssd}}", "c"},
        {"#{forbidden => #{zone => x}}", "c"},
        {"#{forbidden => #{zone => z}}", "abc"},
        {"#{preferred => #{zone => y}}", "abc"},
        {"#{required => #{zone => x}, forbidden => #{disk => ssd}}", "ab"},
        {"#{required => #{zone => z}}", "{error,{no_capacity,#{label=>3}}}"},
        {"#{near => nobody}", "{error,{no_capacity,#{affinity=>3}}}"},
        {"#{near => me, group => me}", "abc"}, /* the first one */
        {"#{apart => nobody}", "abc"},
    };
    struct fixture *f = *state;
    struct remote *workers[WORKERS];

    given_workers(f, workers);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_string_equal(select_all(f, workers[0], rows[i].placement),
                            rows[i].chosen);
    }
    /* What is preferred is chosen each time. */
    for (int i = 0; i < 20; i++) {
        assert_has(ask(f, workers[0], "node_selector", "select",
                       "[#{}, #{placement => #{preferred => #{zone => y}}}]"),
                   "{ok,#{node=>c@127.0.0.1");
    }
    /* Another label of a worker counts at once. */
    (void)ask(f, workers[0], "quorate", "label_worker",
              "['a@127.0.0.1', #{zone => z}]");
    assert_string_equal(
        select_all(f, workers[0], "#{required => #{zone => z}}"), "a");
    assert_string_equal(
        select_all(f, workers[0], "#{required => #{zone => x}}"), "b");
}

static void what_makes_no_sense_is_refused(void **state)
{
    static const struct {
        const char *placement;
        const char *what;
    } rows[] = {
        {"[]", "placement"},
        {"#{wishes => 1}", "{unknown_option,wishes}"},
        {"#{\"group\" => a}", "{unknown_option,\"group\"}"},
        {"#{required => zone}", "{placement,required}"},
        {"#{required => #{zone => 1}}", "{placement,required}"},
        {"#{required => #{zone => x, \"zone\" => y}}", "{placement,required}"},
        {"#{required => #{zone => x}, forbidden => #{zone => x}}",
         "{placement,forbidden}"},
        {"#{preferred => #{a => a, b => a, c => a, d => a, e => a, f => a, "
         "g => a, h => a, i => a, j => a, k => a, l => a, m => a, n => a, "
         "o => a, p => a, q => a}}",
         "{placement,preferred}"},
        {"#{group => \"\"}", "{placement,group}"},
        {"#{group => g, max_per_worker => 0}", "{placement,max_per_worker}"},
        {"#{group => g, max_per_worker => 1000001}",
         "{placement,max_per_worker}"},
        {"#{max_per_worker => 1}", "{placement,max_per_worker}"},
        {"#{domain => zone}", "{placement,domain}"},
        {"#{group => g, max_skew => 1}", "{placement,max_skew}"},
        {"#{group => g, max_unavailable => 1}", "{placement,max_unavailable}"},
        {"#{near => g, apart => \"g\"}", "{placement,apart}"},
        {"#{group => g, near => g, max_per_worker => 1}", "{placement,near}"},
    };
    struct fixture *f = *state;
    struct remote *workers[WORKERS];
    char answer[128];

    given_workers(f, workers);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        (void)snprintf(answer, sizeof(answer), "{error,{badarg,%s}}",
                       rows[i].what);
        assert_string_equal(ask(f, workers[0], "quorate", "create_sandbox",
                                "[\"s\", {m, f, []}, #{placement => %s}]",
                                rows[i].placement),
                            answer);
    }
}

/* Creates sandboxes at the same time. Returns how many the workers have to
 * start. */
static void create_at_once(struct fixture *f, struct remote *workers[WORKERS],
                           int count, const char *placement,
                           uint32_t started[WORKERS])
{
    uint32_t all = 0;

    for (size_t i = 0; i < WORKERS; i++) {
        remote_forget(workers[i]);
    }
    for (int i = 0; i < count; i++) {
        (void)remote_ask(workers[0], "quorate", "create_sandbox",
                         "[\"%s-%d\", {m, f, []}, #{placement => %s}]",
                         placement, i, placement);
    }
    while (all < (uint32_t)count) {
        fixture_turn(f);
        all = 0;
        for (size_t i = 0; i < WORKERS; i++) {
            started[i] = remote_count(workers[i], "start");
            all += started[i];
        }
    }
}

static void a_group_is_spread(void **state)
{
    struct fixture *f = *state;
    struct remote *workers[WORKERS];
    uint32_t started[WORKERS];

    given_workers(f, workers);
    create_at_once(f, workers, 3, "#{group => one, max_per_worker => 1}",
                   started);
    for (size_t i = 0; i < WORKERS; i++) {
        assert_int_equal(started[i], 1);
    }
    assert_string_equal(
        ask(f, workers[0], "quorate", "create_sandbox",
            "[\"more\", {m, f, []}, "
            "#{placement => #{group => one, max_per_worker => 1}}]"),
        "{error,{no_capacity,#{group_full=>3}}}");
    /* As many in each zone, though one of them has more workers. */
    create_at_once(f, workers, 6, "#{group => even, domain => zone}", started);
    assert_int_equal(started[0] + started[1], 3);
    assert_int_equal(started[2], 3);
    registry_check(&f->node->machine.registry);
    assert_int_equal(f->node->scheduling->table.claimed.count, 0);
}

static void a_zone_has_no_more_than_may_be_lost(void **state)
{
    static const char placement[] =
        "#{group => g, domain => zone, max_unavailable => 2}";
    struct fixture *f = *state;
    struct remote *workers[WORKERS];
    uint32_t started[WORKERS];

    given_workers(f, workers);
    create_at_once(f, workers, 4, placement, started);
    assert_int_equal(started[2], 2);
    assert_string_equal(select_all(f, workers[0], placement),
                        "{error,{no_capacity,#{unavailable=>3}}}");
}

static void custom_resources_are_counted(void **state)
{
    static const char *const wrong[] = {
        "1", "#{gpu => many}", "#{\"gpu\" => 1}", "#{gpu => 1000000001}",
        "#{a => 1, b => 1, c => 1, d => 1, e => 1}"};
    static const char none[] = "{error,{no_capacity,#{no_resource=>3}}}";
    struct fixture *f = *state;
    struct remote *workers[WORKERS];
    uint32_t last = 0;

    given_workers(f, workers);
    (void)ask(f, workers[0], "quorate", "label_worker",
              "['a@127.0.0.1', #{gpu => \"5\"}]");
    (void)ask(f, workers[0], "quorate", "label_worker",
              "['b@127.0.0.1', #{gpu => yes}]");
    /* At once: those that are only proposed count, too. */
    for (int i = 0; i < 3; i++) {
        last = remote_ask(workers[0], "quorate", "create_sandbox",
                          "[\"s%d\", {m, f, []}, #{profile => balanced, "
                          "resources => #{custom => #{gpu => 2}}}]",
                          i);
    }
    assert_string_equal(fixture_await_answer(f, workers[0], last), none);
    await(f, remote_count(workers[0], "start") >= 2);
    registry_check(&f->node->machine.registry);
    assert_string_equal(ask(f, workers[0], "node_selector",
                            "select_optimal_node",
                            "[#{custom => #{gpu => 1, tpu => 0}}]"),
                        "{ok,a@127.0.0.1}");
    assert_string_equal(ask(f, workers[0], "node_selector", "select",
                            "[#{custom => #{gpu => 1, tpu => 1}}, #{}]"),
                        none);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_string_equal(ask(f, workers[0], "node_selector", "select",
                                "[#{custom => %s}, #{}]", wrong[i]),
                            "{error,{badarg,custom}}");
    }
}

/* Returns whether the first worker has so much left of a resource r<number>. */
static bool has_left(struct fixture *f, struct remote *remote, int number,
                     int amount)
{
    return strcmp(ask(f, remote, "node_selector", "select_optimal_node",
                      "[#{custom => #{r%d => %d}}]", number, amount),
                  "{ok,a@127.0.0.1}") == 0;
}

/* There are more of them than the table has columns, and than it keeps. */
static void what_is_left_of_resources_follows_all_changes(void **state)
{
    struct fixture *f = *state;
    struct remote *workers[WORKERS];

    given_workers(f, workers);
    assert_false(has_left(f, workers[0], 1, 1));
    (void)ask(f, workers[0], "quorate", "label_worker",
              "['a@127.0.0.1', #{r1 => \"1\", r2 => \"2\", r3 => \"3\", "
              "r4 => \"4\", r5 => \"5\", r6 => \"6\"}]");
    for (int i = 1; i <= RESOURCES_MAX + 6; i++) {
        assert_int_equal(has_left(f, workers[0], i, i), i <= 6);
        assert_true(has_left(f, workers[0], 1 + i % 6, 1 + i % 6));
        assert_false(has_left(f, workers[0], 1 + i % 6, 2 + i % 6));
    }
    for (int used = 1; used <= 3; used++) {
        (void)remote_ask(workers[0], "quorate", "create_sandbox",
                         "[\"s%d\", {m, f, []}, #{resources => #{custom => "
                         "#{r6 => 1, r5 => 1, r4 => 1, r3 => 1}}}]",
                         used);
        await(f, remote_count(workers[0], "start") >= (size_t)used);
        for (int i = 6; i >= 1; i--) {
            int left = i < 3 ? i : i - used;

            assert_true(left == 0 || has_left(f, workers[0], i, left));
            assert_false(has_left(f, workers[0], i, left + 1));
        }
    }
    assert_has(ask(f, workers[0], "quorate", "change_sandbox",
                   "[\"s1\", #{resources => #{custom => #{r1 => 1}}}]"),
               "ok");
    assert_true(has_left(f, workers[0], 3, 1));
    assert_false(has_left(f, workers[0], 1, 1));
}

static void groups_attract_and_repel(void **state)
{
    struct fixture *f = *state;
    struct remote *workers[WORKERS];
    uint32_t started[WORKERS];

    given_workers(f, workers);
    create_at_once(f, workers, 1, "#{group => cache, required => #{zone => y}}",
                   started);
    assert_int_equal(started[2], 1);
    assert_string_equal(select_all(f, workers[0], "#{near => cache}"), "c");
    assert_string_equal(select_all(f, workers[0], "#{apart => cache}"), "ab");
    assert_string_equal(
        select_all(f, workers[0], "#{near => cache, required => #{zone => x}}"),
        "{error,{no_capacity,#{label=>1,affinity=>2}}}");
}

/* Those that nobody needs to look at cost nothing: the rows follow. */
static void the_table_follows_the_registry(void **state)
{
    struct fixture *f = *state;
    struct remote *workers[WORKERS];
    const struct worker_table *table = &f->node->scheduling->table;
    uint32_t started[WORKERS];

    given_workers(f, workers);
    create_at_once(f, workers, 9, "#{}", started);
    fixture_pass(f, 20);
    assert_ok(worker_table_refresh(f->node));
    assert_int_equal(table->figures.count, WORKERS);
    for (size_t i = 0; i < WORKERS; i++) {
        struct placement_candidate now;

        selector_describe(f->node, table->workers[i], &now);
        assert_int_equal(table->figures.rows[i].sandboxes, now.sandboxes);
        assert_int_equal(now.sandboxes, table->workers[i]->sandbox_count);
    }
    worker_table_reset(f->node);
    assert_int_equal(table->figures.count, 0);
    assert_string_equal(
        select_all(f, workers[0], "#{required => #{zone => x}}"), "ab");
}

/* Has the worker that is to start the sandbox refuse it. Returns its place. */
static size_t refuse(struct fixture *f, struct remote *workers[WORKERS],
                     const char *id)
{
    size_t asked = WORKERS;

    while (asked == WORKERS) {
        fixture_turn(f);
        for (size_t i = 0; i < WORKERS; i++) {
            asked = remote_count(workers[i], "start") > 0 ? i : asked;
        }
    }
    remote_tell(workers[asked], "quorate", "handed_over",
                "{\"%s\", %llu, {refused, memory}}", id,
                (unsigned long long)number_of(
                    remote_heard(workers[asked], "start"), "epoch"));
    remote_forget(workers[asked]);
    return asked;
}

static void who_refuses_is_passed_over_for_a_moment(void **state)
{
    struct fixture *f = *state;
    struct remote *workers[WORKERS];
    const struct sandbox *sandbox;
    uint32_t refused = 0;

    given_workers(f, workers);
    (void)remote_ask(workers[0], "quorate", "create_sandbox",
                     "[\"s\", {m, f, []}, "
                     "#{placement => #{preferred => #{zone => y}}}]");
    assert_int_equal(refuse(f, workers, "s"), 2);
    refused |= 1U << refuse(f, workers, "s");
    assert_has(ask(f, workers[0], "node_selector", "select", "[#{}, #{}]"),
               "node=>c@127.0.0.1,score=>?,verdict=>refused");
    refused |= 1U << refuse(f, workers, "s");
    assert_int_equal(refused, 3); /* each of the others */
    await(f, f->node->scheduling->refusals == WORKERS);
    assert_string_equal(
        ask(f, workers[0], "node_selector", "select", "[#{}, #{}]"),
        "{error,{no_capacity,#{refused=>3}}}");
    /* A second later they are asked again, and it has not failed. */
    (void)refuse(f, workers, "s");
    sandbox = registry_sandbox(&f->node->machine.registry, bytes_of("s", 1));
    assert_int_equal(sandbox->failures, 0);
    assert_int_equal(sandbox->status == SANDBOX_FAILED, false);
}

static void what_finds_no_worker_is_counted(void **state)
{
    struct fixture *f = *state;
    struct remote *workers[WORKERS];

    given_workers(f, workers);
    assert_has(
        ask(f, workers[0], "quorate", "create_sandbox",
            "[\"s\", {m, f, []}, #{resources => #{custom => #{tpu => 1}}}]"),
        "no_capacity");
    assert_int_equal(f->node->scheduling->no_capacity, 1);
    assert_int_equal(f->node->counters.bad_calls, 0);
    assert_has(ask(f, workers[0], "quorate", "create_sandbox",
                   "[\"s\", {m, f, []}, #{resources => #{cpu => much}}]"),
               "badarg");
    assert_has(ask(f, workers[0], "node_selector", "select",
                   "[#{}, #{placement => #{near => a, apart => a}}]"),
               "badarg");
    assert_int_equal(f->node->counters.bad_calls, 2);
    assert_int_equal(f->node->scheduling->no_capacity, 1);
}

#define SERVER "#{start => {quorate_server, start_link, [#{scope => \"\"}]}}"

static struct sandbox *find(const struct fixture *f, const char *id)
{
    return registry_sandbox(&f->node->machine.registry, bytes_of_string(id));
}

/* Creates a server, and gives the letter of its worker. */
static char place_server(struct fixture *f, struct remote *caller, int key,
                         const char *options)
{
    char id[32];

    (void)snprintf(id, sizeof(id), "m/%d", key);
    (void)remote_ask(caller, "quorate", "ensure_sandbox",
                     "[\"%s\", " SERVER ", %s]", id, options);
    await(f, find(f, id) != NULL);
    return (char)find(f, id)->worker->name.data[0];
}

static void a_server_starts_beside_its_caller(void **state)
{
    struct fixture *f = *state;
    struct remote *workers[WORKERS];
    int key = 0;

    given_workers(f, workers);
    while (key < 10) {
        assert_int_equal(place_server(f, workers[0], key++, "#{}"), 'a');
    }
    for (int i = 0; i < 5; i++) {
        assert_int_equal(place_server(f, workers[1], key++, "#{}"), 'b');
    }
    for (int i = 0; i < 3; i++) {
        assert_int_not_equal(
            place_server(f, workers[2], key++,
                         "#{placement => #{preferred => #{zone => x}}}"),
            'c');
    }
    while (key < 30) { /* until the third one is no near tie for `pack` */
        (void)place_server(f, workers[2], key++,
                           "#{placement => #{required => #{zone => x}}}");
    }
    assert_int_not_equal(
        place_server(f, workers[2], key++, "#{profile => pack}"), 'c');
    assert_int_not_equal(place_server(f, workers[0], key++, "#{}"), 'a');
    assert_string_equal(
        ask(f, workers[2], "quorate", "cordon", "['c@127.0.0.1']"), "ok");
    assert_int_not_equal(place_server(f, workers[2], key++, "#{}"), 'c');
}

static void a_server_wakes_beside_its_caller(void **state)
{
    struct fixture *f = *state;
    struct remote *workers[WORKERS];
    size_t owner = 0;

    given_workers(f, workers);
    await(f, node_is_at_floor(f->node));
    assert_int_equal(place_server(f, workers[owner], 1, "#{checkpoint => #{}}"),
                     'a');
    for (int i = 0; i < 10; i++) {
        unsigned long long epoch = find(f, "m/1")->epoch;

        remote_tell(workers[owner], "quorate", "started", "{\"m/1\", %llu, @}",
                    epoch);
        remote_tell(workers[owner], "quorate", "asleep",
                    "[{\"m/1\", %llu, {shutdown, {asleep, infinity}}}]", epoch);
        await(f, find(f, "m/1")->status == SANDBOX_SLEEPING);
        owner = (owner + 1) % WORKERS;
        (void)remote_ask(workers[owner], "quorate", "wake", "[\"m/1\"]");
        await(f, find(f, "m/1")->worker != NULL);
        assert_int_equal(find(f, "m/1")->worker->name.data[0], 'a' + owner);
    }
}

/* Sends a keep-alive with these pairs, and lets the member judge. */
static void report(struct fixture *f, struct remote *worker, const char *pairs)
{
    remote_tell(worker, "quorate", "keepalive",
                "#{incarnation => \"%s\", clock => 1500, load => #{cpu => 0, "
                "memory => 0}%s}",
                WORKER_RUN, pairs);
    (void)ask(f, worker, "quorate", "version", "[]");
    f->node->workers->unreachable_due_ms = f->node->now_ms;
    unreachable_tick(f->node);
}

static void an_unreachable_worker_is_a_last_resort(void **state)
{
    static const char prefers_c[] =
        "#{placement => #{preferred => #{zone => y}}}";
    struct fixture *f = *state;
    struct remote *workers[WORKERS];

    given_workers(f, workers);
    report(f, workers[2], ", unreachable => ['a@127.0.0.1', 'b@127.0.0.1']");
    report(f, workers[0], ", unreachable => ['c@127.0.0.1']");
    /* Invalid reports change nothing. */
    report(f, workers[0], ", unreachable => ['c@127.0.0.1', 'c@127.0.0.1']");
    report(f, workers[1], ", unreachable => ['c@127.0.0.1', 1]");
    assert_int_equal(place_server(f, workers[0], 1, prefers_c), 'c');

    report(f, workers[1], ", unreachable => ['c@127.0.0.1']");
    assert_int_not_equal(place_server(f, workers[0], 2, prefers_c), 'c');
    assert_int_equal(place_server(f, workers[2], 3, "#{}"), 'c');
    assert_int_equal(
        place_server(f, workers[0], 4,
                     "#{placement => #{required => #{zone => y}}}"),
        'c');

    report(f, workers[1], "");
    assert_int_equal(place_server(f, workers[0], 5, prefers_c), 'c');
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(labels_restrict_the_choice),
        TEST(what_makes_no_sense_is_refused),
        TEST(a_group_is_spread),
        TEST(a_zone_has_no_more_than_may_be_lost),
        TEST(custom_resources_are_counted),
        TEST(what_is_left_of_resources_follows_all_changes),
        TEST(groups_attract_and_repel),
        TEST(the_table_follows_the_registry),
        TEST(who_refuses_is_passed_over_for_a_moment),
        TEST(what_finds_no_worker_is_counted),
        TEST(a_server_starts_beside_its_caller),
        TEST(a_server_wakes_beside_its_caller),
        TEST(an_unreachable_worker_is_a_last_resort),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
