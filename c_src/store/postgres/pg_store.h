/* SPDX-License-Identifier: Apache-2.0
 * PostgreSQL as one replica of states. Three threads, each with a connection
 * that it opens when it needs one, take all waiting jobs of their kind and
 * carry them out together: small writes, big values, and all others. So neither
 * a state of 64 MiB nor a failover's reads delay a small write. A fourth thread
 * only tries whether a new connection can be opened (pg_trial.c). */
#ifndef QUORATE_STORE_POSTGRES_PG_STORE_H
#define QUORATE_STORE_POSTGRES_PG_STORE_H

#include "metrics/histogram.h"
#include "store/postgres/pg_job.h"

struct pg_store;

struct pg_store_config {
    const char *url_file; /* pg_url.h; borrowed */
    /* Idle connections stay open while probes work, since a server at its limit
     * would not give them back. */
    bool keeps_connections;
    /* For so long PG_TRY_CONNECTION doesn't repeat a rejected login. */
    uint64_t login_pause_ms;
    /* Called on any of the threads when jobs are done. */
    void (*ready)(void *arg);
    void *ready_arg;
};

/* Checks the URL, but doesn't connect yet. On error appends a sentence. */
[[nodiscard]] int pg_store_open(const struct pg_store_config *config,
                                struct buf *error, struct pg_store **ret_store);

/* Frees the jobs that were not taken. NULL is allowed. */
void pg_store_close(struct pg_store *store);

/* Queues a job. It begins at the next pg_store_release(), so that the jobs of
 * one turn make one batch. */
void pg_store_submit(struct pg_store *store, struct pg_job *job);
void pg_store_release(struct pg_store *store);

/* Lets the next PG_TRY_CONNECTION repeat a rejected login. */
void pg_store_end_login_pause(struct pg_store *store);

/* Appends the jobs that are done to a list. */
void pg_store_take(struct pg_store *store, struct list *done);

/* Returns whether the server has been locked, slow, full or unreachable since
 * the last call, however briefly. A statement that it refuses doesn't count. */
bool pg_store_take_trouble(struct pg_store *store);

/* Copies the text of the last error of a job of this type; "": none. */
void pg_store_why(struct pg_store *store, enum pg_job_type type,
                  char ret_why[PG_WHY_SIZE_MAX]);

/* Copies the last warning of the server; "": none. */
void pg_store_warning(struct pg_store *store, char ret_text[PG_WHY_SIZE_MAX]);

struct pg_figures {
    struct histogram commits;   /* of batches that wrote */
    _Atomic uint64_t written;   /* rows */
    _Atomic uint64_t read;      /* rows */
    _Atomic uint64_t conflicts; /* rows that had changed since they were read */
    _Atomic uint64_t errors;    /* statements */
};
const struct pg_figures *pg_store_figures(const struct pg_store *store);

#endif
