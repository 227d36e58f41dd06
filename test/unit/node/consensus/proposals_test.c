/* SPDX-License-Identifier: Apache-2.0
 * Who proposes hears of it once, and who reads hears when it is time. */
#include "base/err.h"
#include "node/consensus/internal.h"
#include "unit/node/puppet.h"

#include <stdlib.h>
#include <string.h>

enum { TOLD_MAX = 8, SOON_MS = 60 };

/* What was told, in its order: the result, or LOST. */
struct told {
    uint32_t count;
    uintptr_t who[TOLD_MAX];
    int rv[TOLD_MAX];
};

enum { LOST = -1 };

static struct told told;

static void note(uintptr_t who, int rv)
{
    assert_true(told.count < TOLD_MAX);
    told.who[told.count] = who;
    told.rv[told.count] = rv;
    told.count++;
}

static void done(struct node *node, void *arg,
                 const struct command_result *result)
{
    (void)node;
    note((uintptr_t)arg, result == NULL ? LOST : result->rv);
}

/* A command that changes nothing: there is no such name. */
static int propose(struct node *node, uintptr_t who)
{
    const struct command command = {.type = COMMAND_UNREGISTER,
                                    .name.key = bytes_of("a\1", 2),
                                    .name.pid = bytes_of("a\1", 2)};

    return consensus_propose(node, &command, done, (void *)who);
}

static int begin_alone(void **state)
{
    told.count = 0;
    return fixture_alone(state);
}

static int begin_three(void **state)
{
    int rv = fixture_three(state);

    told.count = 0;
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(*state, i);
    }
    return rv;
}

static int begin_puppet(void **state)
{
    told.count = 0;
    return puppet_set_up(state);
}

static void proposals_are_told_in_their_order(void **state)
{
    struct fixture *f = *state;
    uint64_t index;

    for (uintptr_t who = 1; who <= 3; who++) {
        assert_ok(propose(f->node, who));
    }
    index = consensus_settle(f->node);
    assert_int_equal(told.count, 0);
    await(f, f->node->machine.applied_index >= index);
    assert_int_equal(told.count, 3);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(told.who[i], i + 1);
        assert_int_equal(told.rv[i], ERR_NOT_FOUND);
    }
}

static void nothing_is_proposed_below_the_floor(void **state)
{
    struct fixture *f = *state;
    const struct command command = {.type = COMMAND_RETRY,
                                    .id = bytes_of("a", 1)};
    uint32_t version = f->node->machine.version;

    f->node->machine.version = COMMAND_VERSION_FIRST;
    assert_err(consensus_propose(f->node, &command, done, NULL), ERR_BUSY);
    f->node->machine.version = version;
    fixture_pass(f, SOON_MS);
    assert_int_equal(told.count, 0);
}

static void the_end_of_the_member_is_told(void **state)
{
    struct fixture *f = *state;

    assert_ok(propose(f->node, 1));
    (void)consensus_settle(f->node);
    assert_ok(propose(f->node, 2));
    fixture_stop(f, 0);
    assert_int_equal(told.count, 2);
    assert_int_equal(told.rv[0], LOST);
    assert_int_equal(told.rv[1], LOST);
}

/* --- Another leader ------------------------------------------------------- */

static size_t index_of(const struct fixture *f, const struct node *node)
{
    size_t i = 0;

    while (f->members[i].node != node) {
        i++;
    }
    return i;
}

/* Others have led while it stood still: what it had gathered goes nowhere. */
static void what_was_gathered_is_lost_with_the_lead(void **state)
{
    struct fixture *f = *state;
    struct node *old = fixture_leader(f);
    struct fixture_member *member = &f->members[index_of(f, old)];

    assert_ok(propose(old, 1));
    member->stands_still = true;
    (void)fixture_leader(f);
    member->stands_still = false;
    await(f, told.count > 0);
    assert_int_equal(told.rv[0], LOST);
    await(f, !consensus_is_leader(old));
    assert_err(propose(old, 2), ERR_NOT_LEADER);
    fixture_pass(f, SOON_MS);
    assert_int_equal(told.count, 1);
}

/* The batch waits for the entries in flight. If it waited on, the same member
 * could propose it in a later term. */
static void a_waiting_batch_ends_with_its_term(void **state)
{
    struct fixture *f = *state;
    struct node *old = fixture_leader(f);

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        f->members[i].stands_still = f->members[i].node != old;
    }
    for (int i = 0; i < CONSENSUS_ENTRIES_IN_FLIGHT; i++) {
        assert_ok(propose(old, 1));
        (void)consensus_settle(old);
    }
    assert_ok(propose(old, 2));
    await(f, !consensus_is_leader(old));
    fixture_turn(f);
    assert_int_equal(told.count, 1);
    assert_int_equal(told.who[0], 2);
    assert_int_equal(told.rv[0], LOST);
}

static void count_lost(struct node *node, void *arg,
                       const struct command_result *result)
{
    (void)node;
    assert_null(result);
    (*(uint32_t *)arg)++;
}

/* During a transfer of the leadership Raft takes no entry. Callers note their
 * proposals after the call, so they must not be told of the loss during it. */
static void a_refusal_is_told_after_the_proposal_has_returned(void **state)
{
    struct fixture *f = *state;
    struct node *leader = fixture_leader(f);
    struct node *other = f->members[index_of(f, leader) == 0 ? 1 : 0].node;
    const struct command command = {.type = COMMAND_STOP,
                                    .id = bytes_of("abc", 3)};
    uint32_t count = 0;
    uint32_t lost = 0;

    assert_ok(consensus_transfer(leader, other->self->id));
    do { /* until the batch is full, and is given to Raft */
        assert_ok(consensus_propose(leader, &command, count_lost, &lost));
        count++;
    } while (leader->consensus->batch.size > 0);
    assert_int_equal(lost, 0);
    assert_ok(propose(leader, 1));
    (void)consensus_settle(leader);
    assert_ok(propose(leader, 2));
    assert_int_equal(lost + told.count, 0);

    await(f, lost == count);
    assert_int_equal(told.count, 2);
    assert_int_equal(told.rv[0], LOST);
    assert_int_equal(told.rv[1], LOST);
    await(f, !consensus_is_leader(leader));
    assert_ok(propose(fixture_leader(f), 3));
    await(f, told.count == 3);
    assert_err(told.rv[2], ERR_NOT_FOUND);
}

/* It is in the log of the old leader alone; the others have not read it when
 * they are killed, and have another entry in its place. */
static void an_entry_of_one_log_alone_is_lost(void **state)
{
    struct fixture *f = *state;
    struct node *old = fixture_leader(f);
    size_t leader = index_of(f, old);
    uint64_t index;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        f->members[i].stands_still = i != leader;
    }
    assert_ok(propose(old, 1));
    index = consensus_settle(old);
    fixture_turn(f);
    f->members[leader].stands_still = true;
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        if (i != leader) {
            f->members[i].stands_still = false;
            fixture_stop(f, i);
        }
    }
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        if (i != leader) {
            fixture_start(f, i);
        }
    }
    await(f, consensus_commit_index(fixture_leader(f)) >= index);
    assert_int_equal(told.count, 0);
    f->members[leader].stands_still = false;
    await(f, old->machine.applied_index >= index);
    assert_int_equal(told.count, 1);
    assert_int_equal(told.rv[0], LOST);
}

/* --- Reads ---------------------------------------------------------------- */

struct reader {
    struct consensus_read read;
    uintptr_t who;
};

static void was_read(struct node *node, struct consensus_read *read, int rv)
{
    (void)node;
    note(LIST_ENTRY(&read->link, struct reader, read.link)->who, rv);
}

static void begin_read(struct node *node, struct reader *reader, uintptr_t who,
                       uint64_t index_min)
{
    *reader = (struct reader){
        .read = {.index_min = index_min, .done = was_read}, .who = who};
    list_init(&reader->read.link);
    consensus_read(node, &reader->read);
}

static void a_read_waits_for_its_entry_alone(void **state)
{
    struct fixture *f = *state;
    uint64_t next = consensus_settle(f->node) + 1;
    struct reader first;
    struct reader second;

    begin_read(f->node, &first, 1, next);
    begin_read(f->node, &second, 2, 0);
    await(f, told.count == 1);
    assert_int_equal(told.who[0], 2);
    assert_ok(told.rv[0]);
    assert_true(consensus_has_stuck_reads(f->node));
    assert_ok(propose(f->node, 3));
    await(f, told.count == 3);
    assert_int_equal(told.who[1], 3);
    assert_int_equal(told.who[2], 1);
    assert_ok(told.rv[2]);
}

static void who_leaves_the_list_waits_no_more(void **state)
{
    struct fixture *f = *state;
    struct reader first;
    struct reader second;

    begin_read(f->node, &first, 1, 0);
    begin_read(f->node, &second, 2, 0);
    list_remove(&first.read.link);
    await(f, told.count == 1);
    assert_int_equal(told.who[0], 2);
}

/* The member asks its leader one question at a time; who comes meanwhile may
 * not join it. */
static void a_follower_reads_behind_its_leaders_word(void **state)
{
    struct fixture *f = *state;
    struct remote *leader = puppet_join(f, 0, "q2@127.0.0.1");
    struct message question;
    struct reader first;
    struct reader second;

    puppet_lead(f, leader, 5);
    begin_read(f->node, &first, 1, 0);
    await(f, puppet_heard(leader, MESSAGE_READ, &question) == 1);
    begin_read(f->node, &second, 2, 0);
    fixture_pass(f, SOON_MS);
    puppet_say(leader, &(struct message){.type = MESSAGE_READ_REPLY,
                                         .term = 5,
                                         .read_id = question.read_id});
    await(f, told.count == 1);
    assert_int_equal(told.who[0], 1);
    assert_ok(told.rv[0]);
    /* It has not heard of an entry that far. */
    await(f, puppet_heard(leader, MESSAGE_READ, &question) > 1);
    puppet_say(leader, &(struct message){.type = MESSAGE_READ_REPLY,
                                         .term = 5,
                                         .index = 9,
                                         .read_id = question.read_id});
    await(f, consensus_has_stuck_reads(f->node));
    consensus_fail_stuck_reads(f->node);
    assert_int_equal(told.count, 2);
    assert_err(told.rv[1], ERR_TIMEOUT);
}

static void reads_fail_with_their_leader(void **state)
{
    struct fixture *f = *state;
    struct remote *leader = puppet_join(f, 0, "q2@127.0.0.1");
    struct remote *next = puppet_join(f, 1, "q3@127.0.0.1");
    struct message question;
    struct reader first;
    struct reader second;

    puppet_lead(f, leader, 5);
    begin_read(f->node, &first, 1, 0);
    await(f, puppet_heard(leader, MESSAGE_READ, &question) == 1);
    begin_read(f->node, &second, 2, 0);
    fixture_pass(f, SOON_MS);
    puppet_lead(f, next, 6);
    await(f, told.count == 2);
    fixture_pass(f, SOON_MS);
    assert_int_equal(told.count, 2);
    assert_err(told.rv[0], ERR_NO_QUORUM);
    assert_err(told.rv[1], ERR_NO_QUORUM);
}

/* --- Other members -------------------------------------------------------- */

static void tell_commands(struct remote *remote, const struct command *command)
{
    struct buf batch;

    buf_init(&batch, 10000);
    command_encode(&batch, command);
    assert_ok(buf_error(&batch));
    remote_tell_bytes(remote, "quorate_member", "commands", buf_bytes(&batch));
    buf_close(&batch);
}

/* It would end all leases; nobody but `quorate recover` writes it. */
static void no_member_may_propose_a_recovery(void **state)
{
    struct fixture *f = *state;
    struct remote *member = puppet_join(f, 0, "q2@127.0.0.1");
    const struct command recover = {.type = COMMAND_RECOVER,
                                    .recovery.jump = 1,
                                    .recovery.cluster = 1,
                                    .recovery.member = f->node->self->id,
                                    .replica_count = 1,
                                    .replicas = {f->node->self->id}};

    tell_commands(member, &recover);
    await(f, member->peer == NULL);
    assert_int_equal(f->node->counters.refused_frames, 1);
}

static void commands_go_to_who_leads(void **state)
{
    struct fixture *f = *state;
    struct remote *leader = puppet_join(f, 0, "q2@127.0.0.1");
    const struct command command = {.type = COMMAND_STOP,
                                    .id = bytes_of("abc", 3)};

    puppet_lead(f, leader, 5);
    remote_forget(leader);
    consensus_submit(f->node, &command);
    await(f, remote_heard(leader, "commands") != NULL);
}

/* An early seal for it would wait for an index that the log may not reach. */
static void a_proposal_of_an_earlier_term_is_not_shown(void **state)
{
    struct fixture *f = *state;
    struct remote *leader = puppet_join(f, 0, "q2@127.0.0.1");
    const struct message append = {
        .type = MESSAGE_APPEND, .term = 5, .entry_count = 1};
    const struct raft_entry entry = {
        .term = 5, .type = RAFT_ENTRY_COMMAND, .data = bytes_of("abc", 3)};
    struct bytes batch;
    struct buf bytes;

    puppet_lead(f, leader, 5);
    buf_init(&bytes, RAFT_MESSAGE_SIZE_MAX);
    message_put(&bytes, &append);
    message_put_entry(&bytes, &entry);
    remote_tell_bytes(leader, "quorate_member", "raft", buf_bytes(&bytes));
    buf_close(&bytes);
    await(f, consensus_peek_proposed(f->node, 1, &batch));
    assert_int_equal(batch.size, 3);

    puppet_lead(f, leader, 6);
    assert_true(consensus_peek_proposed(f->node, 1, &batch));
    assert_int_equal(batch.size, 0);
}

int main(void)
{
#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(proposals_are_told_in_their_order, begin_alone),
        TEST(nothing_is_proposed_below_the_floor, begin_alone),
        TEST(the_end_of_the_member_is_told, begin_alone),
        TEST(what_was_gathered_is_lost_with_the_lead, begin_three),
        TEST(a_waiting_batch_ends_with_its_term, begin_three),
        TEST(a_refusal_is_told_after_the_proposal_has_returned, begin_three),
        TEST(an_entry_of_one_log_alone_is_lost, begin_three),
        TEST(a_read_waits_for_its_entry_alone, begin_alone),
        TEST(who_leaves_the_list_waits_no_more, begin_alone),
        TEST(a_follower_reads_behind_its_leaders_word, begin_puppet),
        TEST(reads_fail_with_their_leader, begin_puppet),
        TEST(no_member_may_propose_a_recovery, begin_puppet),
        TEST(commands_go_to_who_leads, begin_puppet),
        TEST(a_proposal_of_an_earlier_term_is_not_shown, begin_puppet),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
