/* SPDX-License-Identifier: Apache-2.0
 * One connection to PostgreSQL, used by one thread. It runs single statements
 * in autocommit, with binary parameters and a deadline, and relies on no state
 * of the session. So it works through a pooler in transaction mode. */
#ifndef QUORATE_STORE_POSTGRES_PG_LINK_H
#define QUORATE_STORE_POSTGRES_PG_LINK_H

#include "base/buf.h"
#include "store/postgres/libpq.h"
#include "store/postgres/pg_job.h"

#include <stdatomic.h>

enum { PG_PARAMETERS_MAX = 12 };

/* What the server has answered to a new connection. */
enum pg_login {
    PG_LOGIN_NONE, /* or something else */
    PG_LOGIN_ACCEPTED,
    PG_LOGIN_REJECTED, /* the role, its password, or this host */
    PG_LOGIN_OVER_LIMIT,
};

struct pg_link {
    const char *url_file;
    const atomic_bool *is_closing; /* ends a wait */
    struct pg_conn *conn;          /* NULL: not connected */
    uint64_t address;              /* of that connection: pg_url_address() */
    enum pg_login login;           /* the last, until it is taken */
    bool is_unconfirmed;           /* the commit of this statement */
    bool has_terms;                /* the schema, at the last look */
    bool has_leaders;              /* ... and the other tables of that step */
    bool has_origins;              /* likewise */
    uint64_t
        waited_ms; /* for answers, beyond the time that their sizes allow */
    bool may_not_create;    /* this connection's role was refused a migration */
    bool lacks_short_write; /* ... or can't run quorate.write_one() */
    char warning[PG_WHY_SIZE_MAX]; /* the last, until it is taken */
    char code[6];                  /* SQLSTATE of the last error; or "" */
    char why[PG_WHY_SIZE_MAX];     /* its text */
};

/* Parameters, each a bigint, a bytea, or an array of them. */
struct pg_parameters {
    int count;
    struct buf values[PG_PARAMETERS_MAX];
};

void pg_parameters_init(struct pg_parameters *parameters);
void pg_parameters_close(struct pg_parameters *parameters);

/* Each adds a parameter. The elements of an array follow by pg_put_...(). */
void pg_add_number(struct pg_parameters *parameters, uint64_t number);
struct buf *pg_add_bytes(struct pg_parameters *parameters, struct bytes bytes);
struct buf *pg_add_numbers(struct pg_parameters *parameters, size_t count);
struct buf *pg_add_byte_strings(struct pg_parameters *parameters, size_t count);
void pg_add_binding(struct pg_parameters *parameters,
                    const struct pg_binding *binding);
void pg_put_number(struct buf *array, uint64_t number);

/* Returns the argument of quorate.server(). */
uint64_t pg_known_version(const struct pg_binding *binding);

/* Runs a statement, and connects first if need be. `size`: of the expected
 * result; big statements get more time. `parameters` and `ret_result` may be
 * NULL; the caller clears the result. Errors set `code` and `why`:
 *
 *   ERR_CLOSED    no connection, or no answer in time; the outcome is unknown
 *   ERR_BUSY      a lock, a deadlock, or an outdated binding; nothing changed
 *   ERR_NO_SPACE  the server's disk is full
 *   ERR_STORE     any other refusal
 *   ERR_NOMEM */
[[nodiscard]] int pg_run(struct pg_link *link, const char *sql,
                         const struct pg_parameters *parameters, size_t size,
                         struct pg_result **ret_result);

void pg_disconnect(struct pg_link *link);

/* Returns whether an idle connection has ended. Sends nothing, so the server's
 * idle timeouts still apply, and doesn't wait. */
bool pg_was_closed(struct pg_link *link);

/* Read a cell. NULL is empty, or 0. */
struct bytes pg_bytes(const struct pg_result *result, int row, int column);
uint64_t pg_number(const struct pg_result *result, int row, int column);

/* Copies the first line, in characters that are safe in a log line. */
void pg_copy_line(struct bytes text, char *ret_line, size_t capacity);

#endif
