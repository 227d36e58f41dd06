/* SPDX-License-Identifier: Apache-2.0
 * What the sweep deletes from a member's disk, and what it spares. */
#include "base/crc32c.h"
#include "node/membership/internal.h"
#include "node/states/internal.h"
#include "registry/conflict_copies.h"
#include "registry/kept_states.h"
#include "unit/node/fixture.h"

#include <stdio.h>

constexpr uint64_t LATER = 1000000; /* epochs ahead of the log */

static struct node *given_member(struct fixture *f)
{
    await(f, f->node->is_ready && f->node->machine.epoch_base != 0 &&
                 f->node->machine.version == COMMAND_VERSION_MAX);
    return f->node;
}

static bool has_state(struct fixture *f, struct bytes key)
{
    struct state_version version;
    struct buf value;
    int rv;

    buf_init(&value, STATE_MESSAGE_SIZE_MAX);
    await(f, (rv = state_db_get(f->node->states->db, key, 0, &version.epoch,
                                &version.seq, &value)) != ERR_BUSY);
    buf_close(&value);
    return rv == 0;
}

static struct state_replica record_of(uint64_t epoch)
{
    return (struct state_replica){.has_version = true,
                                  .stamp.version = {.epoch = epoch, .seq = 1}};
}

/* Stores a state past all checks of the log. */
static void put_state(struct fixture *f, struct bytes key, uint64_t epoch)
{
    const struct state_message copy = {.kind = STATE_KIND_WRITE,
                                       .is_copy = true,
                                       .has_version = true,
                                       .has_value = true,
                                       .stamp = record_of(epoch).stamp,
                                       .promised = epoch,
                                       .crc = crc32c(0, bytes_of("x", 1)),
                                       .id = key,
                                       .value = bytes_of("x", 1)};
    struct buf message;

    buf_init(&message, STATE_MESSAGE_SIZE_MAX);
    assert_ok(state_message_encode(&copy, &message));
    assert_ok(state_db_submit(f->node->states->db, f->node->self->id,
                              buf_bytes(&message)));
    buf_close(&message);
}

/* Takes a step of the walk with this one record, up to the linearizable read.
 */
static void begin_step(struct fixture *f, struct bytes key, uint64_t epoch)
{
    const struct state_replica record = record_of(epoch);
    struct buf page;

    put_state(f, key, epoch);
    await(f, !sweep_is_busy(f->node));
    buf_init(&page, FIXTURE_TEXT_MAX);
    sweep_put(&page, key, &record);
    sweep_take(f->node, &page);
    buf_close(&page);
}

static bool survives_step(struct fixture *f, struct bytes key)
{
    await(f, !sweep_is_busy(f->node));
    return has_state(f, key);
}

static bool survives(struct fixture *f, const char *id, uint64_t epoch)
{
    begin_step(f, bytes_of_string(id), epoch);
    return survives_step(f, bytes_of_string(id));
}

static uint64_t create(struct fixture *f, const char *id)
{
    fixture_keep_leases(f);
    return number_of(
        worker_create(f, fixture_worker(f, 0, "w@127.0.0.1", "[]"), id, "#{}"),
        "epoch");
}

/* More than one step's records, as an earlier release may have left them. */
static void a_start_sweeps_the_whole_disk(void **state)
{
    constexpr unsigned COUNT = 2500;
    struct fixture *f = *state;
    const uint64_t epoch = create(f, "kept");
    char id[16];

    put_state(f, bytes_of_string("kept"), epoch);
    for (unsigned i = 0; i < COUNT; i++) {
        (void)snprintf(id, sizeof(id), "gone %u", i);
        put_state(f, bytes_of_string(id), 1);
    }
    fixture_stop(f, 0);
    fixture_start(f, 0);
    await(f, f->node->states->deletions[DELETION_SWEPT] >= COUNT);
    for (unsigned i = 0; i < COUNT; i++) {
        (void)snprintf(id, sizeof(id), "gone %u", i);
        assert_false(has_state(f, bytes_of_string(id)));
    }
    assert_true(has_state(f, bytes_of_string("kept")));
}

static void later_epochs_are_spared(void **state)
{
    struct fixture *f = *state;
    const uint64_t created = create(f, "again");

    assert_false(survives(f, "again", created - 1));
    assert_true(survives(f, "again", created));
    assert_true(survives(f, "coming", created + LATER));
}

/* The registry has lagged, and gets the key with the read. */
static void a_suspect_is_judged_after_a_read(void **state)
{
    struct fixture *f = *state;
    struct registry *registry = &given_member(f)->machine.registry;
    const struct copy values = {
        .number = 1, .how = COPY_TAKE, .id = bytes_of_string("a")};
    uint8_t room[REGISTRY_COPY_KEY_SIZE];
    const struct bytes key = bytes_of(room, sizeof(room));
    struct copy *copy;

    registry_copy_key(values.number, room);
    begin_step(f, key, values.number);
    assert_true(sweep_is_busy(f->node));
    assert_ok(registry_add_copy(registry, &values, &copy));
    assert_true(survives_step(f, key));

    registry_take_copy(registry, copy);
    registry_free_copy(copy);
    begin_step(f, key, values.number);
    assert_false(survives_step(f, key));
}

static void a_move_from_a_later_entry_stops_the_sweep(void **state)
{
    struct fixture *f = *state;
    struct node *node = given_member(f);

    node->states->replica_set_asked = consensus_applied_epoch(node) + LATER;
    assert_true(survives(f, "adopted", 1));
    node->states->replica_set_asked = 0;
    assert_false(survives(f, "adopted", 1));
}

static void the_states_of_an_open_merge_are_spared(void **state)
{
    struct fixture *f = *state;
    struct node *node = given_member(f);
    uint8_t room[REGISTRY_COPY_KEY_SIZE];

    registry_copy_key(1, room);
    node->machine.sources.sandbox_count = 1;
    begin_step(f, bytes_of(room, sizeof(room)), 1);
    assert_true(survives_step(f, bytes_of(room, sizeof(room))));
    node->machine.sources.sandbox_count = 0;
}

static void a_recovered_directory_keeps_unknown_states(void **state)
{
    struct fixture *f = *state;
    const uint64_t epoch = create(f, "a");

    given_member(f)->membership->recovered_from[0] = 1;
    assert_true(survives(f, "before", f->node->machine.epoch_base));
    assert_false(survives(f, "after", epoch - 1));
}

static struct bucket *bucket_of(struct node *node, enum entry_store store,
                                const char *id)
{
    return &node->machine.registry.evicted
                ->buckets[store][evicted_bucket_of(bytes_of_string(id))];
}

static void states_that_may_lack_an_entry_are_spared(void **state)
{
    struct fixture *f = *state;
    struct node *node = given_member(f);
    struct registry *registry = &node->machine.registry;
    const struct kept_state kept = {.id = bytes_of_string("kept"),
                                    .replicas = {node->self->id},
                                    .count = 1};
    const uint32_t late = evicted_bucket_of(bytes_of_string("unsearched"));

    assert_ok(evicted_open(registry, 1));
    assert_ok(kept_add(registry, &kept));
    assert_true(survives(f, "kept", 1));

    bucket_of(node, ENTRIES_MEMBERS, "lost")->condition = BUCKET_LOST;
    assert_true(survives(f, "lost", 1));

    registry->evicted->kept.losses[late] = LOSS_CLEARED;
    registry->evicted->kept.cleared = 1;
    assert_true(survives(f, "unsearched", 1));

    bucket_of(node, ENTRIES_DATABASE, "migrated")->count = 1;
    assert_false(survives(f, "migrated", 1));

    bucket_of(node, ENTRIES_MEMBERS, "evicted")->count = 1;
    registry->evicted->counts[ENTRIES_MEMBERS] = 1;
    assert_true(survives(f, "evicted", 1));
    registry->evicted->counts[ENTRIES_MEMBERS] = 0;
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_start_sweeps_the_whole_disk),
        TEST(later_epochs_are_spared),
        TEST(a_suspect_is_judged_after_a_read),
        TEST(a_move_from_a_later_entry_stops_the_sweep),
        TEST(the_states_of_an_open_merge_are_spared),
        TEST(a_recovered_directory_keeps_unknown_states),
        TEST(states_that_may_lack_an_entry_are_spared),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
