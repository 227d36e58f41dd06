/* SPDX-License-Identifier: Apache-2.0
 * The way of a member's statement:
 *
 *   sent ──> [queued] ──> [blocked] ──> [open] ──> answered
 *
 * It is `open` while a fault delays its commit. It then holds its locks, and
 * others really wait for them, as in PostgreSQL's isolation tester. A commit
 * would release several of those at the same time, in an order that no seed
 * determines. So only one is `blocked` in the server. A further one is undone,
 * and is `queued` to begin again after the next commit. */
#include "base/crc32c.h"
#include "base/ensure.h"
#include "sim/cluster/database/internal.h"

#include <stdlib.h>
#include <string.h>

enum { LATE_PERCENT = 30 };

struct statement {
    struct list link;
    struct host *host;
    struct connection *connection; /* NULL: nobody waits for the answer */
    enum { SENT, QUEUED, BLOCKED, OPEN, ANSWERED } stage;
    uint64_t due_ms;    /* the end of that stage */
    uint32_t open_ms;   /* 0: it commits at once */
    bool awaits_client; /* while it is open, so that unblock() ends it */
    bool is_late;       /* it is sent, and its connection has ended */
    uint64_t queued_at; /* by `release_count` */
    struct backend *backend;
    PGresult *result;
    char *sql;
    struct parameters parameters;
};

static struct list statements = {&statements, &statements};
static struct statement *blocked;
static size_t open_count;
static uint64_t release_count;

static struct statement *statement_of(struct list *link)
{
    return LIST_ENTRY(link, struct statement, link);
}

static uint64_t after_latency(void)
{
    return world.now_ms + server_draw(world.shape.db_latency_ms + 1);
}

static bool has_failed(const struct statement *statement)
{
    return PQresultStatus(statement->result) == PGRES_FATAL_ERROR;
}

/* --- At the server -------------------------------------------------------- */

static void leave_backend(struct statement *statement, bool commits)
{
    if (statement->open_ms > 0) {
        (void)backend_run(statement->backend, commits ? "COMMIT" : "ROLLBACK");
        statement->backend->told_ms = 0; /* a rollback undoes that too */
    }
    statement->backend->is_taken = false;
    statement->backend = NULL;
}

static void answer(struct statement *statement, bool commits)
{
    const bool is_unheard = statement->connection == NULL;

    statement->stage = ANSWERED;
    statement->due_ms = after_latency();
    if (has_failed(statement)) {
        trace("database: %s of %s fails: %s", sql_name(statement->sql),
              statement->host->name,
              PQresultErrorField(statement->result, PG_DIAG_MESSAGE_PRIMARY));
    } else if (sql_writes(statement->sql)) {
        trace("database: %s of %s %s%s", sql_name(statement->sql),
              statement->host->name, commits ? "commits" : "is undone",
              is_unheard ? ", unheard" : "");
        world.outcome->tallies[TALLY_OF_UNHEARD] += commits && is_unheard;
    }
}

static void take_result(struct statement *statement, PGresult *result)
{
    statement->result = result;
    if (statement->open_ms > 0 && !has_failed(statement)) {
        statement->stage = OPEN;
        statement->due_ms = world.now_ms + statement->open_ms;
        open_count++;
    } else {
        leave_backend(statement, !has_failed(statement));
        answer(statement, !has_failed(statement));
    }
}

static void wait_for_lock(struct statement *statement)
{
    if (statement->stage == SENT) {
        statement->due_ms = world.now_ms + sql_lock_timeout_ms(statement->sql);
        tally(TALLY_OF_LOCK_WAITS);
    }
    if (blocked == NULL) {
        statement->stage = BLOCKED;
        blocked = statement;
        return;
    }
    /* The error is its answer if its time runs out in the queue. */
    backend_cancel(statement->backend);
    statement->result = backend_result(statement->backend);
    leave_backend(statement, false);
    statement->stage = QUEUED;
    statement->queued_at = release_count;
}

static void begin(struct statement *statement)
{
    struct backend *backend = backend_take(statement->host);
    PGresult *error;

    PQclear(statement->result);
    statement->result = NULL;
    statement->backend = backend;
    if (statement->open_ms > 0) {
        (void)backend_run(backend, "BEGIN");
    }
    error = backend_send(backend, statement->sql, &statement->parameters);
    if (error == NULL && open_count > 0 && backend_is_blocked(backend)) {
        wait_for_lock(statement);
    } else {
        take_result(statement, error != NULL ? error : backend_result(backend));
    }
}

static void end_wait(bool is_cancelled)
{
    struct statement *statement = blocked;

    if (is_cancelled) {
        backend_cancel(statement->backend);
    }
    blocked = NULL;
    release_count++;
    take_result(statement, backend_result(statement->backend));
}

static void end_transaction(struct statement *statement, bool commits)
{
    leave_backend(statement, commits);
    answer(statement, commits);
    open_count--;
    release_count++;
    if (blocked != NULL && !backend_is_blocked(blocked->backend)) {
        end_wait(false);
    }
}

/* As quorate.unblock() does. */
static void unblock(void)
{
    LIST_FOREACH (link, &statements) {
        struct statement *each = statement_of(link);

        if (each->stage == OPEN && each->awaits_client) {
            if (each->connection != NULL) {
                connection_break(each->connection, world.now_ms);
            }
            end_transaction(each, false);
        }
    }
}

static void arrive(struct statement *statement)
{
    tally(TALLY_OF_STATEMENTS);
    if (sql_is_unblock(statement->sql)) {
        unblock();
    } else if (world.now_ms < server.lingers_until_ms &&
               sql_deletes_row(statement->sql, &statement->parameters)) {
        statement->open_ms = LINGER_MS + server_draw(LINGER_MS);
    } else if (world.now_ms < server.slow_until_ms &&
               sql_writes(statement->sql) &&
               server_draw(100) < server.slow_percent) {
        statement->open_ms = 1 + server_draw(server.slow_ms);
        statement->awaits_client = server_draw(3) == 0;
    }
    begin(statement);
}

static void step(struct statement *statement)
{
    if (statement->stage == QUEUED && statement->queued_at != release_count) {
        begin(statement);
    }
    if (world.now_ms < statement->due_ms) {
        return;
    }
    switch (statement->stage) {
    case SENT:
        if (world.now_ms >= server.mute_until_ms[host_index(statement->host)]) {
            arrive(statement);
        }
        break;
    case QUEUED:
        answer(statement, false);
        break;
    case BLOCKED:
        end_wait(true);
        break;
    case OPEN:
        end_transaction(statement, true);
        break;
    case ANSWERED:
        break;
    }
}

/* --- At the member -------------------------------------------------------- */

static bool is_late(const struct statement *statement)
{
    if (world.now_ms >= server.late_until_ms || !sql_writes(statement->sql) ||
        host_is_stranger(statement->host)) {
        return false;
    }
    return server.are_items_late ? sql_writes_items(statement->sql) &&
                                       server_draw(100) < 2 * LATE_PERCENT
                                 : server_draw(100) < LATE_PERCENT;
}

void statement_send(struct connection *connection, const char *sql, int count,
                    const char *const *values, const int *sizes)
{
    struct statement *statement = malloc(sizeof(*statement));

    ensure(statement != NULL && connection->statement == NULL);
    *statement = (struct statement){.host = connection->host,
                                    .connection = connection,
                                    .due_ms = after_latency(),
                                    .sql = strdup(sql),
                                    .parameters.count = count};
    for (int i = 0; i < count; i++) {
        char *copy = malloc((size_t)sizes[i] + 1);

        ensure(copy != NULL);
        statement->parameters.values[i] =
            memcpy(copy, values[i], (size_t)sizes[i]);
        statement->parameters.sizes[i] = sizes[i];
    }
    connection->statement = statement;
    list_append(&statements, &statement->link);
    if (is_late(statement)) {
        trace("database: %s of %s is late", sql_name(sql),
              statement->host->name);
        tally(TALLY_OF_LATE_STATEMENTS);
        statement->is_late = true;
        statement->due_ms += server_draw(LATE_MAX_MS);
        connection_break(connection, after_latency());
    }
}

void statement_abandon(struct statement *statement)
{
    if (statement->connection != NULL) {
        statement->connection->statement = NULL;
        statement->connection = NULL;
    }
}

static void free_statement(struct statement *statement)
{
    statement_abandon(statement);
    for (int i = 0; i < statement->parameters.count; i++) {
        free(statement->parameters.values[i]);
    }
    list_remove(&statement->link);
    PQclear(statement->result);
    free(statement->sql);
    free(statement);
}

bool statement_is_answered(const struct statement *statement)
{
    return statement->stage == ANSWERED && world.now_ms >= statement->due_ms &&
           world.now_ms >= server.deaf_until_ms[host_index(statement->host)];
}

/* Two runs of a seed must get the same rows. */
PGresult *statement_take_result(struct statement *statement)
{
    PGresult *result = statement->result;

    for (int row = 0; row < PQntuples(result); row++) {
        for (int i = 0; i < PQnfields(result); i++) {
            world.outcome->hash =
                crc32c(world.outcome->hash, pg_bytes(result, row, i));
        }
    }
    statement->result = NULL;
    free_statement(statement);
    return result;
}

/* --- All of them ---------------------------------------------------------- */

void statements_step(void)
{
    struct list *link = statements.next;

    while (link != &statements) {
        struct statement *statement = statement_of(link);

        link = link->next;
        step(statement);
        if (statement->stage == ANSWERED && statement->connection == NULL) {
            free_statement(statement);
        } else if (statement_is_answered(statement)) {
            connection_wake(statement->connection);
        }
    }
}

bool statements_hold_locks(void)
{
    return open_count > 0;
}

void statements_forget_of(const struct host *host)
{
    struct list *link = statements.next;

    while (link != &statements) {
        struct statement *statement = statement_of(link);

        link = link->next;
        if (statement->host == host) {
            ensure(statement->backend == NULL);
            free_statement(statement);
        }
    }
}

void statements_deliver_late(void)
{
    LIST_FOREACH (link, &statements) {
        struct statement *each = statement_of(link);

        if (each->is_late && each->stage == SENT) {
            each->due_ms = world.now_ms;
        }
    }
}

void statements_end_all(void)
{
    struct list *link;

    if (blocked != NULL) {
        end_wait(true);
    }
    while ((link = list_take_first(&statements)) != NULL) {
        struct statement *statement = statement_of(link);

        if (statement->stage == OPEN) {
            end_transaction(statement, server_draw(2) == 0);
        }
        free_statement(statement);
    }
}
