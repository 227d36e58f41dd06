/* SPDX-License-Identifier: Apache-2.0
 * Opens entries.mdb, queues the requests to it for its three threads, and
 * collects their answers, so that the event loop never waits for the disk. */
#include "store/state/entry_db.h"

#include "base/ensure.h"
#include "base/list.h"
#include "base/mem.h"
#include "io/sys.h"
#include "store/clock.h"
#include "store/state/entry_table.h"
#include "store/state/state_db_txn.h"
#include "store/thread.h"
#include "store/unreadable.h"

#include <stdatomic.h>
#include <stdio.h>
#include <sys/stat.h>

enum {
    PATH_SIZE_MAX = STATE_ENV_PATH_SIZE_MAX + 32,
    QUEUE_SIZE_MAX = 32 * 1024 * 1024, /* bytes, of each thread */
    ANSWERS_SIZE_MAX = 32 * 1024 * 1024,
    READS_MAX = 64,                /* in a batch */
    MAP_SPARE = 256 * 1024 * 1024, /* more than a transaction needs */
    PACED_KEYS_MIN = 2,            /* whose pages are written at a time */
    PACED_STEPS_MAX = 256,         /* each waits for the disk once */
    DISK_KEPT = 16 * 1024 * 1024,  /* for the log and the states */
    TROUBLE_MS = 60000,            /* a failed write is reported so long */
};

static const char file_name[] = "entries.mdb";
/* Tells a lost file from a file that was never needed. */
static const char marker_name[] = "state.evicted";

enum { LANE_READ, LANE_PAGES, LANE_WRITE, LANES };

struct work {
    struct list link;
    uint64_t from;
    size_t size;
    struct entry_message request; /* its bytes are after this structure */
    struct buf answer;
};

struct lane {
    struct entry_db *db;
    pthread_t thread;
    pthread_cond_t wake;
    struct list queue;
    size_t size;
    bool is_started; /* only for the submitting thread, like the next */
    bool has_new;
};

struct entry_db {
    struct entry_db_config config;
    struct state_env env;
    atomic_bool is_open;
    atomic_bool is_unpaced; /* kept here, since `env` may open later */
    bool is_marked;
    pthread_mutex_t lock; /* guards the rest */
    struct lane lanes[LANES];
    struct list answers;
    size_t answers_size;
    struct entry_db_status status;
    uint64_t trouble_ms; /* when the last write failed */
    bool is_closing;
};

/* Returns LANES for a request that is not for this store. */
static size_t lane_of(enum entries_kind kind)
{
    switch (entries_traits[kind].handler) {
    case ENTRIES_BY_ID_READER:
        return LANE_READ;
    case ENTRIES_BY_PAGE_READER:
        return LANE_PAGES;
    case ENTRIES_BY_WRITER:
        return LANE_WRITE;
    case ENTRIES_BY_STATE_STORE:
    case ENTRIES_BY_LOOP:
        break;
    }
    return LANES;
}

/* --- The file ------------------------------------------------------------- */

static bool has_file(const struct entry_db *db, const char *name)
{
    char path[PATH_SIZE_MAX];
    struct stat file;

    (void)snprintf(path, sizeof(path), "%s/%s", db->config.dir, name);
    return stat(path, &file) == 0 && file.st_size > 0;
}

static int open_file(struct entry_db *db, struct buf *error)
{
    int rv = state_env_open_file(&db->env, db->config.dir, file_name, MAP_SPARE,
                                 error);

    if (db->config.never_paces) {
        pacing_disable(&db->env.pacing);
    }
    db->is_open = rv == 0;
    return rv;
}

/* The map grows with the file, since the address space may be limited. */
static int prepare_write(struct entry_db *db)
{
    int rv = db->is_open ? 0 : open_file(db, NULL);
    MDB_envinfo info;
    MDB_stat stat;
    size_t size;

    if (rv == 0 && !db->is_marked) {
        char path[PATH_SIZE_MAX];

        (void)snprintf(path, sizeof(path), "%s/%s", db->config.dir,
                       marker_name);
        rv = sys_write_file(path, bytes_of_string("\n"));
        db->is_marked = rv == 0;
    }
    if (rv != 0 || db->env.is_lost || mdb_env_info(db->env.env, &info) != 0 ||
        mdb_env_stat(db->env.env, &stat) != 0) {
        return rv;
    }
    size = (info.me_last_pgno + 1) * stat.ms_psize;
    return size + MAP_SPARE / 2 <= info.me_mapsize
               ? 0
               : state_env_limit(&db->env,
                                 size + (size / MAP_SPARE / 4 + 1) * MAP_SPARE);
}

static uint64_t used_size(const struct entry_txn *txn)
{
    MDB_stat stat;

    return txn->rv != 0 || mdb_stat(txn->txn, txn->dbi, &stat) != 0
               ? 0
               : (stat.ms_branch_pages + stat.ms_leaf_pages +
                  stat.ms_overflow_pages) *
                     stat.ms_psize;
}

/* --- A request ------------------------------------------------------------ */

/* The write-ahead logs share the disk, and must not wait behind all pages. */
static int commit(struct state_txn *write)
{
    const struct pacing *pacing = &write->env->pacing;
    size_t step = u64_max(PACED_KEYS_MIN, pacing->count / PACED_STEPS_MAX);
    int rv = 0;

    while (rv == 0 && pacing->is_on && pacing->count > step) {
        rv = state_txn_write_early(write, pacing->count - step);
    }
    return rv == 0 ? state_txn_commit(write) : rv;
}

static void run_write(struct entry_db *db, struct entry_txn *txn,
                      const struct entry_message *request)
{
    struct state_txn write = {0};
    uint64_t size = 0;

    txn->rv = prepare_write(db);
    if (txn->rv == 0) {
        pacing_suspend(&db->env.pacing, db->is_unpaced);
        txn->rv = state_txn_begin(&db->env, false, &write);
    }
    if (txn->rv == 0) {
        txn->txn = write.txn;
        txn->dbi = db->env.dbi;
        txn->pacing = &db->env.pacing;
        txn->is_full = used_size(txn) >= db->config.size_max ||
                       state_env_is_disk_below(&db->env, DISK_KEPT);
        entry_head_get(txn);
        entry_txn_write(txn, request);
        size = used_size(txn);
    }
    if (txn->rv == 0 && txn->is_changed) {
        txn->rv = commit(&write);
    }
    state_txn_abort(&write);

    (void)pthread_mutex_lock(&db->lock);
    if (txn->rv == 0 && txn->is_changed) {
        db->status = (struct entry_db_status){
            .head = txn->head,
            .used_size = size,
            .trouble = txn->is_full ? db->status.trouble : 0};
    } else if (txn->rv != 0 && txn->rv != ERR_MALFORMED &&
               txn->rv != ERR_BUSY) {
        db->status.trouble = txn->rv;
        db->trouble_ms = clock_now_ms();
    }
    (void)pthread_mutex_unlock(&db->lock);
}

static void begin_read(struct entry_db *db, struct entry_txn *txn,
                       struct state_read *ret_read)
{
    txn->rv = state_env_begin_read(&db->env, ret_read);
    txn->txn = ret_read->txn;
    txn->dbi = db->env.dbi;
    entry_head_get(txn);
}

static void run(struct entry_db *db, const struct entry_message *request,
                struct buf *out)
{
    struct entry_txn txn = {.config = &db->config,
                            .answer = {.kind = request->kind,
                                       .is_answer = true,
                                       .ticket = request->ticket}};
    struct entry_message *answer = &txn.answer;

    ensure(lane_of(request->kind) != LANES);
    buf_init(&txn.items, ENTRIES_MESSAGE_SIZE_MAX);
    if (lane_of(request->kind) == LANE_WRITE) {
        run_write(db, &txn, request);
    } else if (db->is_open) {
        struct state_read read;

        begin_read(db, &txn, &read);
        entry_txn_read(&txn, request);
        state_env_end_read(&db->env, &read);
    }
    entry_fail(&txn, buf_error(&txn.items));
    answer->rv = txn.rv;
    answer->store =
        (struct entry_store_view){.position = entry_head_position(&txn.head),
                                  .instance = txn.head.instance,
                                  .changes = txn.head.changes,
                                  .digest = txn.head.digest,
                                  .synced = txn.head.progress.synced,
                                  .horizon = txn.head.progress.horizon};
    answer->items = txn.rv == 0 ? buf_bytes(&txn.items) : bytes_of(NULL, 0);
    buf_clear(out);
    entry_message_encode(out, answer);
    buf_close(&txn.items);
}

int entry_db_run(struct entry_db *db, const struct entry_message *request,
                 struct buf *out, struct entry_message *ret_answer)
{
    run(db, request, out);
    if (buf_error(out) != 0 ||
        entry_message_decode(buf_bytes(out), ret_answer) != 0) {
        return ERR_NOMEM;
    }
    return ret_answer->rv;
}

/* --- Threads -------------------------------------------------------------- */

/* An id that has no item is also looked for in its group. */
static void expect_reads(struct entry_db *db, struct work **batch, size_t count)
{
    struct entry_txn txn = {0};
    struct read_ahead *ahead;
    struct state_read read;
    struct bytes item;

    begin_read(db, &txn, &read);
    ahead = read_ahead_begin(read.txn);
    for (size_t i = 0; ahead != NULL && i < count; i++) {
        entry_key_expect(ahead,
                         (struct entry_key){BY_ID, 0, batch[i]->request.id});
    }
    read_ahead_start(ahead);
    for (size_t i = 0; ahead != NULL && i < count; i++) {
        struct bytes id = batch[i]->request.id;

        if (id.size <= REGISTRY_ID_SIZE_MAX &&
            !entry_key_get(&txn, (struct entry_key){BY_ID, 0, id}, &item)) {
            entry_key_expect(ahead, entry_group_key(id));
        }
    }
    read_ahead_end(ahead);
    state_env_end_read(&db->env, &read);
}

/* Reads of single ids wait for the disk together. The caller has the lock. */
static void run_batch(struct entry_db *db, struct lane *lane)
{
    size_t count_max = lane == &db->lanes[LANE_READ] ? READS_MAX : 1;
    struct work *batch[READS_MAX];
    size_t count = 0;

    while (count < count_max && !list_is_empty(&lane->queue)) {
        batch[count++] =
            LIST_ENTRY(list_take_first(&lane->queue), struct work, link);
    }
    (void)pthread_mutex_unlock(&db->lock);
    if (count >= READ_AHEAD_KEYS_MIN && db->is_open) {
        expect_reads(db, batch, count);
    }
    for (size_t i = 0; i < count; i++) {
        run(db, &batch[i]->request, &batch[i]->answer);
    }
    (void)pthread_mutex_lock(&db->lock);
    for (size_t i = 0; i < count; i++) {
        ensure(lane->size >= batch[i]->size);
        lane->size -= batch[i]->size;
        db->answers_size += batch[i]->answer.size;
        list_append(&db->answers, &batch[i]->link);
    }
}

static void *work_loop(void *arg)
{
    struct lane *lane = arg;
    struct entry_db *db = lane->db;

    (void)unreadable_as_zeros(true);
    (void)pthread_mutex_lock(&db->lock);
    while (!db->is_closing) {
        if (list_is_empty(&lane->queue) ||
            db->answers_size > ANSWERS_SIZE_MAX) {
            (void)pthread_cond_wait(&lane->wake, &db->lock);
            continue;
        }
        run_batch(db, lane);
        (void)pthread_mutex_unlock(&db->lock);
        if (db->config.ready != NULL) {
            db->config.ready(db->config.arg);
        }
        (void)pthread_mutex_lock(&db->lock);
    }
    (void)pthread_mutex_unlock(&db->lock);
    return NULL;
}

static int enqueue(struct entry_db *db, struct work *work)
{
    struct lane *lane = &db->lanes[lane_of(work->request.kind)];
    int rv = ERR_BUSY;

    if (!lane->is_started &&
        thread_start(&lane->thread, work_loop, lane) != 0) {
        return ERR_NOMEM;
    }
    lane->is_started = true;
    lane->has_new = true;
    (void)pthread_mutex_lock(&db->lock);
    if (lane->size < QUEUE_SIZE_MAX) {
        lane->size += work->size;
        list_append(&lane->queue, &work->link);
        rv = 0;
    }
    (void)pthread_mutex_unlock(&db->lock);
    return rv;
}

int entry_db_submit(struct entry_db *db, uint64_t from, struct bytes message)
{
    struct work *work = mem_realloc(NULL, sizeof(*work) + message.size);
    uint8_t *room;
    int rv;

    if (work == NULL) {
        return ERR_NOMEM;
    }
    *work = (struct work){.from = from, .size = sizeof(*work) + message.size};
    buf_init(&work->answer, ENTRIES_MESSAGE_SIZE_MAX);
    room = (uint8_t *)(work + 1);
    rv = entry_message_decode(bytes_copy_to(&room, message), &work->request);
    if (rv == 0 &&
        (work->request.is_answer || lane_of(work->request.kind) == LANES)) {
        rv = ERR_MALFORMED;
    }
    rv = rv == 0 ? enqueue(db, work) : rv;
    if (rv != 0) {
        mem_free(work);
    }
    return rv;
}

void entry_db_release(struct entry_db *db)
{
    for (size_t i = 0; i < LANES; i++) {
        if (db->lanes[i].has_new) {
            db->lanes[i].has_new = false;
            (void)pthread_cond_signal(&db->lanes[i].wake);
        }
    }
}

bool entry_db_take(struct entry_db *db, uint64_t *ret_to,
                   struct buf *ret_message)
{
    struct list *first;
    struct work *work = NULL;

    (void)pthread_mutex_lock(&db->lock);
    first = list_take_first(&db->answers);
    if (first != NULL) {
        work = LIST_ENTRY(first, struct work, link);
        for (size_t i = 0; i < LANES; i++) {
            if (db->answers_size > ANSWERS_SIZE_MAX) {
                db->lanes[i].has_new = true;
            }
        }
        ensure(db->answers_size >= work->answer.size);
        db->answers_size -= work->answer.size;
    }
    (void)pthread_mutex_unlock(&db->lock);
    if (work == NULL) {
        return false;
    }
    *ret_to = work->from;
    *ret_message = work->answer;
    mem_free(work);
    return true;
}

struct entry_db_status entry_db_status(struct entry_db *db)
{
    struct entry_db_status status;

    (void)pthread_mutex_lock(&db->lock);
    status = db->status;
    /* No later write may come to show that the disk works again. */
    if (status.trouble != 0 && status.used_size < db->config.size_max &&
        clock_now_ms() - db->trouble_ms >= TROUBLE_MS) {
        status.trouble = 0;
    }
    (void)pthread_mutex_unlock(&db->lock);
    return status;
}

bool entry_db_is_paced(const struct entry_db *db)
{
    return db->is_open && !db->is_unpaced &&
           pacing_is_active(&db->env.pacing, clock_now_us());
}

void entry_db_suspend_pacing(struct entry_db *db, bool is_suspended)
{
    db->is_unpaced = is_suspended;
}

/* --- Opening and closing -------------------------------------------------- */

static int open_existing(struct entry_db *db, struct buf *error)
{
    struct entry_txn txn = {.rv = db->is_marked ? ERR_CORRUPT : 0};

    if (has_file(db, file_name)) {
        struct state_read read;
        int rv = open_file(db, error);

        if (rv != 0) {
            return rv;
        }
        begin_read(db, &txn, &read);
        db->status = (struct entry_db_status){.head = txn.head,
                                              .used_size = used_size(&txn)};
        state_env_end_read(&db->env, &read);
    }
    if (txn.rv != 0) {
        buf_printf(error,
                   "%s/%s is missing or damaged: evicted sandboxes may have "
                   "been in it. Restore the whole directory, or see "
                   "docs/operations/troubleshooting.md",
                   db->config.dir, file_name);
    }
    return txn.rv;
}

int entry_db_open(const struct entry_db_config *config, struct buf *error,
                  struct entry_db **ret_db)
{
    struct entry_db *db = mem_alloc(sizeof(*db));
    bool was_on;
    int rv;

    if (db == NULL) {
        return ERR_NOMEM;
    }
    db->config = *config;
    db->is_marked = has_file(db, marker_name);
    list_init(&db->answers);
    (void)pthread_mutex_init(&db->lock, NULL);
    for (size_t i = 0; i < LANES; i++) {
        db->lanes[i].db = db;
        list_init(&db->lanes[i].queue);
        thread_cond_init(&db->lanes[i].wake);
    }
    unreadable_begin();
    was_on = unreadable_as_zeros(true);
    rv = open_existing(db, error);
    (void)unreadable_as_zeros(was_on);
    if (rv != 0) {
        entry_db_close(db);
        return rv;
    }
    *ret_db = db;
    return 0;
}

static void free_all(struct list *list)
{
    struct list *first;

    while ((first = list_take_first(list)) != NULL) {
        struct work *work = LIST_ENTRY(first, struct work, link);

        buf_close(&work->answer);
        mem_free(work);
    }
}

void entry_db_close(struct entry_db *db)
{
    if (db == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&db->lock);
    db->is_closing = true;
    (void)pthread_mutex_unlock(&db->lock);
    for (size_t i = 0; i < LANES; i++) {
        (void)pthread_cond_signal(&db->lanes[i].wake);
        if (db->lanes[i].is_started) {
            (void)pthread_join(db->lanes[i].thread, NULL);
        }
        (void)pthread_cond_destroy(&db->lanes[i].wake);
        free_all(&db->lanes[i].queue);
    }
    free_all(&db->answers);
    if (db->is_open) {
        state_env_close(&db->env);
    }
    (void)pthread_mutex_destroy(&db->lock);
    mem_free(db);
}
