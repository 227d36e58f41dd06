/* SPDX-License-Identifier: Apache-2.0
 * Members are wiped, lost, and stopped together. The cluster returns if most of
 * its data does; otherwise the log says who is missing. A lost member stands
 * still, like a host that has lost its power: its links stay up for a while. */
#include "io/log_recent.h"
#include "node/consensus/consensus.h"
#include "node/membership/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

enum { TEXT_SIZE = 128, STOP_TIMEOUT_MS = 600000 };

/* The settings of embedded members with `on_stop leave`. */
static void start(struct fixture *f, size_t member, const char *voters)
{
    char text[TEXT_SIZE];

    fixture_set(f, member, "voters", voters);
    fixture_set(f, member, "on_stop", "leave");
    fixture_set(f, member, "replace_well_ms", "0");
    fixture_set(f, member, "election_timeout_ms", "200");
    f->members[member].settings.stop_timeout_ms = STOP_TIMEOUT_MS;
    if (member > 0) {
        (void)snprintf(text, sizeof(text), "q1@127.0.0.1=127.0.0.1:%u",
                       (unsigned)f->members[0].port);
        fixture_set(f, member, "join", text);
    }
    fixture_start(f, member);
}

/* Returns whether all that run know exactly these voters. */
static bool all_vote(const struct fixture *f)
{
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        const struct node *node = f->members[i].node;
        const struct membership *now = consensus_membership(node);

        if (now->voter_count != FIXTURE_MEMBERS || now->learner_count > 0 ||
            membership_is_joint(now) ||
            !consensus_is_membership_committed(node) ||
            membership_roles(now, node->self->id) != ROLE_VOTER ||
            node->machine.directory.count != FIXTURE_MEMBERS ||
            members_up(&node->members) != FIXTURE_MEMBERS) {
            return false;
        }
    }
    return true;
}

static int start_three(void **state)
{
    int rv = fixture_idle(state);
    struct fixture *f = *state;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        start(f, i, "3");
    }
    await(f, all_vote(f));
    return rv;
}

static void wipe(struct fixture *f, size_t member)
{
    char dir[TEXT_SIZE];

    fixture_stop(f, member);
    (void)snprintf(dir, sizeof(dir), "%s/empty", f->dir);
    fixture_set(f, member, "data_dir", dir);
    fixture_start(f, member);
}

/* Returns whether the first `count` members have exited. */
static bool have_exited(struct fixture *f, size_t count)
{
    bool have_all = true;

    for (size_t i = 0; i < count; i++) {
        if (f->members[i].node != NULL && f->members[i].node->is_stopping) {
            fixture_stop(f, i);
        }
        have_all = have_all && f->members[i].node == NULL;
    }
    return have_all;
}

/* Loses the member after the first `count`, and restarts these at once. Their
 * nodes announce the stop, and need a moment for their applications. */
static void lose_one_and_restart_the_others(struct fixture *f, size_t count)
{
    f->members[count].stands_still = true;
    for (size_t i = 0; i < count; i++) {
        shutdown_announce(f->members[i].node, STOP_TIMEOUT_MS);
    }
    fixture_pass(f, (uint64_t)2 * MEMBERSHIP_SETTLE_MS);
    fixture_stop(f, count);
    for (size_t i = 0; i < count; i++) {
        shutdown_begin(f->members[i].node, false);
        shutdown_begin(f->members[i].node, false); /* don't wait */
    }
    await(f, have_exited(f, count));
    for (size_t i = 0; i < count; i++) {
        fixture_start(f, i);
    }
}

static void a_voter_that_has_just_died_is_not_left_alone(void **state)
{
    struct fixture *f = *state;

    lose_one_and_restart_the_others(f, 2);
    await(f, consensus_can_write(f->node));
    assert_int_equal(consensus_membership(f->node)->voter_count, 3);
}

static void set_replace_after(struct fixture *f, const char *ms)
{
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_set(f, i, "replace_after_ms", ms);
    }
}

static void a_wiped_member_counts_once_it_has_rejoined(void **state)
{
    struct fixture *f = *state;

    set_replace_after(f, "1");
    wipe(f, 1);
    await(f, all_vote(f));
    set_replace_after(f, "5000");
    lose_one_and_restart_the_others(f, 2);
    await(f, consensus_can_write(f->node));
}

/* It has the whole log, since nothing is being written. */
static void a_standby_that_has_just_died_gets_no_vote(void **state)
{
    struct fixture *f = *state;

    start(f, 0, "1");
    start(f, 1, "1");
    await(f, consensus_membership(f->node)->learner_count == 1 &&
                 f->node->machine.version == COMMAND_VERSION_MAX);
    fixture_pass(f, 600);
    lose_one_and_restart_the_others(f, 1);
    await(f, consensus_can_write(f->node));
}

static struct sight *sight_at(const struct node *node, uint64_t id)
{
    struct sight *sight = node->membership->voters.sights;

    while (sight->id != id) {
        assert_true(++sight < node->membership->voters.sights + DIRECTORY_MAX);
    }
    return sight;
}

static void the_uptime_of_a_stopped_voter_is_not_silence(void **state)
{
    struct fixture *f = *state;
    struct node *leader = fixture_leader(f);
    size_t index = leader == f->members[2].node ? 1 : 2;
    struct node *stopping = f->members[index].node;
    uint64_t id = stopping->self->id;
    struct sight *sight;

    set_replace_after(f, "600000");
    fixture_set(f, index, "on_stop", "stay");
    await(f, leader->membership->voters.term != 0);
    sight = sight_at(leader, id);
    await(f, sight->is_heard);
    sight->since_ms -= (uint64_t)2 * 600000;

    shutdown_announce(stopping, STOP_TIMEOUT_MS);
    await(f, !member_stays(members_by_id(&leader->members, id)));
    fixture_stop(f, index);
    while (sight->is_heard) {
        leader->membership->voters.is_due = true;
        fixture_turn(f);
        assert_false(sight->is_lost);
    }
}

static void copy_line(void *arg, const struct log_event *event)
{
    if (strcmp(event->name, "voters_missing") == 0) {
        *(struct log_event *)arg = *event;
    }
}

static void the_log_names_a_wiped_and_a_lost_voter(void **state)
{
    struct fixture *f = *state;
    struct log_event line = {.number = 0};

    fixture_stop(f, 2);
    wipe(f, 1);
    await(f,
          !consensus_has_quorum(f->node) && members_up(&f->node->members) == 1);
    log_recent_start("missing why");
    missing_voters_tick(f->node);
    f->node->now_ms += STOP_TIMEOUT_MS;
    missing_voters_tick(f->node);
    (void)log_recent_each(0, copy_line, &line);
    assert_has(line.fields, "q2@127.0.0.1");
    assert_has(line.fields, "q3@127.0.0.1");
    assert_null(strstr(line.fields, "q1@127.0.0.1"));
    assert_has(line.fields, "quorate recover plan");
}

int main(void)
{
#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_voter_that_has_just_died_is_not_left_alone, start_three),
        TEST(a_wiped_member_counts_once_it_has_rejoined, start_three),
        TEST(a_standby_that_has_just_died_gets_no_vote, fixture_idle),
        TEST(the_uptime_of_a_stopped_voter_is_not_silence, start_three),
        TEST(the_log_names_a_wiped_and_a_lost_voter, start_three),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
