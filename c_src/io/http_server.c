/* SPDX-License-Identifier: Apache-2.0
 * Accepts connections, enforces deadlines, and limits the time of the loop. */
#include "io/http_server.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/http_internal.h"
#include "io/tcp_listen.h"

enum {
    BACKLOG = 128,      /* of listen(2) */
    SWEEP_MS = 50,      /* how late a deadline may be noticed */
    ACCEPTS_MAX = 64,   /* between two sweeps */
    HANDSHAKES_MAX = 8, /* the same over TLS, where each takes its time */
    TOKEN_SIZE_MAX = HTTP_AUTHORIZATION_SIZE_MAX,
    /* A page that would need a longer rest was interrupted by a pause of the
     * process. Probes must be answered soon after that. */
    REST_MAX_US = 1000 * 1000,
};

/* --- The loop's time ------------------------------------------------------ */

static void on_rested(uv_timer_t *timer);

static void answer_waiting(struct http_server *server)
{
    uint64_t now_us = loop_clock_us();

    if (uv_is_active((uv_handle_t *)(void *)&server->rest) != 0) {
        return;
    }
    while (!list_is_empty(&server->waiting) &&
           now_us >= server->rest_until_us) {
        struct http_connection *connection = LIST_ENTRY(
            list_take_first(&server->waiting), struct http_connection, waiting);
        uint64_t began_us = now_us;
        uint64_t rest_us;

        http_connection_answer(connection);
        server->counters.requests += !connection->answer.is_pending;
        server->counters.refused += connection->answer.status >= 400;
        now_us = loop_clock_us();
        rest_us = (now_us - began_us) * (HTTP_SHARE - 1);
        server->rest_until_us =
            now_us + (rest_us < REST_MAX_US ? rest_us : REST_MAX_US);
    }
    if (!list_is_empty(&server->waiting)) {
        uint64_t rest_ms = (server->rest_until_us - now_us) / 1000 + 1;

        uv_update_time(loop_uv(server->loop));
        ensure(uv_timer_start(&server->rest, on_rested, rest_ms, 0) == 0);
    }
}

static void on_rested(uv_timer_t *timer)
{
    answer_waiting((struct http_server *)timer->data);
}

void http_server_queue(struct http_connection *connection)
{
    connection->stage = HTTP_WAITING;
    /* No deadline is needed: it waits for the answers to the others at most. */
    connection->deadline_ms = UINT64_MAX;
    list_append(&connection->server->waiting, &connection->waiting);
}

void http_server_serve(struct http_connection *connection)
{
    http_server_queue(connection);
    answer_waiting(connection->server);
}

/* --- Connections ---------------------------------------------------------- */

static void on_sweep(uv_timer_t *timer);

static void sweep_later(struct http_server *server)
{
    if (uv_is_active((uv_handle_t *)(void *)&server->sweep) == 0) {
        ensure(uv_timer_start(&server->sweep, on_sweep, server->timing.sweep_ms,
                              server->timing.sweep_ms) == 0);
    }
}

/* Real requests arrive at once and are answered within milliseconds. So when
 * all connections are in use, the one that has waited longest for its
 * request is closed. Clients that hold connections open, or send half
 * requests, can't keep others out. */
static bool make_room(const struct http_server *server)
{
    LIST_FOREACH (node, &server->connections) {
        struct http_connection *connection =
            LIST_ENTRY(node, struct http_connection, link);

        if (connection->stage == HTTP_READING ||
            connection->stage == HTTP_DRAINING) {
            http_connection_close(connection);
            return true;
        }
    }
    return false;
}

static void turn_away(struct http_server *server,
                      struct http_connection *connection)
{
    static char text[] = "HTTP/1.1 503 Service Unavailable\r\n"
                         "Content-Length: 0\r\nConnection: close\r\n\r\n";
    const uv_buf_t piece = uv_buf_init(text, sizeof(text) - 1);
    void *stream = &connection->tcp;

    server->counters.turned_away++;
    if (connection->tls == NULL) {
        /* It doesn't matter whether the client receives this. */
        (void)uv_try_write((uv_stream_t *)stream, &piece, 1);
    }
    http_connection_close(connection);
}

static void accept_next(struct http_server *server)
{
    void *listener = &server->listener;
    struct http_connection *connection = NULL;
    uint32_t accepts_max = server->tls == NULL ? ACCEPTS_MAX : HANDSHAKES_MAX;
    bool has_room = true;
    void *stream;

    sweep_later(server);
    if (server->accepts < accepts_max) {
        server->accepts++;
        has_room = server->connection_count < HTTP_CONNECTIONS_MAX ||
                   make_room(server);
        connection = http_connection_new(server);
    }
    /* This connection and those after it stay queued. */
    server->is_accept_held = connection == NULL;
    if (connection == NULL) {
        return;
    }
    stream = &connection->tcp;
    if (uv_accept((uv_stream_t *)listener, (uv_stream_t *)stream) != 0) {
        http_connection_close(connection);
    } else if (has_room) {
        http_connection_start(connection);
    } else {
        turn_away(server, connection);
    }
}

static void on_connection(uv_stream_t *listener, int status)
{
    if (status == 0) {
        accept_next((struct http_server *)listener->data);
    }
}

static void on_sweep(uv_timer_t *timer)
{
    struct http_server *server = (struct http_server *)timer->data;
    uint64_t now_ms = loop_now_ms(server->loop);
    struct list *next;

    for (struct list *node = server->connections.next;
         node != &server->connections; node = next) {
        struct http_connection *connection =
            LIST_ENTRY(node, struct http_connection, link);

        next = node->next;
        if (now_ms >= connection->deadline_ms) {
            http_connection_expire(connection);
        }
    }
    answer_waiting(server);
    server->accepts = 0;
    if (server->is_accept_held) {
        accept_next(server);
    } else if (server->connection_count == 0) {
        (void)uv_timer_stop(timer); /* cannot fail */
    }
}

/* --- Life ----------------------------------------------------------------- */

void http_server_release(struct http_server *server)
{
    ensure(server->handle_count > 0);
    server->handle_count--;
    if (server->handle_count == 0) {
        buf_wipe(&server->token);
        mem_free(server);
    }
}

static void on_closed(uv_handle_t *handle)
{
    http_server_release((struct http_server *)handle->data);
}

void http_server_free(struct http_server *server)
{
    if (server == NULL) {
        return;
    }
    while (!list_is_empty(&server->connections)) {
        http_connection_close(
            LIST_ENTRY(server->connections.next, struct http_connection, link));
    }
    uv_close((uv_handle_t *)(void *)&server->listener, on_closed);
    uv_close((uv_handle_t *)(void *)&server->sweep, on_closed);
    uv_close((uv_handle_t *)(void *)&server->rest, on_closed);
}

static bool is_loopback(const char *address)
{
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;

    if (uv_ip4_addr(address, 0, &v4) == 0) {
        return ntohl(v4.sin_addr.s_addr) >> 24 == 127;
    }
    return uv_ip6_addr(address, 0, &v6) == 0 &&
           IN6_IS_ADDR_LOOPBACK(&v6.sin6_addr);
}

int http_server_check(const struct http_server_config *config,
                      struct buf *error)
{
    if (config->site.token.size > TOKEN_SIZE_MAX) {
        buf_printf(error, "the token is longer than %d characters",
                   TOKEN_SIZE_MAX);
        return ERR_BADARG;
    }
    if (!is_loopback(config->address) && !config->site.is_public &&
        (config->tls == NULL || config->site.token.size == 0)) {
        buf_printf(error,
                   "others could ask at %s: that needs TLS and a token; or "
                   "listen at 127.0.0.1",
                   config->address);
        return ERR_FORBIDDEN;
    }
    return 0;
}

static void init(struct http_server *server, struct loop *loop)
{
    uv_loop_t *uv = loop_uv(loop);

    server->loop = loop;
    server->timing = (struct http_timing){.request_ms = HTTP_REQUEST_MS,
                                          .answer_ms = HTTP_ANSWER_MS,
                                          .idle_ms = HTTP_IDLE_MS,
                                          .sweep_ms = SWEEP_MS};
    list_init(&server->connections);
    list_init(&server->waiting);
    buf_init(&server->token, TOKEN_SIZE_MAX);
    /* None of these can fail: the socket is created by the bind. */
    ensure(uv_tcp_init(uv, &server->listener) == 0);
    ensure(uv_timer_init(uv, &server->sweep) == 0);
    ensure(uv_timer_init(uv, &server->rest) == 0);
    server->listener.data = server;
    server->sweep.data = server;
    server->rest.data = server;
    server->handle_count = 3;
}

int http_server_new(struct loop *loop, const struct http_server_config *config,
                    struct buf *error, struct http_server **ret_server)
{
    int rv = http_server_check(config, error);
    struct http_server *server;

    if (rv != 0) {
        return rv;
    }
    server = mem_alloc(sizeof(*server));
    if (server == NULL) {
        buf_printf(error, "%s", err_text(ERR_NOMEM));
        return ERR_NOMEM;
    }
    init(server, loop);
    server->tls = config->tls;
    server->site = config->site;
    buf_put_bytes(&server->token, config->site.token);
    server->site.token = buf_bytes(&server->token);
    rv = buf_error(&server->token);
    rv = rv != 0 ? rv
                 : tcp_listen(&server->listener, config->address, config->port,
                              BACKLOG, on_connection, &server->port);
    if (rv != 0) {
        buf_printf(error, "cannot listen at %s, port %u: %s", config->address,
                   (unsigned)config->port, err_text(rv));
        http_server_free(server);
        return rv;
    }
    *ret_server = server;
    return 0;
}

int http_server_set_token(struct http_server *server, struct bytes token)
{
    struct buf copy;
    int rv;

    if (token.size == 0 || token.size > TOKEN_SIZE_MAX) {
        return ERR_BADARG;
    }
    buf_init(&copy, TOKEN_SIZE_MAX);
    buf_put_bytes(&copy, token);
    rv = buf_error(&copy);
    if (rv != 0) {
        buf_wipe(&copy);
        return rv;
    }
    buf_wipe(&server->token);
    server->token = copy;
    server->site.token = buf_bytes(&server->token);
    return 0;
}

void http_server_set_timing(struct http_server *server,
                            const struct http_timing *timing)
{
    server->timing = *timing;
}

uint16_t http_server_port(const struct http_server *server)
{
    return server->port;
}

const struct http_counters *
http_server_counters(const struct http_server *server)
{
    return &server->counters;
}
