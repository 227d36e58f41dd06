/* SPDX-License-Identifier: Apache-2.0
 * The queues and the writer thread of the state store. state_writer.h carries
 * out its batches. */
#include "store/state/state_db.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "state/coordinator.h"
#include "state/message.h"
#include "store/clock.h"
#include "store/state/state_batch.h"
#include "store/state/state_db_item.h"
#include "store/state/state_db_txn.h"
#include "store/state/state_recent.h"
#include "store/state/state_sizes.h"
#include "store/state/state_writer.h"
#include "store/thread.h"
#include "store/unreadable.h"

#include <pthread.h>
#include <stdatomic.h>

enum {
    BATCH_COUNT_MAX = 1024,
    BATCH_BYTES_MAX = 8 * 1024 * 1024,
    /* Bytes of waiting answers above which no further work begins. */
    ANSWER_BYTES_MAX = 64 * 1024 * 1024,
    IDLE_MS = 50,    /* pause without work after which changes are committed */
    PACE_MS = 10,    /* the same for writing the next pages of a paced commit */
    FEW_CHANGES = 2, /* an idle writer commits so many without pacing */
};

struct state_db {
    /* For the writer thread; any thread may read by `env` */
    struct state_writer writer;
    state_db_ready_cb *ready;    /* config */
    state_db_change_cb *changed; /* config */
    void *ready_arg;             /* config */
    bool is_batched;             /* config */
    size_t item_count_max;       /* config */
    atomic_bool has_new;         /* requests, since state_db_release() */
    pthread_t thread;            /* the writer */
    pthread_mutex_t lock;        /* guards the next eight */
    pthread_cond_t work;         /* the queue or `is_closing` changed */
    pthread_cond_t room;         /* answers were taken, or closing */
    struct list queue;           /* waiting items */
    struct list answers;         /* items with answers */
    size_t item_count;           /* items that exist */
    size_t item_bytes;           /* their requests */
    size_t answer_bytes;         /* of the waiting answers */
    bool is_closing;             /* the writer ends after the last item */
    struct state_recent recent;  /* versions that are on disk */
    atomic_bool is_ahead;        /* there are changes that LMDB doesn't have */
    atomic_int trouble;          /* state_writer_trouble() */
    struct state_item *batch[BATCH_COUNT_MAX]; /* writer thread only */
};

/* --- Answers -------------------------------------------------------------- */

/* Frees values on this thread, since freeing much memory takes time. */
static void drop_values(struct state_db *db, size_t begin, size_t end)
{
    for (size_t i = begin; i < end; i++) {
        blob_release(db->batch[i]->blob);
        db->batch[i]->blob = NULL;
    }
}

static void note_refusals(struct state_db *db, size_t begin, size_t end)
{
    _Atomic uint64_t *count = &db->writer.figures.no_room_in_a_row;

    for (size_t i = begin; i < end; i++) {
        struct state_item *item = db->batch[i];
        struct state_message answer;

        if (item->is_forget || item->is_inventory ||
            item->request.kind == STATE_KIND_READ ||
            state_message_decode(buf_bytes(&item->answer), &answer) != 0) {
            continue;
        }
        item->is_refused = answer.status != STATE_STATUS_OK;
        if (!item->wants_room) {
            continue;
        }
        if (answer.status == STATE_STATUS_NO_SPACE) {
            atomic_fetch_add_explicit(count, 1, memory_order_relaxed);
        } else if (answer.status == STATE_STATUS_OK) {
            atomic_store_explicit(count, 0, memory_order_relaxed);
        }
    }
}

/* Releases the answers of a range. */
static void publish(struct state_db *db, size_t begin, size_t end)
{
    size_t ready = 0;

    for (size_t i = begin; db->changed != NULL && i < end; i++) {
        state_batch_tell(db->batch[i], db->changed, db->ready_arg);
    }
    note_refusals(db, begin, end);
    drop_values(db, begin, end);
    (void)pthread_mutex_lock(&db->lock);
    for (size_t i = begin; i < end; i++) {
        struct state_item *item = db->batch[i];

        db->batch[i] = NULL;
        state_recent_note(&db->recent, item);
        if (item->is_forget) {
            atomic_fetch_add(&db->writer.figures.refused_deletions,
                             item->is_refused);
            atomic_fetch_add(&db->writer.figures.deletions, 1);
        }
        if (item->is_forget || item->answer.size == 0) {
            db->item_count--;
            db->item_bytes -= item->size;
            state_item_free(item);
        } else {
            db->answer_bytes += item->answer.size;
            list_append(&db->answers, &item->link);
            ready++;
        }
    }
    (void)pthread_mutex_unlock(&db->lock);
    if (ready > 0) {
        db->ready(db->ready_arg);
    }
}

static void wait_for_room(struct state_db *db)
{
    (void)pthread_mutex_lock(&db->lock);
    while (db->answer_bytes > ANSWER_BYTES_MAX && !db->is_closing) {
        (void)pthread_cond_wait(&db->room, &db->lock);
    }
    (void)pthread_mutex_unlock(&db->lock);
}

/* --- Batches -------------------------------------------------------------- */

static void range_done(void *arg, size_t begin, size_t end)
{
    struct state_db *db = (struct state_db *)arg;

    publish(db, begin, end);
    wait_for_room(db);
}

/* Waits for work; only a short time while there are uncommitted changes, or the
 * write-ahead log has to be tried again. */
static void wait_for_work(struct state_db *db)
{
    bool is_dirty = state_writer_is_dirty(&db->writer) || db->writer.is_slow;
    bool is_pacing =
        state_writer_is_paced(&db->writer) && db->writer.paced_count > 0;
    uint64_t until_ms = clock_now_ms() + (is_pacing ? PACE_MS : IDLE_MS);

    while (list_is_empty(&db->queue) && !db->is_closing) {
        if (!is_dirty) {
            (void)pthread_cond_wait(&db->work, &db->lock);
        } else if (!thread_wait_until(&db->work, &db->lock, until_ms)) {
            return;
        }
    }
}

/* Moves the waiting items into the batch; 0: none for a while, or closing. */
static size_t take_batch(struct state_db *db, bool *ret_is_closing)
{
    size_t count = 0;
    size_t bytes = 0;

    (void)pthread_mutex_lock(&db->lock);
    wait_for_work(db);
    while (count < BATCH_COUNT_MAX && bytes < BATCH_BYTES_MAX) {
        struct list *node = list_take_first(&db->queue);

        if (node == NULL) {
            break;
        }
        db->batch[count] = LIST_ENTRY(node, struct state_item, link);
        bytes += db->batch[count]->size;
        count++;
    }
    *ret_is_closing = db->is_closing;
    (void)pthread_mutex_unlock(&db->lock);
    return count;
}

/* Writes the pages that are due. Returns whether it is time for the commit. */
static bool prepare_commit(struct state_writer *writer, bool is_idle,
                           bool is_closing, uint64_t age_ms)
{
    if (!state_writer_is_dirty(writer)) {
        return writer->is_slow && clock_now_ms() >= writer->journal_ms;
    }
    if (writer->failure != 0 && !is_closing) {
        return clock_now_ms() >= writer->settle_ms;
    }
    if (state_writer_is_paced(writer) && !is_closing &&
        (!is_idle || writer->env.pacing.count > FEW_CHANGES)) {
        return state_writer_pace(writer, age_ms);
    }
    return is_idle || state_writer_is_due(writer, age_ms);
}

static void settled(struct state_db *db)
{
    (void)pthread_mutex_lock(&db->lock);
    if (list_is_empty(&db->queue)) {
        atomic_store(&db->is_ahead, false);
    }
    (void)pthread_mutex_unlock(&db->lock);
}

static void tell_trouble(struct state_db *db)
{
    int trouble = state_writer_trouble(&db->writer);

    if (atomic_exchange(&db->trouble, trouble) != trouble) {
        db->ready(db->ready_arg);
    }
}

/* LMDB's write transactions belong to the thread that began them, so the last
 * commit also happens here. */
static void *write_loop(void *arg)
{
    struct state_db *db = (struct state_db *)arg;
    uint64_t changed_ms = clock_now_ms(); /* first, since the last commit */
    bool is_closing = false;
    size_t count;

    (void)unreadable_as_zeros(true);
    do {
        count = take_batch(db, &is_closing);
        if (count > 0) {
            uint64_t generation = db->writer.journal.generation;
            bool was_dirty = state_writer_is_dirty(&db->writer);

            state_writer_run(&db->writer, db->batch, count, range_done, db);
            if (!was_dirty || db->writer.journal.generation != generation) {
                changed_ms = clock_now_ms();
            }
        }
        if (prepare_commit(&db->writer, count == 0, is_closing,
                           clock_now_ms() - changed_ms)) {
            /* After a failure it is tried again after a pause. */
            (void)state_writer_settle(&db->writer);
        }
        if (!state_writer_is_dirty(&db->writer)) {
            settled(db);
        }
        state_writer_measure(&db->writer);
        tell_trouble(db);
    } while (count > 0 || !is_closing);
    return NULL;
}

/* --- Opening and closing -------------------------------------------------- */

static void destroy(struct state_db *db)
{
    state_recent_close(&db->recent);
    (void)pthread_cond_destroy(&db->room);
    (void)pthread_cond_destroy(&db->work);
    (void)pthread_mutex_destroy(&db->lock);
    mem_free(db);
}

int state_db_open(const struct state_db_config *config, struct buf *error,
                  struct state_db **ret_db)
{
    struct state_db *db = mem_alloc(sizeof(*db));
    bool was_on;
    int rv;

    ensure(config->ready != NULL);
    if (db == NULL || state_recent_open(&db->recent) != 0) {
        mem_free(db);
        return ERR_NOMEM;
    }
    db->ready = config->ready;
    db->changed = config->changed;
    db->is_batched = config->is_batched;
    db->item_count_max = config->queue_count_max != 0
                             ? config->queue_count_max
                             : STATE_DB_QUEUE_COUNT_MAX;
    db->ready_arg = config->ready_arg;
    list_init(&db->queue);
    list_init(&db->answers);
    (void)pthread_mutex_init(&db->lock, NULL); /* cannot fail */
    thread_cond_init(&db->work);
    thread_cond_init(&db->room);
    unreadable_begin();
    was_on = unreadable_as_zeros(true);
    rv = state_writer_open(&db->writer, config->dir, config->map_size, error);
    (void)unreadable_as_zeros(was_on);
    if (rv != 0) {
        destroy(db);
        return rv;
    }
    if (config->never_paces) {
        pacing_disable(&db->writer.env.pacing);
    }
    db->writer.changes_max = config->changes_max;
    db->is_ahead = state_writer_is_dirty(&db->writer);
    rv = thread_start(&db->thread, write_loop, db);
    if (rv != 0) {
        if (error != NULL) {
            buf_printf(error, "no thread for the state store");
        }
        state_writer_close(&db->writer);
        destroy(db);
        return rv;
    }
    *ret_db = db;
    return 0;
}

void state_db_close(struct state_db *db)
{
    struct list *node;

    if (db == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&db->lock);
    db->is_closing = true;
    (void)pthread_cond_signal(&db->work);
    (void)pthread_cond_signal(&db->room);
    (void)pthread_mutex_unlock(&db->lock);
    (void)pthread_join(db->thread, NULL);
    ensure(list_is_empty(&db->queue));
    while ((node = list_take_first(&db->answers)) != NULL) {
        state_item_free(LIST_ENTRY(node, struct state_item, link));
    }
    state_writer_close(&db->writer);
    destroy(db);
}

/* --- Requests ------------------------------------------------------------- */

/* Answers a question for a version, if it is known without the writer. */
static bool answer_at_once(struct state_db *db, struct state_item *item)
{
    if (item->is_forget || !item->request.is_brief ||
        !state_recent_answer(&db->recent, &item->request, &item->answer)) {
        return false;
    }
    db->answer_bytes += item->answer.size;
    list_append(&db->answers, &item->link);
    return true;
}

static void append(struct state_db *db, struct state_item *item)
{
    if (!item->is_forget && item->request.kind == STATE_KIND_WRITE &&
        !item->request.is_copy) {
        state_recent_expect(&db->recent, &item->request);
    }
    if (item->is_forget || item->request.kind != STATE_KIND_READ) {
        atomic_store(&db->is_ahead, true);
    }
    list_append(&db->queue, &item->link);
}

void state_db_release(struct state_db *db)
{
    bool has_work;
    bool has_answers;

    if (!atomic_exchange(&db->has_new, false)) {
        return;
    }
    (void)pthread_mutex_lock(&db->lock);
    has_work = !list_is_empty(&db->queue);
    has_answers = !list_is_empty(&db->answers);
    (void)pthread_mutex_unlock(&db->lock);
    if (has_work) {
        (void)pthread_cond_signal(&db->work);
    }
    if (has_answers) {
        db->ready(db->ready_arg);
    }
}

static int enqueue(struct state_db *db, struct state_item *item)
{
    int rv = 0;

    (void)pthread_mutex_lock(&db->lock);
    if (db->item_count >= db->item_count_max ||
        db->item_bytes + item->size > STATE_DB_QUEUE_BYTES_MAX) {
        rv = ERR_BUSY;
    } else {
        db->item_count++;
        db->item_bytes += item->size;
        if (!answer_at_once(db, item)) {
            append(db, item);
        }
    }
    (void)pthread_mutex_unlock(&db->lock);
    atomic_store(&db->has_new, true);
    if (!db->is_batched) {
        state_db_release(db);
    }
    if (rv != 0) {
        state_item_free(item);
    }
    return rv;
}

int state_db_submit(struct state_db *db, uint64_t from, struct bytes message)
{
    const struct state_db_log log = {.epoch = UINT64_MAX};

    return state_db_submit_shared(db, from, message, bytes_of(NULL, 0), NULL,
                                  log);
}

int state_db_submit_shared(struct state_db *db, uint64_t from,
                           struct bytes head, struct bytes value,
                           struct blob *blob, struct state_db_log log)
{
    struct state_item *item;

    if (head.size + value.size > STATE_MESSAGE_SIZE_MAX) {
        return ERR_MALFORMED;
    }
    item = state_item_new(head);
    if (item == NULL) {
        return ERR_NOMEM;
    }
    item->from = from;
    item->log = log;
    item->size += value.size;
    item->value = value;
    item->blob = value.size == 0 ? NULL : blob_hold(blob);
    if (state_message_decode_pieces(bytes_of(item->data, item->data_size),
                                    value, &item->request) != 0 ||
        !state_kind_is_request(item->request.kind)) {
        state_item_free(item);
        return ERR_MALFORMED;
    }
    return enqueue(db, item);
}

int state_db_list(struct state_db *db, uint64_t from, struct bytes message)
{
    struct state_item *item = state_item_new(message);

    if (item == NULL) {
        return ERR_NOMEM;
    }
    item->from = from;
    item->is_inventory = true;
    item->request.kind = STATE_KIND_READ;
    item->request.id = bytes_of(item->data, 0);
    return enqueue(db, item);
}

static int forget(struct state_db *db, struct bytes id, uint64_t epoch,
                  bool is_retire)
{
    struct state_item *item;

    ensure(id.size > 0);
    ensure(id.size <= STATE_ID_SIZE_MAX);
    item = state_item_new(id);
    if (item == NULL) {
        return ERR_NOMEM;
    }
    item->is_forget = true;
    item->is_retire = is_retire;
    item->forget_epoch = epoch;
    item->request.id = bytes_of(item->data, item->data_size);
    return enqueue(db, item);
}

int state_db_delete(struct state_db *db, struct bytes id, uint64_t epoch)
{
    return forget(db, id, epoch, false);
}

int state_db_retire(struct state_db *db, struct bytes id, uint64_t replica_set)
{
    return forget(db, id, replica_set, true);
}

int state_db_take(struct state_db *db, uint64_t *ret_to,
                  struct buf *ret_message)
{
    struct list *node;
    struct state_item *item;

    (void)pthread_mutex_lock(&db->lock);
    node = list_take_first(&db->answers);
    if (node == NULL) {
        (void)pthread_mutex_unlock(&db->lock);
        return ERR_NOT_FOUND;
    }
    item = LIST_ENTRY(node, struct state_item, link);
    ensure(db->answer_bytes >= item->answer.size);
    db->answer_bytes -= item->answer.size;
    db->item_count--;
    db->item_bytes -= item->size;
    (void)pthread_cond_signal(&db->room);
    (void)pthread_mutex_unlock(&db->lock);
    *ret_to = item->from;
    *ret_message = item->answer;
    mem_free(item);
    return 0;
}

int state_db_get(struct state_db *db, struct bytes id, uint64_t created_epoch,
                 uint64_t *ret_epoch, uint64_t *ret_seq, struct buf *ret_value)
{
    struct state_replica replica = {0};
    size_t size = ret_value->size;
    int rv;

    ensure(id.size > 0);
    ensure(id.size <= STATE_ID_SIZE_MAX);
    if (atomic_load(&db->is_ahead)) {
        return ERR_BUSY;
    }
    rv = state_txn_get(&db->writer.env, id, &replica, ret_value);
    if (rv != 0) {
        return rv;
    }
    if (!replica.has_version || !replica.has_value ||
        replica.stamp.version.epoch < created_epoch) {
        /* A predecessor's value is not shown. */
        ret_value->size = size;
        return ERR_NOT_FOUND;
    }
    *ret_epoch = replica.stamp.version.epoch;
    *ret_seq = replica.stamp.version.seq;
    return 0;
}

bool state_db_is_empty(struct state_db *db)
{
    return !atomic_load(&db->is_ahead) && state_sizes_are_none(&db->writer.env);
}

int state_db_trouble(const struct state_db *db, uint64_t *ret_unreadable)
{
    *ret_unreadable = unreadable_count();
    return atomic_load(&db->trouble);
}

const char *state_db_pacing(const struct state_db *db)
{
    return pacing_status(&db->writer.env.pacing, clock_now_us());
}

void state_db_suspend_pacing(struct state_db *db, bool is_suspended)
{
    pacing_suspend(&db->writer.env.pacing, is_suspended);
}

const struct state_db_figures *state_db_figures(const struct state_db *db)
{
    return &db->writer.figures;
}

int state_sizes_next(struct state_db *db, struct state_sizes *sizes,
                     uint32_t count, state_sizes_cb *visit, void *arg)
{
    return state_sizes_of(&db->writer.env, sizes, count, visit, arg);
}

void state_sizes_find(struct state_db *db, struct bytes ids,
                      uint32_t *ret_sizes)
{
    state_sizes_find_in(&db->writer.env, ids, ret_sizes);
}
