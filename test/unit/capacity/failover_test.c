/* SPDX-License-Identifier: Apache-2.0
 * capacity/failover. SANDBOXES=1000000 runs the last test at the limit. */
#include "base/mem.h"
#include "capacity/failover.h"
#include "lib/test.h"
#include "registry/tables.h"
#include "unit/node/terms.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static struct registry registry;
static struct failover_report report;
static size_t step_count;
static clock_t longest_step;

static int set_up(void **state)
{
    (void)state;
    registry_init(&registry, 1);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    registry_close(&registry);
    return 0;
}

static struct worker *add_worker(const char *name, uint32_t memory,
                                 const char *labels)
{
    struct worker *worker = NULL;
    struct buf term;

    buf_init(&term, 1024);
    terms_put(&term, labels, bytes_of(NULL, 0));
    assert_ok(registry_add_worker(&registry, bytes_of_string(name), &worker));
    assert_ok(registry_put_labels(worker, buf_bytes(&term)));
    buf_close(&term);
    worker->lease = 1;
    worker->capacity.memory = memory;
    return worker;
}

/* `owner` NULL: it is unplaced. */
static void add_sandbox(struct worker *owner, uint32_t memory,
                        const char *options)
{
    static const uint64_t replica = 1;
    size_t number = registry.sandboxes.count + 1;
    struct sandbox values = {.id = bytes_of(&number, sizeof(number)),
                             .spec = bytes_of_string("j"),
                             .created_epoch = number,
                             .epoch = number,
                             .need.memory = memory,
                             .replicas = &replica,
                             .replica_count = 1};
    struct sandbox *sandbox;
    struct buf term;

    buf_init(&term, 1024);
    terms_put(&term, options, bytes_of(NULL, 0));
    values.options = buf_bytes(&term);
    assert_ok(owner == NULL
                  ? registry_add_unplaced(&registry, &values, &sandbox)
                  : registry_add_sandbox(&registry, &values, owner, &sandbox));
    buf_close(&term);
}

/* Returns "NAME SANDBOXES NO_CAPACITY NO_WORKER UNCHECKED;" of each loss. */
static const char *analyze(void)
{
    static char text[1024];
    struct failover *failover = NULL;
    bool is_done = false;
    size_t size = 0;

    assert_ok(failover_new(&registry, bytes_of_string("zone"), 1, &failover));
    for (step_count = 0; !is_done; step_count++) {
        clock_t before = clock();

        is_done = failover_step(failover, &report);
        if (clock() - before > longest_step) {
            longest_step = clock() - before;
        }
    }
    failover_free(failover);
    text[0] = '\0';
    for (size_t i = 0; i < report.count; i++) {
        const struct failover_outcome *one = &report.outcomes[i];

        size += (size_t)snprintf(
            text + size, sizeof(text) - size, "%s %u %u %u %u;", one->name,
            one->sandboxes, one->no_capacity, one->no_worker, one->unchecked);
    }
    return text;
}

static void sums_that_fit_are_not_enough(void **state)
{
    struct worker *a;
    struct worker *b;
    struct worker *c;

    (void)state;
    assert_string_equal(analyze(), "");
    a = add_worker("a", 120, "#{}");
    add_sandbox(a, 60, "#{}");
    assert_string_equal(analyze(), "a 1 0 1 0;");
    b = add_worker("b", 100, "#{}");
    c = add_worker("c", 100, "#{}");
    add_sandbox(b, 50, "#{}");
    assert_string_equal(analyze(), "a 1 0 0 0;");
    assert_int_equal(step_count, 1);
    add_sandbox(c, 50, "#{}");
    assert_string_equal(analyze(), "a 1 1 0 0;");
    c->capacity.memory = 0; /* unlimited, and so the largest */
    assert_string_equal(analyze(), "c 1 0 0 0;");
    c->sandboxes_max = 1;
    assert_string_equal(analyze(), "a 1 1 0 0;");
}

static void zones_cordons_and_waiting_sandboxes(void **state)
{
    struct worker *a1 = add_worker("a1", 100, "#{\"zone\" => \"a\"}");
    struct worker *a2 = add_worker("a2", 100, "#{\"zone\" => \"a\"}");
    struct worker *b1 = add_worker("b1", 100, "#{\"zone\" => \"b\"}");

    (void)state;
    add_worker("gone", 1000, "#{\"zone\" => \"c\"}")->lease = 0;
    for (int i = 0; i < 4; i++) {
        add_sandbox(a1, 10, "#{}");
        add_sandbox(a2, 10, "#{}");
        add_sandbox(b1, 10, "#{}");
    }
    assert_string_equal(analyze(), "a1 4 0 0 0;a 8 2 0 0;b 4 0 0 0;");
    a2->standing = WORKER_CORDONED;
    add_sandbox(NULL, 30, "#{}");
    assert_string_equal(analyze(), "a1 5 1 0 0;a 9 5 0 0;b 5 1 0 0;");
}

static void labels_and_custom_resources_count(void **state)
{
    const char *gpu = "#{resources => #{custom => #{gpu => 1}}}";
    struct worker *big = add_worker("big", 1000, "#{\"disk\" => \"hdd\"}");
    struct worker *g1 =
        add_worker("g1", 100, "#{\"gpu\" => \"2\", \"disk\" => \"ssd\"}");
    struct worker *g2 =
        add_worker("g2", 90, "#{\"gpu\" => \"2\", \"disk\" => \"hdd\"}");

    (void)state;
    add_sandbox(big, 1, "#{placement => #{group => g, max_per_worker => 1}}");
    assert_string_equal(analyze(), "big 1 0 0 1;");
    add_sandbox(g1, 1, "#{placement => #{required => #{disk => ssd}}}");
    add_sandbox(g1, 1, "#{placement => #{forbidden => #{disk => hdd}}}");
    add_sandbox(g1, 1, "#{placement => #{preferred => #{disk => ssd}}}");
    assert_string_equal(analyze(), "g1 3 0 2 0;");
    assert_int_equal(report.sole_worker_count, 1);
    assert_string_equal(report.sole_workers[0].name, "g1");
    assert_int_equal(report.sole_workers[0].sandboxes, 2);
    assert_string_equal(report.sole_workers[0].labels, "disk=ssd");
    add_sandbox(g1, 1, gpu);
    add_sandbox(g1, 1, gpu);
    add_sandbox(g2, 1, gpu);
    assert_string_equal(analyze(), "g1 5 1 2 0;");
}

static void too_many_classes_are_compared_by_sums(void **state)
{
    enum { COUNT = FAILOVER_CLASSES_MAX + 100, SUM = COUNT * (COUNT + 1) / 2 };
    struct worker *a = add_worker("a", 2 * SUM, "#{}");
    struct worker *b = add_worker("b", SUM, "#{}");

    (void)state;
    for (uint32_t memory = 1; memory <= COUNT; memory++) {
        add_sandbox(a, memory, "#{}");
    }
    assert_string_equal(analyze(), "a 4196 0 0 100;");
    b->capacity.memory--;
    assert_string_equal(analyze(), "a 4196 1 0 100;");
}

static void a_lack_of_memory_is_no_wrong_answer(void **state)
{
    struct failover *failover = NULL;
    uint64_t count = 0;

    (void)state;
    add_sandbox(add_worker("a", 100, "#{}"), 60, "#{}");
    add_sandbox(add_worker("b", 90, "#{}"), 40, "#{}");
    for (; count < 10; count++) {
        mem_fail_after(count);
        if (failover_new(&registry, bytes_of_string("zone"), 1, &failover) ==
            0) {
            assert_true(failover_step(failover, &report));
            assert_int_equal(report.outcomes[0].no_capacity, 1);
            failover_free(failover);
        }
    }
    mem_fail_after(UINT64_MAX);
    assert_non_null(failover);
}

static void many_sandboxes_take_many_steps(void **state)
{
    const char *wanted = getenv("SANDBOXES");
    size_t count = wanted == NULL ? 20000 : strtoul(wanted, NULL, 10);
    struct worker *workers[REGISTRY_WORKERS_MAX];

    (void)state;
    for (size_t i = 0; i < REGISTRY_WORKERS_MAX; i++) {
        char name[32];

        (void)snprintf(name, sizeof(name), "w%zu", i);
        workers[i] = add_worker(name, 100000,
                                i % 2 == 0 ? "#{\"zone\" => \"a\"}"
                                           : "#{\"zone\" => \"b\"}");
    }
    for (size_t i = 0; i < count; i++) {
        add_sandbox(workers[i % REGISTRY_WORKERS_MAX], (uint32_t)(i % 100),
                    "#{placement => #{forbidden => #{zone => c}}}");
    }
    longest_step = 0;
    (void)analyze();
    (void)printf("%zu sandboxes: %zu steps, the longest %ld us of CPU\n", count,
                 step_count, (long)longest_step);
    assert_true(step_count >= count / 4096);
    assert_int_equal(report.count, 3);
    assert_int_equal(report.outcomes[1].sandboxes, count / 2);
    assert_int_equal(report.outcomes[1].no_capacity, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(sums_that_fit_are_not_enough),
        TEST(zones_cordons_and_waiting_sandboxes),
        TEST(labels_and_custom_resources_count),
        TEST(too_many_classes_are_compared_by_sums),
        TEST(a_lack_of_memory_is_no_wrong_answer),
        TEST(many_sandboxes_take_many_steps),
    };

    return cmocka_run_group_tests_name("failover", tests, NULL, NULL);
}
