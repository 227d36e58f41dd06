/* SPDX-License-Identifier: Apache-2.0
 * The queues and the threads. */
#include "base/err.h"
#include "base/mem.h"
#include "io/sys.h"
#include "store/clock.h"
#include "store/postgres/internal.h"
#include "store/postgres/pg_schema.h"
#include "store/postgres/pg_url.h"
#include "store/thread.h"

#include <time.h>

enum {
    IDLE_MS = 30000,      /* then a connection is closed */
    PAUSE_NS = 100000000, /* after a connection has failed */
    SLOW_MS = 1000,       /* of a batch */
    /* A connection that was closed while it was idle fails once, and one slow
     * commit fails no call. Trouble is reported from these sums on. */
    LASTING_LOSSES = 3,
    LASTING_SLOW_MS = 3000,
    BYTES_A_MS = 8192, /* a large state may take longer than SLOW_MS */
    LOOK_AHEAD_MAX = 4 * PG_BATCH_JOBS_MAX,
};

static struct pg_lane *lane_of(struct pg_store *store, const struct pg_job *job)
{
    if (job->type == PG_TRY_CONNECTION) {
        return &store->lanes[PG_LANE_TRIAL];
    }
    if (job->size > PG_SMALL_SIZE_MAX) {
        return &store->lanes[PG_LANE_BIG];
    }
    return job->type == PG_REQUEST && job->request.kind == STATE_KIND_WRITE
               ? &store->lanes[PG_LANE_WRITES]
               : &store->lanes[PG_LANE_OTHER];
}

static bool is_control(const struct pg_job *job)
{
    return job->type != PG_REQUEST && job->type != PG_ENTRY;
}

/* --- A lane's thread ------------------------------------------------------ */

/* Adds a job in the order of the ids. False: the batch has its id already. */
static bool add_slot(struct pg_lane *lane, struct pg_job *job)
{
    size_t place = 0;
    size_t end = lane->count;

    while (place < end) {
        size_t middle = (place + end) / 2;
        int order = bytes_compare(job->id, lane->slots[middle].job->id);

        if (order == 0) {
            return false;
        }
        end = order < 0 ? middle : end;
        place = order < 0 ? place : middle + 1;
    }
    for (size_t i = lane->count++; i > place; i--) {
        lane->slots[i].job = lane->slots[i - 1].job;
    }
    lane->slots[place].job = job;
    return true;
}

static bool is_same_binding(const struct pg_binding *a,
                            const struct pg_binding *b)
{
    return a->key == b->key && a->generation == b->generation &&
           a->beat == b->beat &&
           a->server.is_synchronous == b->server.is_synchronous;
}

/* Takes the first job, and those that can go with it. Jobs with the same id
 * keep their order. */
static void gather(struct pg_lane *lane)
{
    const struct pg_job *first =
        LIST_ENTRY(lane->queue.next, struct pg_job, link);
    struct list *next = lane->queue.next;
    size_t size = 0;

    lane->count = 0;
    lane->overdue_ms =
        is_control(first) && first->type != PG_PROBE
            ? 0
            : first->submitted_ms + SLOW_MS + first->size / BYTES_A_MS;
    for (int i = 0; i < LOOK_AHEAD_MAX && next != &lane->queue &&
                    lane->count < PG_BATCH_JOBS_MAX;
         i++) {
        struct pg_job *job = LIST_ENTRY(next, struct pg_job, link);

        size += job->size + job->entry.size;
        if (job != first &&
            (is_control(first) || is_control(job) || size > PG_BATCH_SIZE_MAX ||
             !is_same_binding(&first->binding, &job->binding))) {
            break;
        }
        next = next->next;
        if (add_slot(lane, job)) {
            list_remove(&job->link);
        }
    }
    for (size_t i = 0; i < lane->count; i++) {
        lane->slots[i] = (struct pg_slot){.job = lane->slots[i].job};
    }
}

static bool is_overdue(const struct pg_lane *lane)
{
    return lane->overdue_ms != 0 && clock_now_ms() >= lane->overdue_ms;
}

/* Tells the first job of a batch whether its lane has lasting trouble. Scans
 * and the like may be slow on a healthy server. */
static void note_trouble(struct pg_lane *lane, int rv)
{
    struct pg_job *job = lane->slots[0].job;
    uint64_t waited_ms = lane->link.waited_ms;

    lane->link.waited_ms = 0;
    lane->store->was_troubled |=
        rv == ERR_CLOSED || rv == ERR_NO_SPACE || is_overdue(lane);
    lane->overdue_ms = 0;
    lane->losses = rv == ERR_CLOSED ? lane->losses + 1 : 0;
    job->lacks_connection = lane->losses >= LASTING_LOSSES;
    if (!is_control(job)) {
        bool is_locked =
            rv == ERR_BUSY && strcmp(lane->link.code, PG_LOCK_TIMEOUT) == 0;

        lane->store->was_troubled |= is_locked;
        lane->locked_ms = is_locked ? lane->locked_ms + waited_ms : 0;
        job->is_locked_out = lane->locked_ms >= LASTING_SLOW_MS;
    }
    if (!is_control(job) || job->type == PG_PROBE) {
        lane->slow_ms = waited_ms >= SLOW_MS ? lane->slow_ms + waited_ms : 0;
        job->slow_ms = lane->slow_ms >= LASTING_SLOW_MS ? waited_ms : 0;
    }
}

/* If probes get no connection, the idle ones are dead too, or take the place
 * that the heartbeat needs. */
static void note_probe(struct pg_store *store, const struct pg_job *job)
{
    store->probes++;
    if (store->config.keeps_connections && job->lacks_connection) {
        for (int i = 0; i < PG_LANE_OTHER; i++) {
            store->lanes[i].must_disconnect = true;
            (void)pthread_cond_signal(&store->lanes[i].wake);
        }
    }
}

/* Without a connection, the waiting jobs would fail one batch after another. */
static void hand_back(struct pg_lane *lane, int rv)
{
    struct pg_store *store = lane->store;
    struct list *first;

    note_trouble(lane, rv);
    pg_trial_note_login(lane);
    if (lane->slots[0].job->type == PG_PROBE) {
        note_probe(store, lane->slots[0].job);
    }
    if (lane->link.warning[0] != '\0') {
        memcpy(store->warning, lane->link.warning, PG_WHY_SIZE_MAX);
        lane->link.warning[0] = '\0';
    }
    if (rv != 0) {
        store->figures.errors++;
        memcpy(store->why[lane->slots[0].job->type], lane->link.why,
               PG_WHY_SIZE_MAX);
    }
    for (size_t i = 0; i < lane->count; i++) {
        struct pg_job *job = lane->slots[i].job;

        if (job->rv == ERR_LIMIT && job->size > PG_SMALL_SIZE_MAX) {
            job->rv = 0;
            list_append(&store->lanes[PG_LANE_BIG].queue, &job->link);
            (void)pthread_cond_signal(&store->lanes[PG_LANE_BIG].wake);
        } else {
            list_append(&store->done, &job->link);
        }
    }
    while (rv == ERR_CLOSED &&
           (first = list_take_first(&lane->queue)) != NULL) {
        struct pg_job *job = LIST_ENTRY(first, struct pg_job, link);

        job->rv = rv;
        memcpy(store->why[job->type], lane->link.why, PG_WHY_SIZE_MAX);
        list_append(&store->done, &job->link);
    }
}

/* Returns false if the connection is to be closed. A spare member doesn't
 * probe, and so keeps none. */
static bool await_jobs(struct pg_lane *lane)
{
    struct pg_store *store = lane->store;
    uint64_t probes = store->probes;
    uint64_t until_ms = clock_now_ms() + IDLE_MS;

    while (list_is_empty(&lane->queue) && !store->is_closing) {
        bool is_useless = lane->must_disconnect ||
                          (lane->must_check && pg_was_closed(&lane->link));

        lane->must_disconnect = false;
        lane->must_check = false;
        if (is_useless) {
            return false;
        }
        if (!thread_wait_until(&lane->wake, &store->lock, until_ms)) {
            if (!store->config.keeps_connections || store->probes == probes) {
                return false;
            }
            probes = store->probes;
            until_ms = clock_now_ms() + IDLE_MS;
        }
    }
    return !store->is_closing;
}

static void serve(struct pg_lane *lane)
{
    struct pg_store *store = lane->store;
    struct pg_job *job = lane->slots[0].job;
    int rv =
        is_control(job) ? pg_control_run(&lane->link, job) : pg_batch_run(lane);

    (void)pthread_mutex_lock(&store->lock);
    hand_back(lane, rv);
    (void)pthread_mutex_unlock(&store->lock);
    store->config.ready(store->config.ready_arg);
    if (rv == ERR_CLOSED) {
        (void)nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
    }
}

static void *run_lane(void *arg)
{
    struct pg_lane *lane = arg;

    while (!lane->store->is_closing) {
        bool has_jobs;

        (void)pthread_mutex_lock(&lane->store->lock);
        has_jobs = await_jobs(lane);
        if (has_jobs) {
            gather(lane);
        }
        (void)pthread_mutex_unlock(&lane->store->lock);
        if (!has_jobs) {
            pg_disconnect(&lane->link);
        } else if (lane->slots[0].job->type == PG_TRY_CONNECTION) {
            pg_trial_run(lane);
        } else {
            serve(lane);
        }
        lane->is_connected = lane->link.conn != NULL;
    }
    pg_disconnect(&lane->link);
    return NULL;
}

/* --- The loop's thread ---------------------------------------------------- */

static void init_store(struct pg_store *store,
                       const struct pg_store_config *config)
{
    uint64_t seeds[PG_LANES + 1];

    sys_random(seeds, sizeof(seeds));
    store->config = *config;
    (void)pthread_mutex_init(&store->lock, NULL);
    list_init(&store->done);
    pg_cache_open(store, seeds[PG_LANES]);
    for (int i = 0; i < PG_LANES; i++) {
        struct pg_lane *lane = &store->lanes[i];

        lane->store = store;
        lane->link.url_file = config->url_file;
        lane->link.is_closing = &store->is_closing;
        rng_init(&lane->rng, seeds[i]);
        thread_cond_init(&lane->wake);
        list_init(&lane->gathered);
        list_init(&lane->queue);
    }
}

int pg_store_open(const struct pg_store_config *config, struct buf *error,
                  struct pg_store **ret_store)
{
    struct pg_store *store;
    struct buf url;
    int rv = pg_url_read(config->url_file, &url, error);

    buf_wipe(&url);
    if (rv != 0) {
        return rv;
    }
    store = mem_alloc(sizeof(*store));
    if (store == NULL) {
        return ERR_NOMEM;
    }
    init_store(store, config);
    for (int i = 0; rv == 0 && i < PG_LANES; i++) {
        rv = thread_start(&store->lanes[i].thread, run_lane, &store->lanes[i]);
        store->lanes[i].has_thread = rv == 0;
    }
    if (rv != 0) {
        pg_store_close(store);
        return rv;
    }
    *ret_store = store;
    return 0;
}

void pg_store_close(struct pg_store *store)
{
    struct list *first;

    if (store == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&store->lock);
    store->is_closing = true;
    for (int i = 0; i < PG_LANES; i++) {
        (void)pthread_cond_signal(&store->lanes[i].wake);
    }
    (void)pthread_mutex_unlock(&store->lock);
    for (int i = 0; i < PG_LANES; i++) {
        if (store->lanes[i].has_thread) {
            (void)pthread_join(store->lanes[i].thread, NULL);
        }
    }
    for (int i = 0; i < PG_LANES; i++) {
        list_append_all(&store->done, &store->lanes[i].gathered);
        list_append_all(&store->done, &store->lanes[i].queue);
        (void)pthread_cond_destroy(&store->lanes[i].wake);
    }
    while ((first = list_take_first(&store->done)) != NULL) {
        pg_job_free(LIST_ENTRY(first, struct pg_job, link));
    }
    pg_cache_close(store);
    (void)pthread_mutex_destroy(&store->lock);
    mem_free(store);
}

void pg_store_submit(struct pg_store *store, struct pg_job *job)
{
    struct pg_lane *lane = lane_of(store, job);

    job->submitted_ms = clock_now_ms();
    if (job->type != PG_PROBE) {
        list_append(&lane->gathered, &job->link);
        return;
    }
    /* Ahead of all others, since a late probe counts as an outage. */
    (void)pthread_mutex_lock(&store->lock);
    list_append(lane->queue.next, &job->link);
    (void)pthread_mutex_unlock(&store->lock);
    (void)pthread_cond_signal(&lane->wake);
}

void pg_store_release(struct pg_store *store)
{
    for (int i = 0; i < PG_LANES; i++) {
        struct pg_lane *lane = &store->lanes[i];

        if (!list_is_empty(&lane->gathered)) {
            (void)pthread_mutex_lock(&store->lock);
            list_append_all(&lane->queue, &lane->gathered);
            (void)pthread_mutex_unlock(&store->lock);
            (void)pthread_cond_signal(&lane->wake);
        }
    }
}

void pg_store_take(struct pg_store *store, struct list *done)
{
    (void)pthread_mutex_lock(&store->lock);
    list_append_all(done, &store->done);
    (void)pthread_mutex_unlock(&store->lock);
}

bool pg_store_take_trouble(struct pg_store *store)
{
    bool was_troubled;

    (void)pthread_mutex_lock(&store->lock);
    was_troubled = store->was_troubled;
    store->was_troubled = false;
    for (int i = 0; i < PG_LANES; i++) {
        was_troubled |= is_overdue(&store->lanes[i]);
    }
    (void)pthread_mutex_unlock(&store->lock);
    return was_troubled;
}

void pg_store_why(struct pg_store *store, enum pg_job_type type,
                  char ret_why[PG_WHY_SIZE_MAX])
{
    (void)pthread_mutex_lock(&store->lock);
    memcpy(ret_why, store->why[type], PG_WHY_SIZE_MAX);
    (void)pthread_mutex_unlock(&store->lock);
}

void pg_store_warning(struct pg_store *store, char ret_text[PG_WHY_SIZE_MAX])
{
    (void)pthread_mutex_lock(&store->lock);
    memcpy(ret_text, store->warning, PG_WHY_SIZE_MAX);
    (void)pthread_mutex_unlock(&store->lock);
}

const struct pg_figures *pg_store_figures(const struct pg_store *store)
{
    return &store->figures;
}
