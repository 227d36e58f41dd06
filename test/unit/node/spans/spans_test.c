/* SPDX-License-Identifier: Apache-2.0
 * Which spans a member keeps: sampling, limits, and the reports of workers. */
#include "node/spans/internal.h"
#include "unit/node/fixture.h"

#include <stdlib.h>

#define TRACE "4bf92f3577b34da6a3ce929d0e0e4736"

static struct remote *given_member(struct fixture *f, const char *name,
                                   const char *value)
{
    fixture_set(f, 0, "trace_slow_ms", "3600000");
    fixture_set(f, 0, name, value);
    fixture_start(f, 0);
    (void)fixture_leader(f);
    return fixture_worker(f, 0, "w@127.0.0.1", "[]");
}

static uint64_t sampled(const struct fixture *f)
{
    return spans_ring(f->node, SPANS_SAMPLED)->end;
}

static void one_in_so_many_calls_is_sampled(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = given_member(f, "trace_sample_one_in", "10");
    uint32_t last = 0;

    for (int i = 0; i < 2000; i++) {
        last = remote_ask(caller, "quorate", "version", "[]");
    }
    (void)fixture_await_answer(f, caller, last);
    /* The standard deviation is 8. */
    assert_in_range(sampled(f), 130, 270);
}

static void nothing_is_kept_without_a_buffer(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = given_member(f, "trace_buffer_size", "0");

    assert_has(ask(f, caller, "quorum_manager", "token",
                   "[#{traceparent => \"00-" TRACE "-00f067aa0ba902b7-01\"}]"),
               "{ok,");
    assert_string_equal(
        ask(f, caller, "tracing", "trace_operation", "[\"a\", b, c]"), "ok");
    assert_int_equal(f->node->spans->recorded, 0);
}

static void the_variables_name_a_sampler(void **state)
{
    static const struct {
        const char *sampler;
        const char *argument;
        uint32_t one_in;
    } rows[] = {{"parentbased_traceidratio", "0.01", 100},
                {"always_on", "0.5", 1},
                {"always_off", "0.5", 0},
                {"traceidratio", "nan", 0},
                {"traceidratio", "1e-300", 0}};
    struct fixture *f = *state;

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_int_equal(setenv("OTEL_TRACES_SAMPLER", rows[i].sampler, 1), 0);
        assert_int_equal(setenv("OTEL_TRACES_SAMPLER_ARG", rows[i].argument, 1),
                         0);
        fixture_start(f, 0);
        assert_int_equal(spans_sample_one_in(f->node), rows[i].one_in);
        fixture_stop(f, 0);
    }
    assert_int_equal(unsetenv("OTEL_TRACES_SAMPLER"), 0);
}

static void a_flood_leaves_other_kinds_and_the_next_second_alone(void **state)
{
    struct fixture *f = *state;

    fixture_start(f, 0);
    assert_true(spans_admit(f->node, SPANS_EVENTS, SPANS_PER_SECOND_MAX));
    assert_false(spans_admit(f->node, SPANS_EVENTS, 2));
    assert_int_equal(f->node->spans->dropped, 2);
    assert_true(spans_admit(f->node, SPANS_FAILOVERS, 1));
    f->node->now_ms += 1000;
    assert_true(spans_admit(f->node, SPANS_EVENTS, 1));
}

static void malformed_spans_of_a_worker_are_counted(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = given_member(f, "trace_sample_one_in", "0");
    const char *spans;

    remote_tell(worker, "quorate", "spans",
                "{3, [nonsense, #{}, #{trace_id => \"x\"}, "
                "#{name => \"call\", kind => client, trace_id => \"" TRACE
                "\", "
                "span_id => \"00f067aa0ba902b7\", node => other, "
                "timestamp => 1, duration => 2}]}");
    await(f, sampled(f) == 1);
    assert_int_equal(f->node->spans->dropped, 3 + 3);
    spans = ask(f, worker, "tracing", "get_local_traces", "[\"" TRACE "\"]");
    assert_has(spans, "w@127.0.0.1");
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_idle, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(one_in_so_many_calls_is_sampled),
        TEST(nothing_is_kept_without_a_buffer),
        TEST(the_variables_name_a_sampler),
        TEST(a_flood_leaves_other_kinds_and_the_next_second_alone),
        TEST(malformed_spans_of_a_worker_are_counted),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
