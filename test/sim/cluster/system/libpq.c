/* SPDX-License-Identifier: Apache-2.0
 * libpq as the members see it, and the calls with which their threads wait for
 * it. The connections are those of database/, and the results are real. */
#include "store/postgres/libpq.h"

#include "base/ensure.h"
#include "sim/cluster/database/internal.h"
#include "sim/cluster/system/system.h"
#include "store/thread.h"

#include <poll.h>
#include <string.h>
#include <time.h>

enum { FIRST_FD = 1 << 24 }; /* above all real ones */

static struct connection *connection_of(const struct pg_conn *conn)
{
    return (struct connection *)(uintptr_t)conn;
}

/* --- Connections ---------------------------------------------------------- */

static struct pg_conn *connect_start(const char *const *keys,
                                     const char *const *values, int expands)
{
    (void)keys;
    (void)values;
    (void)expands;
    return (struct pg_conn *)connection_new();
}

static void reset(struct pg_conn *conn)
{
    connection_establish(connection_of(conn));
}

static void finish(struct pg_conn *conn)
{
    connection_free(connection_of(conn));
}

static int status(const struct pg_conn *conn)
{
    return connection_of(conn)->is_established ? LIBPQ_CONNECTION_OK
                                               : LIBPQ_CONNECTION_BAD;
}

static char *error_message(const struct pg_conn *conn)
{
    static char closed[] = "server closed the connection unexpectedly";
    static char refused[] = "connection failed: Connection refused";

    return connection_of(conn)->is_established ? closed : refused;
}

static int socket_of(const struct pg_conn *conn)
{
    return FIRST_FD + (int)connection_index(connection_of(conn));
}

static int set_nonblocking(struct pg_conn *conn, int is_on)
{
    (void)conn;
    (void)is_on;
    return 0;
}

static int set_verbosity(struct pg_conn *conn, int verbosity)
{
    (void)conn;
    return verbosity;
}

static libpq_notice_fn *set_notice_receiver(struct pg_conn *conn,
                                            libpq_notice_fn *receive, void *arg)
{
    (void)conn;
    (void)receive;
    (void)arg;
    return NULL;
}

/* --- Statements ----------------------------------------------------------- */

static int send_query(struct pg_conn *conn, const char *sql, int count,
                      const unsigned *types, const char *const *values,
                      const int *sizes, const int *formats, int result_format)
{
    struct connection *connection = connection_of(conn);

    (void)formats;
    ensure(types == NULL && result_format == 1);
    if (disk_has_crashed(connection->host->disk)) {
        connection->broken_ms = 0;
    }
    if (connection->broken_ms == NEVER) {
        statement_send(connection, sql, count, values, sizes);
    }
    return 1;
}

static int flush(struct pg_conn *conn)
{
    (void)conn;
    return 0;
}

static int consume_input(struct pg_conn *conn)
{
    return world.now_ms < connection_of(conn)->broken_ms;
}

static int is_busy(struct pg_conn *conn)
{
    const struct connection *connection = connection_of(conn);

    return connection->broken_ms != NEVER ||
           (connection->statement != NULL &&
            !statement_is_answered(connection->statement));
}

static struct pg_result *get_result(struct pg_conn *conn)
{
    struct statement *statement = connection_of(conn)->statement;

    return statement != NULL ? statement_take_result(statement) : NULL;
}

static int result_status(const struct pg_result *result)
{
    return (int)PQresultStatus(result);
}

/* Only a lock timeout in virtual time cancels a statement. */
static char *error_field(const struct pg_result *result, int field)
{
    static char timeout_code[] = "55P03";
    static char timeout_text[] = "canceling statement due to lock timeout";
    const char *code = PQresultErrorField(result, PG_DIAG_SQLSTATE);

    if (code == NULL || strcmp(code, "57014") != 0) {
        return PQresultErrorField(result, field);
    }
    return field == PG_DIAG_SQLSTATE ? timeout_code : timeout_text;
}

static struct libpq_option *parse_url(const char *url, char **ret_error)
{
    return (struct libpq_option *)PQconninfoParse(url, ret_error);
}

static void free_url(struct libpq_option *options)
{
    PQconninfoFree((PQconninfoOption *)options);
}

struct libpq libpq = {.parse_url = parse_url,
                      .free_url = free_url,
                      .connect_start = connect_start,
                      .reset = reset,
                      .finish = finish,
                      .status = status,
                      .error_message = error_message,
                      .socket = socket_of,
                      .set_nonblocking = set_nonblocking,
                      .set_verbosity = set_verbosity,
                      .set_notice_receiver = set_notice_receiver,
                      .send = send_query,
                      .flush = flush,
                      .consume_input = consume_input,
                      .is_busy = is_busy,
                      .get_result = get_result,
                      .result_status = result_status,
                      .error_field = error_field,
                      .rows = PQntuples,
                      .columns = PQnfields,
                      .value = PQgetvalue,
                      .size = PQgetlength,
                      .clear = PQclear};

static_assert(sizeof(libpq) == 23 * sizeof(libpq.clear),
              "the table above has each function");

int libpq_load(struct buf *error)
{
    (void)error;
    return 0;
}

/* --- Waiting -------------------------------------------------------------- */

WRAP(int, poll, struct pollfd *fds, nfds_t count, int timeout_ms)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    struct connection *connection;

    if (count != 1 || fds->fd < FIRST_FD) {
        return __real_poll(fds, count, timeout_ms);
    }
    connection = connection_at((size_t)(fds->fd - FIRST_FD));
    if (world.now_ms < connection->broken_ms) {
        ensure(pthread_mutex_lock(&mutex) == 0);
        (void)thread_wait_until(&connection->readable, &mutex,
                                host_clock_ms(connection->host) +
                                    (uint64_t)timeout_ms);
        ensure(pthread_mutex_unlock(&mutex) == 0);
    }
    return world.now_ms >= connection->broken_ms ||
           !is_busy((struct pg_conn *)connection);
}

WRAP(int, nanosleep, const struct timespec *time, struct timespec *ret_rest)
{
    (void)ret_rest;
    threads_sleep_until(world.now_ms + (uint64_t)time->tv_sec * 1000 +
                        (uint64_t)time->tv_nsec / PPM);
    return 0;
}

bool libpq_await_real_input(int fd)
{
    return __real_poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 1) > 0;
}
