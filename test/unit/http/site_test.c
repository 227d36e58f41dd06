/* SPDX-License-Identifier: Apache-2.0
 * http/site: who gets which page. */
#include "http/site.h"
#include "lib/test.h"

static void write_name(void *arg, const struct http_request *request,
                       struct http_answer *answer)
{
    buf_printf(&answer->body, "%s", (const char *)arg);
    if (http_request_query(request, "sick", NULL)) {
        answer->status = 503;
    }
}

static void write_too_much(void *arg, const struct http_request *request,
                           struct http_answer *answer)
{
    static const char piece[1024];

    (void)arg;
    (void)request;
    while (buf_error(&answer->body) == 0) {
        buf_put(&answer->body, piece, sizeof(piece));
    }
}

static const struct http_page pages[] = {
    {"/name", write_name},
    {"/much", write_too_much},
    {0},
};

static const struct http_file files[] = {
    {"/index.html", (const uint8_t *)"<p>", 3},
    {0},
};

/* Answers a GET; the body in `expected`, which may be NULL. */
static void assert_answer(const char *token, const char *target,
                          const char *fields, unsigned status,
                          const char *expected)
{
    static char name[] = "q1";
    const struct http_site site = {.pages = pages,
                                   .files = files,
                                   .api = write_name,
                                   .token = bytes_of_string(token),
                                   .arg = name};
    struct http_request request;
    struct http_answer answer = {0};
    struct buf text;

    buf_init(&text, 4096);
    buf_init(&answer.body, 65536);
    buf_printf(&text, "GET %s HTTP/1.1\r\n%s\r\n", target, fields);
    http_request_init(&request);
    assert_int_equal(http_request_read(&request, buf_bytes(&text)), text.size);
    http_site_answer(&site, &request, &answer);
    assert_int_equal(answer.status, status);
    if (expected != NULL) {
        assert_bytes(buf_bytes(&answer.body), expected, strlen(expected));
    }
    buf_close(&answer.body);
    buf_close(&text);
}

static void each_path_has_its_page(void **state)
{
    (void)state;
    assert_answer("", "/name", "", 200, "q1");
    assert_answer("", "/name?sick", "", 503, "q1");
    assert_answer("", "/nam", "", 404,
                  "404 Not Found: there is / /name /much\n");
    assert_answer("", "/name/", "", 404, NULL);
    assert_answer("", "/../name", "", 404, NULL);
}

static void without_the_token_nothing_is_told(void **state)
{
    static const char refusal[] =
        "401 Unauthorized: send `Authorization: Bearer TOKEN`\n";

    (void)state;
    assert_answer("secret", "/name", "Authorization: Bearer secret\r\n", 200,
                  "q1");
    assert_answer("secret", "/name", "", 401, refusal);
    assert_answer("secret", "/nothing", "", 401, refusal);
    assert_answer("secret", "/name", "Authorization: Bearer secre\r\n", 401,
                  refusal);
    assert_answer("secret", "/name", "Authorization: Bearer secrets\r\n", 401,
                  refusal);
    assert_answer("secret", "/name", "Authorization: Bearer\r\n", 401, refusal);
    assert_answer("secret", "/name", "Authorization: Basic secret\r\n", 401,
                  refusal);
}

static void files_need_no_token_but_the_api_does(void **state)
{
    static const char named[] =
        "Host: q1.example\r\nAuthorization: Bearer secret\r\n";

    (void)state;
    assert_answer("secret", "/", "Host: q1.example\r\n", 200, "<p>");
    assert_answer("secret", "/index.html?a", "", 200, "<p>");
    assert_answer("secret", "/api/a", "Host: localhost\r\n", 401, NULL);
    assert_answer("secret", "/api/a", named, 200, "q1");
    assert_answer("secret", "/api", named, 404, NULL);
}

static void without_a_token_host_names_get_only_the_pages(void **state)
{
    static const struct {
        const char *fields;
        unsigned status;
    } cases[] = {
        {"", 200},
        {"Host: localhost\r\n", 200},
        {"host:LocalHost:9470\r\n", 200},
        {"Host: 127.0.0.1\r\n", 200},
        {"Host: 10.0.0.1:80\r\n", 200},
        {"Host: [::1]\r\n", 200},
        {"Host: [::1]:9470\r\n", 200},
        {"Host: q1\r\n", 403},
        {"Host: q1.example:9470\r\n", 403},
        {"Host: localhost.example\r\n", 403},
        {"Host: localhost1\r\n", 403},
        {"Host: 127.0.0.1.example\r\n", 403},
        {"Host: abc.de\r\n", 403},
        {"Host: 1\r\nHost: 2\r\n", 403},
        {"Host: 1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1.1."
         "1.1.example\r\n",
         403},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_answer("", "/", cases[i].fields, cases[i].status, NULL);
        assert_answer("", "/api/a", cases[i].fields, cases[i].status, NULL);
        assert_answer("", "/name", cases[i].fields, 200, "q1");
    }
}

static void the_page_asks_for_no_token_without_tls(void **state)
{
    const struct http_site site = {
        .pages = pages, .files = files, .is_public = true};
    struct http_request request;
    struct http_answer answer = {0};

    (void)state;
    buf_init(&answer.body, 1024);
    http_request_init(&request);
    assert_true(http_request_read(
                    &request, bytes_of_string("GET / HTTP/1.1\r\n\r\n")) > 0);
    http_site_answer(&site, &request, &answer);
    assert_int_equal(answer.status, 426);
    buf_close(&answer.body);
}

static void a_page_that_is_too_long_is_no_half_page(void **state)
{
    (void)state;
    assert_answer("", "/much", "", 503,
                  "503 Service Unavailable: too many connections; try again\n");
}

static void the_head_says_what_to_do(void **state)
{
    struct http_answer answer = {0};
    struct buf head;

    (void)state;
    buf_init(&answer.body, 1024);
    buf_init(&head, HTTP_ANSWER_HEAD_SIZE_MAX);
    http_answer_refuse(&answer, 405);
    http_answer_put_head(&answer, false, &head);
    buf_put_u8(&head, 0);
    assert_ok(buf_error(&head));
    assert_string_equal((const char *)head.data,
                        "HTTP/1.1 405 Method Not Allowed\r\n"
                        "Content-Type: text/plain; charset=utf-8\r\n"
                        "Content-Length: 40\r\n"
                        "Cache-Control: no-store\r\n"
                        "X-Content-Type-Options: nosniff\r\n"
                        "Content-Security-Policy: default-src 'self'; "
                        "base-uri 'none'; form-action 'none'; "
                        "frame-ancestors 'none'; "
                        "require-trusted-types-for 'script'\r\n"
                        "Cross-Origin-Resource-Policy: same-origin\r\n"
                        "Connection: close\r\n"
                        "Allow: GET, HEAD\r\n\r\n");
    buf_close(&head);
    buf_close(&answer.body);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_path_has_its_page),
        cmocka_unit_test(without_the_token_nothing_is_told),
        cmocka_unit_test(files_need_no_token_but_the_api_does),
        cmocka_unit_test(without_a_token_host_names_get_only_the_pages),
        cmocka_unit_test(the_page_asks_for_no_token_without_tls),
        cmocka_unit_test(a_page_that_is_too_long_is_no_half_page),
        cmocka_unit_test(the_head_says_what_to_do),
    };

    return cmocka_run_group_tests_name("http_site", tests, NULL, NULL);
}
