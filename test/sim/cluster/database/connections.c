/* SPDX-License-Identifier: Apache-2.0
 * The members' connections. They exist only here: a statement takes any backend
 * of the real server, as behind a pooler. */
#include "base/ensure.h"
#include "sim/cluster/database/internal.h"
#include "sim/cluster/system/system.h"

enum { CONNECTIONS_MAX = 64, CONNECT_TIMEOUT_MS = 3000, ROUND_TRIPS = 3 };

static struct connection connections[CONNECTIONS_MAX];

struct connection *connection_new(void)
{
    struct connection *connection = connections;

    while (connection->host != NULL) {
        connection++;
        ensure(connection < connections + CONNECTIONS_MAX);
    }
    *connection = (struct connection){
        .host = world.current, .is_established = true, .broken_ms = NEVER};
    return connection;
}

void connection_establish(struct connection *connection)
{
    const size_t index = host_index(connection->host);
    const uint64_t clear_ms =
        u64_max(server.mute_until_ms[index], server.deaf_until_ms[index]);
    const uint64_t done_ms =
        u64_max(clear_ms, world.now_ms) + 1 +
        server_draw(world.shape.db_latency_ms * ROUND_TRIPS);

    threads_sleep_until(u64_min(done_ms, world.now_ms + CONNECT_TIMEOUT_MS));
    connection->broken_ms = NEVER;
    connection->is_established =
        world.now_ms >= u64_max(clear_ms, server.refuses_until_ms);
}

void connection_free(struct connection *connection)
{
    connection_break(connection, NEVER);
    connection->host = NULL;
}

size_t connection_index(const struct connection *connection)
{
    return (size_t)(connection - connections);
}

struct connection *connection_at(size_t index)
{
    ensure(index < CONNECTIONS_MAX);
    return &connections[index];
}

void connection_wake(struct connection *connection)
{
    struct host *const current = world.current;

    world.current = connection->host;
    (void)pthread_cond_signal(&connection->readable);
    world.current = current;
}

void connection_break(struct connection *connection, uint64_t noticed_ms)
{
    if (connection->statement != NULL) {
        statement_abandon(connection->statement);
    }
    connection->broken_ms = u64_min(connection->broken_ms, noticed_ms);
    if (noticed_ms <= world.now_ms) {
        connection_wake(connection);
    }
}

void connections_break_of(const struct host *host)
{
    for (size_t i = 0; i < CONNECTIONS_MAX; i++) {
        if (connections[i].host == host) {
            connection_break(&connections[i], world.now_ms);
        }
    }
}

void connections_break_all(uint32_t silent_ms)
{
    for (size_t i = 0; i < CONNECTIONS_MAX; i++) {
        if (connections[i].host != NULL) {
            connection_break(&connections[i],
                             world.now_ms +
                                 (server_draw(4) == 0 ? silent_ms : 0));
        }
    }
}
