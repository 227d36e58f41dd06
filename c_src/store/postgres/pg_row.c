/* SPDX-License-Identifier: Apache-2.0 */
#include "store/postgres/pg_row.h"

#include "base/err.h"

/* Only a later entry resets the record. One entry of the log may create a
 * sandbox and remove it, so a tombstone follows the state of the same epoch.
 * A replica set up to the creation counts as none. */
struct row_progress pg_row_progress(const struct pg_row *row)
{
    const struct state_replica none = {.promised = 0};
    const struct state_replica *replica =
        row->is_damaged ? &none : &row->record.replica;
    bool is_tombstone = row->revision != 0 && row->created_epoch == 0;

    return (struct row_progress){
        .parts = {row->logged, is_tombstone, replica->promised,
                  replica->promised_ballot, replica->stamp.replica_set,
                  replica->stamp.version.epoch, replica->stamp.version.seq,
                  replica->stamp.ballot,
                  u64_max(replica->replica_set, row->created_epoch)}};
}

/* Gives the row the job's entry. The state of an earlier sandbox goes. */
static void take_entry(const struct pg_job *job, struct pg_change *change)
{
    struct pg_row *next = &change->next;

    if (next->created_epoch != job->created_epoch || job->created_epoch == 0) {
        uint64_t replica_set = job->created_epoch == 0 ? job->logged
                               : next->created_epoch != 0
                                   ? job->created_epoch
                                   : next->record.replica.replica_set;

        *next = (struct pg_row){.created_epoch = job->created_epoch,
                                .is_in_doubt = job->is_in_doubt,
                                .record.replica.replica_set = replica_set};
        change->sets_value = true;
    }
    next->logged = job->logged;
    change->sets_entry = true;
    change->writes = true;
}

static bool is_lost(const struct pg_job *job, const struct pg_row *row)
{
    return job->must_have_row && row->created_epoch != job->created_epoch;
}

static void decide_entry(const struct pg_job *job, struct pg_change *change)
{
    struct pg_row *next = &change->next;

    if (job->logged < next->logged) {
        /* The later entry may not have reached the standby yet. */
        change->writes = !next->is_damaged;
        return;
    }
    if (is_lost(job, next)) {
        return;
    }
    take_entry(job, change);
    if (next->is_damaged) {
        change->writes = false; /* a new record would hide the damage */
    } else if (next->record.replica.replica_set <= job->replica_set ||
               next->record.replica.replica_set <= next->created_epoch) {
        /* Otherwise a move has begun that the job doesn't know of. */
        next->is_in_doubt = job->is_in_doubt;
    }
}

static void take_decision(const struct pg_job *job, struct pg_change *change)
{
    const struct state_message *request = &job->request;
    const struct state_decision *decision = &change->decision;
    struct state_record *record = &change->next.record;

    record->replica = decision->next;
    if (decision->takes_value) {
        record->piece_count = 0;
        record->pieces_size = 0;
        change->sets_value = true;
        change->content = request->value;
    } else if (decision->piece.size > 0) {
        record->piece_count++;
        record->pieces_size += (uint32_t)decision->piece.size;
        change->adds_patch = true;
        change->content = decision->piece;
    }
    if (request->is_move) {
        change->next.is_in_doubt = job->is_in_doubt;
    } else if (request->stamp.version.seq > 0) {
        change->next.is_in_doubt = false;
    }
}

static void decide_request(const struct pg_job *job, struct pg_change *change)
{
    const struct state_message *request = &job->request;
    struct pg_row *next = &change->next;

    if (job->entry.size > 0 && job->logged > next->logged) {
        if (request->kind != STATE_KIND_WRITE && is_lost(job, next)) {
            change->rv = ERR_REFUSED;
            return;
        }
        take_entry(job, change);
    }
    /* "No state" would make a backup of a lost state look complete. */
    if (request->kind == STATE_KIND_READ && job->must_have_row &&
        next->created_epoch != request->created_epoch &&
        next->logged < request->created_epoch) {
        change->decision.status = STATE_STATUS_CORRUPT;
        change->writes = false;
        return;
    }
    /* With one replica, nothing else can mend it. */
    if (next->is_damaged &&
        (request->kind != STATE_KIND_WRITE || request->base.seq != 0)) {
        change->decision.status = STATE_STATUS_CORRUPT;
        change->writes = false;
        return;
    }
    state_replica_decide(&next->record.replica, request, &change->decision);
    if (request->kind == STATE_KIND_READ ||
        change->decision.status != STATE_STATUS_OK) {
        change->writes = false;
        return;
    }
    if (next->created_epoch != request->created_epoch) {
        change->rv = job->entry.size == 0 ? ERR_NOT_FOUND : ERR_STALE_EPOCH;
        return;
    }
    /* A repetition is written, too: the first attempt may be visible although
     * the standby lacks it, and only a commit waits for the standby. */
    change->writes = true;
    next->is_damaged = false;
    if (change->decision.is_changed) {
        take_decision(job, change);
    }
}

void pg_row_decide(const struct pg_row *row, const struct pg_job *job,
                   uint64_t horizon, struct pg_change *ret_change)
{
    *ret_change = (struct pg_change){.next = *row};
    if (row->revision == 0 && job->logged < horizon) {
        ret_change->rv = ERR_STALE_EPOCH;
    } else if (job->type == PG_ENTRY) {
        decide_entry(job, ret_change);
    } else {
        decide_request(job, ret_change);
    }
}
