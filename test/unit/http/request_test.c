/* SPDX-License-Identifier: Apache-2.0
 * http/request: what is taken, what is refused, and that it makes no difference
 * in how many pieces it comes. */
#include "http/request.h"
#include "lib/test.h"

#include <stdio.h>

struct example {
    const char *text;
    unsigned refusal;
};

static const struct example refused[] = {
    {"\x16\x03\x01\x02\x01\r\n\r\n", 400}, /* the beginning of TLS */
    {"GARBAGE / HTTP/1.1\r\n\r\n", 400},
    {"GET / HTTP/1.1\r\nno colon\r\n\r\n", 400},
    {"GET / HTTP/1.1\r\nContent-Length: x\r\n\r\n", 400},
    {"GET / HTTP/1.1\r\nAuthorization: Bearer a\r\n"
     "Authorization: Bearer b\r\n\r\n",
     400},
    /* CVE-2023-30589, CVE-2025-23167 and CVE-2024-27982 of llhttp */
    {"GET / HTTP/1.1\r\nX:\rxAuthorization: Bearer a\r\n\r\n", 400},
    {"GET / HTTP/1.1\r\nHost: x\r\n\rX", 400},
    {"GET / HTTP/1.1\r\nHost: x\r\n Content-Length: 5\r\n\r\n", 400},
    {"GET / HTTP/1.1\nHost: x\n\tContent-Length: 5\n\n", 400},
    {"POST /metrics HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc", 405},
    {"DELETE /metrics HTTP/1.1\r\n\r\n", 405},
    {"CONNECT a:1 HTTP/1.1\r\n\r\n", 405},
    {"GET / HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc", 413},
    {"GET / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 413},
};

/* Reads `text` in pieces; how much of it was taken. */
static size_t read_pieces(struct http_request *request, const char *text,
                          size_t size, size_t piece)
{
    size_t at = 0;

    http_request_init(request);
    while (at < size && !request->is_whole && request->refusal == 0) {
        size_t taken = http_request_read(
            request, bytes_of(text + at, size_min(piece, size - at)));

        assert_true(taken <= size_min(piece, size - at));
        at += taken;
    }
    return at;
}

static void what_is_wrong_is_refused_with_its_status(void **state)
{
    static const size_t pieces[] = {1, 7, 8192};
    struct http_request request;

    (void)state;
    for (size_t i = 0; i < sizeof(refused) / sizeof(refused[0]); i++) {
        for (size_t j = 0; j < 3; j++) {
            (void)read_pieces(&request, refused[i].text,
                              strlen(refused[i].text), pieces[j]);
            assert_int_equal(request.refusal, refused[i].refusal);
            assert_false(request.is_whole);
        }
    }
}

static void a_request_is_read_in_any_pieces(void **state)
{
    static const char text[] =
        "GET /readyz?verbose&exclude=disk,clock&empty= HTTP/1.1\r\n"
        "Host: q1:9400\r\n"
        "X-A-Name-That-Is-Longer-Than-Any-We-Know: Authorization\r\n"
        "authorization: bearer  se=cr:et \r\n"
        "Connection: Upgrade\r\nUpgrade: h2c\r\n\r\n";
    struct http_request request;
    struct bytes value;

    (void)state;
    for (size_t piece = 1; piece < sizeof(text); piece++) {
        assert_int_equal(read_pieces(&request, text, sizeof(text) - 1, piece),
                         sizeof(text) - 1);
        assert_true(request.is_whole);
        assert_true(request.is_kept_alive);
        assert_false(request.is_head);
        assert_true(bytes_is(http_request_path(&request), "/readyz"));
        assert_true(http_request_query(&request, "verbose", &value));
        assert_int_equal(value.size, 0);
        assert_true(http_request_query(&request, "exclude", &value));
        assert_true(bytes_is(value, "disk,clock"));
        assert_true(http_request_query(&request, "empty", NULL));
        assert_false(http_request_query(&request, "verb", NULL));
        assert_false(http_request_query(&request, "disk", NULL));
        assert_true(bytes_is(http_request_token(&request), "se=cr:et"));
    }
}

static void of_two_requests_the_first_ends_where_the_second_begins(void **state)
{
    static const char first[] = "HEAD /a HTTP/1.1\r\nHost: x\r\n\r\n";
    static const char both[] = "HEAD /a HTTP/1.1\r\nHost: x\r\n\r\n"
                               "GET http://x/b?c HTTP/1.0\r\n\r\n";
    struct http_request request;
    size_t at;

    (void)state;
    at = read_pieces(&request, both, sizeof(both) - 1, sizeof(both));
    assert_int_equal(at, sizeof(first) - 1);
    assert_true(request.is_head);
    at += read_pieces(&request, both + at, sizeof(both) - 1 - at, sizeof(both));
    assert_int_equal(at, sizeof(both) - 1);
    assert_true(request.is_whole);
    assert_false(request.is_kept_alive);
    assert_false(request.is_head);
    assert_true(bytes_is(http_request_path(&request), "/b"));
    assert_int_equal(http_request_token(&request).size, 0);
}

static void requests_typed_by_hand_are_taken(void **state)
{
    static const char *const texts[] = {
        "GET /readyz?id=\xc3\xa4 HTTP/1.0\n\n",
        "\nGET /readyz?id=\xc3\xa4 HTTP/1.1\nHost: x\nEmpty:\n\n",
        "GET /readyz?id=%C3%A4 HTTP/1.1\r\nX: \xc3\xa4\r\n\n",
        "GET /readyz?id=%C3%A4 HTTP/1.1\nConnection: close\n\r\n",
    };
    char room[HTTP_TARGET_SIZE_MAX];
    struct http_request request;

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        size_t size = strlen(texts[i]);

        assert_int_equal(read_pieces(&request, texts[i], size, size), size);
        assert_true(request.is_whole);
        assert_true(bytes_is(http_request_path(&request), "/readyz"));
        assert_true(
            bytes_is(http_request_value(&request, "id", room), "\xc3\xa4"));
    }
}

static void too_much_is_refused_before_it_is_all_there(void **state)
{
    static char text[4 * HTTP_HEAD_SIZE_MAX];
    struct http_request request;
    size_t at;

    (void)state;
    /* A field without end. */
    memset(text, 'a', sizeof(text));
    memcpy(text, "GET / HTTP/1.1\r\nx: ", 19);
    for (size_t piece = 1; piece < sizeof(text); piece = piece * 3 + 1) {
        at = read_pieces(&request, text, sizeof(text), piece);
        assert_int_equal(request.refusal, 431);
        assert_int_equal(at, HTTP_HEAD_SIZE_MAX);
    }
    /* An address without end. */
    memset(text, 'a', sizeof(text));
    memcpy(text, "GET /", 5);
    (void)read_pieces(&request, text, sizeof(text), 100);
    assert_int_equal(request.refusal, 414);
    /* A token without end. */
    memset(text, 'a', sizeof(text));
    memcpy(text, "GET / HTTP/1.1\r\nAuthorization: ", 31);
    (void)read_pieces(&request, text, sizeof(text), 100);
    assert_int_equal(request.refusal, 431);
}

static void the_largest_head_is_taken(void **state)
{
    static char text[HTTP_HEAD_SIZE_MAX];
    struct http_request request;

    (void)state;
    memset(text, 'a', sizeof(text));
    memcpy(text, "GET / HTTP/1.1\r\nx: ", 19);
    memcpy(text + sizeof(text) - 4, "\r\n\r\n", 4);
    assert_int_equal(read_pieces(&request, text, sizeof(text), sizeof(text)),
                     sizeof(text));
    assert_true(request.is_whole);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_wrong_is_refused_with_its_status),
        cmocka_unit_test(a_request_is_read_in_any_pieces),
        cmocka_unit_test(
            of_two_requests_the_first_ends_where_the_second_begins),
        cmocka_unit_test(requests_typed_by_hand_are_taken),
        cmocka_unit_test(too_much_is_refused_before_it_is_all_there),
        cmocka_unit_test(the_largest_head_is_taken),
    };

    return cmocka_run_group_tests_name("http_request", tests, NULL, NULL);
}
