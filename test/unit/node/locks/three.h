/* SPDX-License-Identifier: Apache-2.0
 * Three members that grant locks, and a caller at each. */
#ifndef QUORATE_TEST_UNIT_NODE_LOCKS_THREE_H
#define QUORATE_TEST_UNIT_NODE_LOCKS_THREE_H

#include "node/locks/internal.h"
#include "unit/node/fixture.h"

#include <inttypes.h>

struct three {
    struct fixture *f;
    struct node *leader;
    size_t at[FIXTURE_MEMBERS]; /* the leader's place, then the followers' */
    struct remote *callers[FIXTURE_MEMBERS]; /* in the same order */
};

static inline bool three_are_ready(const struct fixture *f)
{
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        struct node *node = f->members[i].node;

        if (node->machine.version < COMMAND_VERSION_MAX ||
            node->machine.sessions.count < FIXTURE_MEMBERS ||
            node->machine.epoch_base == 0) {
            return false;
        }
    }
    return true;
}

static inline struct three three_start(struct fixture *f)
{
    static const char *const names[] = {"a@127.0.0.1", "b@127.0.0.1",
                                        "c@127.0.0.1"};
    struct three three = {.f = f};
    size_t followers = 0;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    await(f, three_are_ready(f));
    fixture_pass(f, 100); /* until each has found its session */
    three.leader = fixture_leader(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        three.at[f->members[i].node == three.leader ? 0 : ++followers] = i;
    }
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        three.callers[i] = fixture_connect(f, i, names[i], three.at[i]);
    }
    return three;
}

static inline struct fixture_member *three_member(const struct three *three,
                                                  size_t place)
{
    return &three->f->members[three->at[place]];
}

/* Returns the epoch of a grant. */
static inline uint64_t epoch_in(const char *answer)
{
    assert_has(answer, "{ok,");
    return number_of(answer, "epoch");
}

static inline void three_release(const struct three *three, const char *id,
                                 uint64_t epoch)
{
    assert_string_equal(ask(three->f, three->callers[0], "quorum_manager",
                            "release_lock", "[\"%s\", %" PRIu64 "]", id, epoch),
                        "ok");
}

#endif
