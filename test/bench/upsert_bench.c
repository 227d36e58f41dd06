/* SPDX-License-Identifier: Apache-2.0
 * What a program with plain libpq gets from PostgreSQL, for bench_postgres.erl:
 * durable upserts of 4 KiB, without fencing, by a prepared statement with
 * binary parameters. Each connection has its own rows, and no caller to wait
 * for. Prints the writes a second.
 *
 *   upsert_bench CONNECTIONS ROWS_A_STATEMENT MILLISECONDS
 *
 * The URL is in QUORATE_POSTGRES_URL, and the table `plain` must exist. */
#include "base/buf.h"
#include "base/rng.h"
#include "measure.h"

#include <postgresql/libpq-fe.h>
#include <pthread.h>

enum {
    CONNECTIONS_MAX = 64,
    VALUE_SIZE = 4096,
    OID_BYTEA = 17,
    ARRAY_SIZE_MAX = 16 * 1024 * 1024,
};

#define ON_CONFLICT " ON CONFLICT (id) DO UPDATE SET value = excluded.value"

struct writer {
    pthread_t thread;
    PGconn *conn;
    struct buf ids;
    struct buf values;
    double end_s;
    long statements;
};

/* One random byte string, or an array of them. */
static void fill(struct buf *buf, uint64_t seed, long count, size_t size)
{
    struct rng rng;

    rng_init(&rng, seed);
    buf_init(buf, ARRAY_SIZE_MAX);
    if (count > 1) {
        const uint32_t head[] = {1, 0, OID_BYTEA, (uint32_t)count, 1};

        for (size_t i = 0; i < sizeof(head) / sizeof(head[0]); i++) {
            buf_put_u32(buf, head[i]);
        }
    }
    for (long i = 0; i < count; i++) {
        if (count > 1) {
            buf_put_u32(buf, (uint32_t)size);
        }
        for (size_t j = 0; j < size; j += sizeof(uint64_t)) {
            buf_put_u64(buf, rng_next(&rng));
        }
    }
    ensure(buf_error(buf) == 0);
}

static void expect_ok(PGresult *result)
{
    if (PQresultStatus(result) != PGRES_COMMAND_OK) {
        (void)fprintf(stderr, "%s", PQresultErrorMessage(result));
        abort();
    }
    PQclear(result);
}

static void upsert(struct writer *writer)
{
    const char *const values[] = {(const char *)writer->ids.data,
                                  (const char *)writer->values.data};
    const int sizes[] = {(int)writer->ids.size, (int)writer->values.size};
    const int formats[] = {1, 1};

    writer->values.data[writer->values.size - 1]++;
    expect_ok(
        PQexecPrepared(writer->conn, "upsert", 2, values, sizes, formats, 1));
}

static void *run_writer(void *arg)
{
    struct writer *writer = arg;

    while (now_s() < writer->end_s) {
        upsert(writer);
        writer->statements++;
    }
    return NULL;
}

static void open_writer(struct writer *writer, uint64_t seed, long rows)
{
    const char *sql = rows == 1
                          ? "INSERT INTO plain VALUES ($1, $2)" ON_CONFLICT
                          : "INSERT INTO plain SELECT * FROM"
                            " unnest($1::bytea[], $2::bytea[])" ON_CONFLICT;

    writer->conn = PQconnectdb(getenv("QUORATE_POSTGRES_URL"));
    ensure(PQstatus(writer->conn) == CONNECTION_OK);
    expect_ok(PQprepare(writer->conn, "upsert", sql, 0, NULL));
    fill(&writer->ids, seed, rows, sizeof(uint64_t));
    fill(&writer->values, seed, rows, VALUE_SIZE);
    upsert(writer); /* fills the session's caches */
}

int main(int argc, char **argv)
{
    static struct writer writers[CONNECTIONS_MAX];
    long statements = 0;
    long connections;
    double begin_s;
    long rows;

    ensure(argc == 4);
    connections = strtol(argv[1], NULL, 10);
    rows = strtol(argv[2], NULL, 10);
    ensure(connections > 0 && connections <= CONNECTIONS_MAX && rows > 0);
    for (long i = 0; i < connections; i++) {
        open_writer(&writers[i], (uint64_t)i + 1, rows);
    }
    begin_s = now_s();
    for (long i = 0; i < connections; i++) {
        writers[i].end_s = begin_s + strtod(argv[3], NULL) / 1000;
        ensure(pthread_create(&writers[i].thread, NULL, run_writer,
                              &writers[i]) == 0);
    }
    for (long i = 0; i < connections; i++) {
        ensure(pthread_join(writers[i].thread, NULL) == 0);
        statements += writers[i].statements;
    }
    (void)printf("%.0f\n", (double)(statements * rows) / (now_s() - begin_s));
    for (long i = 0; i < connections; i++) {
        PQfinish(writers[i].conn);
        buf_close(&writers[i].ids);
        buf_close(&writers[i].values);
    }
    return 0;
}
