/* SPDX-License-Identifier: Apache-2.0
 * What http_server.c and http_connection.c share. A connection goes round:
 *
 *   reading ──whole request──▶ waiting ──its turn──▶ writing ──▶ reading
 *                                                       └─ last ─▶ draining */
#ifndef QUORATE_IO_HTTP_INTERNAL_H
#define QUORATE_IO_HTTP_INTERNAL_H

#include "base/list.h"
#include "io/http_server.h"
#include "io/loop_internal.h"

#include <uv.h>

enum {
    HTTP_READ_SIZE = 4096,        /* bytes of one connection read at once */
    HTTP_SEALED_SIZE = 16 * 1024, /* the same, over TLS */
    HTTP_PIECE_SIZE = 64 * 1024,  /* bytes of an answer sealed at once */
};

struct http_server {
    struct loop *loop;
    uv_tcp_t listener;
    uv_timer_t sweep; /* runs while there are connections */
    uv_timer_t rest;  /* runs while requests wait for their turn */
    size_t
        handle_count; /* open handles; the server is freed with the last one */
    uint16_t port;
    struct tls *tls;
    struct http_site site;
    struct buf token; /* owned */
    struct http_timing timing;
    struct http_counters counters;
    struct list connections; /* struct http_connection, by the time at which
                                they began to wait for a request */
    size_t connection_count;
    struct list
        waiting; /* the same structs, linked by `waiting`: complete requests */
    uint64_t rest_until_us;
    uint32_t accepts;    /* time used since the last sweep */
    bool is_accept_held; /* a connection waits for the next sweep */
    uint8_t sealed[HTTP_SEALED_SIZE]; /* what was just read */
};

enum http_stage {
    HTTP_READING,
    HTTP_WAITING,
    HTTP_PENDING, /* its page; it is queued again at the next sweep */
    HTTP_WRITING,
    HTTP_DRAINING, /* answered; unread input would reset the connection */
    HTTP_CLOSING,
};

struct tls_link;

struct http_connection {
    struct http_server *server;
    struct list link;    /* in server->connections */
    struct list waiting; /* in server->waiting */
    uv_tcp_t tcp;
    uv_write_t write;
    uv_shutdown_t shutdown;
    struct tls_link *tls; /* owned; NULL: plain */
    enum http_stage stage;
    bool has_input;
    bool is_idle; /* between two requests */
    uint64_t deadline_ms;
    struct http_request request;
    struct http_answer answer;
    struct buf head;
    struct buf sealed;  /* TLS: the piece being written */
    size_t sealed_from; /* TLS: bytes of head and body already encrypted */
    size_t in_at;       /* bytes of `in` already processed */
    size_t in_size;
    uint8_t in[HTTP_READ_SIZE];
};

/* http_connection.c */
/* Returns a connection ready to be accepted; NULL: no memory. */
[[nodiscard]] struct http_connection *
http_connection_new(struct http_server *server);
void http_connection_start(struct http_connection *connection);
void http_connection_close(struct http_connection *connection);
/* Called at the deadline. */
void http_connection_expire(struct http_connection *connection);
/* Called when it is this request's turn. */
void http_connection_answer(struct http_connection *connection);
/* Returns whether nothing was received since the start or the last answer. */
bool http_connection_is_silent(const struct http_connection *connection);

/* http_server.c */
/* Queues a complete request. If called from a sweep, that sweep answers it. */
void http_server_queue(struct http_connection *connection);
void http_server_serve(struct http_connection *connection);
void http_server_release(
    struct http_server *server); /* called after a handle is closed */

#endif
