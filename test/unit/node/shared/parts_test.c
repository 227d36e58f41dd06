/* SPDX-License-Identifier: Apache-2.0
 * In which order parts hear of things, and whose word counts. */
#include "base/err.h"
#include "lib/test.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"

#include <stdio.h>
#include <string.h>

enum { TRACE_SIZE = 256, KEPT_SIZE = 64 };

static char trace[TRACE_SIZE];

static void note(const char *word)
{
    size_t size = strlen(trace);

    assert_in_range(strlen(word), 0, sizeof(trace) - size - 1);
    memcpy(trace + size, word, strlen(word) + 1);
}

#define PART_FUNCTIONS(name)                                      \
    static void name##_open(struct node *node)                    \
    {                                                             \
        (void)node;                                               \
        note(#name "+ ");                                         \
    }                                                             \
    static void name##_close(struct node *node)                   \
    {                                                             \
        (void)node;                                               \
        note(#name "- ");                                         \
    }                                                             \
    static void name##_before(const struct node *node,            \
                              const struct command_event *event)  \
    {                                                             \
        (void)node;                                               \
        (void)event;                                              \
        note(#name "? ");                                         \
    }                                                             \
    static void name##_event(struct node *node,                   \
                             const struct command_event *event)   \
    {                                                             \
        (void)node;                                               \
        (void)event;                                              \
        note(#name "! ");                                         \
    }                                                             \
    static void name##_link(struct node *node, struct link *link) \
    {                                                             \
        (void)node;                                               \
        (void)link;                                               \
        note(#name " ");                                          \
    }

PART_FUNCTIONS(a)
PART_FUNCTIONS(b)

static const struct part part_a = {.size = KEPT_SIZE,
                                   .place = offsetof(struct node, recorder),
                                   .open = a_open,
                                   .close = a_close,
                                   .before_event = a_before,
                                   .event = a_event,
                                   .link_up = a_link,
                                   .link_down = a_link};

/* It has nothing to do: none of its functions is there. */
static const struct part idle = {.size = KEPT_SIZE,
                                 .place = offsetof(struct node, links)};

static const struct part part_b = {.size = KEPT_SIZE,
                                   .place = offsetof(struct node, calls),
                                   .open = b_open,
                                   .close = b_close,
                                   .before_event = b_before,
                                   .event = b_event,
                                   .link_up = b_link,
                                   .link_down = b_link};

static const struct part *const parts[] = {&part_a, &idle, &part_b, NULL};

static void parts_open_in_order_and_close_in_reverse(void **state)
{
    static const uint8_t zeros[KEPT_SIZE];
    struct node node = {.now_ms = 0};

    (void)state;
    trace[0] = '\0';
    assert_ok(parts_open(&node, parts));
    assert_memory_equal(node.recorder, zeros, KEPT_SIZE);
    assert_memory_equal(node.calls, zeros, KEPT_SIZE);
    parts_close(&node);
    assert_string_equal(trace, "a+ b+ b- a- ");
    parts_free(&node);
}

static void what_an_event_notes_is_there_for_all(void **state)
{
    struct node node = {.parts = parts};

    (void)state;
    trace[0] = '\0';
    parts_event(&node, NULL);
    assert_string_equal(trace, "a? b? a! b! ");
}

static void links_go_down_from_the_end(void **state)
{
    struct node node = {.parts = parts};

    (void)state;
    trace[0] = '\0';
    parts_link_up(&node, NULL);
    parts_link_down(&node, NULL);
    assert_string_equal(trace, "a b b a ");
}

/* --- Questions ------------------------------------------------------------ */

static int refuses(struct node *node, const struct sandbox *was)
{
    (void)node;
    (void)was;
    note("busy ");
    return ERR_BUSY;
}

static int agrees(struct node *node, const struct sandbox *was)
{
    (void)node;
    (void)was;
    note("ok ");
    return 0;
}

static bool yes(const struct node *node, const struct link *link)
{
    (void)node;
    (void)link;
    return true;
}

static bool no(const struct node *node, const struct link *link)
{
    (void)node;
    (void)link;
    return false;
}

static bool takes(struct node *node, struct request *request)
{
    (void)node;
    (void)request;
    note("takes ");
    return true;
}

static bool leaves(struct node *node, struct request *request)
{
    (void)node;
    (void)request;
    note("leaves ");
    return false;
}

static bool is_unbound(struct node *node)
{
    (void)node;
    return false;
}

static enum majority is_gone(const struct node *node)
{
    (void)node;
    return MAJORITY_GONE;
}

/* A request has one end: the first that takes it is the only one. */
static void one_part_takes_a_call_without_quorum(void **state)
{
    static const struct part first = {.without_quorum = leaves};
    static const struct part second = {.without_quorum = takes};
    const struct part *const all[] = {&first, &second, &second, NULL};
    const struct part *const none[] = {&first, &idle, NULL};
    struct node node = {.parts = all};

    (void)state;
    trace[0] = '\0';
    assert_true(parts_without_quorum(&node, NULL));
    assert_string_equal(trace, "leaves takes ");
    node.parts = none;
    assert_false(parts_without_quorum(&node, NULL));
}

static void an_error_ends_the_replacement(void **state)
{
    static const struct part first = {.sandbox_replaced = agrees};
    static const struct part second = {.sandbox_replaced = refuses};
    const struct part *const all[] = {&first, &second, &first, NULL};
    struct node node = {.parts = all};

    (void)state;
    trace[0] = '\0';
    assert_err(parts_sandbox_replaced(&node, NULL), ERR_BUSY);
    assert_string_equal(trace, "ok busy ");
}

static void who_has_no_answer_changes_none(void **state)
{
    static const struct part member = {.may_be_member = yes};
    static const struct part stranger = {.may_be_member = no};
    static const struct part unbound = {.is_bound = is_unbound,
                                        .majority = is_gone};
    const struct part *const all[] = {&stranger, &idle, &member, NULL};
    const struct part *const last[] = {&idle, &unbound, &idle, NULL};
    struct node node = {.parts = all};

    (void)state;
    assert_true(parts_may_be_member(&node, NULL));
    assert_true(parts_are_bound(&node));
    assert_false(parts_keep_link(&node, bytes_of("", 0), 0));
    assert_int_equal(parts_majority(&node), MAJORITY_THERE);
    node.parts = last;
    assert_false(parts_may_be_member(&node, NULL));
    assert_false(parts_are_bound(&node));
    assert_int_equal(parts_majority(&node), MAJORITY_GONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(parts_open_in_order_and_close_in_reverse),
        cmocka_unit_test(what_an_event_notes_is_there_for_all),
        cmocka_unit_test(links_go_down_from_the_end),
        cmocka_unit_test(one_part_takes_a_call_without_quorum),
        cmocka_unit_test(an_error_ends_the_replacement),
        cmocka_unit_test(who_has_no_answer_changes_none),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
