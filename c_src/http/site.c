/* SPDX-License-Identifier: Apache-2.0 */
#include "http/site.h"

/* With the last directive, a browser refuses to turn any text into markup. */
#define POLICY                                                  \
    "default-src 'self'; base-uri 'none'; form-action 'none'; " \
    "frame-ancestors 'none'; require-trusted-types-for 'script'"

static const struct {
    unsigned status;
    const char *name;
    const char *text; /* advice for the client */
} statuses[] = {
    {200, "OK", ""},
    {400, "Bad Request", "not an HTTP/1.1 request"},
    {401, "Unauthorized", "send `Authorization: Bearer TOKEN`"},
    {403, "Forbidden",
     "open the dashboard at localhost or an IP address, or set "
     "http_token_file to use a host name"},
    {404, "Not Found", "there is"},
    {405, "Method Not Allowed", "use GET or HEAD"},
    {408, "Request Timeout", "the request timed out"},
    {413, "Content Too Large", "a request has no body here"},
    {414, "URI Too Long", "the address is too long"},
    {426, "Upgrade Required", "open the dashboard with https://"},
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
    buf_printf(&answer->body, "%s", site->files == NULL ? "" : " /");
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

static const struct http_file *file_of(const struct http_site *site,
                                       struct bytes path)
{
    if (bytes_is(path, "/")) {
        path = bytes_of_string("/index.html");
    }
    for (const struct http_file *file = site->files;
         file != NULL && file->path != NULL; file++) {
        if (bytes_is(path, file->path)) {
            return file;
        }
    }
    return NULL;
}

static const char *type_of(const struct http_file *file)
{
    static const char *const types[][2] = {
        {".html", "text/html; charset=utf-8"},
        {".css", "text/css; charset=utf-8"},
        {".js", "text/javascript; charset=utf-8"},
        {".svg", "image/svg+xml"},
    };
    const char *ending = strchr(file->path, '.');

    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
        if (ending != NULL && strcmp(ending, types[i][0]) == 0) {
            return types[i][1];
        }
    }
    return NULL;
}

static bool is_api(const struct http_site *site, struct bytes path)
{
    size_t size = strlen(HTTP_API_PATH);

    return site->api != NULL && path.size >= size &&
           bytes_is(bytes_of(path.data, size), HTTP_API_PATH);
}

static bool may_be_rebound(const struct http_site *site,
                           const struct http_request *request)
{
    return site->token.size == 0 && http_request_names_host(request);
}

static void answer_file(const struct http_site *site,
                        const struct http_request *request,
                        const struct http_file *file,
                        struct http_answer *answer)
{
    if (site->is_public) {
        /* The page would ask for the token, and send it without TLS. */
        http_answer_refuse(answer, 426);
    } else if (may_be_rebound(site, request)) {
        http_answer_refuse(answer, 403);
    } else {
        answer->content_type = type_of(file);
        buf_put(&answer->body, file->data, file->size);
    }
}

void http_site_answer(const struct http_site *site,
                      const struct http_request *request,
                      struct http_answer *answer)
{
    const struct http_page *page;
    const struct http_file *file;
    struct bytes path;
    bool is_stranger;

    if (request->refusal != 0) {
        http_answer_refuse(answer, request->refusal);
        return;
    }
    path = http_request_path(request);
    page = page_of(site, path);
    file = file_of(site, path);
    is_stranger =
        site->is_public ||
        (site->token.size > 0 &&
         !bytes_equal_secret(http_request_token(request), site->token));
    answer->status = 200;
    answer->content_type = NULL;
    if (file != NULL) {
        answer_file(site, request, file, answer);
    } else if (is_stranger && (!is_probe(site, path) ||
                               http_request_token(request).size > 0)) {
        http_answer_refuse(answer, 401);
    } else if (page != NULL) {
        page->write(site->arg, request, answer);
        if (is_stranger) {
            buf_clear(&answer->body);
            buf_printf(&answer->body,
                       answer->status == 200 ? "ok\n" : "not ok\n");
        }
    } else if (!is_api(site, path)) {
        refuse_path(site, answer);
    } else if (may_be_rebound(site, request)) {
        http_answer_refuse(answer, 403);
    } else {
        site->api(site->arg, request, answer);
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
               "Content-Security-Policy: " POLICY "\r\n"
               "Cross-Origin-Resource-Policy: same-origin\r\n"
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
