/* SPDX-License-Identifier: Apache-2.0
 * How many sandboxes of lost workers may be started at once. */
#include "base/mem.h"
#include "node/scheduling/internal.h"
#include "unit/node/fixture.h"

#include <stdlib.h>
#include <string.h>

enum {
    MANY = 2000,
    ALONE = 128,
    BESIDE = 8,
    IN_ALL = 1024,
    CLOSELY_MS = 50,
    PACED = 14,
    PERIOD_MS = 15
};

/* A leader with one worker, and sandboxes that only the limit knows. */
struct stage {
    struct fixture *f;
    struct node *node;
    struct sandbox sandboxes[MANY];
};

static int set_up(void **state)
{
    struct stage *s = (struct stage *)calloc(1, sizeof(*s));
    void *f;

    (void)fixture_alone(&f);
    s->f = f;
    s->node = s->f->node;
    (void)fixture_worker(s->f, 0, "w@127.0.0.1", "[]");
    *state = s;
    return 0;
}

static int tear_down(void **state)
{
    struct stage *s = *state;
    void *f = s->f;

    restart_limit_leave_all(s->node);
    for (size_t i = 0; i < MANY; i++) {
        mem_free(s->sandboxes[i].user_data);
    }
    free(s);
    return fixture_close(&f);
}

static void tell(struct stage *s, size_t sandbox, enum command_event_type type)
{
    const struct command_event event = {.type = type,
                                        .sandbox = &s->sandboxes[sandbox]};

    restart_limit_event(s->node, &event);
}

/* `count` claims: of new sandboxes, or of some that ran before. */
static void claim(struct stage *s, size_t count, bool is_new)
{
    for (size_t i = 0; i < count; i++) {
        s->sandboxes[i].created_epoch = 1;
        s->sandboxes[i].epoch = is_new ? 1 : 2;
        tell(s, i, EVENT_CLAIMED);
    }
}

static void many_start_while_nothing_is_created(void **state)
{
    struct stage *s = *state;

    assert_int_equal(restart_limit_budget(s->node), ALONE);
    claim(s, 30, false);
    assert_int_equal(restart_limit_budget(s->node), ALONE - 30);
    claim(s, ALONE, false);
    assert_int_equal(restart_limit_budget(s->node), 0);
}

static void the_next_batch_begins_when_most_have_started(void **state)
{
    struct stage *s = *state;

    claim(s, ALONE, false);
    for (size_t i = 0; i < ALONE * 3 / 4 - 1; i++) {
        tell(s, i, i % 2 == 0 ? EVENT_STARTED : EVENT_START_FAILED);
    }
    assert_int_equal(restart_limit_budget(s->node), 0);
    tell(s, ALONE - 1, EVENT_STARTED);
    assert_int_equal(restart_limit_budget(s->node), ALONE * 3 / 4);
}

static void a_slow_start_holds_up_nobody(void **state)
{
    struct stage *s = *state;

    claim(s, ALONE, false);
    assert_int_equal(restart_limit_budget(s->node), 0);
    s->node->now_ms += 200;
    assert_int_equal(restart_limit_budget(s->node), ALONE);
}

static void creations_come_first(void **state)
{
    struct stage *s = *state;

    claim(s, 1, true);
    s->node->now_ms += CLOSELY_MS;
    assert_int_equal(restart_limit_budget(s->node), BESIDE);
    claim(s, 80, true);
    s->node->now_ms += CLOSELY_MS;
    assert_int_equal(restart_limit_budget(s->node), 50); /* 5/8 */
    for (size_t i = 0; i < 80; i++) {
        tell(s, i, EVENT_STARTED);
    }
    assert_int_equal(restart_limit_budget(s->node), BESIDE);
    s->node->now_ms += 1000; /* others are expected for so long */
    assert_int_equal(restart_limit_budget(s->node), ALONE);
}

static void create_last(struct stage *s)
{
    s->sandboxes[MANY - 1].created_epoch = 1;
    s->sandboxes[MANY - 1].epoch = 1;
    tell(s, MANY - 1, EVENT_CLAIMED);
}

static void beside_many_creations_batches_keep_a_pace(void **state)
{
    struct stage *s = *state;
    uint32_t sum = 0;

    /* The loop comes round every 4 ms, so most batches are late. */
    for (int ms = 0; ms < 20 * PERIOD_MS; ms += 4) {
        create_last(s);
        sum += restart_limit_budget(s->node);
        s->node->now_ms += 4;
    }
    assert_int_equal(sum, 20 * PACED);
    /* What was missed is not made up for. */
    s->node->now_ms += (uint64_t)10 * PERIOD_MS;
    create_last(s);
    assert_int_equal(restart_limit_budget(s->node), PACED);
    assert_int_equal(restart_limit_budget(s->node), 0);
    assert_int_equal(restart_limit_deadline_ms(s->node), UINT64_MAX);
    s->node->machine.registry.unplaced_count++;
    assert_int_equal(restart_limit_deadline_ms(s->node),
                     s->node->now_ms + PERIOD_MS);
    s->node->machine.registry.unplaced_count--;
}

static void paced_batches_wait_for_workers_that_lag(void **state)
{
    struct stage *s = *state;

    create_last(s);
    claim(s, 3 * PACED + 1, false);
    assert_int_equal(restart_limit_budget(s->node), 0);
    tell(s, 0, EVENT_STARTED);
    assert_int_equal(restart_limit_budget(s->node), PACED);
}

static void batches_grow_while_creations_are_as_fast_as_before(void **state)
{
    struct stage *s = *state;
    uint32_t size = 0;

    for (int i = 0; i < 100; i++) {
        claim(s, 1, true);
        s->node->now_ms += 2;
        tell(s, 0, EVENT_STARTED);
    }
    for (int batch = 0; batch < 100; batch++) {
        uint32_t before = size;

        size = restart_limit_budget(s->node);
        assert_in_range(size, before, ALONE);
        claim(s, size, false);
        for (size_t i = 0; i < 20; i++) { /* new ones */
            s->sandboxes[ALONE + i].created_epoch = 1;
            s->sandboxes[ALONE + i].epoch = 1;
            tell(s, ALONE + i, EVENT_CLAIMED);
        }
        s->node->now_ms += 2;
        for (size_t i = 0; i < 20; i++) {
            tell(s, ALONE + i, EVENT_STARTED);
        }
        for (size_t i = 0; i < size; i++) {
            tell(s, i, EVENT_STARTED);
        }
        s->node->now_ms += PERIOD_MS;
    }
    assert_int_equal(size, ALONE);
}

/* Between two batches nothing is under way, but much was. */
static void what_is_usual_is_not_learned_between_batches(void **state)
{
    struct stage *s = *state;
    const struct restart_window *window = &s->node->scheduling->restarts.window;
    uint64_t usual;

    claim(s, 1, true);
    s->node->now_ms += 2;
    tell(s, 0, EVENT_STARTED);
    usual = window->usual;
    assert_int_not_equal(usual, 0);
    claim(s, 1, false);
    tell(s, 0, EVENT_STARTED);
    claim(s, 1, true);
    s->node->now_ms += 500;
    tell(s, 0, EVENT_STARTED);
    assert_int_equal(window->usual, usual);
    s->node->now_ms += 1000;
    claim(s, 1, true);
    s->node->now_ms += 500;
    tell(s, 0, EVENT_STARTED);
    assert_true(window->usual > usual);
}

static void there_is_a_limit_to_all(void **state)
{
    struct stage *s = *state;

    claim(s, MANY, true);
    assert_int_equal(restart_limit_budget(s->node), IN_ALL);
    s->node->now_ms += 10000;
    assert_int_equal(restart_limit_budget(s->node), ALONE);
}

static void another_state_begins_with_none(void **state)
{
    struct stage *s = *state;

    claim(s, 30, false);
    restart_limit_leave_all(s->node);
    assert_int_equal(restart_limit_budget(s->node), ALONE);
    tell(s, 0, EVENT_STARTED);
    assert_int_equal(restart_limit_budget(s->node), ALONE);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(many_start_while_nothing_is_created),
        TEST(the_next_batch_begins_when_most_have_started),
        TEST(a_slow_start_holds_up_nobody),
        TEST(creations_come_first),
        TEST(beside_many_creations_batches_keep_a_pace),
        TEST(paced_batches_wait_for_workers_that_lag),
        TEST(batches_grow_while_creations_are_as_fast_as_before),
        TEST(what_is_usual_is_not_learned_between_batches),
        TEST(there_is_a_limit_to_all),
        TEST(another_state_begins_with_none),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
