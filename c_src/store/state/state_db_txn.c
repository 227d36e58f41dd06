/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_db_txn.h"

#include "base/ensure.h"
#include "base/err.h"
#include "store/clock.h"
#include "store/disk_calls.h"
#include "store/state/state_db_key.h"
#include "store/state/state_pieces.h"
#include "store/state/state_places.h"
#include "store/state/state_values.h"
#include "store/unreadable.h"

int state_txn_begin(struct state_env *env, bool is_small,
                    struct state_txn *ret_txn)
{
    int status = MDB_PANIC;

    *ret_txn = (struct state_txn){.env = env,
                                  .refusal = is_small ? STATE_STATUS_NO_SPACE
                                                      : STATE_STATUS_OK};
    if (!env->is_lost) {
        status = mdb_txn_begin(env->env, NULL, 0, &ret_txn->txn);
    }
    if (status == MDB_PANIC) {
        int rv = state_env_reopen(env);

        if (rv != 0) {
            return rv;
        }
        status = mdb_txn_begin(env->env, NULL, 0, &ret_txn->txn);
    }
    if (status == 0) {
        pacing_begin(&env->pacing, clock_now_us());
    }
    unreadable_use_file(status == 0 ? env->path : NULL);
    return state_env_error(status);
}

/* LMDB reports a short write, which is how a disk fills up, as EIO. */
static int error_of_write(const struct state_env *env, int status)
{
    int rv = state_env_error(status);

    return rv == ERR_IO && state_env_is_disk_full(env) ? ERR_NO_SPACE : rv;
}

static void prepare_file(struct state_env *env)
{
    file_tail_extend(&env->tail, env->env, env->pacing.change_count);
}

int state_txn_write_early(struct state_txn *txn, size_t keep)
{
    int status;

    prepare_file(txn->env);
    disk_call_begin();
    status = pacing_write(&txn->env->pacing, txn->txn, txn->env->dbi, keep);
    disk_call_end();
    if (status != 0) {
        state_txn_abort(txn);
    }
    return error_of_write(txn->env, status);
}

int state_txn_commit(struct state_txn *txn)
{
    uint64_t began_us;
    uint64_t now_us;
    int status;

    prepare_file(txn->env);
    began_us = clock_now_us();
    pacing_before_end(&txn->env->pacing, txn->txn);
    disk_call_begin();
    status = mdb_txn_commit(txn->txn);
    disk_call_end();
    now_us = clock_now_us();
    pacing_end(&txn->env->pacing, status == 0 ? now_us - began_us : 0, now_us);
    txn->txn = NULL;
    unreadable_use_file(NULL);
    return error_of_write(txn->env, status);
}

void state_txn_abort(struct state_txn *txn)
{
    if (txn->txn != NULL) {
        pacing_before_end(&txn->env->pacing, txn->txn);
        mdb_txn_abort(txn->txn);
        pacing_end(&txn->env->pacing, 0, 0);
        txn->txn = NULL;
        unreadable_use_file(NULL);
    }
}

int state_txn_record(const struct state_txn *txn, struct bytes id,
                     struct state_record *ret_record)
{
    return state_txn_get_record(txn->txn, txn->env->dbi, id, ret_record);
}

/* As state_txn_get_value(), on the writer's thread: borrowed until its next
 * call. */
static int get_own_value(const struct state_txn *txn, struct bytes id,
                         const struct state_record *record,
                         struct bytes *ret_value)
{
    return state_txn_get_value(txn->env, txn->txn, id, record,
                               state_values_room(txn->env->values), ret_value);
}

static int put_record(const struct state_txn *txn, struct bytes id,
                      const struct state_record *record)
{
    uint8_t bytes[STATE_RECORD_SIZE_MAX];
    struct state_db_key key;
    MDB_val name = state_db_key(&key, id, STATE_DB_KEY_RECORD);
    MDB_val value = state_val_of(bytes, state_record_encode(record, id, bytes));

    return state_env_error(mdb_put(txn->txn, txn->env->dbi, &name, &value, 0));
}

static int remove_key(const struct state_txn *txn, struct bytes id,
                      uint8_t part)
{
    struct state_db_key key;
    MDB_val name = state_db_key(&key, id, part);
    int status = mdb_del(txn->txn, txn->env->dbi, &name, NULL);

    return status == MDB_NOTFOUND ? 0 : state_env_error(status);
}

/* Returns whether the value of a write is stored already: a seal gives a new
 * version to a value that most replicas have, and checkpoints may repeat one.
 */
static bool is_stored(const struct state_txn *txn,
                      const struct state_record *old,
                      const struct state_message *request)
{
    struct bytes stored;

    return old->replica.has_value && old->piece_count == 0 &&
           old->replica.crc == request->crc &&
           old->replica.size == request->value.size &&
           state_txn_find_value(txn->env, txn->txn, request->id, old,
                                state_values_room(txn->env->values),
                                &stored) == 0 &&
           bytes_equal(stored, request->value);
}

/* Stores the value of a write, and sets its place. ERR_REFUSED: the transaction
 * accepts no values; nothing has changed. */
static int put_value(struct state_txn *txn, const struct state_record *old,
                     const struct state_message *request, uint64_t *ret_place)
{
    struct bytes id = request->id;
    struct state_db_key key;
    MDB_val name = state_db_key(&key, id, STATE_DB_KEY_VALUE);
    MDB_val value = state_val_of(request->value.data, request->value.size);

    *ret_place = txn->given_place;
    if (!request->has_value || txn->given_place != 0) {
        return old->place != 0 ? 0 : remove_key(txn, id, STATE_DB_KEY_VALUE);
    }
    if (is_stored(txn, old, request)) {
        *ret_place = old->place;
        return 0;
    }
    /* An empty value is a deleted state. */
    txn->wants_room = request->value.size > 0;
    if (txn->wants_room && txn->refusal != STATE_STATUS_OK) {
        return ERR_REFUSED;
    }
    if (txn->may_place && request->value.size >= STATE_PLACED_MIN &&
        state_values_put(txn->env->values, request->value, ret_place) == 0) {
        return old->place != 0 ? 0 : remove_key(txn, id, STATE_DB_KEY_VALUE);
    }
    if (txn->wants_room && txn->is_table_full) {
        return ERR_REFUSED;
    }
    return state_env_error(mdb_put(txn->txn, txn->env->dbi, &name, &value, 0));
}

/* Stores what an append adds. ERR_REFUSED as in put_value(). */
static int put_piece(struct state_txn *txn, struct bytes id, struct bytes piece,
                     struct state_record *next)
{
    txn->wants_room = true;
    if (txn->refusal != STATE_STATUS_OK || txn->is_table_full) {
        return ERR_REFUSED;
    }
    next->pieces_size += (uint32_t)piece.size;
    return state_pieces_put(txn->env, txn->txn, id, next->piece_count++, piece);
}

static int drop_pieces(const struct state_txn *txn, struct bytes id,
                       struct state_record *next)
{
    uint32_t count = next->piece_count;

    next->piece_count = 0;
    next->pieces_size = 0;
    return count > 0 || txn->is_damaged
               ? state_pieces_drop(txn->env, txn->txn, id, count)
               : 0;
}

/* Notes that the record of an id changes, and with it the place of its value.
 */
static int replace_place(const struct state_txn *txn,
                         const struct state_record *old,
                         const struct state_record *next)
{
    if (old->place == next->place) {
        return 0;
    }
    if (old->place != 0) {
        state_values_drop(txn->env->values, old->place,
                          state_record_whole_size(old));
    }
    return state_places_replace(txn->env, txn->txn, old->place, next->place,
                                state_record_whole_size(next));
}

static int answer_refusal(const struct state_message *request,
                          enum state_status status, struct buf *answer)
{
    struct state_message message;

    state_replica_refuse(request, status, &message);
    return state_message_encode(&message, answer);
}

/* Returns whether a repeated write finds its earlier value damaged. The value
 * is only read if damage is known: reading big values for each repetition would
 * take ever longer. */
static bool is_to_repair(const struct state_txn *txn,
                         const struct state_record *record,
                         const struct state_message *request,
                         const struct state_decision *decision)
{
    struct bytes value;

    return txn->env->has_damage && request->kind == STATE_KIND_WRITE &&
           request->base.seq == 0 && decision->status == STATE_STATUS_OK &&
           !decision->is_changed &&
           get_own_value(txn, request->id, record, &value) == ERR_CORRUPT;
}

/* Carries out a decision, and sets the next record. ERR_REFUSED as in
 * put_value(). */
static int change(struct state_txn *txn, const struct state_record *old,
                  const struct state_message *request,
                  const struct state_decision *decision,
                  struct state_record *next)
{
    int rv = txn->is_frozen ? ERR_REFUSED : 0;

    if (rv == 0 && decision->takes_value) {
        rv = put_value(txn, old, request, &next->place);
        rv = rv == 0 ? drop_pieces(txn, request->id, next) : rv;
    } else if (rv == 0 && decision->piece.size > 0) {
        rv = put_piece(txn, request->id, decision->piece, next);
    }
    if (rv == 0) {
        rv = state_replica_is_empty(&next->replica)
                 ? remove_key(txn, request->id, STATE_DB_KEY_RECORD)
                 : put_record(txn, request->id, next);
    }
    if (rv == 0) {
        rv = replace_place(txn, old, next);
    }
    txn->is_changed = txn->is_changed || rv == 0;
    return rv;
}

/* Answers with the value, or tells that it is damaged. */
static int answer_value(struct state_txn *txn,
                        const struct state_message *request,
                        const struct state_record *record,
                        struct state_decision *decision, struct buf *answer)
{
    struct bytes value = bytes_of(NULL, 0);
    struct state_message message;

    if (decision->shows_value) {
        int rv = get_own_value(txn, request->id, record, &value);

        if (rv == ERR_CORRUPT) {
            /* The answer has the version, whose value another replica may
             * have. */
            txn->env->has_damage = true;
            decision->status = STATE_STATUS_CORRUPT;
            decision->shows_value = false;
        } else if (rv != 0) {
            return rv;
        }
    }
    state_replica_answer(request, decision, value, &message);
    return state_message_encode(&message, answer);
}

/* A write for a later replica set replaces even a higher version. But while the
 * log lacks that version's epoch, the version may be of a later sandbox, and
 * the write a predecessor's write-back (test/sim/models/late_writes.py). */
static bool must_wait_for_log(const struct state_txn *txn,
                              const struct state_replica *replica,
                              const struct state_message *request,
                              const struct state_decision *decision)
{
    return request->kind == STATE_KIND_WRITE && !request->is_copy &&
           decision->is_changed && replica->has_version &&
           replica->stamp.version.epoch > txn->log_epoch &&
           state_version_compare(request->stamp.version,
                                 replica->stamp.version) < 0;
}

int state_txn_request(struct state_txn *txn,
                      const struct state_message *request, struct buf *answer)
{
    struct state_record record = {.place = 0};
    struct state_record next;
    struct state_decision decision;
    int rv = state_txn_record(txn, request->id, &record);

    txn->wants_room = false;
    txn->has_record = false;
    txn->is_damaged = rv == ERR_CORRUPT;
    if (rv == ERR_CORRUPT && txn->may_mend &&
        request->kind == STATE_KIND_WRITE) {
        rv = 0;
    }
    if (rv == ERR_CORRUPT ||
        (txn->given_place == 0 && !state_message_is_intact(request))) {
        return answer_refusal(request, STATE_STATUS_CORRUPT, answer);
    }
    if (rv != 0) {
        return rv;
    }
    if (request->is_move && request->kind == STATE_KIND_WRITE &&
        record.replica.promised > txn->log_epoch) {
        return 0;
    }
    if (request->is_copy && record.replica.promised > txn->log_epoch) {
        return answer_refusal(request, STATE_STATUS_STALE_EPOCH, answer);
    }
    state_replica_decide(&record.replica, request, &decision);
    if (must_wait_for_log(txn, &record.replica, request, &decision)) {
        return 0;
    }
    if (is_to_repair(txn, &record, request, &decision)) {
        decision.is_changed = true;
        decision.takes_value = true;
    }
    if (decision.is_changed && txn->is_read_only) {
        return answer_refusal(request, STATE_STATUS_IO, answer);
    }
    next = record;
    next.replica = decision.next;
    if (decision.is_changed) {
        rv = change(txn, &record, request, &decision, &next);
        if (rv != 0) {
            return rv == ERR_REFUSED
                       ? answer_refusal(request,
                                        txn->refusal == STATE_STATUS_OK
                                            ? STATE_STATUS_NO_SPACE
                                            : txn->refusal,
                                        answer)
                       : rv;
        }
    }
    if (request->kind == STATE_KIND_WRITE &&
        decision.status == STATE_STATUS_OK) {
        txn->has_record = true;
        txn->record = next;
    }
    return answer_value(txn, request, &next, &decision, answer);
}

static int forget(struct state_txn *txn, struct bytes id, uint64_t epoch,
                  bool is_retired)
{
    struct state_record record;
    struct state_record old;
    int rv = state_txn_record(txn, id, &record);

    txn->wants_room = false;
    txn->is_damaged = false;
    if (rv == ERR_CORRUPT) {
        /* The promises of this replica are unknown, so the write stays
         * refused. */
        return 0;
    }
    old = record;
    if (rv != 0 || txn->is_frozen ||
        !(is_retired ? state_replica_retire(&record.replica, epoch)
                     : state_replica_forget(&record.replica, epoch))) {
        return rv;
    }
    txn->is_changed = true;
    if (!record.replica.has_value) {
        record.place = 0;
        rv = drop_pieces(txn, id, &record);
    }
    rv = rv == 0 ? remove_key(txn, id, STATE_DB_KEY_VALUE) : rv;
    if (rv == 0) {
        rv = state_replica_is_empty(&record.replica)
                 ? remove_key(txn, id, STATE_DB_KEY_RECORD)
                 : put_record(txn, id, &record);
    }
    if (rv == 0) {
        rv = replace_place(txn, &old, &record);
    }
    return rv;
}

int state_txn_forget(struct state_txn *txn, struct bytes id, uint64_t epoch)
{
    return forget(txn, id, epoch, false);
}

int state_txn_retire(struct state_txn *txn, struct bytes id,
                     uint64_t replica_set)
{
    return forget(txn, id, replica_set, true);
}
