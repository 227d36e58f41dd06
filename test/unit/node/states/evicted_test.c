/* SPDX-License-Identifier: Apache-2.0
 * Which states the cleanup deletes, and what a new member asks the holders. */
#include "base/crc32c.h"
#include "node/membership/membership.h"
#include "node/states/entries/entries.h"
#include "node/states/internal.h"
#include "unit/node/fixture.h"

enum { LATER = 1000000 }; /* epochs ahead of the log */

/* Evicts "a", which has one replica. Returns a follower that is not it. */
static struct node *given_evicted(struct fixture *f)
{
    struct remote *worker;
    struct node *other = NULL;
    unsigned long long epoch;

    fixture_keep_leases(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_set(f, i, "sleeping_max", "0");
        fixture_start(f, i);
    }
    await(f, node_is_at_floor(f->node));
    worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    epoch = number_of(
        worker_create(f, worker, "a", "#{rf => 1, checkpoint => #{}}"),
        "epoch");
    assert_string_equal(ask(f, worker, "quorate", "sleep", "[\"a\"]"), "ok");
    await(f, remote_heard(worker, "stop") != NULL);
    remote_tell(worker, "quorate", "handed_over", "{\"a\", %llu, shutdown}",
                epoch);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        struct node *node = f->members[i].node;
        const struct registry *registry = &node->machine.registry;

        await(f, node->is_ready && evicted_count(registry) == 1);
        if (!evicted_set_has(&registry->evicted->sets[0], node->self->id) &&
            (other == NULL || !consensus_is_leader(node))) {
            other = node;
        }
    }
    return other;
}

/* --- The cleanup ---------------------------------------------------------- */

/* As after a move: an old version under the number of the new replica set. */
static void put_state(struct node *node, const char *id, uint64_t replica_set)
{
    const struct state_message copy = {
        .kind = STATE_KIND_WRITE,
        .is_copy = true,
        .has_version = true,
        .has_value = true,
        .stamp = {.replica_set = replica_set,
                  .version = {.epoch = eviction_epoch(node) - 1, .seq = 1}},
        .promised = eviction_epoch(node) - 1,
        .replica_set = replica_set,
        .crc = crc32c(0, bytes_of("x", 1)),
        .id = bytes_of_string(id),
        .value = bytes_of("x", 1)};
    struct buf message;

    buf_init(&message, STATE_MESSAGE_SIZE_MAX);
    assert_ok(state_message_encode(&copy, &message));
    assert_ok(
        state_db_submit(node->states->db, node->self->id, buf_bytes(&message)));
    buf_close(&message);
}

/* Waits for the changes that are under way. */
static bool has_state(struct fixture *f, struct node *node, const char *id)
{
    struct state_version version;
    struct buf value;
    int rv;

    buf_init(&value, STATE_MESSAGE_SIZE_MAX);
    await(f, (rv = state_db_get(node->states->db, bytes_of_string(id), 0,
                                &version.epoch, &version.seq, &value)) !=
                 ERR_BUSY);
    buf_close(&value);
    return rv == 0;
}

static bool is_clean(const struct evicted_cleanup *cleanup)
{
    return !cleanup->is_due && cleanup->rest.status == INVENTORY_END &&
           cleanup->rest.entries.size == 0 && cleanup->suspects.all.size == 0;
}

static void clean(struct fixture *f, struct node *node)
{
    node->states->holder.cleanup.is_due = true;
    await(f, is_clean(&node->states->holder.cleanup));
}

/* This member's log lacks the load and the move that have brought a state. */
static void the_cleanup_spares_a_state_that_has_just_arrived(void **state)
{
    struct fixture *f = *state;
    struct node *node = given_evicted(f);
    struct evicted_cleanup *cleanup = &node->states->holder.cleanup;
    struct evicted *evicted = node->machine.registry.evicted;

    put_state(node, "a", 1);
    put_state(node, "removed", 1);
    clean(f, node);
    assert_false(has_state(f, node, "a"));
    assert_false(has_state(f, node, "removed"));

    put_state(node, "a", eviction_epoch(node) + LATER);
    clean(f, node);
    assert_true(has_state(f, node, "a"));

    /* No holder has the entry of a state that comes from the database. */
    evicted->counts[ENTRIES_DATABASE] = 1;
    evicted->buckets[ENTRIES_DATABASE][evicted_bucket_of(bytes_of("b", 1))]
        .count = 1;
    put_state(node, "b", eviction_epoch(node) + LATER);
    cleanup->is_due = true;
    await(f, is_clean(cleanup) || cleanup->due_ms > node->now_ms);
    assert_true(has_state(f, node, "b"));
}

/* The log is replayed at each start. Since that move the state may have been
 * evicted, and have returned with its set. */
static void a_replayed_move_deletes_nothing(void **state)
{
    struct fixture *f = *state;
    struct node *node = given_evicted(f);
    struct entry_db *entries = node->states->holder.db;
    const struct command_event move = {.type = EVENT_MOVED,
                                       .index = 1,
                                       .key = bytes_of_string("a"),
                                       .left = &node->self->id,
                                       .left_count = 1};

    await(f, entry_db_status(entries).head.progress.applied >= move.index);
    deletion_event(node, &move);
    assert_int_equal(node->states->deletions[DELETION_MOVED], 0);
}

/* --- Fetching ------------------------------------------------------------- */

static void ignore_answer(struct node *node, struct entry_call *call,
                          const struct entry_message *answer)
{
    (void)node;
    (void)call;
    (void)answer;
}

static int begin_fetch(struct node *node, uint64_t entry_version)
{
    struct entry_call call = {.done = ignore_answer};
    int rv = entry_call_start(
        node, &call, node->self->id,
        (struct entry_message){.kind = ENTRIES_FETCH,
                               .fetch.entry_version = entry_version});

    entry_call_cancel(node, &call);
    return rv;
}

static void a_state_is_fetched_only_after_its_eviction(void **state)
{
    struct node *node = given_evicted(*state);
    struct evicted *evicted = node->machine.registry.evicted;
    const uint64_t epoch = eviction_epoch(node);

    assert_ok(begin_fetch(node, epoch));
    assert_err(begin_fetch(node, epoch + 1), ERR_BUSY);
    evicted->marked = epoch;
    assert_err(begin_fetch(node, epoch), ERR_BUSY);
    assert_ok(begin_fetch(node, epoch - 1));
    evicted->marked = 0;
}

/* --- Pulling -------------------------------------------------------------- */

/* Begins the first round of a member that is no holder, with many entries. */
static struct entry_round *given_new_member(struct fixture *f, uint64_t horizon)
{
    struct entry_round *round;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    await(f, f->node->is_ready && node_is_at_floor(f->node) &&
                 links_member(f->node, f->members[1].node->self->id) != NULL &&
                 links_member(f->node, f->members[2].node->self->id) != NULL);
    round = &f->node->states->holder.round;
    *round = (struct entry_round){
        .step = ROUND_PROBE,
        .expected = (uint64_t)2 * ENTRIES_PAGE_MAX,
        .progress.horizon = horizon,
        .holders = {.count = 2,
                    .replicas = {f->members[1].node->self->id,
                                 f->members[2].node->self->id}}};
    entry_pull_begin(f->node);
    return round;
}

/* Answers the next request in place of a holder, whose number is its horizon.
 */
static void answer_as(struct fixture *f, size_t holder, bool is_same)
{
    struct entry_call *call = &f->node->states->holder.round.call;

    entry_pull_step(f->node);
    assert_int_equal(call->to, f->members[holder].node->self->id);
    entry_call_cancel(f->node, call);
    call->done(f->node, call,
               &(struct entry_message){.store = {.instance = 7,
                                                 .synced = 2,
                                                 .horizon = holder,
                                                 .digest = is_same ? 0 : 1}});
}

static void a_new_member_takes_the_highest_horizon_before_it_scans(void **state)
{
    struct fixture *f = *state;
    struct entry_round *round = given_new_member(f, 1);

    answer_as(f, 2, false);
    answer_as(f, 1, false);
    answer_as(f, 1, false);
    assert_int_equal(round->step, ROUND_PROBE);
    await(f, round->step == ROUND_IDLE);
    assert_int_equal(
        entry_db_status(f->node->states->holder.db).head.progress.horizon, 2);
}

static void a_holder_that_is_asked_again_counts_once(void **state)
{
    struct fixture *f = *state;
    struct entry_round *round = given_new_member(f, 2);

    answer_as(f, 2, false);
    answer_as(f, 1, false);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(round->step, ROUND_PROBE);
        answer_as(f, 1, true);
        assert_int_equal(round->pull.pulled, 1);
        answer_as(f, 2, false);
    }
    assert_int_equal(round->step, ROUND_SCAN);
    round->step = ROUND_IDLE;
}

static void a_scan_outlasts_a_few_timeouts(void **state)
{
    struct fixture *f = *state;
    struct entry_round *round = given_new_member(f, 2);

    answer_as(f, 2, false);
    answer_as(f, 1, false);
    answer_as(f, 1, false);
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(round->step, ROUND_SCAN);
        entry_pull_step(f->node);
        entry_call_cancel(f->node, &round->call);
        round->call.done(f->node, &round->call,
                         &(struct entry_message){.rv = ERR_TIMEOUT});
    }
    assert_int_equal(round->step, ROUND_PROBE);
    assert_int_equal(round->pull.pulled, 0);
    round->step = ROUND_IDLE;
}

/* The holders have reported only 2. */
static void no_member_pulls_from_behind_the_horizon(void **state)
{
    struct fixture *f = *state;
    struct entry_round *round = given_new_member(f, 3);

    answer_as(f, 2, false);
    answer_as(f, 1, false);
    answer_as(f, 1, false);
    answer_as(f, 2, false);
    assert_int_equal(round->step, ROUND_IDLE);
    assert_int_equal(round->pull.pulled, 0);
}

/* The other holder refuses the second request, as after a change of holders. */
static void a_holder_asks_again_before_it_gives_up(void **state)
{
    struct fixture *f = *state;
    struct entry_round *round = given_new_member(f, 0);

    round->holders.replicas[1] = f->node->self->id;
    entry_pull_begin(f->node);
    answer_as(f, 1, false);
    assert_int_not_equal(round->call.ticket, 0);
    entry_call_cancel(f->node, &round->call);
    round->call.done(f->node, &round->call,
                     &(struct entry_message){.rv = ERR_BUSY});
    assert_false(membership_is_outdated(f->node));
    round->step = ROUND_IDLE;
}

static void a_standby_is_prepared_only_after_a_short_round(void **state)
{
    struct fixture *f = *state;
    struct entry_round *round = given_new_member(f, 0);

    round->standby.has_all = true;
    round->began_ms = f->node->now_ms;
    f->node->now_ms += standby_round_max_ms(f->node) + 1;
    entry_round_end(f->node, 0, 0);
    assert_false(round->standby.is_prepared);
    round->pace.rested_ms = 1;
    entry_round_end(f->node, 0, 0);
    assert_true(round->standby.is_prepared);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_three, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(the_cleanup_spares_a_state_that_has_just_arrived),
        TEST(a_replayed_move_deletes_nothing),
        TEST(a_state_is_fetched_only_after_its_eviction),
        TEST(a_new_member_takes_the_highest_horizon_before_it_scans),
        TEST(a_holder_that_is_asked_again_counts_once),
        TEST(a_scan_outlasts_a_few_timeouts),
        TEST(no_member_pulls_from_behind_the_horizon),
        TEST(a_holder_asks_again_before_it_gives_up),
        TEST(a_standby_is_prepared_only_after_a_short_round),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
