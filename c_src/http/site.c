/* SPDX-License-Identifier: Apache-2.0 */
#include "http/site.h"

static const struct {
    unsigned status;
    const char *name;
    const char *text; /* advice for the client */
} statuses[] = {
    {200, "OK", ""},
    {400, "Bad Request", "not an HTTP/1.1 request"},
    {401, "Unauthorized", "send `Authorization: Bearer TOKEN`"},
    {404, "Not Found", "there is"},
    {405, "Method Not Allowed", "use GET or HEAD"},
    {408, "Request Timeout", "the request timed out"},
    {413, "Content Too Large", "a request has no body here"},
    {414, "URI Too Long", "the address is too long"},
    {431, "Request Header Fields Too Large", "the head is too large"},
    {500, "Internal Server Error", "internal error"},
    {503, "Service Unavailable", "too many connections; try again"},
    {505, "HTTP Version Not Supported", "use HTTP/1.1"},
};

enum { STATUS_COUNT = sizeof(statuses) / sizeof(statuses[0]) };

/* A status missing in the table is an internal error, 500. */
static size_t position_of(unsigned status)
{
    size_t fault = 0;

    for (size_t i = 0; i < STATUS_COUNT; i++) {
        if (statuses[i].status == status) {
            return i;
        }
        fault = statuses[i].status == 500 ? i : fault;
    }
    return fault;
}

void http_answer_refuse(struct http_answer *answer, unsigned status)
{
    size_t position = position_of(status);

    buf_clear(&answer->body);
    answer->status = statuses[position].status;
    answer->content_type = NULL;
    buf_printf(&answer->body, "%u %s: %s\n", answer->status,
               statuses[position].name, statuses[position].text);
}

static void refuse_path(const struct http_site *site,
                        struct http_answer *answer)
{
    http_answer_refuse(answer, 404);
    buf_truncate(&answer->body, answer->body.size - 1);
    for (const struct http_page *page = site->pages; page->path != NULL;
         page++) {
        buf_printf(&answer->body, " %s", page->path);
    }
    buf_printf(&answer->body, "\n");
}

static const struct http_page *page_of(const struct http_site *site,
                                       struct bytes path)
{
    const struct http_page *page = site->pages;

    while (page->path != NULL && !bytes_is(path, page->path)) {
        page++;
    }
    return page->path == NULL ? NULL : page;
}

static bool is_probe(const struct http_site *site, struct bytes path)
{
    for (size_t i = 0; site->probes != NULL && site->probes[i] != NULL; i++) {
        if (bytes_is(path, site->probes[i])) {
            return true;
        }
    }
    return false;
}

void http_site_answer(const struct http_site *site,
                      const struct http_request *request,
                      struct http_answer *answer)
{
    const struct http_page *page;
    bool is_stranger;

    if (request->refusal != 0) {
        http_answer_refuse(answer, request->refusal);
        return;
    }
    page = page_of(site, http_request_path(request));
    is_stranger =
        site->is_public ||
        (site->token.size > 0 &&
         !bytes_equal_secret(http_request_token(request), site->token));
    if (is_stranger && (!is_probe(site, http_request_path(request)) ||
                        http_request_token(request).size > 0)) {
        http_answer_refuse(answer, 401);
        return;
    }
    if (page == NULL) {
        refuse_path(site, answer);
        return;
    }
    answer->status = 200;
    answer->content_type = NULL;
    page->write(site->arg, request, answer);
    if (is_stranger) {
        buf_clear(&answer->body);
        buf_printf(&answer->body, answer->status == 200 ? "ok\n" : "not ok\n");
    }
    if (buf_error(&answer->body) != 0) {
        http_answer_refuse(answer, 503);
    }
}

void http_answer_put_head(const struct http_answer *answer, bool is_kept_alive,
                          struct buf *head)
{
    size_t position = position_of(answer->status);

    buf_printf(head,
               "HTTP/1.1 %u %s\r\n"
               "Content-Type: %s\r\n"
               "Content-Length: %zu\r\n"
               "Cache-Control: no-store\r\n"
               "X-Content-Type-Options: nosniff\r\n"
               "Connection: %s\r\n",
               statuses[position].status, statuses[position].name,
               answer->content_type == NULL ? "text/plain; charset=utf-8"
                                            : answer->content_type,
               answer->body.size, is_kept_alive ? "keep-alive" : "close");
    if (answer->status == 401) {
        buf_printf(head, "WWW-Authenticate: Bearer\r\n");
    } else if (answer->status == 405) {
        buf_printf(head, "Allow: GET, HEAD\r\n");
    }
    buf_printf(head, "\r\n");
}
