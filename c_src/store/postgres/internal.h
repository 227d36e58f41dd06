/* SPDX-License-Identifier: Apache-2.0
 * Private to store/postgres/. */
#ifndef QUORATE_STORE_POSTGRES_INTERNAL_H
#define QUORATE_STORE_POSTGRES_INTERNAL_H

#include "base/map.h"
#include "base/rng.h"
#include "store/postgres/pg_link.h"
#include "store/postgres/pg_row.h"
#include "store/postgres/pg_store.h"

#include <pthread.h>

enum {
    PG_BATCH_JOBS_MAX = 256,
    PG_BATCH_SIZE_MAX = 4 * 1024 * 1024, /* unless one job has more */
    PG_SMALL_SIZE_MAX = 64 * 1024,
};

enum pg_lane_type {
    PG_LANE_WRITES,
    PG_LANE_BIG,
    PG_LANE_OTHER,
    PG_LANE_TRIAL,
    PG_LANES
};

/* A job in a batch. */
struct pg_slot {
    struct pg_job *job;
    struct pg_row row;
    bool is_done;
    struct pg_change change;
    struct bytes value; /* borrowed from the result, like the patches */
    struct bytes patches;
};

struct pg_lane {
    struct pg_store *store;
    struct pg_link link;
    struct rng rng;
    pthread_t thread;
    bool has_thread;
    pthread_cond_t wake;
    struct list gathered; /* of the loop's thread, until the release */
    struct list queue;
    bool must_disconnect;
    bool must_check; /* whether the server has closed the idle connection */
    atomic_bool is_connected; /* after its last batch */
    uint32_t losses;    /* batches in a row without a connection or an answer */
    uint64_t slow_ms;   /* spent on slow batches in a row */
    uint64_t locked_ms; /* on batches in a row that have timed out on a lock */
    uint64_t overdue_ms; /* when the batch under way is slow; 0: never */
    size_t count;
    struct pg_slot slots[PG_BATCH_JOBS_MAX]; /* sorted by id */
};

struct pg_store {
    struct pg_store_config config;
    atomic_bool is_closing;
    pthread_mutex_t lock; /* for the queues, and all below */
    struct pg_lane lanes[PG_LANES];
    struct list done;
    bool was_troubled;     /* see pg_store_take_trouble() */
    uint64_t probes;       /* that have ended */
    uint64_t rejected_url; /* pg_trial.c: a hash of it */
    uint64_t paused_ms;    /* ... which isn't tried until then */
    struct map rows;       /* pg_cache.c: by id */
    struct list aging;     /* the same, the least recently written first */
    char why[PG_LOSSES + 1][PG_WHY_SIZE_MAX];
    char warning[PG_WHY_SIZE_MAX];
    struct pg_figures figures;
};

/* pg_batch.c: carries out the lane's requests and entries. ERR_LIMIT as the
 * result of a job: its value is bigger than `size` was, which is set now. */
[[nodiscard]] int pg_batch_run(struct pg_lane *lane);
[[nodiscard]] int pg_check_rows(struct pg_link *link, const struct pg_job *job);

/* pg_control.c: carries out PG_PROBE or PG_LIST. */
[[nodiscard]] int pg_control_run(struct pg_link *link, struct pg_job *job);

/* pg_trial.c: carries out PG_TRY_CONNECTION, and hands it back. */
void pg_trial_run(struct pg_lane *lane);
/* Follows each batch of another lane. The caller has the lock. */
void pg_trial_note_login(struct pg_lane *lane);

/* pg_carryover.c: carries out the jobs from PG_READ_CARRYOVER to PG_PUT_LOST;
 * and passes the carryover on, if the probe is a successor's claim. */
[[nodiscard]] int pg_carryover_run(struct pg_link *link, struct pg_job *job);
[[nodiscard]] int pg_carryover_pass_on(struct pg_link *link,
                                       const struct pg_job *job);

/* pg_look.c: fills in the results of a probe, and updates the schema. */
[[nodiscard]] int pg_look(struct pg_link *link, const struct pg_job *job);
/* Returns whether the last statement has missed a table or a function. */
bool pg_lacks_schema(const struct pg_link *link);

/* pg_evicted.c: carries out the jobs about evicted sandboxes. */
[[nodiscard]] int pg_evicted_run(struct pg_link *link, struct pg_job *job);

/* pg_run() for a statement that takes locks. If a frozen member holds them, its
 * session is ended, and the statement is repeated. */
[[nodiscard]] int pg_run_locking(struct pg_link *link, const char *sql,
                                 const struct pg_parameters *parameters,
                                 uint64_t key, struct pg_result **ret_result);

/* pg_cache.c: the last known rows, which save the read before a write. The
 * revision of an outdated one makes the write fail. The caller has the lock. */
void pg_cache_open(struct pg_store *store, uint64_t seed);
void pg_cache_close(struct pg_store *store);
struct pg_row pg_cache_get(const struct pg_store *store, struct bytes id);
void pg_cache_put(struct pg_store *store, struct bytes id,
                  const struct pg_row *row);

#endif
