/* SPDX-License-Identifier: Apache-2.0
 * What a member does before it ends, and with which exit code. */
#include "base/err.h"
#include "node/consensus/consensus.h"
#include "node/member.h"
#include "node/membership/membership.h"
#include "node/workers/agents.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    EXIT_IOERR = 74,
    EXIT_TEMPFAIL = 75,
    EXIT_CONFIG = 78,
    SOON_MS = 60,
    PATH_SIZE = 128,
    FAR_TOO_LONG_S = 20
};

static int start_three(void **state)
{
    int rv = fixture_three(state);

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(*state, i);
    }
    return rv;
}

static void who_is_alone_ends_at_once(void **state)
{
    struct fixture *f = *state;

    shutdown_begin(f->node, false);
    assert_false(f->node->is_stopping);
    fixture_turn(f);
    assert_true(f->node->is_stopping);
    assert_int_equal(f->node->exit_code, 0);
}

/* Else its sandboxes would wait until it runs out. */
static void a_lease_that_is_over_is_given_back_first(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");

    remote_tell(worker, "quorate", "detach", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(f, f->node->machine.registry.workers.count == 1 &&
                 agents_find(f->node, worker->inbox.node)->is_proven_dead);
    shutdown_begin(f->node, false);
    await(f, f->node->is_stopping);
    assert_int_equal(
        registry_worker(&f->node->machine.registry, worker->inbox.node)->lease,
        0);
}

static void a_leader_hands_over(void **state)
{
    struct fixture *f = *state;
    struct node *leader = fixture_leader(f);

    await(f, members_up(&leader->members) == FIXTURE_MEMBERS);
    shutdown_begin(leader, false);
    await(f, leader->is_stopping);
    assert_false(consensus_is_leader(leader));
}

static void who_has_no_majority_waits_for_nothing(void **state)
{
    struct fixture *f = *state;

    fixture_start(f, 0);
    fixture_pass(f, SOON_MS);
    shutdown_begin(f->node, false);
    fixture_turn(f);
    assert_true(f->node->is_stopping);
}

static void to_be_told_twice_is_enough(void **state)
{
    struct fixture *f = *state;
    struct node *leader = fixture_leader(f);

    shutdown_begin(leader, false);
    assert_false(leader->is_stopping);
    shutdown_begin(leader, false);
    assert_true(leader->is_stopping);
}

/* Whatever is under way: calls, proposals, changes, states, orders. */
static void a_member_may_end_at_any_time(void **state)
{
    struct fixture *f = *state;

    for (int turns = 0; turns < 12; turns++) {
        struct remote *worker;

        fixture_start(f, 0);
        await(f, f->node->is_ready);
        worker = fixture_worker(f, 0, "w@127.0.0.1", "[{\"stray\", 1, @}]");
        (void)remote_ask(worker, "quorate", "create_sandbox",
                         "[\"s%d\", {m, f, []}]", turns);
        (void)remote_ask(worker, "quorate", "stop_sandbox", "[\"s0\"]");
        (void)remote_ask(worker, "consistency_manager", "register",
                         "[n%d, @, 1]", turns);
        (void)remote_ask(worker, "quorum_manager", "add_member",
                         "['q2@127.0.0.1', #{address => \"127.0.0.1:%u\"}]",
                         (unsigned)f->members[1].port);
        (void)remote_ask(worker, "state_replicator", "recover_state",
                         "[\"s0\"]");
        (void)remote_ask(worker, "quorum_manager", "execute_with_quorum",
                         "[{m, f, []}]");
        (void)remote_ask(worker, "quorate", "subscribe", "[partition, @]");
        for (int i = 0; i < turns; i++) {
            fixture_turn(f);
        }
        fixture_stop(f, 0);
        await(f, worker->peer == NULL);
        assert_null(remote_heard(worker, "lease_lost"));
    }
}

/* --- Leavers -------------------------------------------------------------- */

/* Starts members that choose their voters, and returns once they know each
 * other. The first member is a voter. */
static void start_fleet(struct fixture *f, size_t count)
{
    char join[PATH_SIZE];

    (void)snprintf(join, sizeof(join), "q1@127.0.0.1=127.0.0.1:%u",
                   (unsigned)f->members[0].port);
    for (size_t i = 0; i < count; i++) {
        fixture_set(f, i, "voters", "3");
        fixture_set(f, i, "replace_well_ms", "0");
        if (i > 0) {
            fixture_set(f, i, "join", join);
        }
        fixture_start(f, i);
    }
    await(f, node_is_at_floor(f->node) &&
                 members_up(&f->node->members) == count &&
                 members_expected(&f->node->members) == count &&
                 consensus_membership(f->node)->voter_count ==
                     (count == 3 ? 3 : 1) &&
                 !membership_is_joint(consensus_membership(f->node)) &&
                 consensus_is_membership_committed(f->node));
}

/* Returns whether the member would begin its last steps this much later. */
static bool would_exit(struct node *node, uint64_t ms)
{
    node->now_ms = node->lifecycle->shutdown.since_ms + ms;
    shutdown_turn(node);
    return node->lifecycle->shutdown.due_ms != 0;
}

/* Over a slow link the announcement of another leaver may be on its way, and
 * each of the two would count on the other. */
static void a_leaver_waits_until_its_stop_is_known(void **state)
{
    struct fixture *f = *state;

    start_fleet(f, 3);
    shutdown_begin(f->node, false);
    assert_false(would_exit(f->node, UINT64_C(2) * MEMBERSHIP_SETTLE_MS));
    await(f, membership_is_stop_known(f->node));
    await(f, f->node->is_stopping);
    assert_int_equal(f->node->exit_code, 0);
}

static void a_leaver_waits_for_a_successor_that_has_crashed(void **state)
{
    struct fixture *f = *state;

    start_fleet(f, 2);
    f->members[1].stands_still = true;
    shutdown_begin(f->node, false);
    assert_false(would_exit(f->node, 0));
    fixture_stop(f, 1);
    await(f, members_up(&f->node->members) == 1);
    assert_false(would_exit(f->node, UINT64_C(10) * MEMBERSHIP_SETTLE_MS));
    assert_true(would_exit(f->node, f->node->settings->stop_timeout_ms));
    assert_int_equal(f->node->exit_code, EXIT_TEMPFAIL);
}

/* Its member announces a stop then, but not as a leaver. */
static void a_leaver_waits_for_a_successor_whose_node_has_crashed(void **state)
{
    struct fixture *f = *state;
    const struct member *successor;

    start_fleet(f, 2);
    successor = members_by_id(&f->node->members, f->members[1].node->self->id);
    shutdown_begin(f->node, false);
    assert_false(would_exit(f->node, 0));
    shutdown_begin(f->members[1].node, true);
    await(f, !member_stays(successor));
    assert_false(would_exit(f->node, UINT64_C(10) * MEMBERSHIP_SETTLE_MS));
    assert_true(would_exit(f->node, f->node->settings->stop_timeout_ms));
    assert_int_equal(f->node->exit_code, EXIT_TEMPFAIL);
}

static void a_leaver_exits_when_its_successor_stops_too(void **state)
{
    struct fixture *f = *state;

    start_fleet(f, 2);
    shutdown_begin(f->node, false);
    assert_false(would_exit(f->node, 0));
    shutdown_begin(f->members[1].node, false);
    await(f, f->node->is_stopping);
    assert_int_equal(f->node->exit_code, 0);
}

/* --- Exit codes ----------------------------------------------------------- */

/* Of a member in a process of its own, which does not get far. */
static int run(const struct settings *settings)
{
    pid_t child = fork();
    int status = 0;

    assert_true(child >= 0);
    if (child == 0) {
        (void)!freopen("/dev/null", "w", stderr);
        (void)alarm(FAR_TOO_LONG_S);
        _exit(member_run(settings));
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static void a_start_that_fails_has_its_code(void **state)
{
    struct fixture *f = *state;
    char path[PATH_SIZE];

    fixture_start(f, 0);
    await(f, f->node->is_ready);
    fixture_stop(f, 0);
    fixture_set(f, 0, "name", "other@127.0.0.1");
    assert_int_equal(run(&f->members[0].settings), EXIT_CONFIG);
    fixture_set(f, 0, "name", "q1@127.0.0.1");
    (void)snprintf(path, sizeof(path), "%s/q1/identity", f->dir);
    assert_int_equal(unlink(path), 0);
    assert_int_equal(run(&f->members[0].settings), EXIT_IOERR);
}

int main(void)
{
#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(who_is_alone_ends_at_once, fixture_alone),
        TEST(a_lease_that_is_over_is_given_back_first, fixture_alone),
        TEST(a_leader_hands_over, start_three),
        TEST(who_has_no_majority_waits_for_nothing, fixture_three),
        TEST(to_be_told_twice_is_enough, start_three),
        TEST(a_member_may_end_at_any_time, fixture_idle),
        TEST(a_leaver_waits_until_its_stop_is_known, fixture_idle),
        TEST(a_leaver_waits_for_a_successor_that_has_crashed, fixture_idle),
        TEST(a_leaver_waits_for_a_successor_whose_node_has_crashed,
             fixture_idle),
        TEST(a_leaver_exits_when_its_successor_stops_too, fixture_idle),
        TEST(a_start_that_fails_has_its_code, fixture_idle),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
