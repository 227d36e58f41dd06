/* SPDX-License-Identifier: Apache-2.0
 * Private to database/ and system/libpq.c. */
#ifndef QUORATE_TEST_SIM_CLUSTER_DATABASE_INTERNAL_H
#define QUORATE_TEST_SIM_CLUSTER_DATABASE_INTERNAL_H

#include "base/list.h"
#include "sim/cluster/database/database.h"
#include "store/postgres/pg_link.h"

#include <postgresql/libpq-fe.h>
#include <pthread.h>

#define DATABASE_URL "postgres://q@db/q"

enum { PREPARED_MAX = 96, LATE_MAX_MS = 15000, LINGER_MS = 6000 };

/* The server as the members find it. Each time is the end of a fault. */
extern struct simulated_server {
    struct rng rng;
    uint32_t system; /* its identifier */
    uint32_t timeline;
    uint64_t refuses_until_ms; /* new connections */
    uint64_t slow_until_ms;    /* `slow_percent` of the commits are late ... */
    uint32_t slow_percent;
    uint32_t slow_ms;          /* ... by at most this */
    uint64_t late_until_ms;    /* some statements outlive their connections */
    bool are_items_late;       /* those are the writes to `evicted` */
    uint64_t lingers_until_ms; /* a deletion commits after some seconds */
    uint64_t mute_until_ms[HOSTS]; /* nothing reaches the server */
    uint64_t deaf_until_ms[HOSTS]; /* nothing reaches the member */
} server;

static inline uint32_t server_draw(uint32_t bound)
{
    return (uint32_t)rng_below(&server.rng, bound);
}

/* --- server.c ------------------------------------------------------------- */

/* Serves one statement at a time, of any member. */
struct backend {
    PGconn *conn;
    bool is_taken;
    bool is_of_clone;
    uint64_t told_ms;
    uint32_t told_system;
    uint32_t told_timeline;
    char *prepared[PREPARED_MAX]; /* the texts, as the members send them */
};

struct parameters {
    int count;
    char *values[PG_PARAMETERS_MAX];
    int sizes[PG_PARAMETERS_MAX];
};

/* While no statement has a backend: makes a copy of the whole database, which
 * the stranger then reaches in the place of the original; and drops it. */
void server_clone_database(void);
void server_drop_clone(void);

struct backend *backend_take(const struct host *host);
/* Runs SQL of the simulator, which must succeed. Without a backend it takes a
 * free one. Returns whether the first cell is true. */
bool backend_run(const struct backend *backend, const char *format, ...)
    PRINTF_LIKE(2, 3);
/* The same on a free one, with binary rows that the caller clears. */
PGresult *backend_query(const char *format, ...) PRINTF_LIKE(1, 2);
/* Begins a member's statement. Returns NULL, or the error of its text. */
PGresult *backend_send(struct backend *backend, const char *sql,
                       const struct parameters *parameters);
/* Waits in real time until the statement is done, or waits for a lock. */
bool backend_is_blocked(const struct backend *backend);
void backend_cancel(const struct backend *backend); /* which is blocked */
PGresult *backend_result(const struct backend *backend);

/* --- sql.c ---------------------------------------------------------------- */

/* Returns the text that the real server gets, which the caller frees. */
char *sql_rewrite(const char *sql);
void sql_require_all_rewrites(void);
bool sql_writes(const char *sql);
bool sql_writes_items(const char *sql);
bool sql_deletes_row(const char *sql, const struct parameters *parameters);
bool sql_reads_clock(const char *sql);
bool sql_is_unblock(const char *sql);
uint32_t sql_lock_timeout_ms(const char *sql);
/* Returns the first name in the schema `quorate`, as a static text. */
const char *sql_name(const char *sql);

/* --- connections.c -------------------------------------------------------- */

struct connection {
    struct host *host; /* NULL: the slot is free */
    bool is_established;
    uint64_t broken_ms; /* when the member learns of its end; or NEVER */
    struct statement *statement;
    pthread_cond_t readable;
};

struct connection *connection_new(void); /* of the current member */
void connection_establish(struct connection *connection); /* takes time */
void connection_free(struct connection *connection);
size_t connection_index(const struct connection *connection);
struct connection *connection_at(size_t index);
void connection_wake(struct connection *connection);
/* Its statement continues, and nobody gets the answer. */
void connection_break(struct connection *connection, uint64_t noticed_ms);
void connections_break_of(const struct host *host);
/* A part of them is silent for so long, as after the loss of a host. */
void connections_break_all(uint32_t silent_ms);

/* --- statements.c --------------------------------------------------------- */

void statement_send(struct connection *connection, const char *sql, int count,
                    const char *const *values, const int *sizes);
bool statement_is_answered(const struct statement *statement);
PGresult *statement_take_result(struct statement *statement); /* frees it */
void statement_abandon(struct statement *statement);
void statements_step(void);
bool statements_hold_locks(void);
void statements_forget_of(const struct host *host); /* which have no backend */
void statements_deliver_late(void); /* those of `late_until_ms`, now */
/* The server stops. A commit that was under way may be kept. */
void statements_end_all(void);

/* --- tables.c ------------------------------------------------------------- */

/* Copies the tables of one schema to another. */
void tables_copy(const char *from, const char *to);
void tables_empty_unlogged(void); /* as a crash does, or a promotion */

/* --- stranger.c: the only member of another cluster ----------------------- */

struct stranger {
    const char *cluster; /* its name in the database */
    const char *url;     /* NULL: DATABASE_URL */
    bool takes_over;     /* by `adopt_after`, or as the members would */
    bool in_release;
};

void stranger_start(const struct stranger *setup); /* on an empty disk */
void stranger_step(void);
void stranger_stop(void);
/* Repeats a call until its answer is clear, or for `patience_ms`. */
const struct caller *stranger_ask(const char *function, const char *arguments,
                                  uint64_t patience_ms);

/* --- sharing.c ------------------------------------------------------------ */

/* The stranger is held. It starts empty, and uses an id that the cluster has.
 */
void sharing_start_empty(const struct fault *task);

/* --- recoveries.c --------------------------------------------------------- */

enum restored_as {
    RESTORED_IN_PLACE, /* a snapshot of the disk */
    RESTORED_BY_WAL,   /* to a point in time, which begins the next timeline */
    RESTORED_ELSEWHERE /* a dump, in a server with another system identifier */
};

/* Waits a little for a leader that has all states in a database in good order.
 * Returns its part of the log, or NULL. */
const struct database *recoveries_await_order(void);
/* Returns whether these tables hold a new cluster, whatever is deleted. */
bool recoveries_have_lasting_states(const char *schema, uint64_t key);
void recoveries_take_copy(void);
void recoveries_put_back(uint64_t key, enum restored_as how, uint32_t down_ms);
/* Does what the manual asks, until the cluster has taken stock in a later
 * generation than that of `before`. */
void recoveries_accept(const struct fault *task, const struct database *before);

/* --- standby.c, faults.c -------------------------------------------------- */

void standby_switch_over(uint32_t down_ms);
/* The standby stops following now, and is promoted after `lag_ms`. */
void standby_fail_over(uint32_t lag_ms, uint32_t down_ms, uint32_t for_ms);
void standby_step(void);
/* While the operator deals with a loss, no other one is added. */
void standby_suspend(void);
void standby_resume(void);

void server_stop(uint32_t down_ms);
/* Tells the oracle that the database has a fault for so long. */
void server_excuse(uint32_t ms);

#endif
