/* SPDX-License-Identifier: Apache-2.0
 * The first words of two members: who is taken for one, and what the others are
 * told. */
#include "base/err.h"
#include "cluster/version_message.h"
#include "node/consensus/consensus.h"
#include "node/links/links.h"
#include "node/membership/internal.h"
#include "node/workers/agents.h"
#include "unit/node/puppet.h"

#include <stdio.h>
#include <string.h>

enum { SILENT_MS = 2000, SOON_MS = 60 };

#define SECOND "q2@127.0.0.1"

static struct member *member_of(const struct fixture *f, const char *name)
{
    return members_by_name(&f->node->members, bytes_of_string(name));
}

/* What a node is told that greets so, in its own words. */
static const char *greet(struct fixture *f, const char *name,
                         const struct descriptor *descriptor)
{
    struct remote *remote = fixture_connect(f, 0, name, 0);

    puppet_greet(remote, "hello", descriptor);
    await(f, remote_heard(remote, "refused") != NULL ||
                 remote_heard(remote, "welcome") != NULL);
    return remote_heard(remote, "refused") == NULL
               ? "welcome"
               : remote_heard(remote, "refused");
}

static void who_is_not_in_order_is_told_why(void **state)
{
    struct fixture *f = *state;
    struct descriptor right = puppet_descriptor(f, SECOND);
    struct descriptor wrong = right;
    struct descriptor stranger = puppet_descriptor(f, "x@127.0.0.1");

    wrong.cluster++;
    assert_string_equal(greet(f, SECOND, &wrong), "\"other_cluster\"");
    assert_false(member_of(f, SECOND)->is_up);
    assert_string_equal(greet(f, SECOND, &right), "welcome");
    assert_true(member_of(f, SECOND)->is_up);
    wrong = right;
    wrong.instance++;
    assert_string_equal(greet(f, SECOND, &wrong), "\"lost_disk\"");
    assert_false(member_of(f, SECOND)->is_up);
    assert_string_equal(greet(f, "x@127.0.0.1", &stranger),
                        "\"unknown_member\"");
    /* One that looks for a cluster learns who the members are. */
    stranger.cluster = 0;
    assert_string_equal(greet(f, "x@127.0.0.1", &stranger), "welcome");
    assert_null(member_of(f, "x@127.0.0.1"));
}

/* The successor itself brings the directory that has it in place of the former
 * member of its name. */
static void a_name_passes_on_over_its_own_link(void **state)
{
    struct fixture *f = *state;
    struct descriptor successor = puppet_descriptor(f, SECOND);
    struct bytes name = bytes_of_string(SECOND);
    struct directory_entry entry;

    assert_true(directory_drop(&successor.directory, successor.id));
    successor.id = members_id_of_added(name, ++successor.instance);
    assert_ok(directory_entry_init(&entry, successor.id, successor.instance,
                                   name, bytes_of(NULL, 0)));
    assert_ok(directory_put(&successor.directory, &entry));
    members_entry(f->node->self, &entry);
    assert_ok(directory_put(&successor.directory, &entry));
    successor.directory.index = 100;
    assert_string_equal(greet(f, SECOND, &successor), "welcome");
    assert_true(member_of(f, SECOND)->id == successor.id);
    assert_int_equal(links_find(f->node, name)->role, ROLE_MEMBER);
}

static struct descriptor stranger_with_newer_directory(struct fixture *f)
{
    struct descriptor stranger = puppet_descriptor(f, "x@127.0.0.1");
    struct directory_entry entry;

    members_entry(f->node->self, &entry);
    assert_ok(directory_put(&stranger.directory, &entry));
    assert_ok(directory_entry_init(&entry, stranger.id, stranger.instance,
                                   bytes_of_string(stranger.name),
                                   bytes_of(NULL, 0)));
    assert_ok(directory_put(&stranger.directory, &entry));
    stranger.directory.index = 100;
    return stranger;
}

/* All members that it knows were replaced while it was away. */
static void a_stranger_with_a_newer_directory_becomes_known(void **state)
{
    struct fixture *f = *state;
    struct descriptor stranger = stranger_with_newer_directory(f);

    (void)greet(f, "x@127.0.0.1", &stranger);
    assert_string_equal(greet(f, "x@127.0.0.1", &stranger), "welcome");
    assert_true(member_of(f, "x@127.0.0.1")->is_up);
}

/* Its link is from before its admission, which this member has missed. */
static void a_former_newcomer_is_asked_for_its_directory(void **state)
{
    struct fixture *f = *state;
    struct remote *remote = fixture_connect(f, 0, "x@127.0.0.1", 0);
    struct descriptor waiting = puppet_descriptor(f, "x@127.0.0.1");
    struct descriptor admitted = stranger_with_newer_directory(f);

    waiting.cluster = 0;
    puppet_greet(remote, "hello", &waiting);
    await(f, remote_heard(remote, "welcome") != NULL);
    hello_members(f->node);
    await(f, remote_heard(remote, "hello") != NULL);
    puppet_greet(remote, "welcome", &admitted);
    await(f, member_of(f, "x@127.0.0.1") != NULL);
}

static void tell_version(struct remote *remote, uint32_t known)
{
    puppet_tell_version(remote, &(struct version_message){.word = VERSION_KNOWN,
                                                          .known = known,
                                                          .cluster = known});
}

/* An older program does not know the word, and gets one that it does. */
static void a_directory_of_yesterday_is_let_in_no_more(void **state)
{
    struct fixture *f = *state;
    const struct descriptor old = puppet_descriptor(f, SECOND);
    member_of(f, SECOND)->instance = members_void_instance(old.instance);
    assert_string_equal(greet(f, SECOND, &old), "\"outdated\"");
}

/* The log may have what it does not know. One that says nothing of versions is
 * an old program, if it says nothing for long. */
static void who_may_know_the_version_has_time_to_say_so(void **state)
{
    struct fixture *f = *state;
    const struct descriptor second = puppet_descriptor(f, SECOND);
    struct remote *remote;

    remote = fixture_connect(f, 0, SECOND, 0);
    puppet_show(remote, "hello", &second);
    await(f, remote_heard(remote, "welcome") != NULL);
    assert_false(member_of(f, SECOND)->is_up);
    tell_version(remote, COMMAND_VERSION_MAX);
    puppet_show(remote, "welcome", &second);
    await(f, member_of(f, SECOND)->is_up);

    remote = fixture_connect(f, 0, SECOND, 0);
    puppet_show(remote, "hello", &second);
    await(f, remote_heard(remote, "welcome") != NULL);
    f->node->now_ms += SILENT_MS - 100;
    versions_tick(f->node);
    fixture_pass(f, SOON_MS);
    assert_null(remote_heard(remote, "refused"));
    f->node->now_ms += SILENT_MS;
    versions_tick(f->node);
    versions_tick(f->node);
    await(f, remote_heard(remote, "refused") != NULL);
    assert_string_equal(remote_heard(remote, "refused"), "\"too_old\"");
    assert_int_equal(remote_count(remote, "refused"), 1);
}

static void a_member_before_the_floor_is_refused(void **state)
{
    struct fixture *f = *state;
    const struct descriptor second = puppet_descriptor(f, SECOND);
    struct remote *remote = fixture_connect(f, 0, SECOND, 0);

    tell_version(remote, COMMAND_VERSION_FLOOR - 1);
    puppet_show(remote, "hello", &second);
    await(f, remote_heard(remote, "welcome") != NULL);
    assert_string_equal(remote_heard(remote, "refused"), "\"too_old\"");
    assert_false(member_of(f, SECOND)->is_up);
    /* It may go back to that release. */
    assert_int_equal(f->node->membership->descriptor.version,
                     COMMAND_VERSION_FIRST);
}

static void a_greeting_is_of_who_sends_it(void **state)
{
    struct fixture *f = *state;
    const struct descriptor third = puppet_descriptor(f, "q3@127.0.0.1");
    struct remote *remote = fixture_connect(f, 0, SECOND, 0);
    struct remote *stranger = fixture_connect(f, 1, "x@127.0.0.1", 0);

    puppet_greet(stranger, "hello", &third);
    await(f, f->node->counters.unknown_messages == 1);
    assert_non_null(stranger->peer);
    puppet_greet(remote, "hello", &third);
    await(f, remote->peer == NULL);
    assert_false(member_of(f, "q3@127.0.0.1")->is_up);
}

/* --- What is learned ------------------------------------------------------ */

static void who_was_there_knows_better(void **state)
{
    struct fixture *f = *state;
    struct descriptor second = puppet_descriptor(f, SECOND);
    const struct member *third = member_of(f, "q3@127.0.0.1");
    struct directory_entry moved;
    struct directory_entry self;

    second.directory.index = 9;
    members_entry(third, &moved);
    (void)snprintf(moved.address, sizeof(moved.address), "127.0.0.1:%u",
                   (unsigned)f->members[1].port);
    assert_ok(directory_put(&second.directory, &moved));
    members_entry(f->node->self, &self);
    /* Of a cluster that had the same names, with another directory of ours. */
    self.instance++;
    assert_ok(directory_put(&second.directory, &self));
    assert_string_equal(greet(f, SECOND, &second), "welcome");
    assert_string_not_equal(third->address, moved.address);
    self.instance--;
    assert_ok(directory_put(&second.directory, &self));
    assert_string_equal(greet(f, SECOND, &second), "welcome");
    assert_string_equal(third->address, moved.address);
}

/* Its workers are to go where they are heard. */
static void who_was_removed_lets_its_workers_go(void **state)
{
    struct fixture *f = *state;
    struct remote *member = puppet_join(f, 0, SECOND);
    struct remote *worker = fixture_connect(f, 1, "w@127.0.0.1", 0);

    puppet_lead(f, member, 5);
    worker_attach(worker, WORKER_RUN, 1000, "[]", "");
    await(f, agents_find(f->node, bytes_of_string("w@127.0.0.1")) != NULL);
    remote_tell_bytes(member, "quorate_member", "refused",
                      bytes_of_string("removed"));
    await(f, worker->peer == NULL);
    assert_false(member_of(f, SECOND)->is_up);
    assert_false(membership_is_outdated(f->node));
}

static void who_is_outdated_hears_no_member(void **state)
{
    struct fixture *f = *state;
    const struct descriptor third = puppet_descriptor(f, "q3@127.0.0.1");
    struct remote *member = puppet_join(f, 0, SECOND);
    struct remote *other = fixture_connect(f, 1, "q3@127.0.0.1", 0);

    remote_tell_bytes(member, "quorate_member", "refused",
                      bytes_of_string("outdated"));
    await(f, membership_is_outdated(f->node));
    assert_int_equal(membership_count_outdated(f->node), 1);
    puppet_greet(other, "hello", &third);
    fixture_pass(f, SOON_MS);
    assert_int_equal(members_up(&f->node->members), 1);
}

static struct descriptor shown_by(const struct node *node)
{
    struct descriptor shown;
    struct buf text;

    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    membership_print_descriptor(node, &text);
    assert_ok(descriptor_parse(buf_bytes(&text), &shown));
    buf_close(&text);
    return shown;
}

/* A peer may ask for the descriptor before the turn ends. */
static void an_adopted_index_comes_with_its_entries(void **state)
{
    struct fixture *f = *state;
    struct directory newer = shown_by(f->node).directory;
    struct directory_entry added;
    struct descriptor shown;

    assert_ok(directory_entry_init(
        &added, 4, 4, bytes_of_string("q4@127.0.0.1"), bytes_of(NULL, 0)));
    assert_ok(directory_put(&newer, &added));
    newer.index = 100;
    directory_adopt(f->node, &newer);
    shown = shown_by(f->node);
    assert_int_equal(shown.directory.index, newer.index);
    assert_non_null(directory_find(&shown.directory, added.id));
}

/* Its table lacks the member whose name it has. */
static void a_waiting_member_shows_no_index(void **state)
{
    struct fixture *f = *state;
    struct directory theirs = {.index = 100};
    struct directory_entry namesake;

    fixture_set(f, 0, "found", "false");
    fixture_start(f, 0);
    assert_ok(directory_entry_init(&namesake, 4, 4, f->node->self->name,
                                   bytes_of(NULL, 0)));
    assert_ok(directory_put(&theirs, &namesake));
    directory_adopt(f->node, &theirs);
    assert_int_equal(shown_by(f->node).directory.index, 0);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, puppet_set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(who_is_not_in_order_is_told_why),
        TEST(a_name_passes_on_over_its_own_link),
        TEST(a_stranger_with_a_newer_directory_becomes_known),
        TEST(a_former_newcomer_is_asked_for_its_directory),
        TEST(a_directory_of_yesterday_is_let_in_no_more),
        TEST(who_may_know_the_version_has_time_to_say_so),
        TEST(a_member_before_the_floor_is_refused),
        TEST(a_greeting_is_of_who_sends_it),
        TEST(who_was_there_knows_better),
        TEST(who_was_removed_lets_its_workers_go),
        TEST(who_is_outdated_hears_no_member),
        TEST(an_adopted_index_comes_with_its_entries),
        cmocka_unit_test_setup_teardown(a_waiting_member_shows_no_index,
                                        fixture_idle, fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
