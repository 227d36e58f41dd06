/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_batch.h"

#include "base/ensure.h"
#include "base/err.h"
#include "state/message.h"
#include "state/replica.h"
#include "store/state/state_fetch.h"
#include "store/state/state_list.h"

enum { ANSWER_BYTES_MAX = 8 * 1024 * 1024 }; /* of one range */

enum state_status state_batch_status(int rv)
{
    if (rv == ERR_NO_SPACE) {
        return STATE_STATUS_NO_SPACE;
    }
    return rv == ERR_CORRUPT ? STATE_STATUS_CORRUPT : STATE_STATUS_IO;
}

void state_batch_refuse(struct state_item *item, int rv)
{
    struct state_message answer;

    if (item->is_forget || item->is_inventory) {
        item->is_refused = true;
        buf_clear(&item->answer);
        return;
    }
    state_replica_refuse(&item->request, state_batch_status(rv), &answer);
    buf_clear(&item->answer);
    /* Without memory there is no answer; the coordinator asks again. */
    if (state_message_encode(&answer, &item->answer) != 0) {
        buf_close(&item->answer);
    }
}

static int carry_out(struct state_txn *txn, struct state_item *item)
{
    if (!item->is_forget) {
        return state_txn_request(txn, &item->request, &item->answer);
    }
    return item->is_retire
               ? state_txn_retire(txn, item->request.id, item->forget_epoch)
               : state_txn_forget(txn, item->request.id, item->forget_epoch);
}

static void expect(const struct state_txn *txn, struct state_item **items,
                   size_t count)
{
    struct read_ahead *ahead =
        count < READ_AHEAD_KEYS_MIN ? NULL : read_ahead_begin(txn->txn);

    for (size_t i = 0; ahead != NULL && i < count; i++) {
        state_txn_expect(ahead, items[i]->request.id,
                         !items[i]->request.is_brief);
    }
    read_ahead_end(ahead);
}

int state_batch_carry_out(struct state_txn *txn, struct state_item **batch,
                          size_t begin, size_t *end, size_t *ret_done)
{
    bool may_place = txn->may_place;
    bool is_changed = txn->is_changed;
    size_t answer_bytes = 0;

    ensure(begin < *end);
    ensure(txn->txn != NULL);
    expect(txn, batch + begin, *end - begin);
    for (size_t i = begin; i < *end; i++) {
        struct state_item *item = batch[i];
        int rv;

        buf_clear(&item->answer);
        if (item->is_inventory) {
            struct bytes message = bytes_of(item->data, item->data_size);

            if (!state_fetch(txn, message, &item->answer)) {
                state_list(txn, message, &item->answer);
            }
            answer_bytes += item->answer.size;
            *end = answer_bytes > ANSWER_BYTES_MAX ? i + 1 : *end;
            continue;
        }
        txn->is_changed = false;
        txn->may_mend = item->log.may_mend;
        txn->is_read_only = item->log.is_read_only;
        txn->log_epoch = item->log.epoch;
        txn->may_place = may_place && state_item_may_place(item);
        rv = carry_out(txn, item);
        item->is_refused = item->is_forget && txn->is_frozen;
        item->wants_room = txn->wants_room;
        item->is_changed = txn->is_changed;
        item->has_record = !item->is_forget && txn->has_record;
        item->record = txn->record;
        item->is_damaged =
            !item->is_forget && txn->is_damaged && !txn->is_changed;
        is_changed = is_changed || txn->is_changed;
        txn->is_changed = is_changed;
        if (rv != 0) {
            *ret_done = i - begin;
            return rv;
        }
        answer_bytes += item->answer.size;
        if (answer_bytes > ANSWER_BYTES_MAX) {
            *end = i + 1;
        }
    }
    *ret_done = *end - begin;
    return 0;
}

void state_batch_tell(const struct state_item *item,
                      state_db_change_cb *changed, void *arg)
{
    const struct state_message *request = &item->request;
    struct state_message answer;

    if (item->is_forget) {
        changed(arg, STATE_DB_FORGOTTEN, bytes_of(item->data, item->data_size),
                item->forget_epoch, 0);
        return;
    }
    if (item->is_damaged) {
        changed(arg, STATE_DB_DAMAGED, request->id, 0, 0);
    }
    /* A copy may have a lower epoch than the replica has promised. */
    if (request->kind == STATE_KIND_READ || request->is_move ||
        request->is_copy || item->answer.size == 0 ||
        state_message_decode(buf_bytes(&item->answer), &answer) != 0 ||
        answer.status != STATE_STATUS_OK) {
        return;
    }
    changed(arg,
            request->kind == STATE_KIND_WRITE ? STATE_DB_ACCEPTED
                                              : STATE_DB_PROMISED,
            request->id, request->stamp.version.epoch,
            request->stamp.version.seq);
}
