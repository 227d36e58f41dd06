/* SPDX-License-Identifier: Apache-2.0
 * How a cluster gets its next version: what a member does for its leader, and
 * what a leader waits for. */
#include "base/err.h"
#include "cluster/version_message.h"
#include "etf/reader.h"
#include "node/consensus/consensus.h"
#include "node/membership/floor.h"
#include "node/membership/internal.h"
#include "unit/node/puppet.h"

#include <stdio.h>
#include <string.h>

#define SECOND "q2@127.0.0.1"

enum { SOON_MS = 60 };

/* The words of that kind that it got; the last one. */
static uint32_t heard(const struct remote *remote, enum version_word word,
                      struct version_message *ret_message)
{
    uint32_t count = 0;

    LIST_FOREACH (item, &remote->heard) {
        const struct heard *heard = LIST_ENTRY(item, struct heard, link);
        struct etf_reader reader = etf_reader_of(heard->raw);
        struct version_message message;
        struct bytes bytes;

        if (strcmp(heard->kind, "version") == 0) {
            assert_ok(etf_read_binary(&reader, &bytes));
            assert_ok(version_message_decode(bytes, &message));
            if (message.word == word) {
                *ret_message = message;
                count++;
            }
        }
    }
    return count;
}

/* What the directory says on disk. */
static uint32_t saved_version(const struct fixture *f)
{
    struct descriptor descriptor;
    struct buf text;
    char path[128];

    (void)snprintf(path, sizeof(path), "%s/q1/identity", f->dir);
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    assert_ok(sys_read_file(path, DESCRIPTOR_SIZE_MAX, &text));
    assert_ok(descriptor_parse(buf_bytes(&text), &descriptor));
    buf_close(&text);
    return descriptor.version;
}

static struct version_message prepare(uint64_t term)
{
    return (struct version_message){.word = VERSION_PREPARE,
                                    .known = COMMAND_VERSION_MAX,
                                    .cluster = COMMAND_VERSION_FIRST,
                                    .target = COMMAND_VERSION_MAX,
                                    .floor = COMMAND_VERSION_FLOOR,
                                    .term = term};
}

static void it_is_ready_when_its_directory_is(void **state)
{
    struct fixture *f = *state;
    struct remote *leader = puppet_join(f, 0, SECOND);
    struct version_message message = prepare(4);

    puppet_lead(f, leader, 5);
    puppet_tell_version(leader,
                        &message); /* of a leader that is none any more */
    fixture_pass(f, SOON_MS);
    assert_int_equal(heard(leader, VERSION_READY, &message), 0);
    assert_int_equal(saved_version(f), COMMAND_VERSION_FIRST);
    message = prepare(5);
    puppet_tell_version(leader, &message);
    await(f, heard(leader, VERSION_READY, &message) == 1);
    assert_int_equal(message.target, COMMAND_VERSION_MAX);
    assert_int_equal(message.term, 5);
    assert_int_equal(saved_version(f), COMMAND_VERSION_MAX);
    assert_int_equal(f->node->machine.version, COMMAND_VERSION_FIRST);
}

/* Then older programs may start on its directory again. */
static void a_leader_that_is_lost_raises_nothing(void **state)
{
    struct fixture *f = *state;
    struct remote *leader = puppet_join(f, 0, SECOND);
    struct version_message message = prepare(5);

    puppet_lead(f, leader, 5);
    puppet_commit(f, leader, 5);
    puppet_tell_version(leader, &message);
    await(f, heard(leader, VERSION_READY, &message) == 1);
    message = (struct version_message){.word = VERSION_KNOWN,
                                       .known = COMMAND_VERSION_MAX,
                                       .cluster = COMMAND_VERSION_FIRST};
    puppet_tell_version(leader, &message);
    puppet_lead(f, leader, 6);
    fixture_pass(f, SOON_MS);
    assert_int_equal(saved_version(f), COMMAND_VERSION_MAX);
    puppet_commit(f, leader, 6);
    await(f, saved_version(f) == COMMAND_VERSION_FIRST);
}

/* A member that catches up applies a hold and its release in quick succession.
 * A leader that had heard only of the hold would never raise the version. */
static void a_hold_between_two_ticks_is_taken_back(void **state)
{
    struct fixture *f = *state;
    struct remote *leader = puppet_join(f, 0, SECOND);
    struct version_hold *hold = &f->node->membership->versions.hold;
    struct link *link = links_next(f->node, NULL);
    struct version_message message = {0};
    uint32_t before;

    f->node->membership->descriptor.version = COMMAND_VERSION_FLOOR;
    fixture_pass(f, SOON_MS);
    before = heard(leader, VERSION_KNOWN, &message);
    hold->has_file = true;
    versions_tell(f->node, link);
    hold->has_file = false;
    await(f, heard(leader, VERSION_KNOWN, &message) == before + 2);
    assert_false(message.is_held);
}

/* --- Peers of other clusters ---------------------------------------------- */

static const struct version_message newest = {.word = VERSION_KNOWN,
                                              .known = COMMAND_VERSION_MAX,
                                              .cluster = COMMAND_VERSION_MAX};

/* Makes the handshake of a peer whose cluster has the newest version. */
static struct remote *greet_from(struct fixture *f, uint64_t cluster)
{
    struct remote *peer = fixture_connect(f, 0, SECOND, 0);
    struct descriptor descriptor = puppet_descriptor(f, SECOND);

    descriptor.cluster = cluster;
    puppet_tell_version(peer, &newest);
    puppet_show(peer, "hello", &descriptor);
    fixture_pass(f, SOON_MS);
    return peer;
}

static void a_member_learns_the_version_of_its_cluster(void **state)
{
    struct fixture *f = *state;

    (void)greet_from(f, f->node->membership->descriptor.cluster);
    await(f, saved_version(f) == COMMAND_VERSION_MAX);
}

static void a_member_ignores_the_version_of_another_cluster(void **state)
{
    struct fixture *f = *state;

    puppet_tell_version(
        greet_from(f, f->node->membership->descriptor.cluster + 1), &newest);
    fixture_pass(f, SOON_MS);
    assert_int_equal(saved_version(f), COMMAND_VERSION_FIRST);
}

/* --- Members of 0.13 ------------------------------------------------------ */

static void meet_previous(struct fixture *f, size_t index, const char *name,
                          uint32_t version)
{
    struct remote *peer = fixture_connect(f, index, name, 0);
    const struct descriptor descriptor = puppet_descriptor(f, name);

    puppet_tell_version(
        peer, &(struct version_message){.word = VERSION_KNOWN,
                                        .known = COMMAND_VERSION_FLOOR,
                                        .cluster = version});
    puppet_show(peer, "hello", &descriptor);
    await(f, remote_heard(peer, "welcome") != NULL);
}

static void lose_patience(struct fixture *f)
{
    floor_tick(f->node);
    f->node->now_ms += 60000;
    floor_tick(f->node);
}

static void a_cluster_below_the_floor_ends_the_member(void **state)
{
    struct fixture *f = *state;

    meet_previous(f, 0, SECOND, COMMAND_VERSION_FLOOR - 1);
    assert_int_equal(members_up(&f->node->members), 1);
    lose_patience(f);
    assert_int_equal(f->node->exit_code, 78);
    assert_int_equal(saved_version(f), COMMAND_VERSION_FIRST);
}

static void a_peer_that_has_applied_nothing_is_awaited(void **state)
{
    struct fixture *f = *state;

    meet_previous(f, 0, SECOND, COMMAND_VERSION_FIRST);
    lose_patience(f);
    assert_int_equal(f->node->exit_code, 0);
}

static void the_last_missing_member_joins(void **state)
{
    struct fixture *f = *state;

    meet_previous(f, 0, SECOND, COMMAND_VERSION_FLOOR - 1);
    meet_previous(f, 1, "q3@127.0.0.1", COMMAND_VERSION_FLOOR - 1);
    assert_int_equal(members_up(&f->node->members), 2);
}

/* --- The leader ----------------------------------------------------------- */

static void a_majority_reaches_the_floor(void **state)
{
    struct fixture *f = *state;

    fixture_start(f, 0);
    fixture_start(f, 1);
    await(f, node_is_at_floor(f->node) && node_is_at_floor(f->members[1].node));
    assert_int_equal(saved_version(f), COMMAND_VERSION_FLOOR);
    fixture_start(f, 2);
    await(f, node_is_at_floor(f->members[2].node));
}

static void a_call_waits_for_a_slow_raise(void **state)
{
    struct fixture *f = *state;
    struct remote *admin;
    uint32_t call;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
        f->members[i].node->membership->versions.is_raising = true;
    }
    await(f, consensus_leader(f->node) != 0);
    admin = fixture_connect(f, 0, "admin@127.0.0.1", 0);
    assert_has(ask(f, admin, "quorate", "status", "[]"), "cluster_version=>1");
    call = remote_ask(admin, "backup_manager", "import_policies", "[#{}]");
    fixture_pass(f, SOON_MS);
    assert_null(remote_answer(admin, call));
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        f->members[i].node->membership->versions.is_raising = false;
    }
    assert_has(fixture_await_answer(f, admin, call), "badarg");
}

int main(void)
{
#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(it_is_ready_when_its_directory_is, puppet_set_up_new),
        TEST(a_leader_that_is_lost_raises_nothing, puppet_set_up_new),
        TEST(a_hold_between_two_ticks_is_taken_back, puppet_set_up_new),
        TEST(a_member_learns_the_version_of_its_cluster, puppet_set_up_new),
        TEST(a_member_ignores_the_version_of_another_cluster,
             puppet_set_up_new),
        TEST(a_cluster_below_the_floor_ends_the_member, puppet_set_up_new),
        TEST(a_peer_that_has_applied_nothing_is_awaited, puppet_set_up_new),
        TEST(the_last_missing_member_joins, puppet_set_up_new),
        TEST(a_majority_reaches_the_floor, fixture_three),
        TEST(a_call_waits_for_a_slow_raise, fixture_three),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
