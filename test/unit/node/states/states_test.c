/* SPDX-License-Identifier: Apache-2.0
 * States, as their owners and others see them. */
#include "base/mem.h"
#include "node/states/internal.h"
#include "node/states/replicator/quorum.h"
#include "node/workers/internal.h"
#include "registry/tables.h"
#include "state/message.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

enum { BIG = 100 * 1024, SOON_MS = 60, HELD_MS = 3600 * 1000 };

/* A sandbox that runs; gives its epoch. */
static unsigned long long own(struct fixture *f, struct remote *worker)
{
    return number_of(worker_create(f, worker, "a", "#{}"), "epoch");
}

static uint32_t replicate(struct remote *worker, unsigned long long epoch,
                          const char *value)
{
    return remote_ask(worker, "state_replicator", "replicate_state",
                      "[\"a\", %llu, %s]", epoch, value);
}

static void the_owners_state_is_kept(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    unsigned long long epoch = own(f, worker);
    char expected[64];

    assert_string_equal(
        ask(f, worker, "state_replicator", "recover_state", "[\"a\"]"),
        "{error,not_found}");
    assert_has(fixture_await_answer(f, worker, replicate(worker, epoch, "one")),
               "{ok,");
    assert_has(fixture_await_answer(f, worker, replicate(worker, epoch, "two")),
               "{ok,");
    (void)snprintf(expected, sizeof(expected), "{ok,two,{%llu,2}}", epoch);
    assert_string_equal(
        ask(f, worker, "state_replicator", "recover_state", "[\"a\"]"),
        expected);
    assert_string_equal(
        ask(f, worker, "state_replicator", "get_state", "[\"a\"]"), expected);
}

static void a_move_without_a_majority_is_unreachable(void **state)
{
    struct fixture *f = *state;
    struct registry *registry = &f->node->machine.registry;
    uint64_t epoch = own(f, fixture_worker(f, 0, "w@127.0.0.1", "[]"));
    const uint64_t replicas[] = {f->node->self->id, 8, 9};
    const struct bytes id = bytes_of_string("a");

    assert_ok(registry_begin_move(registry, id, epoch + 1, replicas, 3));
    assert_int_equal(replica_sets_report(f->node, 0).moving, 1);
    registry_end_move(registry, id);
    assert_ok(registry_begin_move(registry, id, epoch + 2, replicas, 1));
    assert_int_equal(replica_sets_report(f->node, 0).moving, 0);
    assert_int_equal(replica_sets_report(f->node, 0).unreachable, 1);
}

static void an_owner_of_yesterday_writes_nothing(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    unsigned long long epoch = own(f, worker);
    char expected[64];

    (void)snprintf(expected, sizeof(expected), "{error,{stale_epoch,%llu}}",
                   epoch);
    assert_string_equal(
        fixture_await_answer(f, worker, replicate(worker, epoch - 1, "old")),
        expected);
    assert_string_equal(
        ask(f, worker, "state_replicator", "recover_state", "[\"a\"]"),
        "{error,not_found}");
}

/* The owner may know its epoch before this member has applied the entry. */
static void an_epoch_of_tomorrow_is_waited_for(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    const struct command nothing = {.type = COMMAND_STOP,
                                    .id = bytes_of("b", 1)};
    uint64_t next =
        command_epoch(&f->node->machine, consensus_settle(f->node)) + 1;
    uint32_t number = replicate(worker, next, "new");

    await(f, !list_is_empty(&f->node->states->waiting_applied));
    assert_null(remote_answer(worker, number));
    consensus_submit(f->node, &nothing);
    assert_string_equal(fixture_await_answer(f, worker, number),
                        "{error,not_found}");
}

/* --- A running sandbox gets a chain --------------------------------------- */

static struct sandbox *sandbox_a(const struct fixture *f)
{
    return registry_sandbox(&f->node->machine.registry, bytes_of("a", 1));
}

static struct remote *chain_worker(struct fixture *f)
{
    struct remote *worker = fixture_connect(f, 0, "w@127.0.0.1", 0);

    fixture_keep_leases(f);
    await(f, node_is_at_floor(f->node));
    worker_attach(worker, WORKER_RUN, 1000, "[]", ", chains => true");
    await(f, remote_heard(worker, "attached") != NULL);
    return worker;
}

static void add_timers(struct fixture *f, struct remote *worker)
{
    assert_string_equal(ask(f, worker, "quorate", "change_sandbox",
                            "[\"a\", #{timers => true}]"),
                        "ok");
}

static uint32_t ask_value(struct remote *worker)
{
    return remote_ask(worker, "state_replicator", "stored_value",
                      "[\"a\", 0, #{timeout => 60000}]");
}

/* Begins a plain write as a member does that has not applied the change of the
 * options yet, and returns its answer. `rest` follows the epoch. */
static const char *write_lagging(struct fixture *f, struct remote *worker,
                                 const char *function, const char *rest)
{
    struct list *waiting = &f->node->states->waiting_applied;
    struct sandbox *sandbox = sandbox_a(f);
    uint64_t replica_set = sandbox->replica_set;
    bool is_chained = sandbox->is_chained;
    uint64_t calls = f->node->counters.calls;
    struct request *request;
    uint32_t number =
        remote_ask(worker, "state_replicator", function, "[\"a\", %llu%s]",
                   (unsigned long long)sandbox->epoch + 1000000, rest);

    await(f, f->node->counters.calls > calls && !list_is_empty(waiting));
    request = LIST_ENTRY(waiting->prev, struct request, queue);
    list_remove(&request->queue);
    request->api.epoch = sandbox->epoch;
    sandbox->replica_set = 0;
    sandbox->is_chained = false;
    handler_of(f->node, &request->api)->start(f->node, request);
    sandbox->replica_set = replica_set;
    sandbox->is_chained = is_chained;
    return fixture_await_answer(f, worker, number);
}

/* An open move is begun when it is applied, and also by the scan of a tick. */
static void hold_moves(const struct fixture *f, bool are_held)
{
    struct rereplication *rereplication = &f->node->states->rereplication;

    rereplication->retry_ms = are_held ? f->node->now_ms + HELD_MS : 0;
    rereplication->due_ms = rereplication->retry_ms;
}

static void no_plain_write_follows_the_read_for_a_chain(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = chain_worker(f);
    unsigned long long epoch = own(f, worker);

    assert_has(fixture_await_answer(f, worker, replicate(worker, epoch, "old")),
               "{ok,");
    add_timers(f, worker);
    assert_has(fixture_await_answer(f, worker, ask_value(worker)), "{ok,");
    assert_string_equal(
        write_lagging(f, worker, "replicate_state", ", late, #{seq => 9}"),
        "{error,not_owner}");
    assert_string_equal(write_lagging(f, worker, "replicate_state", ", late"),
                        "{error,timeout}");
    assert_string_equal(write_lagging(f, worker, "delete_state", ""),
                        "{error,timeout}");
    assert_has(ask(f, worker, "state_replicator", "recover_state", "[\"a\"]"),
               "{ok,old,");
}

static void a_chain_begins_with_the_last_plain_write(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = chain_worker(f);
    unsigned long long epoch = own(f, worker);
    char expected[64];
    uint32_t number;

    hold_moves(f, true);
    add_timers(f, worker);
    number = ask_value(worker);
    await(f, remote_answer(worker, number) != NULL ||
                 !list_is_empty(&f->node->states->waiting_applied));
    assert_has(
        write_lagging(f, worker, "replicate_state", ", late, #{seq => 9}"),
        "{ok,");
    hold_moves(f, false);
    (void)snprintf(expected, sizeof(expected), "{ok,{{%llu,9},", epoch);
    assert_has(fixture_await_answer(f, worker, number), expected);
}

/* The worker has missed the first order, which had no option for a chain. */
static void a_start_order_has_the_last_plain_write(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = chain_worker(f);
    char expected[64];

    (void)remote_ask(worker, "quorate", "create_sandbox",
                     "[\"a\", {m, start_link, []}, #{}]");
    await(f, remote_heard(worker, "start") != NULL);
    hold_moves(f, true);
    add_timers(f, worker);
    remote_forget(worker);
    orders_start(f->node, sandbox_a(f));
    await(f, ((struct sandbox_local *)sandbox_a(f)->user_data)->sealing_epoch ==
                 0);
    assert_has(
        write_lagging(f, worker, "replicate_state", ", late, #{seq => 9}"),
        "{ok,");
    assert_null(remote_heard(worker, "start"));
    hold_moves(f, false);
    await(f, remote_heard(worker, "start") != NULL);
    (void)snprintf(expected, sizeof(expected), "{{%llu,9},",
                   (unsigned long long)sandbox_a(f)->epoch);
    assert_has(remote_heard(worker, "start"), expected);
}

/* --- Big ones, which are looked at beside the loop ------------------------ */

static const char *big(char letter)
{
    static char text[BIG + 3];

    memset(text, letter, sizeof(text) - 1);
    text[0] = '"';
    text[BIG + 1] = '"';
    return text;
}

/* If it did, the big one would come too late. */
static void a_small_state_does_not_overtake_a_big_one(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    unsigned long long epoch = own(f, worker);
    uint32_t first =
        remote_ask(worker, "state_replicator", "replicate_state",
                   "[\"a\", %llu, %s, #{seq => 1}]", epoch, big('x'));
    uint32_t second = remote_ask(worker, "state_replicator", "replicate_state",
                                 "[\"a\", %llu, small, #{seq => 2}]", epoch);

    assert_has(fixture_await_answer(f, worker, first), "{ok,");
    assert_has(fixture_await_answer(f, worker, second), "{ok,");
    assert_has(ask(f, worker, "state_replicator", "recover_state", "[\"a\"]"),
               "{ok,small,");
}

static void a_big_state_that_cannot_be_read_is_refused(void **state)
{
    static char text[BIG + 100];
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    unsigned long long epoch = own(f, worker);

    (void)snprintf(text, sizeof(text), "#{k => %s, k => 1}", big('y'));
    assert_has(fixture_await_answer(f, worker, replicate(worker, epoch, text)),
               "{error,{badarg,");
    /* Its caller is gone before that is known. */
    (void)replicate(worker, epoch, text);
    await(f, f->node->counters.calls >= 3);
    fixture_disconnect(f, worker);
    fixture_pass(f, SOON_MS);
    worker = fixture_connect(f, 0, "w@127.0.0.1", 0);
    assert_string_equal(
        ask(f, worker, "state_replicator", "recover_state", "[\"a\"]"),
        "{error,not_found}");
}

static void a_read_takes_its_time_as_an_option(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    unsigned long long epoch = own(f, worker);

    assert_has(fixture_await_answer(f, worker, replicate(worker, epoch, "one")),
               "{ok,");
    assert_has(ask(f, worker, "state_replicator", "recover_state",
                   "[\"a\", #{timeout => 60000}]"),
               "{ok,one,");
    assert_has(ask(f, worker, "state_replicator", "recover_state",
                   "[\"a\", #{seq => 1}]"),
               "{error,{badarg,");
}

/* An append with the longest id, to a state that has moved. */
static void the_longest_head_is_sent_with_a_big_value(void **state)
{
    struct fixture *f = *state;
    const struct state_message write = {
        .kind = STATE_KIND_WRITE,
        .created_epoch = 1,
        .stamp = {.replica_set = 5, .version = {.epoch = 1, .seq = 2}},
        .base = {.seq = 1, .size = 1},
        .has_value = true,
        .id = bytes_of(big('x'), STATE_ID_SIZE_MAX),
        .value = bytes_of(big('x'), BIG)};
    struct state_send send = {.value = write.value};
    struct buf head;

    fixture_start(f, 0);
    fixture_start(f, 1);
    (void)fixture_leader(f);
    buf_init(&head, STATE_MESSAGE_HEAD_SIZE_MAX);
    assert_ok(state_message_encode_head(&write, &head));
    assert_int_equal(head.size, STATE_MESSAGE_HEAD_SIZE_MAX);
    send.to = f->members[1].node->self->id;
    send.message = buf_bytes(&head);
    f->node->counters.dropped_messages = 0;
    states_to_member(f->node, &send);
    buf_close(&head);
    assert_int_equal(f->node->counters.dropped_messages, 0);
    assert_int_equal(links_member(f->node, send.to)->chunks.out_count, 1);
}

static void each_member_reads_a_stored_value_itself(void **state)
{
    struct fixture *f = *state;
    struct remote *worker;

    fixture_keep_leases(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    await(f, node_is_at_floor(f->node));
    (void)fixture_leader(f);
    worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    assert_has(fixture_await_answer(f, worker,
                                    replicate(worker, own(f, worker), "one")),
               "{ok,");
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        struct remote *reader = fixture_connect(f, 1 + i, "r@127.0.0.1", i);
        uint64_t before = f->members[i].node->counters.forwarded;

        assert_has(fixture_await_answer(f, reader, ask_value(reader)),
                   "{ok,{{");
        assert_int_equal(f->members[i].node->counters.forwarded, before);
    }
}

/* --- Replicas that have missed a write ------------------------------------ */

static bool has_stale_finding(struct fixture *f, struct remote *admin)
{
    return strstr(ask(f, admin, "health_checker", "perform_health_check", "[]"),
                  "replicas_stale") != NULL;
}

static void a_stale_replica_is_a_finding_until_it_is_repaired(void **state)
{
    struct fixture *f = *state;
    const struct catch_up *catch_up;
    struct remote *worker;
    struct remote *admin;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    await(f, node_is_at_floor(f->node));
    fixture_stop(f, 2);
    (void)fixture_leader(f);
    worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    assert_has(fixture_await_answer(f, worker,
                                    replicate(worker, own(f, worker), "one")),
               "{ok,");
    fixture_start(f, 2);
    catch_up = &f->members[2].node->states->catch_up;
    await(f, catch_up->has_stale);
    /* The repair needs the other members. */
    f->members[0].stands_still = true;
    f->members[1].stands_still = true;
    admin = fixture_connect(f, 1, "admin@127.0.0.1", 2);
    assert_true(has_stale_finding(f, admin));
    f->members[0].stands_still = false;
    f->members[1].stands_still = false;
    await(f, !catch_up->has_stale);
    /* The others repeat its lag until their next tick. */
    await(f, !has_stale_finding(f, admin));
    assert_has(ask(f, admin, "state_replicator", "get_state", "[\"a\"]"),
               "{ok,one,");
}

/* The move is of an earlier sandbox with this id, and has waited for a replica.
 */
static void a_late_move_of_this_member_replaces_nothing(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    struct state_message late = {.kind = STATE_KIND_WRITE,
                                 .is_move = true,
                                 .has_version = true,
                                 .id = bytes_of_string("a")};
    struct buf message;

    await(f, f->node->machine.version == COMMAND_VERSION_MAX);
    assert_has(
        ask(f, caller, "state_replicator", "replicate_state", "[\"a\", 1]"),
        "{ok,");
    late.stamp.replica_set =
        registry_sandbox(&f->node->machine.registry, late.id)->created_epoch -
        1;
    late.created_epoch = late.stamp.replica_set - 1;
    late.stamp.version.epoch = late.created_epoch;
    buf_init(&message, STATE_MESSAGE_HEAD_SIZE_MAX);
    assert_ok(state_message_encode(&late, &message));
    assert_ok(replica_submit(f->node, f->node->self->id, buf_bytes(&message),
                             bytes_of(NULL, 0), NULL));
    buf_close(&message);
    assert_has(ask(f, caller, "state_replicator", "recover_state", "[\"a\"]"),
               "{ok,1,");
}

static void a_predecessors_write_back_is_refused(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    struct state_message late = {.kind = STATE_KIND_WRITE,
                                 .has_version = true,
                                 .id = bytes_of_string("a")};
    struct buf message;

    await(f, f->node->machine.version == COMMAND_VERSION_MAX);
    assert_has(
        ask(f, caller, "state_replicator", "replicate_state", "[\"a\", 1]"),
        "{ok,");
    late.stamp.version = (struct state_version){sandbox_a(f)->epoch, 1};
    late.stamp.replica_set = sandbox_a(f)->created_epoch - 1;
    late.created_epoch = late.stamp.replica_set - 1;
    buf_init(&message, STATE_MESSAGE_HEAD_SIZE_MAX);
    assert_ok(state_message_encode(&late, &message));
    assert_true(replica_refuses(f->node, f->node->self->id, buf_bytes(&message),
                                bytes_of(NULL, 0)));
    buf_close(&message);
}

struct late_seal {
    struct states_task task;
    bool is_done;
    int rv;
};

static void note_sealed(struct node *node, struct states_task *task,
                        const struct state_completion *done)
{
    struct late_seal *seal = LIST_ENTRY(task, struct late_seal, task);

    (void)node;
    seal->is_done = true;
    seal->rv = done->rv;
}

/* Otherwise the seal would store the deleted state again. */
static void a_late_seal_of_this_member_is_refused(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    struct late_seal seal = {.task.done = note_sealed};
    struct state_request request = {.type = STATE_SEAL,
                                    .user = (uintptr_t)&seal.task};

    await(f, f->node->machine.version == COMMAND_VERSION_MAX);
    assert_has(
        ask(f, caller, "state_replicator", "replicate_state", "[\"a\", 1]"),
        "{ok,");
    request.epoch = sandbox_a(f)->epoch;
    states_address(&request, bytes_of_string("a"),
                   registry_replica_set_of(sandbox_a(f)));
    assert_string_equal(ask(f, caller, "quorate", "stop_sandbox", "[\"a\"]"),
                        "ok");
    request.deadline_ms = f->node->now_ms + API_TIMEOUT_MS_DEFAULT;
    assert_ok(states_start(f->node, &request));
    await(f, seal.is_done);
    assert_int_equal(seal.rv, ERR_STALE_EPOCH);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(the_owners_state_is_kept),
        TEST(a_move_without_a_majority_is_unreachable),
        TEST(an_owner_of_yesterday_writes_nothing),
        TEST(an_epoch_of_tomorrow_is_waited_for),
        TEST(no_plain_write_follows_the_read_for_a_chain),
        TEST(a_chain_begins_with_the_last_plain_write),
        TEST(a_start_order_has_the_last_plain_write),
        TEST(a_small_state_does_not_overtake_a_big_one),
        TEST(a_big_state_that_cannot_be_read_is_refused),
        TEST(a_read_takes_its_time_as_an_option),
        TEST(a_late_move_of_this_member_replaces_nothing),
        TEST(a_predecessors_write_back_is_refused),
        TEST(a_late_seal_of_this_member_is_refused),
        cmocka_unit_test_setup_teardown(
            the_longest_head_is_sent_with_a_big_value, fixture_three,
            fixture_close),
        cmocka_unit_test_setup_teardown(each_member_reads_a_stored_value_itself,
                                        fixture_three, fixture_close),
        cmocka_unit_test_setup_teardown(
            a_stale_replica_is_a_finding_until_it_is_repaired, fixture_three,
            fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
