/* SPDX-License-Identifier: Apache-2.0
 * One HTTP client. It has at most one request and one answer in memory, since
 * nothing is read while an answer is written. The body is not copied. */
#include "base/mem.h"
#include "io/http_internal.h"
#include "io/tls_link.h"

enum { DRAIN_MS = 1000, TLS_HANDSHAKE = 0x16 /* the first byte of a client */ };

static void *stream_of(struct http_connection *connection)
{
    return &connection->tcp;
}

static void set_deadline(struct http_connection *connection, uint64_t after_ms)
{
    connection->deadline_ms = loop_now_ms(connection->server->loop) + after_ms;
}

/* --- Life ----------------------------------------------------------------- */

struct http_connection *http_connection_new(struct http_server *server)
{
    struct http_connection *connection = mem_alloc(sizeof(*connection));

    if (connection == NULL) {
        return NULL;
    }
    if (server->tls != NULL &&
        tls_link_new(server->tls, false, bytes_of(NULL, 0), &connection->tls) !=
            0) {
        mem_free(connection);
        return NULL;
    }
    if (uv_tcp_init(loop_uv(server->loop), &connection->tcp) != 0) {
        tls_link_free(connection->tls);
        mem_free(connection);
        return NULL;
    }
    if (connection->tls != NULL) {
        tls_link_ask_no_certificate(connection->tls);
    }
    connection->server = server;
    connection->tcp.data = connection;
    list_init(&connection->waiting);
    list_append(&server->connections, &connection->link);
    server->connection_count++;
    server->handle_count++;
    buf_init(&connection->head, HTTP_ANSWER_HEAD_SIZE_MAX);
    buf_init(&connection->answer.body, HTTP_BODY_SIZE_MAX);
    buf_init(&connection->sealed, HTTP_PIECE_SIZE + HTTP_SEALED_SIZE);
    http_request_init(&connection->request);
    return connection;
}

static void on_closed(uv_handle_t *handle)
{
    struct http_connection *connection = (struct http_connection *)handle->data;
    struct http_server *server = connection->server;

    tls_link_free(connection->tls);
    buf_close(&connection->head);
    buf_close(&connection->answer.body);
    buf_close(&connection->sealed);
    mem_free(connection);
    http_server_release(server);
}

void http_connection_close(struct http_connection *connection)
{
    if (connection->stage != HTTP_CLOSING) {
        connection->stage = HTTP_CLOSING;
        connection->server->connection_count--;
        list_remove(&connection->link);
        list_remove(&connection->waiting);
        uv_close((uv_handle_t *)stream_of(connection), on_closed);
    }
}

bool http_connection_is_silent(const struct http_connection *connection)
{
    return connection->stage == HTTP_READING &&
           connection->request.head_size == 0;
}

/* --- Reading -------------------------------------------------------------- */

/* Sends the bytes of the TLS handshake. They are few, and nothing else is
 * being written, so a socket that doesn't accept them at once has failed. */
static bool send_handshake(struct http_connection *connection)
{
    struct buf *sealed = &connection->sealed;
    uv_buf_t piece;
    int sent;

    buf_clear(sealed);
    tls_link_take(connection->tls, sealed);
    if (sealed->size == 0) {
        return buf_error(sealed) == 0;
    }
    piece = uv_buf_init((char *)sealed->data, (unsigned)sealed->size);
    sent = uv_try_write((uv_stream_t *)stream_of(connection), &piece, 1);
    return sent >= 0 && (size_t)sent == sealed->size;
}

/* Decrypts more input into `in`. Returns false if there is none now, or the
 * connection has ended. */
static bool fill(struct http_connection *connection)
{
    int rv;

    connection->in_at = 0;
    connection->in_size = 0;
    if (connection->tls == NULL) {
        return false;
    }
    rv = tls_link_open(connection->tls, connection->in, HTTP_READ_SIZE,
                       &connection->in_size);
    /* After a failure this sends the alert for the client. */
    if (!send_handshake(connection) || rv != 0) {
        http_connection_close(connection);
        return false;
    }
    return connection->in_size > 0;
}

/* Processes the available input up to the end of the next request. */
static void advance(struct http_connection *connection)
{
    struct http_request *request = &connection->request;

    while (connection->in_at < connection->in_size || fill(connection)) {
        connection->in_at += http_request_read(
            request, bytes_of(connection->in + connection->in_at,
                              connection->in_size - connection->in_at));
        if (request->is_whole || request->refusal != 0) {
            (void)uv_read_stop((uv_stream_t *)stream_of(connection));
            http_server_serve(connection);
            return;
        }
    }
}

static void on_room(uv_handle_t *handle, size_t suggested, uv_buf_t *ret_room)
{
    struct http_connection *connection = (struct http_connection *)handle->data;
    struct http_server *server = connection->server;

    (void)suggested;
    *ret_room = connection->tls == NULL || !connection->has_input
                    ? uv_buf_init((char *)connection->in, HTTP_READ_SIZE)
                    : uv_buf_init((char *)server->sealed, HTTP_SEALED_SIZE);
}

static void on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *room)
{
    struct http_connection *connection = (struct http_connection *)stream->data;

    if (size < 0) {
        http_connection_close(connection);
        return;
    }
    if (size == 0 || connection->stage != HTTP_READING) {
        return; /* DRAINING: ignore the input */
    }
    if (connection->is_idle) {
        connection->is_idle = false;
        set_deadline(connection, connection->server->timing.request_ms);
    }
    if (!connection->has_input && room->base[0] != TLS_HANDSHAKE &&
        connection->server->site.probes != NULL) {
        /* A kubelet probes without TLS. */
        tls_link_free(connection->tls);
        connection->tls = NULL;
    }
    connection->has_input = true;
    if (connection->tls == NULL) {
        connection->in_at = 0;
        connection->in_size = (size_t)size;
    } else if (tls_link_feed(connection->tls,
                             bytes_of(room->base, (size_t)size)) != 0) {
        http_connection_close(connection);
        return;
    }
    advance(connection);
}

static void read_on(struct http_connection *connection)
{
    if (uv_read_start((uv_stream_t *)stream_of(connection), on_room, on_read) !=
        0) {
        http_connection_close(connection);
    }
}

void http_connection_start(struct http_connection *connection)
{
    int size = HTTP_PIECE_SIZE;

    /* A small send buffer limits the kernel's memory for clients that don't
     * read. If this fails, the kernel's default limit applies. */
    (void)uv_send_buffer_size((uv_handle_t *)stream_of(connection), &size);
    connection->stage = HTTP_READING;
    set_deadline(connection, connection->server->timing.request_ms);
    read_on(connection);
}

/* --- Writing -------------------------------------------------------------- */

static void on_shutdown(uv_shutdown_t *shutdown, int status)
{
    (void)shutdown; /* until the client closes, or the deadline */
    (void)status;
}

/* Closing with unread input would reset the connection, and the client might
 * never see the answer. */
static void drain(struct http_connection *connection)
{
    connection->stage = HTTP_DRAINING;
    set_deadline(connection, DRAIN_MS);
    if (uv_shutdown(&connection->shutdown, (uv_stream_t *)stream_of(connection),
                    on_shutdown) != 0) {
        http_connection_close(connection);
        return;
    }
    read_on(connection);
}

static void next_request(struct http_connection *connection)
{
    struct http_server *server = connection->server;

    http_request_init(&connection->request);
    connection->stage = HTTP_READING;
    set_deadline(connection, server->timing.request_ms);
    advance(connection);
    if (connection->stage != HTTP_READING) {
        return;
    }
    if (http_connection_is_silent(connection)) {
        connection->is_idle = true;
        set_deadline(connection, server->timing.idle_ms);
        list_remove(&connection->link);
        list_append(&server->connections, &connection->link);
    }
    read_on(connection);
}

static void write_on(struct http_connection *connection);

static void on_written(uv_write_t *write, int status)
{
    struct http_connection *connection = (struct http_connection *)write->data;

    if (connection->stage == HTTP_CLOSING) {
        return;
    }
    if (status != 0) {
        http_connection_close(connection);
    } else if (connection->tls != NULL &&
               connection->sealed_from <
                   connection->head.size + connection->answer.body.size) {
        write_on(connection);
    } else {
        buf_close(&connection->answer.body);
        buf_close(&connection->sealed);
        if (connection->request.is_kept_alive) {
            next_request(connection);
        } else {
            drain(connection);
        }
    }
}

/* Encrypts the next piece of the head and body. */
static bool seal(struct http_connection *connection)
{
    struct bytes head = buf_bytes(&connection->head);
    struct bytes body = buf_bytes(&connection->answer.body);
    size_t size = 0;

    buf_clear(&connection->sealed);
    while (size < HTTP_PIECE_SIZE &&
           connection->sealed_from < head.size + body.size) {
        size_t at = connection->sealed_from;
        struct bytes plain = at < head.size
                                 ? bytes_of(head.data + at, head.size - at)
                                 : bytes_of(body.data + (at - head.size),
                                            head.size + body.size - at);
        size_t taken;

        plain.size = size_min(plain.size, HTTP_PIECE_SIZE - size);
        if (tls_link_seal(connection->tls, plain, &taken) != 0 || taken == 0) {
            return false;
        }
        connection->sealed_from += taken;
        size += taken;
    }
    tls_link_take(connection->tls, &connection->sealed);
    return buf_error(&connection->sealed) == 0;
}

static void write_on(struct http_connection *connection)
{
    const struct buf *head = &connection->head;
    const struct buf *body = &connection->answer.body;
    const struct buf *sealed = &connection->sealed;
    uv_buf_t pieces[2];
    unsigned count = 1;

    if (connection->tls == NULL) {
        pieces[0] = uv_buf_init((char *)head->data, (unsigned)head->size);
        pieces[1] = uv_buf_init((char *)body->data, (unsigned)body->size);
        count += body->size > 0;
    } else if (seal(connection)) {
        pieces[0] = uv_buf_init((char *)sealed->data, (unsigned)sealed->size);
    } else {
        http_connection_close(connection);
        return;
    }
    connection->write.data = connection;
    if (uv_write(&connection->write, (uv_stream_t *)stream_of(connection),
                 pieces, count, on_written) != 0) {
        http_connection_close(connection);
    }
}

void http_connection_answer(struct http_connection *connection)
{
    struct http_server *server = connection->server;
    struct http_request *request = &connection->request;
    struct http_answer *answer = &connection->answer;
    struct http_site site = server->site;

    connection->stage = HTTP_WRITING;
    set_deadline(connection, server->timing.answer_ms);
    site.is_public |= server->tls != NULL && connection->tls == NULL;
    answer->is_pending = false;
    http_site_answer(&site, request, answer);
    if (answer->is_pending) {
        connection->stage = HTTP_PENDING;
        set_deadline(connection, 0);
        return;
    }
    buf_clear(&connection->head);
    http_answer_put_head(answer, request->is_kept_alive, &connection->head);
    connection->sealed_from = 0;
    if (request->is_head) {
        buf_clear(&answer->body);
    }
    if (buf_error(&connection->head) != 0) {
        http_connection_close(connection);
        return;
    }
    write_on(connection);
}

void http_connection_expire(struct http_connection *connection)
{
    if (connection->stage == HTTP_PENDING) {
        http_server_queue(connection);
        return;
    }
    if (connection->stage != HTTP_READING ||
        http_connection_is_silent(connection)) {
        http_connection_close(connection);
        return;
    }
    (void)uv_read_stop((uv_stream_t *)stream_of(connection));
    connection->request.refusal = 408;
    http_server_queue(connection);
}
