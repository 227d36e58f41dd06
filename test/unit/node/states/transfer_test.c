/* SPDX-License-Identifier: Apache-2.0
 * Copies of records between members, and what keeps them apart from replicas.
 */
#include "node/internal.h"
#include "node/states/entries/entries.h"
#include "node/states/internal.h"
#include "node/states/standby/standby.h"
#include "unit/node/fixture.h"

#include <limits.h>
#include <stdio.h>

enum { PENDING = 12345 };

static int outcome;
static struct state_replica found;

static struct replica_set replica_set_of(const struct node *node)
{
    struct replica_set replica_set = {0};

    (void)registry_find_replica_set(&node->machine.registry, bytes_of("a", 1),
                                    &replica_set);
    return replica_set;
}

static void answered(struct node *node, struct states_task *task,
                     const struct state_completion *done)
{
    (void)node;
    (void)task;
    outcome = done->rv;
    found = *done->record;
}

static struct state_replica record_at(struct fixture *f, struct node *node)
{
    static struct states_task task = {.done = answered};
    const struct state_request read = {.type = STATE_READ,
                                       .id = bytes_of("a", 1),
                                       .has_task = true,
                                       .replica_set = STATE_REPLICA_SET_ANY,
                                       .replicas = {node->self->id},
                                       .replica_count = 1,
                                       .deadline_ms = UINT64_MAX,
                                       .user = (uintptr_t)&task};

    outcome = PENDING;
    assert_ok(states_start(node, &read));
    await(f, outcome != PENDING);
    assert_ok(outcome);
    return found;
}

/* As from this member's coordinator; or past all checks of the log. */
static int submit(struct node *node, struct state_message request,
                  bool is_checked)
{
    struct buf message;
    int rv = 0;

    request.id = bytes_of("a", 1);
    request.created_epoch =
        request.is_copy ? 0 : replica_set_of(node).created_epoch;
    buf_init(&message, STATE_MESSAGE_HEAD_SIZE_MAX);
    assert_ok(state_message_encode(&request, &message));
    if (!is_checked) {
        rv = state_db_submit(node->states->db, node->self->id,
                             buf_bytes(&message));
    } else if (request.is_copy ||
               !replica_refuses(node, node->self->id, buf_bytes(&message),
                                bytes_of(NULL, 0))) {
        rv = replica_submit(node, node->self->id, buf_bytes(&message),
                            bytes_of(NULL, 0), NULL);
    }
    buf_close(&message);
    return rv;
}

static struct state_message promise_of(uint64_t epoch, uint64_t ballot)
{
    return (struct state_message){
        .kind = STATE_KIND_PROMISE,
        .stamp = {.version.epoch = epoch, .ballot = ballot}};
}

/* Creates the sandbox "a", without a state. Returns its epoch. */
static uint64_t given_sandbox(struct fixture *f, const char *options)
{
    uint64_t epoch;

    fixture_keep_leases(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    await(f, node_is_at_floor(f->node));
    epoch =
        number_of(worker_create(f, fixture_worker(f, 0, "w@127.0.0.1", "[]"),
                                "a", options),
                  "epoch");
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        await(f, f->members[i].node->is_ready &&
                     replica_set_of(f->members[i].node).count > 0);
    }
    return epoch;
}

static struct node *find_member(struct fixture *f, bool is_replica)
{
    struct replica_set replica_set = replica_set_of(f->node);
    size_t i = 0;

    while (replica_set_has(&replica_set, f->members[i].node->self->id) !=
           is_replica) {
        i++;
    }
    return f->members[i].node;
}

static bool wants_all(const struct node *node,
                      const struct replica_set *replica_set)
{
    (void)node;
    (void)replica_set;
    return true;
}

static void transferred(struct node *node, int rv)
{
    (void)node;
    outcome = rv;
}

static int transfer(struct fixture *f, struct node *node, uint64_t source)
{
    outcome = PENDING;
    transfer_begin(node, (struct transfer_job){.source = source,
                                               .wants = wants_all,
                                               .done = transferred});
    await(f, outcome != PENDING);
    return outcome;
}

static void promises_are_copied_once_and_deleted_again(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch = given_sandbox(f, "#{rf => 1}");
    struct node *replica = find_member(f, true);
    struct node *other = find_member(f, false);

    assert_ok(submit(replica, promise_of(epoch, UINT64_MAX), true));
    assert_ok(transfer(f, other, replica->self->id));
    assert_ok(transfer(f, other, replica->self->id));
    assert_int_equal(other->states->transfer.copied, 1);
    assert_int_equal(record_at(f, other).promised_ballot, UINT64_MAX);
    assert_ok(transfer(f, other, 0));
    assert_int_equal(record_at(f, other).promised, 0);
}

static void a_copy_never_replaces_a_replica(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch = given_sandbox(f, "#{rf => 1}");
    uint64_t unknown = epoch + 1000000;
    struct node *replica = find_member(f, true);
    struct node *other = find_member(f, false);
    struct state_message request = {.kind = STATE_KIND_WRITE, .is_copy = true};

    assert_ok(submit(replica, promise_of(epoch, 1), true));
    assert_err(submit(replica, request, true), ERR_MALFORMED);
    assert_ok(transfer(f, replica, other->self->id));
    assert_int_equal(record_at(f, replica).promised, epoch);
    /* It is the replica of a later sandbox, which its log lacks. */
    assert_ok(submit(other, promise_of(unknown, 1), false));
    assert_err(transfer(f, other, replica->self->id), ERR_BUSY);
    assert_int_equal(record_at(f, other).promised, unknown);
    /* The same after a move. */
    assert_ok(submit(other, request, false));
    request = promise_of(epoch, 7);
    request.stamp.replica_set = unknown;
    assert_ok(submit(other, request, true));
    assert_err(transfer(f, other, replica->self->id), ERR_BUSY);
    assert_int_equal(record_at(f, other).promised_ballot, 7);
}

static void only_a_replica_that_is_not_frozen_promises(void **state)
{
    struct fixture *f = *state;
    uint64_t later = given_sandbox(f, "#{rf => 1}") + 1;
    struct node *replica = find_member(f, true);
    struct node *other = find_member(f, false);

    assert_ok(submit(other, promise_of(later, 1), true));
    assert_int_equal(record_at(f, other).promised, 0);
    replica->machine.takeover.from = replica->self->id;
    assert_ok(submit(replica, promise_of(later, 1), true));
    replica->machine.takeover.from = 0;
    assert_true(record_at(f, replica).promised < later);
}

static void the_leader_cancels_a_takeover_without_a_successor(void **state)
{
    struct fixture *f = *state;
    uint64_t later = given_sandbox(f, "#{rf => 1}") + 1;
    struct node *replica = find_member(f, true);
    const struct command begin = {
        .type = COMMAND_TAKE_OVER,
        .takeover = {replica->self->id, 99, TAKEOVER_BEGIN}};

    consensus_submit(fixture_leader(f), &begin);
    await(f, replica->machine.takeover.cancelled == replica->self->id);
    assert_ok(submit(replica, promise_of(later, 1), true));
    assert_int_equal(record_at(f, replica).promised, later);
}

/* It has missed a seal. A repetition of that seal got its promise, found the
 * version on the majority, and wrote nothing. */
static void a_replica_that_has_promised_more_catches_up(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch = given_sandbox(f, "#{}");
    struct state_message seal = promise_of(epoch, UINT64_MAX - 1);
    struct node *stale = f->members[2].node;

    assert_ok(submit(stale, promise_of(epoch, UINT64_MAX), true));
    seal.kind = STATE_KIND_WRITE;
    seal.has_version = true;
    for (size_t i = 0; i < 2; i++) {
        assert_ok(submit(f->members[i].node, seal, true));
        assert_true(record_at(f, f->members[i].node).has_version);
    }
    catch_up_again(stale);
    await(f, states_lag(stale, stale->self).count == 0);
    assert_true(record_at(f, stale).has_version);
}

/* --- A former replica ----------------------------------------------------- */

static void move_to(struct fixture *f, struct node *to)
{
    struct command move = {.replicas = {to->self->id}, .replica_count = 1};
    struct node *leader = fixture_leader(f);

    await(f, leader->states->rereplication.move_ms != 0);
    assert_ok(state_moves_begin(leader, bytes_of("a", 1),
                                replica_set_of(to).created_epoch, false,
                                &move));
    await(f, replica_set_of(to).next == NULL &&
                 replica_set_of(to).replicas[0] == to->self->id);
}

/* Gives "a" a state on one member. Returns the place of that member. */
static size_t given_replica(struct fixture *f)
{
    struct state_message write =
        promise_of(given_sandbox(f, "#{rf => 1}"), UINT64_MAX);
    struct node *replica = find_member(f, true);
    size_t place = 0;

    write.kind = STATE_KIND_WRITE;
    write.has_version = true;
    assert_ok(submit(replica, write, true));
    assert_true(record_at(f, replica).has_version);
    while (f->members[place].node != replica) {
        place++;
    }
    return place;
}

/* Its ticks have run since it became ready. */
static struct node *restart(struct fixture *f, size_t place)
{
    struct node *node;

    fixture_stop(f, place);
    fixture_start(f, place);
    node = f->members[place].node;
    await(f, node->is_ready && node->states->catch_up.is_passing);
    return node;
}

/* The leader's tick would cancel this takeover, since nobody leaves. */
static void take_over(struct fixture *f, struct node *from, struct node *to)
{
    struct node *leader = fixture_leader(f);
    struct command step = {
        .type = COMMAND_TAKE_OVER,
        .takeover = {from->self->id, to->self->id, TAKEOVER_BEGIN}};

    leader->lifecycle->tick_due_ms = UINT64_MAX;
    consensus_submit(leader, &step);
    await(f, leader->machine.takeover.number != 0);
    step.epoch = leader->machine.takeover.number;
    step.takeover.step = TAKEOVER_FINISH;
    consensus_submit(leader, &step);
    leader->lifecycle->tick_due_ms = 0;
    await(f, replica_set_of(to).replicas[0] == to->self->id);
}

/* Moves "a" away from a member, which then copies it from the new replica. The
 * copy's replica set has a lower number than the entry that ended the move. */
static struct node *move_and_copy(struct fixture *f, struct node *former)
{
    struct node *replica = find_member(f, false);

    move_to(f, replica);
    await(f, replica_set_of(former).replicas[0] == replica->self->id);
    assert_false(record_at(f, former).has_version);
    assert_ok(transfer(f, former, replica->self->id));
    assert_true(record_at(f, former).has_version);
    return replica;
}

static void a_restart_keeps_what_a_former_replica_took_over(void **state)
{
    struct fixture *f = *state;
    size_t place = given_replica(f);
    struct node *former = f->members[place].node;

    take_over(f, move_and_copy(f, former), former);
    assert_true(record_at(f, restart(f, place)).has_version);
}

/* The successor may have proposed FINISH before its restart, which then makes
 * its copy the only replica. */
static void a_restart_keeps_the_copy_of_an_open_takeover(void **state)
{
    struct fixture *f = *state;
    size_t place = given_replica(f);
    struct node *successor = f->members[place].node;
    struct node *leaver = move_and_copy(f, successor);
    const struct command begin = {
        .type = COMMAND_TAKE_OVER,
        .takeover = {leaver->self->id, successor->self->id, TAKEOVER_BEGIN}};

    /* Any member may lead after the restart, and its tick would cancel this
     * takeover. */
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        f->members[i].node->lifecycle->tick_due_ms = UINT64_MAX;
    }
    consensus_submit(fixture_leader(f), &begin);
    await(f, successor->machine.takeover.number != 0);
    successor = restart(f, place);
    assert_int_equal(successor->machine.takeover.to, successor->self->id);
    assert_true(record_at(f, successor).has_version);
}

static void a_restart_deletes_what_has_moved_away(void **state)
{
    struct fixture *f = *state;
    size_t place = given_replica(f);

    (void)move_and_copy(f, f->members[place].node);
    assert_false(record_at(f, restart(f, place)).has_version);
}

/* Earlier releases left such a record, which refuses all writes. */
static void a_replica_that_was_deleted_by_mistake_catches_up(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch = given_sandbox(f, "#{}");
    struct state_message write = promise_of(epoch, UINT64_MAX);
    struct node *stale = f->members[2].node;

    write.kind = STATE_KIND_WRITE;
    write.has_version = true;
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        assert_ok(submit(f->members[i].node, write, true));
        assert_true(record_at(f, f->members[i].node).has_version);
    }
    assert_ok(state_db_retire(stale->states->db, bytes_of("a", 1), epoch + 1));
    assert_false(record_at(f, stale).has_version);
    catch_up_again(stale);
    await(f, states_lag(stale, stale->self).count == 0);
    assert_true(record_at(f, stale).has_version);
}

/* --- Without the data directory ------------------------------------------- */

/* A directory counts as missing without any one of its files. */
static void set_missing(struct fixture *f, struct node *node, bool is_missing)
{
    char path[PATH_MAX + 64];
    char away[PATH_MAX + 64];

    (void)snprintf(path, sizeof(path), "%s/state.mdb",
                   node->settings->data_dir);
    (void)snprintf(away, sizeof(away), "%s/away", node->settings->data_dir);
    assert_int_equal(is_missing ? rename(path, away) : rename(away, path), 0);
    await(f, node->is_dir_missing == is_missing &&
                 member_disk_has_failed(node->self) == is_missing);
}

static void entries_answered(struct node *node, struct entry_call *call,
                             const struct entry_message *answer)
{
    (void)node;
    (void)call;
    outcome = answer->rv;
}

/* Sends a request without items from the first member. */
static int ask_holder(struct fixture *f, const struct node *holder,
                      struct entry_message request)
{
    static struct entry_call call = {.done = entries_answered};

    outcome = PENDING;
    assert_ok(entry_call_start(f->node, &call, holder->self->id, request));
    await(f, outcome != PENDING);
    return outcome;
}

static void a_member_without_its_directory_refuses_entries(void **state)
{
    struct fixture *f = *state;
    const struct entry_message write = {.kind = ENTRIES_WRITE};
    struct node *holder;

    (void)given_sandbox(f, "#{}");
    holder = f->members[2].node;
    await(f, ask_holder(f, holder, write) == 0);
    set_missing(f, holder, true);
    assert_err(ask_holder(f, holder, write), ERR_BUSY);
    set_missing(f, holder, false);
    await(f, ask_holder(f, holder, write) == 0);
}

/* The records are equal by then, so no write of the store can fail. */
static void a_member_without_its_directory_completes_no_copy(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch = given_sandbox(f, "#{rf => 1}");
    struct node *replica = find_member(f, true);
    struct node *other = find_member(f, false);

    assert_ok(submit(replica, promise_of(epoch, 1), true));
    assert_ok(transfer(f, other, replica->self->id));
    set_missing(f, other, true);
    assert_err(transfer(f, other, replica->self->id), ERR_IO);
    set_missing(f, other, false);
    assert_ok(transfer(f, other, replica->self->id));
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_three, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(promises_are_copied_once_and_deleted_again),
        TEST(a_copy_never_replaces_a_replica),
        TEST(only_a_replica_that_is_not_frozen_promises),
        TEST(the_leader_cancels_a_takeover_without_a_successor),
        TEST(a_replica_that_has_promised_more_catches_up),
        TEST(a_restart_keeps_what_a_former_replica_took_over),
        TEST(a_restart_keeps_the_copy_of_an_open_takeover),
        TEST(a_restart_deletes_what_has_moved_away),
        TEST(a_replica_that_was_deleted_by_mistake_catches_up),
        TEST(a_member_without_its_directory_refuses_entries),
        TEST(a_member_without_its_directory_completes_no_copy),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
