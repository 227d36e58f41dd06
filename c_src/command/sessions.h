/* SPDX-License-Identifier: Apache-2.0
 * The outcomes of commands with a request id, so that a repeated command is not
 * applied again: Ongaro, "Consensus: Bridging Theory and Practice" (2014),
 * section 6.3.
 *
 *   request id = (member, session, number)
 *   session    = the index of the entry that opened it
 *   number     = 1, 2, 3, … as the member counts
 *
 *   numbers      … 17 | 18 19  ·  21  ·  23 = newest
 *          too old ───┘  └── the window: outcomes, or not applied yet
 *
 * A command with a number below the window, or of a closed session, may have
 * been applied and forgotten, so it is refused and never applied. Both limits
 * count commands and sessions, never time, so that all members forget the same
 * outcomes at the same entry. A member that opens a session ends its older one.
 * An index is never used twice, so a late copy of the command can't open an
 * ended session again. */
#ifndef QUORATE_COMMAND_SESSIONS_H
#define QUORATE_COMMAND_SESSIONS_H

#include <stdint.h>

enum {
    SESSIONS_MAX = 16,     /* then the least recently used one ends */
    SESSION_WINDOW = 8192, /* numbers */
};

/* All 0: the command has no request id. */
struct request_id {
    uint64_t member;
    uint64_t session;
    uint64_t number;
};

struct session_outcome {
    uint64_t number; /* 0: the slot is empty */
    uint64_t index;  /* of the entry in which it was applied */
    uint64_t epoch;  /* of its sandbox or name, if it has one */
    int rv;          /* as in struct command_result */
};

struct session {
    uint64_t member;
    uint64_t index; /* of the entry that opened it; ascending in the table */
    uint64_t nonce; /* by which the member recognizes its own session */
    uint64_t used_index; /* of the last entry with one of its commands */
    uint64_t newest;     /* the greatest number; 0: none yet */
    /* Owned; the slot of a number is number % capacity. */
    struct session_outcome *window;
    uint32_t capacity; /* a power of 2; 0: no window yet */
};

/* All 0: empty. */
struct sessions {
    struct session items[SESSIONS_MAX]; /* by index, ascending */
    uint32_t count;
};

void sessions_close(struct sessions *sessions);
void sessions_check(const struct sessions *sessions); /* the invariants */

/* Returns the open session of a member, or NULL. */
struct session *sessions_of(struct sessions *sessions, uint64_t member);

/* Returns the session of a request id; NULL: it has ended. */
struct session *sessions_find(struct sessions *sessions,
                              const struct request_id *id);

/* Opens a session at the index of an entry (not decreasing). 0, also if the
 * member's session has this nonce already. ERR_BUSY: the member's session was
 * opened by this same entry, and a second one would have the same index. */
[[nodiscard]] int sessions_open(struct sessions *sessions, uint64_t member,
                                uint64_t nonce, uint64_t index);

/* Ends the session of a removed member. */
void sessions_drop(struct sessions *sessions, uint64_t member);

/* Looks up a number: 0 with its outcome, borrowed until the next change;
 * ERR_NOT_FOUND: not applied yet; ERR_STALE_REQUEST: unknown. */
[[nodiscard]] int session_look(const struct session *session, uint64_t number,
                               const struct session_outcome **ret_outcome);

/* Reserves room for the outcome of a new number. ERR_NOMEM. */
[[nodiscard]] int session_reserve(struct session *session, uint64_t number);

/* Stores an outcome, whose room was reserved. */
void session_remember(struct session *session,
                      const struct session_outcome *outcome);

#endif
