/* SPDX-License-Identifier: Apache-2.0
 * The pages of an HTTP server: a table of paths, and the answers to all other
 * requests.
 *
 * A site may also have files and an API, for browsers. A browser can't send
 * the token when it opens a page, so the files need none. Where there is no
 * token at all, both are served only to `localhost` and to IP addresses, since
 * a foreign page could otherwise read them under its own name. */
#ifndef QUORATE_HTTP_SITE_H
#define QUORATE_HTTP_SITE_H

#include "base/buf.h"
#include "http/request.h"

enum {
    HTTP_BODY_SIZE_MAX = 4 * 1024 * 1024, /* bytes of an answer's body */
    HTTP_ANSWER_HEAD_SIZE_MAX = 768,
};

struct http_answer {
    unsigned status;          /* 200 unless the page sets another */
    const char *content_type; /* NULL: plain text */
    struct buf body;
    /* The page has written nothing yet. It is asked again soon, and has to
     * answer within seconds. */
    bool is_pending;
};

/* Writes the body. The request is only borrowed. An error of the buffer leads
 * to status 503. */
typedef void http_page_fn(void *arg, const struct http_request *request,
                          struct http_answer *answer);

struct http_page {
    const char *path; /* such as "/metrics"; NULL: end of the table */
    http_page_fn *write;
};

struct http_file {
    const char *path; /* "/index.html" is also "/"; NULL: end of the table */
    const uint8_t *data;
    size_t size;
};

#define HTTP_API_PATH "/api/"

struct http_site {
    const struct http_page *pages;
    const struct http_file *files; /* NULL: none */
    http_page_fn *api;  /* for all paths below HTTP_API_PATH; NULL: none */
    struct bytes token; /* required in every request; empty: not required */
    void *arg;          /* passed to the pages */
    /* The paths whose status is shown without the token, but not their bodies.
     * NULL-terminated; NULL: none. */
    const char *const *probes;
    bool is_public; /* no token is accepted, so only probes are answered */
};

/* Answers a complete or refused request. `answer` must have an empty body. */
void http_site_answer(const struct http_site *site,
                      const struct http_request *request,
                      struct http_answer *answer);

/* Writes the text of a status that has no page. */
void http_answer_refuse(struct http_answer *answer, unsigned status);

/* Writes the head of an answer. */
void http_answer_put_head(const struct http_answer *answer, bool is_kept_alive,
                          struct buf *head);

#endif
