/* SPDX-License-Identifier: Apache-2.0
 * alerts/table, in rounds of one second. */
#include "alerts/table.h"
#include "lib/test.h"

#include <stdio.h>
#include <stdlib.h>

enum { DELAY_S = 300, RESOLVE_S = 60, REPEAT_S = 3600, OTHER = 7 };

static int set_up(void **state)
{
    *state = calloc(1, sizeof(struct alert_table));
    return *state == NULL;
}

static int tear_down(void **state)
{
    free(*state);
    return 0;
}

static void begin(struct alert_table *table)
{
    alert_table_begin(
        table, &(struct alert_round){.cluster = 5,
                                     .wall_ms = table->round.wall_ms + 1000,
                                     .elapsed_ms = 1000,
                                     .resolve_ms = RESOLVE_S * 1000,
                                     .repeat_ms = REPEAT_S * 1000});
}

static void see(struct alert_table *table, const char *about, uint64_t origin,
                uint64_t delay_s)
{
    const struct health_finding finding = {.name =
                                               bytes_of_string("member_down"),
                                           .about = bytes_of_string(about)};

    alert_table_see(table, &finding, origin, delay_s * 1000);
}

/* `about` NULL: without a finding. */
static void pass(struct alert_table *table, const char *about, int seconds)
{
    while (seconds-- > 0) {
        begin(table);
        if (about != NULL) {
            see(table, about, 0, DELAY_S);
        }
        alert_table_end(table);
    }
}

/* Returns the status of the first alert that is due, or "". */
static const char *take(struct alert_table *table, uint32_t receiver,
                        bool is_sender)
{
    const struct alert *alert;

    return alert_table_take(table, receiver, is_sender, &alert, 1) == 0
               ? ""
               : alert_status_name(alert->status);
}

static const char *deliver(struct alert_table *table, bool is_sender)
{
    const char *status = take(table, 0, is_sender);

    alert_table_settle(table, 0, true);
    return status;
}

static void an_alert_fires_repeats_and_is_resolved(void **state)
{
    struct alert_table *table = (struct alert_table *)*state;

    pass(table, "a", DELAY_S);
    assert_string_equal(deliver(table, true), "");
    pass(table, "a", 1);
    assert_true(table->has_updates);
    assert_string_equal(deliver(table, false), "");
    assert_string_equal(deliver(table, true), "firing");
    pass(table, "a", REPEAT_S - 1);
    assert_string_equal(deliver(table, true), "");
    pass(table, "a", 1);
    assert_string_equal(deliver(table, true), "firing");
    pass(table, NULL, RESOLVE_S - 1);
    assert_string_equal(deliver(table, true), "");
    pass(table, NULL, 1);
    /* Also if another member has become the sender. */
    assert_string_equal(deliver(table, false), "resolved");
    pass(table, NULL, 1);
    assert_int_equal(table->count, 0);
}

/* Each of five members is away for four minutes. */
static void restarts_do_not_add_up(void **state)
{
    struct alert_table *table = (struct alert_table *)*state;
    static const char *const members[] = {"a", "b", "c", "d", "e"};

    for (size_t i = 0; i < 5; i++) {
        pass(table, members[i], 240);
        assert_string_equal(deliver(table, true), "");
    }
    for (size_t i = 0; i < 5; i++) {
        pass(table, "", 240);
        assert_string_equal(deliver(table, true), "");
        alert_table_postpone(table, "member_down");
    }
    pass(table, NULL, RESOLVE_S);
    assert_int_equal(table->count, 0);
}

static void a_flapping_finding_is_one_alert(void **state)
{
    struct alert_table *table = (struct alert_table *)*state;
    int messages = 0;

    for (int i = 0; i < 50; i++) {
        pass(table, "a", 25);
        pass(table, NULL, 5);
        messages += deliver(table, true)[0] != '\0';
    }
    assert_int_equal(messages, 1);
}

static void a_receiver_that_was_down_learns_what_happened(void **state)
{
    struct alert_table *table = (struct alert_table *)*state;

    pass(table, "a", DELAY_S + 1);
    assert_string_equal(take(table, 0, true), "firing");
    alert_table_settle(table, 0, false);
    assert_string_equal(take(table, 0, true), "firing");
    /* The late success is that of the former status. */
    pass(table, NULL, RESOLVE_S);
    alert_table_settle(table, 0, true);
    pass(table, "a", DELAY_S + 1);
    assert_string_equal(deliver(table, true), "resolved");
    assert_string_equal(deliver(table, true), "firing");
    assert_string_equal(deliver(table, true), "");
    assert_string_equal(take(table, 1, true), "firing");
    alert_table_forget(table, 0);
    assert_string_equal(deliver(table, true), "firing");
}

static void alerts_of_an_unreachable_member_stay_as_they_are(void **state)
{
    struct alert_table *table = (struct alert_table *)*state;

    begin(table);
    see(table, "firing", OTHER, 0);
    see(table, "pending", OTHER, DELAY_S);
    see(table, "pending", OTHER, DELAY_S);
    alert_table_end(table);
    for (int i = 0; i < 2 * DELAY_S; i++) {
        begin(table);
        alert_table_hold(table, OTHER);
        alert_table_end(table);
    }
    assert_int_equal(table->count, 2);
    assert_int_equal(table->list[0].status, ALERT_FIRING);
    assert_int_equal(table->list[1].status, ALERT_PENDING);
    assert_int_equal(table->list[1].finding_count, 2);
    pass(table, NULL, RESOLVE_S);
    assert_int_equal(table->count, 0);
}

static void a_dead_receiver_does_not_keep_new_alerts_out(void **state)
{
    struct alert_table *table = (struct alert_table *)*state;
    const struct alert *all[ALERTS_MAX];
    char about[16];

    begin(table);
    for (int i = 0; i < ALERTS_MAX + 3; i++) {
        (void)snprintf(about, sizeof(about), "n%d", i);
        see(table, about, 0, 0);
    }
    alert_table_end(table);
    assert_int_equal(table->dropped, 3);
    assert_int_equal(alert_table_take(table, 0, true, all, ALERTS_MAX),
                     ALERTS_MAX);
    alert_table_settle(table, 0, false);
    pass(table, NULL, RESOLVE_S);
    pass(table, "new", 1);
    assert_int_equal(table->count, ALERTS_MAX);
    assert_string_equal(table->list[0].about, "n1");
    assert_string_equal(table->list[ALERTS_MAX - 1].about, "new");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_alert_fires_repeats_and_is_resolved),
        TEST(restarts_do_not_add_up),
        TEST(a_flapping_finding_is_one_alert),
        TEST(a_receiver_that_was_down_learns_what_happened),
        TEST(alerts_of_an_unreachable_member_stay_as_they_are),
        TEST(a_dead_receiver_does_not_keep_new_alerts_out),
    };

    return cmocka_run_group_tests_name("alert_table", tests, NULL, NULL);
}
