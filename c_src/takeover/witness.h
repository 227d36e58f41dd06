/* SPDX-License-Identifier: Apache-2.0
 * The proof that the promotion of an asynchronous standby has lost nothing
 * (test/sim/models/switchover.py).
 *
 * A standby has a prefix of the primary's commits. So a beat that it has covers
 * all earlier commits, and a member only has to remember the rows that it has
 * written or read since shortly before its last beat. What it can't name, such
 * as its writes before a restart, is a gap until a beat covers that too.
 *
 *   the log says    each member stops taking      the leader has all proofs,
 *   "suspect"   ──> the old server's answers, ──> and saw the new server before
 *                   and finds its beat and rows   any successor could begin
 *
 * The leader then accepts the server as an operator would. */
#ifndef QUORATE_TAKEOVER_WITNESS_H
#define QUORATE_TAKEOVER_WITNESS_H

#include "base/buf.h"
#include "base/fields.h"
#include "consensus/membership.h"
#include "takeover/lease_limit.h"
#include "takeover/row.h"

enum {
    ROW_PROGRESS_PARTS = 9,
    WITNESS_ROWS_SIZE_MAX = 8 * 1024 * 1024, /* of a period; more is a gap */
    WITNESS_MEMBERS_MAX = 2 * MEMBERSHIP_VOTERS_MAX + MEMBERSHIP_LEARNERS_MAX,
};

/* Orders the contents that a state's row has had: no write lowers it. The first
 * part that differs decides. All zeros: there is no row. */
struct row_progress {
    uint64_t parts[ROW_PROGRESS_PARTS];
};

struct witness_period {
    struct buf rows; /* witness_take_row() */
    bool has_gap;
};

struct witness_members {
    uint64_t ids[WITNESS_MEMBERS_MAX];
    uint32_t count;
};

enum witness_check {
    WITNESS_UNCHECKED,
    WITNESS_CHECKING,
    WITNESS_HAS_FOUND_ALL
};

struct witness {
    uint64_t closed_generation; /* its answers don't count any more */
    struct witness_members members;
    uint64_t leaving_ms; /* until then a removed member may still write */

    uint64_t generation;      /* of the log, for all below */
    uint64_t beat;            /* the greatest that was seen */
    uint64_t beaten_ms;       /* when its own last acknowledged beat was sent */
    bool has_seen_other_beat; /* since then: another member has led */
    struct witness_period newer;
    struct witness_period older; /* has ended before a probe was sent */
    uint64_t covering_beat; /* of `older`; 0: that probe has not returned */
    bool has_older;
    bool has_seen_loss;

    struct database_server promoted; /* for all below */
    bool was_in_time;
    bool lacked_beat; /* it had none from which to count that time */
    enum witness_check check;
    struct witness_members proven;
};

enum witness_step {
    WITNESS_NO_SWITCHOVER, /* no promoted standby, or it lacks the beat */
    /* A person has to decide. */
    WITNESS_LACKS_ROWS,
    WITNESS_HAS_GAP,
    WITNESS_TOO_LATE,
    WITNESS_NEW_LEADER,
    /* The proof is under way. */
    WITNESS_WAIT,
    WITNESS_CHECK,    /* call witness_begin_check() */
    WITNESS_TELL,     /* send the proof to the leader */
    WITNESS_CONTINUE, /* accept the server */
};

bool row_progress_is_before(const struct row_progress *a,
                            const struct row_progress *b);

void witness_init(struct witness *witness);
void witness_close(struct witness *witness);

/* Brings it up to date with the log, before any of the calls below. */
void witness_follow_log(struct witness *witness, const struct database *log);
/* The same for the members; regularly, and before witness_next(). */
void witness_follow_members(struct witness *witness,
                            const struct membership *membership,
                            uint64_t now_ms, uint64_t lease_ms);

/* --- While the server is the one in the log ------------------------------- */

/* Returns whether the answer to a statement of this generation may be used. */
bool witness_takes_answer(const struct witness *witness, uint64_t generation);

void witness_note_row(struct witness *witness, struct bytes id,
                      const struct row_progress *progress);
void witness_note_beat(struct witness *witness, uint64_t beat);
void witness_note_gap(struct witness *witness);
void witness_note_loss(struct witness *witness);

/* Before each probe, and after one that has found the row current. */
void witness_send_probe(struct witness *witness);
void witness_see_current(struct witness *witness,
                         const struct row_sighting *seen, bool has_beaten);

/* --- After a promotion ---------------------------------------------------- */

/* Returns whether nothing that this member knows rules out a proof. */
bool witness_can_prove(const struct witness *witness);

/* Takes in the server of any probe. `now_ms` is no earlier than its answer. */
void witness_see_server(struct witness *witness, const struct database *log,
                        const struct lease_limit *limit,
                        const struct database_server *server, uint64_t now_ms);

/* Returns what to do about that server. `row`: that of the log's key, or NULL.
 * `leader`: this member's id if it leads, or else 0. */
enum witness_step witness_next(const struct witness *witness,
                               const struct database *log,
                               const struct pg_cluster *row, uint64_t leader);

/* Gives the rows that the server must have; the caller closes them. */
void witness_begin_check(struct witness *witness, struct buf *ret_rows);
bool witness_take_row(struct fields *rows, struct bytes *ret_id,
                      struct row_progress *ret_progress);
/* ERR_STATE_LOST: a row is behind. After another error the check is repeated.
 */
void witness_end_check(struct witness *witness, uint64_t generation,
                       const struct database_server *server, int rv);

void witness_take_proof(struct witness *witness, uint64_t member,
                        uint64_t generation,
                        const struct database_server *server);
/* Returns another member whose proof the leader lacks, or 0. */
uint64_t witness_find_silent(const struct witness *witness, uint64_t leader);

#endif
