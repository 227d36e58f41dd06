/* SPDX-License-Identifier: Apache-2.0
 * io/polling: turns after which input comes in time, or doesn't. */
#include "io/polling.h"
#include "lib/test.h"

enum { TURNS = 100000, NEVER = TURNS + 1 };

/* Returns the polls in so many turns. The input after each `late`th one comes
 * too late. */
static uint32_t polls_of(struct polling *polling, uint32_t turns, uint32_t late)
{
    uint32_t polls = 0;

    for (uint32_t i = 1; i <= turns; i++) {
        if (polling_turn(polling)) {
            polling_note(polling, i % late != 0);
            polls++;
        }
    }
    return polls;
}

static void it_goes_on_while_nearly_all_polls_find_input(void **state)
{
    struct polling polling = {0};

    (void)state;
    assert_int_equal(polls_of(&polling, TURNS, NEVER), TURNS);
    assert_int_equal(polls_of(&polling, TURNS, 10), TURNS);
}

static void it_ends_soon_when_input_is_rare(void **state)
{
    struct polling polling = {0};

    (void)state;
    assert_int_equal(polls_of(&polling, TURNS, NEVER), TURNS);
    assert_in_range(polls_of(&polling, POLLING_PAUSE_MAX, 1), 1, 16);
    assert_in_range(polls_of(&polling, TURNS, 1), 1, TURNS / 200);
}

/* As with calls that wait for a disk between their messages. */
static void some_hits_between_misses_are_not_enough(void **state)
{
    (void)state;
    for (uint32_t late = 2; late <= POLLING_MISS_COST; late++) {
        struct polling polling = {0};

        assert_in_range(polls_of(&polling, TURNS, late), 1, TURNS / 30);
    }
}

static void it_begins_again_when_input_is_frequent(void **state)
{
    struct polling polling = {0};

    (void)state;
    assert_true(polls_of(&polling, TURNS, 1) > 0);
    assert_true(polls_of(&polling, TURNS, NEVER) >= TURNS - POLLING_PAUSE_MAX);
    /* The earlier pauses are forgotten. */
    assert_true(
        polls_of(&polling, POLLING_CREDIT_MAX / POLLING_MISS_COST + 1, 1) > 0);
    assert_int_equal(polls_of(&polling, TURNS, NEVER),
                     TURNS - POLLING_PAUSE_MIN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_goes_on_while_nearly_all_polls_find_input),
        cmocka_unit_test(it_ends_soon_when_input_is_rare),
        cmocka_unit_test(some_hits_between_misses_are_not_enough),
        cmocka_unit_test(it_begins_again_when_input_is_frequent),
    };

    return cmocka_run_group_tests_name("polling", tests, NULL, NULL);
}
