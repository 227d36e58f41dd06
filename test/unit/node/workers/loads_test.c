/* SPDX-License-Identifier: Apache-2.0
 * What workers report of their load, and what the selector gets of it. */
#include "node/scheduling/internal.h"
#include "node/workers/internal.h"
#include "unit/node/fixture.h"

#define A "a@127.0.0.1"
#define B "b@127.0.0.1"

static struct worker_local *note_of(struct fixture *f, const char *name)
{
    struct worker_local *local =
        map_get(&f->node->worker_locals, bytes_of_string(name));

    assert_non_null(local);
    return local;
}

/* Sends a keep-alive, and lets the member pass on what is due. */
static void report(struct fixture *f, struct remote *worker, const char *load)
{
    remote_tell(worker, "quorate", "keepalive",
                "#{incarnation => \"%s\", clock => 1500, load => %s}",
                WORKER_RUN, load);
    (void)ask(f, worker, "quorate", "version", "[]");
    f->node->workers->loads_due_ms = 0;
    loads_tick(f->node);
}

static void let_readings_last(struct fixture *f)
{
    for (int i = 0; i < CPU_HISTORY_READINGS; i++) {
        f->node->scheduling->table.cpu_due_ms = 0;
        worker_table_tick(f->node);
    }
}

static void assert_chosen(struct fixture *f, struct remote *remote,
                          const char *name)
{
    for (int i = 0; i < 10; i++) {
        assert_has(
            ask(f, remote, "node_selector", "select_optimal_node", "[#{}]"),
            name);
    }
}

static void wrong_figures_are_counted_and_cost_no_lease(void **state)
{
    static const char *const wrong[] = {"#{cpu => 101, memory => 1}",
                                        "#{cpu => much, memory => 1}",
                                        "#{memory => 1}", "#{1 => 1}", "[]"};
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, A, "[]");

    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        remote_forget(worker);
        report(f, worker, wrong[i]);
        assert_int_equal(f->node->workers->loads_wrong, i + 1);
        assert_int_equal(note_of(f, A)->load.figures[LOAD_MEMORY], 0);
        await(f, remote_heard(worker, "renewed") != NULL);
    }
    report(f, worker, "#{sandboxes => 3, of_a_later_release => []}");
    assert_int_equal(f->node->workers->loads_wrong, 5);
}

static void jumps_and_small_changes_have_no_effect(void **state)
{
    static const struct {
        const char *load;
        uint16_t cpu;
    } rows[] = {
        {"#{cpu => 90, memory => 5}", 900}, {"#{cpu => 0, memory => 5}", 900},
        {"#{cpu => 91, memory => 5}", 900}, {"#{cpu => 91, memory => 5}", 900},
        {"#{cpu => 10, memory => 5}", 900}, {"#{cpu => 10, memory => 5}", 100},
    };
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, A, "[]");

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        report(f, worker, rows[i].load);
        assert_int_equal(note_of(f, A)->load.figures[LOAD_CPU], rows[i].cpu);
    }
    assert_int_equal(f->node->workers->loads_jumped, 1);
}

static void waiting_counts_like_use(void **state)
{
    static const char *const loads[] = {
        "#{cpu => 5, memory => 5, run_queue => 80}",
        "#{cpu => 5, memory => 5, cpu_pressure => 80}",
        "#{cpu => 5, memory => 5, memory_pressure => 80}"};
    struct fixture *f = *state;
    struct remote *a = fixture_worker(f, 0, A, "[]");
    struct remote *b = fixture_worker(f, 1, B, "[]");

    report(f, b, "#{cpu => 20, memory => 20}");
    for (size_t i = 0; i < sizeof(loads) / sizeof(loads[0]); i++) {
        report(f, a, loads[i]);
        report(f, a, loads[i]);
        let_readings_last(f);
        assert_chosen(f, a, B);
    }
}

static uint16_t counted_cpu(struct fixture *f, const char *name)
{
    const struct worker_table *table = &f->node->scheduling->table;

    assert_ok(worker_table_refresh(f->node));
    return table->figures.rows[note_of(f, name)->row].cpu_load_permille;
}

static void a_cpu_reading_counts_when_it_has_lasted(void **state)
{
    struct fixture *f = *state;
    struct remote *a;

    fixture_keep_leases(f);
    f->node->scheduling->table.cpu_due_ms = UINT64_MAX;
    a = fixture_worker(f, 0, A, "[]");
    report(f, a, "#{cpu => 95, memory => 5}");
    report(f, fixture_worker(f, 1, B, "[]"), "#{cpu => 20, memory => 5}");
    assert_int_equal(counted_cpu(f, A), counted_cpu(f, B));
    let_readings_last(f);
    assert_int_equal(counted_cpu(f, A), 950);
    assert_int_equal(counted_cpu(f, B), 200);
}

static void a_heavy_sandbox_goes_by_the_latest_reading(void **state)
{
    struct fixture *f = *state;
    struct remote *a;

    fixture_keep_leases(f);
    a = fixture_worker(f, 0, A, "[]");
    report(f, a, "#{cpu => 5, memory => 5}");
    report(f, fixture_worker(f, 1, B, "[]"), "#{cpu => 40, memory => 5}");
    let_readings_last(f);
    f->node->scheduling->table.cpu_due_ms = UINT64_MAX;
    report(f, a, "#{cpu => 100, memory => 5}");
    report(f, a, "#{cpu => 100, memory => 5}");
    assert_chosen(f, a, A);
    assert_has(
        ask(f, a, "node_selector", "select_optimal_node", "[#{cpu => 500}]"),
        B);
}

static void an_old_report_makes_a_worker_the_last_choice(void **state)
{
    struct fixture *f = *state;
    struct remote *a = fixture_worker(f, 0, A, "[]");
    struct remote *b = fixture_worker(f, 1, B, "[]");

    await(f, node_is_at_floor(f->node));
    report(f, a, "#{cpu => 5, memory => 5}");
    report(f, b, "#{cpu => 60, memory => 60}");
    assert_chosen(f, a, A);
    note_of(f, A)->load_ms -= (uint64_t)LOAD_SUSPECT_PERIODS * LOAD_PERIOD_MS;
    report(f, a, "#{}");
    assert_int_equal(f->node->workers->loads_old, 1);
    assert_chosen(f, a, B);
    (void)worker_create(f, b, "s", "#{}");
    assert_has(ask(f, a, "node_selector", "explain", "[\"s\"]"), "stale=>true");
    assert_string_equal(ask(f, a, "quorate", "cordon", "['" B "']"), "ok");
    assert_chosen(f, a, A);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(wrong_figures_are_counted_and_cost_no_lease),
        TEST(jumps_and_small_changes_have_no_effect),
        TEST(a_cpu_reading_counts_when_it_has_lasted),
        TEST(a_heavy_sandbox_goes_by_the_latest_reading),
        TEST(waiting_counts_like_use),
        TEST(an_old_report_makes_a_worker_the_last_choice),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
