/* SPDX-License-Identifier: Apache-2.0
 * Who is heard, with what; and that each kind of input has one reader. */
#include "base/ensure.h"
#include "node/links/access.h"
#include "node/links/internal.h"
#include "unit/node/puppet.h"

#include <string.h>

/* --- Parts ---------------------------------------------------------------- */

static void take_event(struct node *node, struct link *link,
                       const struct inbox_event *event)
{
    (void)node;
    (void)link;
    (void)event;
}

static void take_words(struct node *node, struct link *link, struct bytes kind,
                       struct bytes body)
{
    (void)node;
    (void)link;
    (void)kind;
    (void)body;
}

#define PLACE(part) .size = 8, .place = offsetof(struct node, part)

static const struct part agents = {PLACE(workers), .agent_message = take_words};
static const struct part calls = {PLACE(calls),
                                  .inbox = {[INBOX_CALL] = take_event}};
static const struct part more_agents = {PLACE(recorder),
                                        .agent_message = take_words};
static const struct part more_calls = {PLACE(recorder),
                                       .inbox = {[INBOX_CALL] = take_event}};

static void open_parts(void *arg)
{
    static struct node node;

    ensure(parts_open(&node, arg) == 0);
}

static void each_input_has_one_reader(void **state)
{
    const struct part *good[] = {&links_part, &agents, &calls, NULL};
    const struct part *deaf[] = {&links_part, &calls, NULL};
    const struct part *two_agents[] = {&links_part, &agents, &more_agents,
                                       NULL};
    const struct part *two_calls[] = {&links_part, &agents, &calls, &more_calls,
                                      NULL};

    (void)state;
    assert_false(fixture_aborts(open_parts, good));
    assert_true(fixture_aborts(open_parts, deaf));
    assert_true(fixture_aborts(open_parts, two_agents));
    assert_true(fixture_aborts(open_parts, two_calls));
}

/* --- Rights --------------------------------------------------------------- */

static void a_client_only_asks(void **state)
{
    struct fixture *f = *state;
    struct remote *client;

    fixture_set(f, 0, "role", "c*=client");
    fixture_start(f, 0);
    await(f, f->node->is_ready);
    client = fixture_connect(f, 0, "c@127.0.0.1", 0);
    assert_string_equal(
        ask(f, client, "consistency_manager", "register", "[n, @, 1]"),
        "{error,forbidden}");
    assert_string_equal(ask(f, client, "quorate", "sandbox", "[\"a\"]"),
                        "{error,not_found}");
    worker_attach(client, WORKER_RUN, 1, "[]", "");
    await(f, f->node->counters.forbidden == 2);
    assert_int_equal(f->node->machine.registry.workers.count, 0);
}

static void nobody_speaks_for_another_node(void **state)
{
    struct fixture *f = *state;
    struct remote *one = fixture_connect(f, 0, "a@127.0.0.1", 0);
    struct remote *two = fixture_connect(f, 1, "b@127.0.0.1", 0);
    const struct link *link = links_find(f->node, one->inbox.node);

    assert_true(access_allows_pid(
        f->node, link, bytes_of(one->inbox.self, one->inbox.self_size), "x"));
    assert_false(access_allows_pid(
        f->node, link, bytes_of(two->inbox.self, two->inbox.self_size), "x"));
    assert_false(access_allows_pid(f->node, link, bytes_of("j", 1), "x"));
    assert_int_equal(f->node->counters.forbidden, 2);
}

static void another_node_is_no_place_for_a_callers_function(void **state)
{
    struct fixture *f = *state;
    struct remote *one;

    fixture_set(f, 0, "role", "a*=worker");
    fixture_start(f, 0);
    await(f, f->node->is_ready);
    one = fixture_connect(f, 0, "a@127.0.0.1", 0);
    (void)fixture_connect(f, 1, "b@127.0.0.1", 0);
    assert_string_equal(ask(f, one, "quorum_manager", "execute_with_quorum",
                            "[{m, f, []}, #{node => 'b@127.0.0.1'}]"),
                        "{error,forbidden}");
}

/* --- Messages ------------------------------------------------------------- */

static void who_is_no_member_is_not_heard_as_one(void **state)
{
    struct fixture *f = *state;
    struct remote *stranger = fixture_connect(f, 0, "x@127.0.0.1", 0);

    remote_tell_bytes(stranger, "quorate_member", "raft", bytes_of("?", 1));
    await(f, f->node->counters.forbidden == 1);
    assert_non_null(stranger->peer);
}

static void a_member_is_heard_once_it_has_greeted(void **state)
{
    struct fixture *f = *state;
    struct remote *puppet = fixture_connect(f, 0, "q2@127.0.0.1", 0);

    remote_tell_bytes(puppet, "quorate_member", "raft", bytes_of("?", 1));
    await(f, f->node->counters.unknown_messages == 1);
    assert_non_null(puppet->peer);
    puppet = puppet_join(f, 0, "q2@127.0.0.1");
    remote_tell(puppet, "quorate_member", "of_a_later_release", "{}");
    await(f, f->node->counters.unknown_messages == 2);
    assert_non_null(puppet->peer);
    remote_tell_bytes(puppet, "quorate_member", "raft", bytes_of("?", 1));
    await(f, puppet->peer == NULL);
    assert_int_equal(f->node->counters.refused_frames, 1);
}

static void a_malformed_batch_cuts_the_link(void **state)
{
    static const char *const bodies[] = {"{}", "[1]", "[a]", "[\"?\",\"?\"]"};
    struct fixture *f = *state;

    for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++) {
        struct remote *puppet = puppet_join(f, 0, "q2@127.0.0.1");

        remote_tell(puppet, "quorate_member", "replicas", "%s", bodies[i]);
        await(f, puppet->peer == NULL);
        assert_true(f->node->counters.refused_frames > i);
    }
}

int main(void)
{
#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_input_has_one_reader),
        TEST(a_client_only_asks, fixture_idle),
        TEST(nobody_speaks_for_another_node, fixture_alone),
        TEST(another_node_is_no_place_for_a_callers_function, fixture_idle),
        TEST(who_is_no_member_is_not_heard_as_one, fixture_alone),
        TEST(a_member_is_heard_once_it_has_greeted, puppet_set_up),
        TEST(a_malformed_batch_cuts_the_link, puppet_set_up),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
