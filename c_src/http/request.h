/* SPDX-License-Identifier: Apache-2.0
 * Reads the head of an HTTP/1 request piece by piece. llhttp does the parsing.
 * Only GET and HEAD without a body are accepted. */
#ifndef QUORATE_HTTP_REQUEST_H
#define QUORATE_HTTP_REQUEST_H

#include "base/bytes.h"

#include <llhttp.h>
#include <stddef.h>

enum {
    HTTP_HEAD_SIZE_MAX = 8 * 1024, /* bytes; more gets 431 */
    HTTP_TARGET_SIZE_MAX = 1024,   /* bytes; more gets 414 */
    HTTP_FIELD_SIZE_MAX = 16,      /* longest field name in use */
    HTTP_AUTHORIZATION_SIZE_MAX = 1024,
    HTTP_HOST_SIZE_MAX = 64, /* more than any address with a port has */
};

struct http_request {
    llhttp_t parser;
    size_t head_size; /* bytes read; 0: not begun */
    unsigned refusal; /* HTTP status of the refusal; 0: none */
    bool is_whole;
    bool is_head;       /* the answer has no body */
    bool is_kept_alive; /* another request may follow */
    bool has_authorization;
    bool is_in_fields; /* the request line has ended */
    uint8_t last_byte;
    uint16_t target_size;
    uint16_t authorization_size;
    uint8_t field_size;
    uint8_t host_count; /* fields Host; stops at 2 */
    uint8_t host_size;
    char field[HTTP_FIELD_SIZE_MAX]; /* name of the current field */
    char target[HTTP_TARGET_SIZE_MAX];
    char authorization[HTTP_AUTHORIZATION_SIZE_MAX];
    char host[HTTP_HOST_SIZE_MAX]; /* a longer value fills it */
};

/* Prepares for the first or the next request. */
void http_request_init(struct http_request *request);

/* Reads more input, and returns the number of bytes used. Afterwards the
 * request is complete, or refused, or needs more input. It must not be called
 * again after the first two. */
[[nodiscard]] size_t http_request_read(struct http_request *request,
                                       struct bytes input);

/* Returns the path: "/readyz" of "/readyz?verbose&exclude=disk". Borrowed from
 * the request. */
struct bytes http_request_path(const struct http_request *request);

/* Returns whether the query has a parameter, and its undecoded value in
 * `ret_value`, which may be NULL. */
bool http_request_query(const struct http_request *request, const char *name,
                        struct bytes *ret_value);

/* Returns the value of a parameter, percent-decoded into `room`; empty if the
 * query doesn't have it. */
struct bytes http_request_value(const struct http_request *request,
                                const char *name,
                                char room[HTTP_TARGET_SIZE_MAX]);

/* Reads a parameter as a decimal number. An absent or empty parameter leaves
 * `number` as it is. False: it is no number from `min` to `max`. */
[[nodiscard]] bool http_request_number(const struct http_request *request,
                                       const char *name, uint64_t min,
                                       uint64_t max, uint64_t *number);

/* Returns whether any parameter of this name has `item` in its list, which is
 * separated by commas and may be percent-encoded: "?exclude=a%2Cb&exclude=c".
 */
bool http_request_lists(const struct http_request *request, const char *name,
                        const char *item);

/* Returns the token after "Bearer" in the field Authorization; empty: none. */
struct bytes http_request_token(const struct http_request *request);

/* Returns whether the field Host has a name that somebody else could point at
 * this server (DNS rebinding): anything but `localhost` or an IP address. A
 * request without the field is not from a browser, and so has no such name. */
bool http_request_names_host(const struct http_request *request);

#endif
