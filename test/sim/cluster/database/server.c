/* SPDX-License-Identifier: Apache-2.0
 * The backends of the real server. SIM_POSTGRES has its connection string,
 * without a database: each run gets a fresh one. */
#include "base/ensure.h"
#include "io/sys.h"
#include "sim/cluster/database/internal.h"
#include "sim/cluster/system/system.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum { BACKENDS_MAX = 48, SQL_SIZE = 1024, BINARY = 1 };

struct simulated_server server = {.system = 4711, .timeline = 1};

static struct backend control; /* outside the run's database */
static struct backend backends[BACKENDS_MAX];
static char database[NAME_SIZE];
static char clone_name[NAME_SIZE];
static bool has_clone;

/* --- Backends ------------------------------------------------------------- */

static PGconn *connect_to(const char *name)
{
    const char *const keys[] = {"dbname", "dbname", NULL};
    const char *const values[] = {getenv("SIM_POSTGRES"), name, NULL};
    PGconn *conn;

    if (values[0] == NULL) {
        world_fail("no server", "run this under with_postgres.sh");
    }
    conn = PQconnectdbParams(keys, values, 1);
    if (PQstatus(conn) != CONNECTION_OK) {
        world_fail("no server", "%s", PQerrorMessage(conn));
    }
    return conn;
}

static bool run(PGconn *conn, const char *sql)
{
    PGresult *result = PQexec(conn, sql);
    bool is_true;

    if (PQresultStatus(result) == PGRES_FATAL_ERROR) {
        world_fail("no server", "%s: %s", sql, PQerrorMessage(conn));
    }
    is_true = PQntuples(result) > 0 && PQgetvalue(result, 0, 0)[0] == 't';
    PQclear(result);
    return is_true;
}

static struct backend *find_free(bool is_of_clone)
{
    struct backend *backend = backends;
    char sql[SQL_SIZE];

    while (backend->is_taken ||
           (backend->conn != NULL && backend->is_of_clone != is_of_clone)) {
        backend++;
        ensure(backend < backends + BACKENDS_MAX);
    }
    if (backend->conn == NULL) {
        backend->conn = connect_to(is_of_clone ? clone_name : database);
        backend->is_of_clone = is_of_clone;
        (void)snprintf(sql, sizeof(sql),
                       "SET client_min_messages = warning; SET jit = off;"
                       "SET plan_cache_mode = force_generic_plan;"
                       "SET deadlock_timeout = '1h';"
                       "SET sim.standby = '%s'; SET sim.page = %u",
                       world.shape.db_standby == STANDBY_SYNCHRONOUS ? "s" : "",
                       world.shape.db_page);
        (void)run(backend->conn, sql);
    }
    return backend;
}

bool backend_run(const struct backend *backend, const char *format, ...)
{
    char sql[SQL_SIZE];
    va_list args;

    va_start(args, format);
    ensure(vsnprintf(sql, sizeof(sql), format, args) < SQL_SIZE);
    va_end(args);
    return run((backend != NULL ? backend : find_free(false))->conn, sql);
}

PGresult *backend_query(const char *format, ...)
{
    char sql[SQL_SIZE];
    PGresult *result;
    va_list args;

    va_start(args, format);
    ensure(vsnprintf(sql, sizeof(sql), format, args) < SQL_SIZE);
    va_end(args);
    result = PQexecParams(find_free(false)->conn, sql, 0, NULL, NULL, NULL,
                          NULL, BINARY);
    ensure(PQresultStatus(result) == PGRES_TUPLES_OK);
    return result;
}

struct backend *backend_take(const struct host *host)
{
    struct backend *backend = find_free(has_clone && host_is_stranger(host));

    if (backend->told_system != server.system ||
        backend->told_timeline != server.timeline) {
        backend->told_system = server.system;
        backend->told_timeline = server.timeline;
        (void)backend_run(backend, "SET sim.system = %u; SET sim.wal = '%08X'",
                          server.system, server.timeline);
    }
    backend->is_taken = true;
    return backend;
}

/* --- The statements of members -------------------------------------------- */

/* Members expect a lock timeout, their own errors, and a missing schema. */
static PGresult *checked(PGresult *result)
{
    const char *code = PQresultErrorField(result, PG_DIAG_SQLSTATE);

    if (PQresultStatus(result) != PGRES_FATAL_ERROR) {
        return result;
    }
    if (code == NULL) {
        world_fail("no server", "%s", PQresultErrorMessage(result));
    }
    if (strstr("57014 QU001 QU003 3F000 42P01", code) == NULL) {
        world_fail("error of SQL", "%s: %s", code,
                   PQresultErrorMessage(result));
    }
    return result;
}

/* Planning would take most of the server's time, so each text is prepared. */
static PGresult *prepare(struct backend *backend, const char *sql,
                         char ret_name[NAME_SIZE])
{
    PGresult *result;
    char *rewritten;
    size_t i = 0;

    while (backend->prepared[i] != NULL &&
           strcmp(backend->prepared[i], sql) != 0) {
        i++;
        ensure(i < PREPARED_MAX);
    }
    (void)snprintf(ret_name, NAME_SIZE, "p%zu", i);
    if (backend->prepared[i] != NULL) {
        return NULL;
    }
    rewritten = sql_rewrite(sql);
    result = checked(PQprepare(backend->conn, ret_name, rewritten, 0, NULL));
    free(rewritten);
    if (PQresultStatus(result) == PGRES_FATAL_ERROR) {
        return result;
    }
    PQclear(result);
    backend->prepared[i] = strdup(sql);
    return NULL;
}

PGresult *backend_send(struct backend *backend, const char *sql,
                       const struct parameters *parameters)
{
    int formats[PG_PARAMETERS_MAX];
    char name[NAME_SIZE];
    PGresult *error = prepare(backend, sql, name);

    if (error != NULL) {
        return error;
    }
    if (backend->told_ms != world.now_ms && sql_reads_clock(sql)) {
        backend->told_ms = world.now_ms;
        (void)backend_run(backend, "SET sim.now = %" PRIu64, sys_wall_ms());
    }
    for (size_t i = 0; i < PG_PARAMETERS_MAX; i++) {
        formats[i] = BINARY;
    }
    ensure(PQsendQueryPrepared(backend->conn, name, parameters->count,
                               (const char *const *)parameters->values,
                               parameters->sizes, formats, BINARY) == 1);
    return NULL;
}

bool backend_is_blocked(const struct backend *backend)
{
    while (PQisBusy(backend->conn)) {
        if (libpq_await_real_input(PQsocket(backend->conn))) {
            ensure(PQconsumeInput(backend->conn) == 1);
        } else if (backend_run(&control,
                               "SELECT cardinality(pg_blocking_pids(%d)) > 0",
                               PQbackendPID(backend->conn))) {
            return true;
        }
    }
    return false;
}

void backend_cancel(const struct backend *backend)
{
    ensure(backend_run(&control, "SELECT pg_cancel_backend(%d)",
                       PQbackendPID(backend->conn)));
}

PGresult *backend_result(const struct backend *backend)
{
    PGresult *result = checked(PQgetResult(backend->conn));

    ensure(PQgetResult(backend->conn) == NULL);
    return result;
}

/* --- The run's database --------------------------------------------------- */

/* Takes the first name that no other run has locked. */
void database_begin(void)
{
    unsigned number = 0;

    if (world.shape.postgres == 0) {
        return;
    }
    world_stream(&server.rng, "database", 0);
    control.conn = connect_to("postgres");
    while (!backend_run(&control, "SELECT pg_try_advisory_lock(%u)", number)) {
        number++;
    }
    (void)snprintf(database, sizeof(database), "sim%u", number);
    (void)snprintf(clone_name, sizeof(clone_name), "clone%u", number);
    (void)backend_run(&control, "SET client_min_messages = warning");
    (void)backend_run(&control, "DROP DATABASE IF EXISTS %s WITH (FORCE)",
                      database);
    (void)backend_run(&control, "CREATE DATABASE %s STRATEGY file_copy",
                      database);
    (void)backend_run(NULL, "CREATE FUNCTION public.sim_now()"
                            " RETURNS timestamptz STABLE RETURN to_timestamp("
                            "current_setting('sim.now')::bigint / 1000.0)");
    ensure(sys_create_file("url", bytes_of_string(DATABASE_URL "\n")) == 0);
}

static void close_backends(bool only_of_clone)
{
    for (struct backend *each = backends; each < backends + BACKENDS_MAX;
         each++) {
        if (each->is_of_clone || !only_of_clone) {
            ensure(!each->is_taken);
            PQfinish(each->conn);
            for (size_t i = 0; i < PREPARED_MAX; i++) {
                free(each->prepared[i]);
            }
            *each = (struct backend){.conn = NULL};
        }
    }
}

/* A template must have no sessions. */
void server_clone_database(void)
{
    close_backends(false);
    (void)backend_run(&control, "DROP DATABASE IF EXISTS %s WITH (FORCE)",
                      clone_name);
    (void)backend_run(&control,
                      "CREATE DATABASE %s TEMPLATE %s STRATEGY file_copy",
                      clone_name, database);
    has_clone = true;
}

/* Nothing of the stranger may still be on its way, or it would reach the
 * original. */
void server_drop_clone(void)
{
    statements_forget_of(&world.hosts[STRANGER]);
    close_backends(true);
    has_clone = false;
}

void database_step(void)
{
    if (world.shape.postgres != 0) {
        standby_step();
        statements_step();
        stranger_step();
    }
}

void database_end(void)
{
    if (world.shape.postgres == 0) {
        return;
    }
    sql_require_all_rewrites();
    statements_end_all();
    close_backends(false);
    PQfinish(control.conn);
}
