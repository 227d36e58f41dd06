/* SPDX-License-Identifier: Apache-2.0
 * Objects in an S3 bucket, by libcurl. All requests are idempotent, so they are
 * repeated after errors of the network and of the server. */
#include "backup/object.h"
#include "backup/s3.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/value.h"
#include "io/loop.h"
#include "io/sys.h"
#include "outbound/libcurl.h"

#include <poll.h>

#if HAS_LIBCURL

enum {
    ATTEMPTS_MAX = 5,
    PAUSE_FIRST_MS = 200, /* doubles */
    TEXT_SIZE_MAX = 64 * 1024,
    PAGE_SIZE_MAX = 16 * 1024 * 1024,
    PAGES_MAX = 100000,
};

struct s3_storage {
    struct storage storage;
    struct s3_config config;
    CURL *easy;
    uint32_t timeout_ms;
    char reason[CURL_ERROR_SIZE];
    struct buf problem; /* the body of an answer that is no success */
};

struct exchange {
    struct s3_storage *s3;
    struct s3_request request;
    const char *name;   /* for errors */
    struct buf *answer; /* the body of a success; NULL: not wanted */
    CURLcode code;
    long status;
};

/* The type is libcurl's. */
/* NOLINTNEXTLINE(readability-non-const-parameter) */
static size_t on_body(char *data, size_t size, size_t count, void *arg)
{
    struct exchange *exchange = (struct exchange *)arg;
    long status = 0;

    (void)libcurl.easy_getinfo(exchange->s3->easy, CURLINFO_RESPONSE_CODE,
                               &status);
    if (status / 100 != 2 || exchange->answer == NULL) {
        buf_put(&exchange->s3->problem, data, size * count);
        return buf_error(&exchange->s3->problem) == 0 ? size * count : 0;
    }
    buf_put(exchange->answer, data, size * count);
    return buf_error(exchange->answer) == 0 ? size * count : 0;
}

/* NULL: no memory. */
static struct curl_slist *headers_of(const struct exchange *exchange)
{
    struct curl_slist *headers = NULL;
    struct buf text;

    buf_init(&text, TEXT_SIZE_MAX);
    s3_put_headers(&text, &exchange->s3->config, &exchange->request);
    if (exchange->request.body.size > 0) {
        /* A header without a value removes libcurl's own. */
        buf_printf(&text, "content-type:application/octet-stream%cExpect:%c",
                   '\0', '\0');
    }
    for (size_t at = 0; buf_error(&text) == 0 && at < text.size;) {
        const char *header = (const char *)text.data + at;
        struct curl_slist *longer = libcurl.slist_append(headers, header);

        if (longer == NULL) {
            libcurl.slist_free_all(headers);
            headers = NULL;
            break;
        }
        headers = longer;
        at += strlen(header) + 1;
    }
    buf_wipe(&text);
    return headers;
}

static int set_url(const struct exchange *exchange)
{
    struct s3_storage *s3 = exchange->s3;
    const struct s3_request *request = &exchange->request;
    struct buf url;
    int rv;

    buf_init(&url, TEXT_SIZE_MAX);
    buf_printf(&url, "%s://%s%s%s%s%c", s3->config.is_plain ? "http" : "https",
               s3->config.host, request->path,
               request->query[0] == '\0' ? "" : "?", request->query, '\0');
    rv = buf_error(&url);
    rv = rv != 0 ? rv
                 : libcurl_set_url(s3->easy, (const char *)url.data,
                                   s3->storage.error);
    buf_close(&url);
    return rv == ERR_BADARG ? ERR_REFUSED : rv;
}

/* These options can fail only for lack of memory, and then the transfer does.
 * There is no limit for the whole transfer, which may be large. */
static void set_options(struct exchange *exchange, struct curl_slist *headers)
{
    struct s3_storage *s3 = exchange->s3;
    const struct s3_request *request = &exchange->request;
    CURL *easy = s3->easy;

    (void)libcurl.easy_setopt(easy, CURLOPT_HTTPHEADER, headers);
    (void)libcurl.easy_setopt(easy, CURLOPT_CUSTOMREQUEST, request->method);
    (void)libcurl.easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_body);
    (void)libcurl.easy_setopt(easy, CURLOPT_WRITEDATA, exchange);
    (void)libcurl.easy_setopt(easy, CURLOPT_ERRORBUFFER, s3->reason);
    (void)libcurl.easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS,
                              (long)s3->timeout_ms);
    (void)libcurl.easy_setopt(easy, CURLOPT_LOW_SPEED_LIMIT, 1L);
    (void)libcurl.easy_setopt(easy, CURLOPT_LOW_SPEED_TIME,
                              ((long)s3->timeout_ms + 999) / 1000);
    if (s3->config.ca_file[0] != '\0') {
        (void)libcurl.easy_setopt(easy, CURLOPT_CAINFO, s3->config.ca_file);
    }
    if (request->body.size > 0) {
        (void)libcurl.easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE,
                                  (curl_off_t)request->body.size);
        (void)libcurl.easy_setopt(easy, CURLOPT_POSTFIELDS, request->body.data);
    }
}

/* Makes one attempt, whose outcome is in `code` and `status`. */
static int attempt(struct exchange *exchange)
{
    struct s3_storage *s3 = exchange->s3;
    struct curl_slist *headers;
    int rv;

    libcurl.easy_reset(s3->easy);
    buf_clear(&s3->problem);
    if (exchange->answer != NULL) {
        buf_clear(exchange->answer);
    }
    s3->reason[0] = '\0';
    exchange->status = 0;
    exchange->request.time_s = sys_wall_s();
    rv = set_url(exchange);
    headers = rv == 0 ? headers_of(exchange) : NULL;
    if (headers == NULL) {
        return rv != 0 ? rv : ERR_NOMEM;
    }
    set_options(exchange, headers);
    exchange->code = libcurl.easy_perform(s3->easy);
    (void)libcurl.easy_getinfo(s3->easy, CURLINFO_RESPONSE_CODE,
                               &exchange->status);
    libcurl.slist_free_all(headers);
    return exchange->answer == NULL ? 0 : buf_error(exchange->answer);
}

static bool has_code(const struct exchange *exchange, const char *code)
{
    struct buf text;
    bool has;

    buf_init(&text, TEXT_SIZE_MAX);
    has = s3_find_element(buf_bytes(&exchange->s3->problem), "Code", &text) &&
          strstr((const char *)text.data, code) != NULL;
    buf_close(&text);
    return has;
}

/* Returns the error of an attempt. ERR_TIMEOUT and ERR_IO may pass. */
static int judge(const struct exchange *exchange)
{
    long status = exchange->status;

    if (exchange->code == CURLE_PEER_FAILED_VERIFICATION ||
        exchange->code == CURLE_SSL_CACERT_BADFILE) {
        return ERR_REFUSED;
    }
    if (status == 507 || has_code(exchange, "Quota") ||
        has_code(exchange, "StorageFull")) {
        return ERR_NO_SPACE;
    }
    if (exchange->code != CURLE_OK) {
        return exchange->code == CURLE_OPERATION_TIMEDOUT ? ERR_TIMEOUT
                                                          : ERR_IO;
    }
    if (status / 100 == 2) {
        return 0;
    }
    if (status == 404 && !has_code(exchange, "NoSuchBucket") &&
        exchange->request.query[0] == '\0' &&
        exchange->request.body.size == 0) {
        return ERR_NOT_FOUND;
    }
    return status >= 500 || status == 408 || status == 429 ||
                   has_code(exchange, "RequestTimeout") ||
                   has_code(exchange, "Digest")
               ? ERR_IO
               : ERR_REFUSED;
}

static void tell(const struct exchange *exchange)
{
    struct s3_storage *s3 = exchange->s3;
    struct buf *error = s3->storage.error;
    struct buf code;

    buf_printf(error, "%s of %s%s at %s failed: ", exchange->request.method,
               s3->config.prefix, exchange->name, s3->config.host);
    if (exchange->code != CURLE_OK) {
        buf_printf(error, "%s",
                   s3->reason[0] != '\0'
                       ? s3->reason
                       : libcurl.easy_strerror(exchange->code));
        return;
    }
    buf_printf(error, "HTTP status %ld", exchange->status);
    buf_init(&code, TEXT_SIZE_MAX);
    if (s3_find_element(buf_bytes(&s3->problem), "Code", &code)) {
        buf_printf(error, ", ");
        value_put_quoted(error, buf_bytes(&code));
    }
    buf_close(&code);
    if (exchange->status == 403) {
        buf_printf(error, "; check the credentials, their permissions, and "
                          "the clock");
    } else if (exchange->status / 100 == 3 || exchange->status == 400) {
        buf_printf(error, "; check AWS_REGION and AWS_ENDPOINT_URL");
    }
}

/* Repeats a request for at most the timeout after its first failure. */
static int perform(struct exchange *exchange)
{
    uint64_t until_us = 0;
    int rv = 0;

    for (int i = 0; i < ATTEMPTS_MAX; i++) {
        if (i > 0) {
            (void)poll(NULL, 0, PAUSE_FIRST_MS << (i - 1));
        }
        rv = attempt(exchange);
        if (rv != 0) {
            return rv;
        }
        rv = judge(exchange);
        if (i == 0) {
            until_us =
                loop_clock_us() + (uint64_t)exchange->s3->timeout_ms * 1000;
        }
        if ((rv != ERR_IO && rv != ERR_TIMEOUT) ||
            loop_clock_us() >= until_us) {
            break;
        }
    }
    if (rv != 0 && rv != ERR_NOT_FOUND) {
        tell(exchange);
    }
    return rv;
}

static int ask_about(struct storage *storage, const char *method,
                     const char *name, struct bytes body, struct buf *answer)
{
    struct s3_storage *s3 = (struct s3_storage *)storage;
    struct exchange exchange = {
        .s3 = s3,
        .request = {.method = method, .query = "", .body = body},
        .name = name,
        .answer = answer};
    struct buf path;
    int rv;

    buf_init(&path, TEXT_SIZE_MAX);
    buf_printf(&path, "%s/", s3->config.root);
    s3_put_encoded(&path, bytes_of_string(s3->config.prefix), true);
    s3_put_encoded(&path, bytes_of_string(name), true);
    buf_put_u8(&path, '\0');
    exchange.request.path = (const char *)path.data;
    rv = buf_error(&path) != 0 ? buf_error(&path) : perform(&exchange);
    buf_close(&path);
    return rv;
}

static int put(struct storage *storage, const char *name, struct bytes content)
{
    return ask_about(storage, "PUT", name, content, NULL);
}

static int get(struct storage *storage, const char *name, struct buf *content)
{
    return ask_about(storage, "GET", name, bytes_of(NULL, 0), content);
}

static int remove_object(struct storage *storage, const char *name)
{
    int rv = ask_about(storage, "DELETE", name, bytes_of(NULL, 0), NULL);

    return rv == ERR_NOT_FOUND ? 0 : rv;
}

static int get_page(struct s3_storage *s3, const char *folder,
                    const struct buf *token, struct buf *page)
{
    struct exchange exchange = {
        .s3 = s3,
        .request = {.method = "GET",
                    .path = s3->config.root[0] != '\0' ? s3->config.root : "/"},
        .name = folder,
        .answer = page};
    struct buf query;
    int rv;

    buf_init(&query, TEXT_SIZE_MAX);
    if (token->size > 0) {
        buf_printf(&query, "continuation-token=");
        s3_put_encoded(&query, buf_bytes(token), false);
        buf_put_u8(&query, '&');
    }
    buf_printf(&query, "list-type=2&prefix=");
    s3_put_encoded(&query, bytes_of_string(s3->config.prefix), false);
    s3_put_encoded(&query, bytes_of_string(folder), false);
    buf_put_u8(&query, '\0');
    exchange.request.query = (const char *)query.data;
    rv = buf_error(&query) != 0 ? buf_error(&query) : perform(&exchange);
    buf_close(&query);
    return rv;
}

static int list(struct storage *storage, const char *folder,
                storage_visit_cb *visit, void *arg)
{
    struct s3_storage *s3 = (struct s3_storage *)storage;
    struct buf tokens[2]; /* of this page and of the next page, in turns */
    struct buf page;
    int rv = 0;

    buf_init(&tokens[0], S3_TOKEN_SIZE);
    buf_init(&tokens[1], S3_TOKEN_SIZE);
    buf_init(&page, PAGE_SIZE_MAX);
    for (int i = 0; rv == 0 && (i == 0 || tokens[i % 2].size > 0); i++) {
        struct buf *next = &tokens[(i + 1) % 2];

        rv = get_page(s3, folder, &tokens[i % 2], &page);
        rv = rv != 0 ? rv
                     : s3_read_page(buf_bytes(&page), s3->config.prefix, visit,
                                    arg, next);
        if (rv == 0 && next->size > 0 &&
            (i == PAGES_MAX ||
             bytes_equal(buf_bytes(next), buf_bytes(&tokens[i % 2])))) {
            rv = ERR_MALFORMED;
        }
    }
    if (rv == ERR_MALFORMED || rv == ERR_LIMIT) {
        buf_printf(storage->error,
                   "%s did not answer with a complete S3 listing",
                   s3->config.host);
        rv = ERR_IO;
    }
    buf_close(&tokens[0]);
    buf_close(&tokens[1]);
    buf_close(&page);
    return rv;
}

static void close_storage(struct storage *storage)
{
    struct s3_storage *s3 = (struct s3_storage *)storage;

    libcurl.easy_cleanup(s3->easy);
    buf_close(&s3->problem);
    explicit_bzero(&s3->config, sizeof(s3->config));
    mem_free(s3);
}

int storage_open_s3(const char *location, uint32_t timeout_ms,
                    struct buf *error, struct storage **ret_storage)
{
    struct s3_storage *s3;
    int rv = libcurl_load(error);

    if (rv != 0) {
        return rv;
    }
    s3 = mem_alloc(sizeof(*s3));
    if (s3 == NULL) {
        return ERR_NOMEM;
    }
    s3->storage = (struct storage){.put = put,
                                   .get = get,
                                   .remove = remove_object,
                                   .list = list,
                                   .close = close_storage,
                                   .error = error};
    s3->timeout_ms = timeout_ms;
    buf_init(&s3->problem, TEXT_SIZE_MAX);
    s3->easy = libcurl.easy_init();
    rv = s3->easy == NULL ? ERR_NOMEM
                          : s3_configure(location, &s3->config, error);
    if (rv != 0) {
        close_storage(&s3->storage);
        return rv;
    }
    *ret_storage = &s3->storage;
    return 0;
}

#else

int storage_open_s3(const char *location, uint32_t timeout_ms,
                    struct buf *error, struct storage **ret_storage)
{
    (void)location;
    (void)timeout_ms;
    (void)ret_storage;
    return libcurl_load(error);
}

#endif
