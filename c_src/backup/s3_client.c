/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/s3_client.h"

#include "base/err.h"
#include "io/loop.h"
#include "io/sys.h"
#include "settings/text.h"
#include "settings/value.h"

#include <poll.h>

enum {
    FEW_ATTEMPTS = 5,
    PAUSE_FIRST_MS = 200, /* doubles */
    PAUSE_MS_MAX = 5000,
    RENEW_BEFORE_MS = 5 * 60 * 1000,
    TEXT_SIZE_MAX = 64 * 1024,
};

/* --- One attempt ---------------------------------------------------------- */

/* NOLINTNEXTLINE(readability-non-const-parameter): libcurl's signature */
static size_t on_header(char *data, size_t size, size_t count, void *arg)
{
    const struct bytes line = bytes_of(data, size * count);
    size_t colon = text_find(line, ":");

    if (colon < line.size &&
        text_is(bytes_of(data, colon), "x-amz-delete-marker")) {
        ((struct s3_exchange *)arg)->is_delete_marker =
            text_is(text_trimmed(text_from(line, colon + 1)), "true");
    }
    return line.size;
}

/* The type is libcurl's. */
/* NOLINTNEXTLINE(readability-non-const-parameter) */
static size_t on_body(char *data, size_t size, size_t count, void *arg)
{
    struct s3_exchange *exchange = (struct s3_exchange *)arg;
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
static struct curl_slist *headers_of(const struct s3_exchange *exchange)
{
    struct curl_slist *headers = NULL;
    struct buf text;

    buf_init(&text, TEXT_SIZE_MAX);
    if (!exchange->is_for_sts) {
        s3_put_headers(&text, &exchange->s3->config, &exchange->request);
    }
    if (exchange->request.body.size > 0) {
        /* A header without a value removes libcurl's own. */
        buf_printf(&text, "content-type:application/%s%cExpect:%c",
                   exchange->is_for_sts ? "x-www-form-urlencoded"
                                        : "octet-stream",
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

static int set_url(const struct s3_exchange *exchange)
{
    struct s3_client *s3 = exchange->s3;
    const struct s3_request *request = &exchange->request;
    struct buf url;
    int rv;

    buf_init(&url, TEXT_SIZE_MAX);
    buf_printf(&url, "%s://%s%s%s%s%c", s3->config.is_plain ? "http" : "https",
               s3->config.host, request->path,
               request->query[0] == '\0' ? "" : "?", request->query, '\0');
    rv = buf_error(&url);
    rv = rv != 0
             ? rv
             : libcurl_set_url(s3->easy,
                               exchange->is_for_sts ? s3->config.sts_url
                                                    : (const char *)url.data,
                               s3->error);
    buf_close(&url);
    return rv == ERR_BADARG ? ERR_REFUSED : rv;
}

/* These options can fail only for lack of memory, and then the transfer does.
 * There is no limit for the whole transfer, which may be large. */
static void set_options(struct s3_exchange *exchange,
                        struct curl_slist *headers)
{
    struct s3_client *s3 = exchange->s3;
    const struct s3_request *request = &exchange->request;
    CURL *easy = s3->easy;

    (void)libcurl.easy_setopt(easy, CURLOPT_HTTPHEADER, headers);
    (void)libcurl.easy_setopt(easy, CURLOPT_CUSTOMREQUEST, request->method);
    (void)libcurl.easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_body);
    (void)libcurl.easy_setopt(easy, CURLOPT_WRITEDATA, exchange);
    (void)libcurl.easy_setopt(easy, CURLOPT_HEADERFUNCTION, on_header);
    (void)libcurl.easy_setopt(easy, CURLOPT_HEADERDATA, exchange);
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
static int attempt(struct s3_exchange *exchange)
{
    struct s3_client *s3 = exchange->s3;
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

static bool has_code(const struct s3_exchange *exchange, const char *code)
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
static int judge(const struct s3_exchange *exchange)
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
                   has_code(exchange, "Digest") ||
                   has_code(exchange, "OperationAborted") ||
                   has_code(exchange, "Throttl") ||
                   has_code(exchange, "IDPCommunicationError")
               ? ERR_IO
               : ERR_REFUSED;
}

static void tell(const struct s3_exchange *exchange)
{
    struct s3_client *s3 = exchange->s3;
    struct buf *error = s3->error;
    struct buf code;

    if (exchange->is_for_sts) {
        buf_printf(error,
                   "cannot assume the role %s at STS: ", s3->config.role);
    } else {
        buf_printf(error, "%s of %s%s at %s failed: ", exchange->request.method,
                   s3->config.prefix, exchange->name, s3->config.host);
    }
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
    if (exchange->status == 503 || exchange->status == 429) {
        buf_printf(error, "; the service is busy: try again later, or give a "
                          "longer --timeout");
    } else if (exchange->is_for_sts) {
        buf_printf(error, "; check the token, the role's trust policy, and "
                          "AWS_ENDPOINT_URL_STS");
    } else if (has_code(exchange, "ExpiredToken")) {
        buf_printf(error, "; renew the credentials");
    } else if (exchange->status == 403) {
        buf_printf(
            error,
            "; check the credentials, their permissions, and the clock%s",
            s3->config.is_virtual
                ? ""
                : ". Some services need AWS_S3_ADDRESSING_STYLE=virtual");
    } else if (exchange->status / 100 == 3 || exchange->status == 400) {
        buf_printf(error, "; check AWS_REGION and AWS_ENDPOINT_URL");
    }
}

/* --- Retries -------------------------------------------------------------- */

/* Waits before the next attempt. False: there is no time for it. */
static bool back_off(const struct s3_client *s3, size_t attempts,
                     uint64_t until_ms)
{
    uint64_t now_ms = loop_clock_us() / 1000;
    size_t pause_ms = size_min(
        (size_t)PAUSE_FIRST_MS << size_min(attempts - 1, 10), PAUSE_MS_MAX);
    curl_off_t asked_s = 0;
    uint32_t jitter;

    (void)libcurl.easy_getinfo(s3->easy, CURLINFO_RETRY_AFTER, &asked_s);
    if (now_ms >= until_ms ||
        asked_s > (curl_off_t)(until_ms - now_ms) / 1000) {
        return false;
    }
    sys_random(&jitter, sizeof(jitter));
    pause_ms += jitter % (pause_ms / 4);
    if (asked_s > 0 && (size_t)asked_s * 1000 > pause_ms) {
        pause_ms = (size_t)asked_s * 1000;
    }
    (void)poll(NULL, 0, (int)size_min(pause_ms, until_ms - now_ms));
    return true;
}

/* Repeats a request for the timeout after its first failure. A few attempts are
 * enough if the address may be wrong, and for the cleanup after a failure. */
static int repeat(struct s3_exchange *exchange)
{
    struct s3_client *s3 = exchange->s3;
    uint64_t until_ms = 0;

    for (size_t attempts = 1;; attempts++) {
        int rv = attempt(exchange);
        bool may_pass;
        bool is_patient;

        if (rv != 0) {
            return rv;
        }
        rv = judge(exchange);
        if (attempts == 1) {
            until_ms = loop_clock_us() / 1000 + s3->timeout_ms;
        }
        s3->has_answered |= exchange->status != 0 && !exchange->is_for_sts;
        may_pass =
            (rv == ERR_IO || rv == ERR_TIMEOUT) && exchange->status != 501;
        is_patient =
            (s3->has_answered || exchange->status != 0) && !s3->has_given_up;
        if (!may_pass || (!is_patient && attempts >= FEW_ATTEMPTS) ||
            !back_off(s3, attempts, until_ms)) {
            s3->has_given_up = may_pass;
            if (rv != 0 && rv != ERR_NOT_FOUND) {
                tell(exchange);
            }
            return rv;
        }
    }
}

/* --- Credentials ---------------------------------------------------------- */

static int assume_role(struct s3_client *s3)
{
    struct buf form;
    struct buf answer;
    struct s3_exchange exchange = {
        .s3 = s3,
        .request = {.method = "POST", .path = "", .query = ""},
        .answer = &answer,
        .is_for_sts = true};
    int rv;

    buf_init(&form, TEXT_SIZE_MAX);
    buf_init(&answer, TEXT_SIZE_MAX);
    rv = s3_credentials_put_form(&form, &s3->config, s3->error);
    exchange.request.body = buf_bytes(&form);
    rv = rv != 0 ? rv : repeat(&exchange);
    if (rv == ERR_LIMIT) { /* callers would take it for a damaged object */
        buf_printf(s3->error, "the answer of STS is too long");
        rv = ERR_IO;
    }
    rv = rv != 0 ? rv
                 : s3_credentials_from_sts(&s3->config, buf_bytes(&answer),
                                           s3->error);
    buf_wipe(&form);
    buf_wipe(&answer);
    return rv;
}

static bool can_renew(const struct s3_client *s3)
{
    return s3->config.process[0] != '\0' || s3->config.token_file[0] != '\0';
}

static int renew(struct s3_client *s3)
{
    int rv = s3->config.process[0] != '\0'
                 ? s3_credentials_from_process(&s3->config, s3->timeout_ms,
                                               s3->error)
                 : assume_role(s3);
    uint64_t expires_ms = s3->config.credentials.expires_ms;
    uint64_t now_ms = sys_wall_ms();

    if (rv == 0 && expires_ms == 0) {
        s3->renew_ms = UINT64_MAX;
    } else if (rv == 0 && expires_ms > now_ms) {
        s3->renew_ms =
            expires_ms - size_min((expires_ms - now_ms) / 2, RENEW_BEFORE_MS);
    } else {
        s3->renew_ms = 0;
    }
    return rv;
}

/* --- The interface -------------------------------------------------------- */

int s3_client_perform(struct s3_exchange *exchange)
{
    struct s3_client *s3 = exchange->s3;
    size_t error_size = s3->error->size;
    int rv = can_renew(s3) && sys_wall_ms() >= s3->renew_ms ? renew(s3) : 0;

    if (rv != 0) {
        return rv;
    }
    rv = repeat(exchange);
    if (rv == ERR_REFUSED && can_renew(s3) &&
        (has_code(exchange, "Token") ||
         has_code(exchange, "InvalidAccessKeyId"))) {
        buf_truncate(s3->error, error_size);
        rv = renew(s3);
        rv = rv != 0 ? rv : repeat(exchange);
    }
    return rv;
}

int s3_client_open(struct s3_client *s3, const char *location,
                   uint32_t timeout_ms, struct buf *error)
{
    s3->timeout_ms = timeout_ms;
    s3->error = error;
    buf_init(&s3->problem, TEXT_SIZE_MAX);
    s3->easy = libcurl.easy_init();
    return s3->easy == NULL ? ERR_NOMEM
                            : s3_configure(location, &s3->config, error);
}

void s3_client_close(struct s3_client *s3)
{
    libcurl.easy_cleanup(s3->easy);
    buf_close(&s3->problem);
    explicit_bzero(&s3->config, sizeof(s3->config));
}
