/* SPDX-License-Identifier: Apache-2.0
 * How a cluster gets its next version: what a member does for its leader, and
 * what a leader waits for. */
#include "base/err.h"
#include "cluster/version_message.h"
#include "etf/reader.h"
#include "node/consensus/consensus.h"
#include "node/membership/internal.h"
#include "unit/node/puppet.h"

#include <stdio.h>
#include <string.h>

#define SECOND "q2@127.0.0.1"

enum { SOON_MS = 60 };

static void say(struct remote *remote, const struct version_message *message)
{
    struct buf content;

    buf_init(&content, 64);
    version_message_encode(&content, message);
    remote_tell_bytes(remote, "quorate_member", "version", buf_bytes(&content));
    buf_close(&content);
}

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
                                    .term = term};
}

static void it_is_ready_when_its_directory_is(void **state)
{
    struct fixture *f = *state;
    struct remote *leader = puppet_join(f, 0, SECOND);
    struct version_message message = prepare(4);

    puppet_lead(f, leader, 5);
    say(leader, &message); /* of a leader that is none any more */
    fixture_pass(f, SOON_MS);
    assert_int_equal(heard(leader, VERSION_READY, &message), 0);
    assert_int_equal(saved_version(f), COMMAND_VERSION_FIRST);
    message = prepare(5);
    say(leader, &message);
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
    say(leader, &message);
    await(f, heard(leader, VERSION_READY, &message) == 1);
    message = (struct version_message){.word = VERSION_KNOWN,
                                       .known = COMMAND_VERSION_MAX,
                                       .cluster = COMMAND_VERSION_FIRST};
    say(leader, &message);
    puppet_lead(f, leader, 6);
    fixture_pass(f, SOON_MS);
    assert_int_equal(saved_version(f), COMMAND_VERSION_MAX);
    puppet_commit(f, leader, 6);
    await(f, saved_version(f) == COMMAND_VERSION_FIRST);
}

static void who_holds_it_does_not_get_ready(void **state)
{
    struct fixture *f = *state;
    struct remote *leader = puppet_join(f, 0, SECOND);
    struct remote *admin = fixture_connect(f, 1, "admin@127.0.0.1", 0);
    struct version_message message = prepare(5);

    puppet_lead(f, leader, 5);
    assert_has(ask(f, admin, "quorum_manager", "hold_cluster_version", "[]"),
               "held=>true");
    await(f, heard(leader, VERSION_KNOWN, &message) > 0 && message.is_held);
    message = prepare(5);
    say(leader, &message);
    fixture_pass(f, SOON_MS);
    assert_int_equal(heard(leader, VERSION_READY, &message), 0);
    assert_int_equal(saved_version(f), COMMAND_VERSION_FIRST);
    (void)ask(f, admin, "quorum_manager", "release_cluster_version", "[]");
    message = prepare(5);
    say(leader, &message);
    await(f, heard(leader, VERSION_READY, &message) == 1);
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

    fixture_pass(f, SOON_MS);
    before = heard(leader, VERSION_KNOWN, &message);
    hold->has_file = true;
    versions_after_welcome(f->node, link);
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
    say(peer, &newest);
    puppet_greet(peer, "hello", &descriptor);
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

    say(greet_from(f, f->node->membership->descriptor.cluster + 1), &newest);
    fixture_pass(f, SOON_MS);
    assert_int_equal(saved_version(f), COMMAND_VERSION_FIRST);
}

static void only_its_own_cluster_is_told_the_version(void **state)
{
    struct fixture *f = *state;
    const struct descriptor own = puppet_descriptor(f, SECOND);
    struct version_message message = {0};
    struct remote *peer;

    f->node->machine.version = COMMAND_VERSION_MAX;
    versions_follow(f->node);
    peer = greet_from(f, own.cluster + 1);
    await(f, heard(peer, VERSION_KNOWN, &message) > 0);
    assert_int_equal(message.cluster, COMMAND_VERSION_FIRST);
    puppet_greet(peer, "welcome", &own);
    await(f, heard(peer, VERSION_KNOWN, &message) > 0 &&
                 message.cluster == COMMAND_VERSION_MAX);
}

/* --- The leader ----------------------------------------------------------- */

static void all_members_must_know_it(void **state)
{
    struct fixture *f = *state;
    struct node *leader;

    fixture_start(f, 0);
    fixture_start(f, 1);
    leader = fixture_leader(f);
    fixture_pass(f, SOON_MS);
    assert_int_equal(leader->machine.version, COMMAND_VERSION_FIRST);
    fixture_start(f, 2);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        await(f, f->members[i].node->machine.version == COMMAND_VERSION_MAX);
    }
    assert_int_equal(saved_version(f), COMMAND_VERSION_MAX);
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
    (void)fixture_leader(f);
    admin = fixture_connect(f, 0, "admin@127.0.0.1", 0);
    await(f, versions_expect(f->node, COMMAND_VERSION_MAX));
    call = remote_ask(admin, "backup_manager", "import_policies", "[#{}]");
    fixture_pass(f, 1200);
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
        TEST(it_is_ready_when_its_directory_is, puppet_set_up),
        TEST(a_leader_that_is_lost_raises_nothing, puppet_set_up),
        TEST(who_holds_it_does_not_get_ready, puppet_set_up),
        TEST(a_hold_between_two_ticks_is_taken_back, puppet_set_up),
        TEST(a_member_learns_the_version_of_its_cluster, puppet_set_up),
        TEST(a_member_ignores_the_version_of_another_cluster, puppet_set_up),
        TEST(only_its_own_cluster_is_told_the_version, puppet_set_up),
        TEST(all_members_must_know_it, fixture_three),
        TEST(a_call_waits_for_a_slow_raise, fixture_three),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
