/* SPDX-License-Identifier: Apache-2.0 */
#include "takeover/witness.h"

#include "base/ensure.h"
#include "base/err.h"

bool row_progress_is_before(const struct row_progress *a,
                            const struct row_progress *b)
{
    for (size_t i = 0; i < ROW_PROGRESS_PARTS; i++) {
        if (a->parts[i] != b->parts[i]) {
            return a->parts[i] < b->parts[i];
        }
    }
    return false;
}

void witness_init(struct witness *witness)
{
    *witness = (struct witness){.newer.has_gap = true};
    buf_init(&witness->newer.rows, WITNESS_ROWS_SIZE_MAX);
    buf_init(&witness->older.rows, WITNESS_ROWS_SIZE_MAX);
}

void witness_close(struct witness *witness)
{
    buf_close(&witness->newer.rows);
    buf_close(&witness->older.rows);
}

void witness_follow_log(struct witness *witness, const struct database *log)
{
    if (witness->generation != log->generation) {
        const struct witness was = *witness;

        witness_close(witness);
        witness_init(witness);
        witness->closed_generation = was.closed_generation;
        witness->members = was.members;
        witness->leaving_ms = was.leaving_ms;
        witness->generation = log->generation;
    }
}

static bool has_member(const struct witness_members *members, uint64_t id)
{
    return u64_is_among(id, members->ids, members->count);
}

static void add_members(struct witness_members *members, const uint64_t *ids,
                        uint32_t count)
{
    for (uint32_t i = 0; i < count && members->count < WITNESS_MEMBERS_MAX;
         i++) {
        if (!has_member(members, ids[i])) {
            members->ids[members->count++] = ids[i];
        }
    }
}

void witness_follow_members(struct witness *witness,
                            const struct membership *membership,
                            uint64_t now_ms, uint64_t lease_ms)
{
    struct witness_members *members = &witness->members;

    for (uint32_t i = 0; i < members->count; i++) {
        if (membership_roles(membership, members->ids[i]) == 0) {
            witness->leaving_ms = now_ms + lease_ms;
        }
    }
    if (witness->leaving_ms != 0) {
        witness_note_gap(witness);
    }
    if (now_ms >= witness->leaving_ms) {
        witness->leaving_ms = 0;
    }
    members->count = 0;
    add_members(members, membership->voters, membership->voter_count);
    add_members(members, membership->voters_old, membership->voter_old_count);
    add_members(members, membership->learners, membership->learner_count);
}

/* --- While the server is the one in the log ------------------------------- */

bool witness_takes_answer(const struct witness *witness, uint64_t generation)
{
    return witness->closed_generation == 0 ||
           generation > witness->closed_generation;
}

void witness_note_row(struct witness *witness, struct bytes id,
                      const struct row_progress *progress)
{
    struct buf *rows = &witness->newer.rows;

    buf_put_block(rows, id);
    buf_put(rows, progress, sizeof(*progress));
    witness->newer.has_gap |= buf_error(rows) != 0;
}

void witness_note_beat(struct witness *witness, uint64_t beat)
{
    witness->beat = u64_max(witness->beat, beat);
}

void witness_note_gap(struct witness *witness)
{
    witness->newer.has_gap = true;
}

void witness_note_loss(struct witness *witness)
{
    witness->has_seen_loss = true;
}

void witness_send_probe(struct witness *witness)
{
    if (!witness->has_older) {
        const struct witness_period empty = witness->older;

        witness->older = witness->newer;
        witness->newer = empty;
        witness->has_older = true;
        witness->covering_beat = 0;
    }
}

/* Another member's next beat may have been committed before the period ended,
 * without being visible yet. The beat after that has waited for its lock. */
void witness_see_current(struct witness *witness,
                         const struct row_sighting *seen, bool has_beaten)
{
    witness->has_seen_other_beat |= seen->row.beat > witness->beat;
    witness_note_beat(witness, seen->row.beat);
    if (has_beaten) {
        witness->has_seen_other_beat = false;
        witness->beaten_ms = seen->sent_ms;
    }
    if (witness->covering_beat == 0) {
        witness->covering_beat = seen->row.beat + 2;
    }
    if (has_beaten || seen->row.beat >= witness->covering_beat) {
        buf_close(&witness->older.rows);
        witness->older.has_gap = false;
        witness->has_older = false;
    }
}

/* --- After a promotion ---------------------------------------------------- */

bool witness_can_prove(const struct witness *witness)
{
    return !witness->has_seen_loss && !witness->older.has_gap &&
           !witness->newer.has_gap;
}

/* Without the rule on leases, this member doesn't know a successor's settings,
 * but none adopts a cluster that counts as running. */
static bool excludes_successor(const struct witness *witness,
                               const struct database *log,
                               const struct lease_limit *limit, uint64_t now_ms)
{
    if (log->rule != LEASE_RULE_OFF) {
        return lease_limit_covers(limit, log, false, now_ms);
    }
    return witness->beaten_ms != 0 &&
           now_ms < witness->beaten_ms + ACTIVE_MS * LEASE_SLOW_PERCENT / 100;
}

/* Returns whether excludes_successor() fails however soon the server answers.
 * With the rule on leases, a follower also counts from the beats that it sees.
 */
static bool lacks_beat(const struct witness *witness,
                       const struct database *log,
                       const struct lease_limit *limit)
{
    bool has_followed = witness->beaten_ms == 0 || witness->has_seen_other_beat;

    return has_followed && (log->rule == LEASE_RULE_OFF ||
                            !lease_limit_covers(limit, log, false, 0));
}

void witness_see_server(struct witness *witness, const struct database *log,
                        const struct lease_limit *limit,
                        const struct database_server *server, uint64_t now_ms)
{
    if (!server_is_same(server, &witness->promoted)) {
        witness->promoted = *server;
        witness->was_in_time = excludes_successor(witness, log, limit, now_ms);
        witness->lacked_beat = lacks_beat(witness, log, limit);
        witness->check = WITNESS_UNCHECKED;
        witness->proven.count = 0;
    }
}

static bool is_switchover(const struct witness *witness,
                          const struct database *log,
                          const struct pg_cluster *row)
{
    return witness->promoted.system == log->server.system &&
           witness->promoted.timeline > log->server.timeline && row != NULL &&
           row->owner == log->owner && row->generation == log->generation &&
           row->beat >= u64_max(witness->beat, log->beat);
}

enum witness_step witness_next(const struct witness *witness,
                               const struct database *log,
                               const struct pg_cluster *row, uint64_t leader)
{
    ensure(witness->generation == log->generation);
    if (!is_switchover(witness, log, row)) {
        return WITNESS_NO_SWITCHOVER;
    }
    if (!witness_can_prove(witness)) {
        return witness->has_seen_loss ? WITNESS_LACKS_ROWS : WITNESS_HAS_GAP;
    }
    if (leader != 0 && !witness->was_in_time) {
        return witness->lacked_beat ? WITNESS_NEW_LEADER : WITNESS_TOO_LATE;
    }
    if (!log->is_suspect || witness->check == WITNESS_CHECKING) {
        return WITNESS_WAIT;
    }
    if (witness->check == WITNESS_UNCHECKED) {
        return WITNESS_CHECK;
    }
    if (leader == 0) {
        return WITNESS_TELL;
    }
    return witness_find_silent(witness, leader) == 0 ? WITNESS_CONTINUE
                                                     : WITNESS_WAIT;
}

void witness_begin_check(struct witness *witness, struct buf *ret_rows)
{
    ensure(witness_can_prove(witness));
    witness->closed_generation = witness->generation;
    witness->check = WITNESS_CHECKING;
    buf_init(ret_rows, (size_t)2 * WITNESS_ROWS_SIZE_MAX);
    buf_put_bytes(ret_rows, buf_bytes(&witness->older.rows));
    buf_put_bytes(ret_rows, buf_bytes(&witness->newer.rows));
}

bool witness_take_row(struct fields *rows, struct bytes *ret_id,
                      struct row_progress *ret_progress)
{
    struct bytes progress;

    if (!fields_more(rows)) {
        return false;
    }
    *ret_id = take_block(rows, 0, SIZE_MAX);
    progress = take_bytes(rows, sizeof(*ret_progress));
    ensure(rows->rv == 0);
    memcpy(ret_progress, progress.data, sizeof(*ret_progress));
    return true;
}

static bool is_about(const struct witness *witness, uint64_t generation,
                     const struct database_server *server)
{
    return generation == witness->generation &&
           server_is_same(server, &witness->promoted);
}

void witness_end_check(struct witness *witness, uint64_t generation,
                       const struct database_server *server, int rv)
{
    if (is_about(witness, generation, server)) {
        witness->has_seen_loss |= rv == ERR_STATE_LOST;
        witness->check = rv == 0 ? WITNESS_HAS_FOUND_ALL : WITNESS_UNCHECKED;
    }
}

void witness_take_proof(struct witness *witness, uint64_t member,
                        uint64_t generation,
                        const struct database_server *server)
{
    if (is_about(witness, generation, server)) {
        add_members(&witness->proven, &member, 1);
    }
}

uint64_t witness_find_silent(const struct witness *witness, uint64_t leader)
{
    for (uint32_t i = 0; i < witness->members.count; i++) {
        uint64_t id = witness->members.ids[i];

        if (id != leader && !has_member(&witness->proven, id)) {
            return id;
        }
    }
    return 0;
}
