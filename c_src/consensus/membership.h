/* SPDX-License-Identifier: Apache-2.0
 * The members of the replicated log, and the progress of a change, for any
 * consensus engine.
 *
 * The encoding in an entry of the log, with big-endian numbers:
 *
 *   version:8, then voters, voters_old, learners, each as
 *   count:8, count times id:64
 *
 * voters_old is empty except during joint consensus (dissertation 4.3). A
 * learner may still be one of voters_old: it votes there until the final
 * membership takes over. */
#ifndef QUORATE_CONSENSUS_MEMBERSHIP_H
#define QUORATE_CONSENSUS_MEMBERSHIP_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum {
    MEMBERSHIP_VOTERS_MAX = 7,
    MEMBERSHIP_LEARNERS_MAX = 7,
    MEMBERSHIP_VERSION = 1,
    MEMBERSHIP_SIZE_MAX =
        4 + 8 * (2 * MEMBERSHIP_VOTERS_MAX + MEMBERSHIP_LEARNERS_MAX)
};

/* A membership. During a change two sets of voters must both agree (joint
 * consensus); otherwise voter_old_count is 0. */
struct membership {
    uint64_t voters[MEMBERSHIP_VOTERS_MAX];
    /* The voters before the change. */
    uint64_t voters_old[MEMBERSHIP_VOTERS_MAX];
    uint64_t learners[MEMBERSHIP_LEARNERS_MAX]; /* get entries, do not vote */
    uint32_t voter_count;
    uint32_t voter_old_count;
    uint32_t learner_count;
};

/* The roles of a member, as bits; 0: not a member. */
enum membership_role {
    ROLE_VOTER = 1,
    ROLE_VOTER_OLD = 2, /* before the change */
    ROLE_LEARNER = 4
};

enum { ROLES_VOTING = ROLE_VOTER | ROLE_VOTER_OLD };

/* The phases of a change. The last two end it. */
enum membership_change_phase {
    MEMBERSHIP_CHANGE_NONE,
    MEMBERSHIP_CHANGE_LEARNING, /* the new voters become learners */
    MEMBERSHIP_CHANGE_CATCH_UP, /* the new voters get the log */
    MEMBERSHIP_CHANGE_JOINT,    /* from here on a new leader would finish the
                                   change */
    MEMBERSHIP_CHANGE_FINAL,
    MEMBERSHIP_CHANGE_DONE, /* committed */
    MEMBERSHIP_CHANGE_FAILED
};

enum membership_change_reason {
    MEMBERSHIP_CHANGE_STALLED = 1, /* no progress of `member`; is it running? */
    MEMBERSHIP_CHANGE_TOO_SLOW, /* the new voters can't keep up with the log */
    MEMBERSHIP_CHANGE_LEADER_LOST /* outcome unknown: see the membership later
                                   */
};

struct membership_change {
    enum membership_change_phase phase;   /* NONE: nothing to report */
    enum membership_change_reason reason; /* FAILED */
    uint64_t member; /* FAILED: the member at fault, or 0 */
};

/* Checks that there are voters, that ids are not zero and unique in their list,
 * and that no learner is a voter. 0 or ERR_MALFORMED. */
[[nodiscard]] int membership_check(const struct membership *membership);

/* Encodes a valid membership in at most MEMBERSHIP_SIZE_MAX bytes, and returns
 * their number. */
size_t membership_encode(const struct membership *membership, uint8_t *bytes);

/* Decodes a membership. 0, or ERR_MALFORMED with an untouched result. */
[[nodiscard]] int membership_decode(struct bytes bytes,
                                    struct membership *ret_membership);

/* Returns the roles of a member, as bits of enum membership_role. */
uint32_t membership_roles(const struct membership *membership, uint64_t id);

/* Returns whether both have the same members in each list, in any order. */
bool membership_equal(const struct membership *a, const struct membership *b);

static inline bool membership_is_joint(const struct membership *membership)
{
    return membership->voter_old_count > 0;
}

#endif
