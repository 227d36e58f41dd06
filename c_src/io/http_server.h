/* SPDX-License-Identifier: Apache-2.0
 * Answers HTTP/1.1 from the loop, for monitoring: GET and HEAD for a table of
 * pages (http/site.h). Clients can't disturb the rest of the member:
 *
 *   - their connections, bytes and time are limited;
 *   - pages use at most a tenth of the loop's time, and further requests wait.
 */
#ifndef QUORATE_IO_HTTP_SERVER_H
#define QUORATE_IO_HTTP_SERVER_H

#include "base/buf.h"
#include "http/site.h"

#include <stdint.h>

enum {
    HTTP_CONNECTIONS_MAX = 64, /* then one without a request is closed, or else
                                  the new one gets 503 */
    HTTP_REQUEST_MS = 5000,    /* for a whole request, including TLS */
    HTTP_ANSWER_MS = 10000,    /* until the client has received the answer */
    HTTP_IDLE_MS = 60000,      /* between two requests */
    HTTP_SHARE = 10,           /* 1/n of the loop's time */
};

struct loop;
struct tls;
struct http_server;

struct http_server_config {
    const char *address; /* numeric, IPv4 or IPv6 */
    uint16_t port;       /* 0: any */
    struct tls *tls; /* borrowed; NULL: no TLS. Clients show the token instead
                        of a certificate */
    struct http_site site; /* the token is copied, the rest is borrowed */
};

struct http_counters {
    uint64_t requests;    /* answered requests */
    uint64_t refused;     /* those with a status of 400 or above */
    uint64_t turned_away; /* connections refused because of the limit */
};

/* Checks a configuration without opening a socket. ERR_FORBIDDEN: the
 * address is open to other hosts, but TLS or the token is missing;
 * ERR_BADARG. Both put a line in `error`. */
[[nodiscard]] int http_server_check(const struct http_server_config *config,
                                    struct buf *error);

/* Errors of http_server_check(), ERR_IN_USE, ERR_BADARG (the address),
 * ERR_IO, ERR_NOMEM, each with a line in `error`. */
[[nodiscard]] int http_server_new(struct loop *loop,
                                  const struct http_server_config *config,
                                  struct buf *error,
                                  struct http_server **ret_server);
/* Closes all connections. NULL is allowed. */
void http_server_free(struct http_server *server);

/* Replaces the token for later requests. On error the old one stays: ERR_BADARG
 * (empty or too long), ERR_NOMEM. */
[[nodiscard]] int http_server_set_token(struct http_server *server,
                                        struct bytes token);

uint16_t
http_server_port(const struct http_server *server); /* the port in use */
const struct http_counters *
http_server_counters(const struct http_server *server);

/* For tests: replaces the times above by shorter ones. */
struct http_timing {
    uint64_t request_ms;
    uint64_t answer_ms;
    uint64_t idle_ms;
    uint64_t sweep_ms;
};
void http_server_set_timing(struct http_server *server,
                            const struct http_timing *timing);

#endif
