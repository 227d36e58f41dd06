/* SPDX-License-Identifier: Apache-2.0
 * io/http_server: real clients on sockets, well-behaved ones and others. The
 * server has a loop of its own in another thread, as in a member. */
#include "io/http_internal.h"
#include "io/http_server.h"
#include "io/loop.h"
#include "lib/test.h"
#include "tls_fixture.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <time.h>

enum {
    ANSWER_SIZE_MAX = 4 * 1024 * 1024,
    LARGE_SIZE = 3 * 1024 * 1024,
    SLOW_PAGE_MS = 5,
    PATIENCE_MS = 10000, /* of clients */
    NEVER_MS = 600000,
};

struct fixture {
    struct loop *loop;
    struct http_server *server;
    struct tls *tls;
    pthread_t thread;
    _Atomic bool is_over;
    _Atomic uint64_t turns;
    _Atomic bool has_closed_all; /* after a request */
    char *answer;                /* the last one, with a zero behind it */
};

static uint64_t now_ms(void)
{
    return loop_clock_us() / 1000;
}

/* --- The server ----------------------------------------------------------- */

static void on_turn(void *arg)
{
    struct fixture *fixture = (struct fixture *)arg;

    atomic_fetch_add(&fixture->turns, 1);
    atomic_store(&fixture->has_closed_all,
                 fixture->server->counters.requests > 0 &&
                     list_is_empty(&fixture->server->connections));
    if (atomic_load(&fixture->is_over)) {
        loop_stop(fixture->loop);
    }
}

static void write_small(void *arg, const struct http_request *request,
                        struct http_answer *answer)
{
    (void)arg;
    (void)request;
    buf_printf(&answer->body, "small\n");
}

static void write_large(void *arg, const struct http_request *request,
                        struct http_answer *answer)
{
    (void)arg;
    (void)request;
    for (uint32_t i = 0; i < LARGE_SIZE / 4; i++) {
        buf_put_u32(&answer->body, i);
    }
}

/* More than sockets hold. */
static void write_much(void *arg, const struct http_request *request,
                       struct http_answer *answer)
{
    static const char zeros[HTTP_BODY_SIZE_MAX / 4];

    (void)arg;
    (void)request;
    buf_put(&answer->body, zeros, sizeof(zeros));
}

static void write_slowly(void *arg, const struct http_request *request,
                         struct http_answer *answer)
{
    uint64_t until_us = loop_clock_us() + (uint64_t)SLOW_PAGE_MS * 1000;

    (void)arg;
    (void)request;
    while (loop_clock_us() < until_us) {
    }
    buf_printf(&answer->body, "slow\n");
}

/* As if the process was stopped meanwhile. A rest in proportion would be longer
 * than the patience of a client. */
static void write_with_pause(void *arg, const struct http_request *request,
                             struct http_answer *answer)
{
    (void)poll(NULL, 0, PATIENCE_MS / (HTTP_SHARE - 2));
    write_small(arg, request, answer);
}

static const struct http_page pages[] = {
    {"/small", write_small},      {"/large", write_large},
    {"/much", write_much},        {"/slow", write_slowly},
    {"/pause", write_with_pause}, {0},
};

static void *run(void *arg)
{
    struct fixture *fixture = (struct fixture *)arg;

    assert_ok(loop_run(fixture->loop));
    return NULL;
}

static void start(struct fixture *fixture, struct tls *tls, const char *token,
                  const struct http_timing *timing)
{
    const struct loop_config config = {.turn = on_turn, .arg = fixture};
    const struct http_server_config http = {
        .address = "127.0.0.1",
        .tls = tls,
        .site = {.pages = pages, .token = bytes_of_string(token)}};
    struct buf error;

    *fixture = (struct fixture){.tls = tls};
    fixture->answer = malloc(ANSWER_SIZE_MAX);
    assert_non_null(fixture->answer);
    buf_init(&error, 1024);
    assert_ok(loop_new(&config, &fixture->loop));
    assert_ok(http_server_new(fixture->loop, &http, &error, &fixture->server));
    if (timing != NULL) {
        http_server_set_timing(fixture->server, timing);
    }
    assert_int_equal(pthread_create(&fixture->thread, NULL, run, fixture), 0);
}

static void stop(struct fixture *fixture)
{
    atomic_store(&fixture->is_over, true);
    loop_wake(fixture->loop);
    assert_int_equal(pthread_join(fixture->thread, NULL), 0);
    http_server_free(fixture->server);
    loop_free(fixture->loop);
    tls_free(fixture->tls);
    free(fixture->answer);
}

/* --- Clients -------------------------------------------------------------- */

static int dial(const struct fixture *fixture, int room)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET,
        .sin_port = htons(http_server_port(fixture->server)),
        .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    assert_true(fd >= 0);
    if (room > 0) {
        assert_int_equal(
            setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &room, sizeof(room)), 0);
    }
    /* No SO_RCVTIMEO: with it, a pause interrupts each read (signal(7)). */
    assert_int_equal(connect(fd,
                             (const struct sockaddr *)(const void *)&address,
                             sizeof(address)),
                     0);
    return fd;
}

static void say(int fd, const char *text)
{
    size_t size = strlen(text);

    assert_int_equal(send(fd, text, size, MSG_NOSIGNAL), (ssize_t)size);
}

/* All until the server closes; how much that is. */
static size_t hear_all(struct fixture *fixture, int fd)
{
    size_t size = 0;
    ssize_t got;

    while ((got = recv(fd, fixture->answer + size, ANSWER_SIZE_MAX - 1 - size,
                       0)) > 0) {
        size += (size_t)got;
    }
    fixture->answer[size] = '\0';
    assert_true(got == 0 || errno == ECONNRESET);
    (void)close(fd);
    return size;
}

static void assert_begins(const struct fixture *fixture, const char *text)
{
    assert_memory_equal(fixture->answer, text, strlen(text));
}

static void assert_says(struct fixture *fixture, const char *request,
                        const char *expected)
{
    int fd = dial(fixture, 0);

    say(fd, request);
    (void)hear_all(fixture, fd);
    assert_begins(fixture, expected);
}

/* --- Tests ---------------------------------------------------------------- */

static void one_connection_serves_many_requests(void **state)
{
    struct fixture fixture;
    const char *at;
    int fd;

    (void)state;
    start(&fixture, NULL, "", NULL);
    fd = dial(&fixture, 0);
    say(fd, "GET /small HTTP/1.1\r\nHost: q\r\n\r\n"
            "HEAD /small HTTP/1.1\r\nHost: q\r\n\r\n"
            "GET /sm");
    say(fd, "all HTTP/1.1\r\nConnection: close\r\n\r\n");
    (void)hear_all(&fixture, fd);
    assert_begins(&fixture, "HTTP/1.1 200 OK\r\n");
    at = strstr(fixture.answer, "\r\n\r\nsmall\nHTTP/1.1 200 OK\r\n");
    assert_non_null(at);
    /* The head of an answer to HEAD has its size, and no body follows. */
    at = strstr(at + 10, "Content-Length: 6\r\n");
    assert_non_null(at);
    at = strstr(at, "\r\n\r\nHTTP/1.1 200 OK\r\n");
    assert_non_null(at);
    at = strstr(at + 4, "Connection: close\r\n\r\nsmall\n");
    assert_non_null(at);
    assert_string_equal(at, "Connection: close\r\n\r\nsmall\n");
    stop(&fixture);
}

static void refusals_are_heard(void **state)
{
    static char large[20000];
    struct fixture fixture;

    (void)state;
    start(&fixture, NULL, "", NULL);
    assert_says(&fixture, "GET /none HTTP/1.1\r\nConnection: close\r\n\r\n",
                "HTTP/1.1 404 ");
    assert_says(&fixture, "nonsense\r\n\r\n", "HTTP/1.1 400 ");
    memset(large, 'a', sizeof(large) - 1);
    memcpy(large, "POST /small HTTP/1.1\r\nContent-Length: 19000\r\n\r\n", 47);
    assert_says(&fixture, large, "HTTP/1.1 405 ");
    assert_non_null(strstr(fixture.answer, "\r\nAllow: GET, HEAD\r\n"));
    memcpy(large, "GET /small HTTP/1.1\r\nX: aaaaaaaaaaaaaaaaaaaaaaaaa", 47);
    assert_says(&fixture, large, "HTTP/1.1 431 ");
    stop(&fixture);
}

static void assert_large(const char *answer, size_t size)
{
    const char *body = strstr(answer, "\r\n\r\n") + 4;

    assert_int_equal(size - (size_t)(body - answer), LARGE_SIZE);
    for (uint32_t i = 0; i < LARGE_SIZE / 4; i += 1009) {
        uint32_t number;

        memcpy(&number, body + (size_t)i * 4, sizeof(number));
        assert_int_equal(ntohl(number), i);
    }
}

static void a_large_answer_comes_whole(void **state)
{
    struct fixture fixture;
    int fd;

    (void)state;
    start(&fixture, NULL, "", NULL);
    fd = dial(&fixture, 4096);
    say(fd, "GET /large HTTP/1.0\r\n\r\n");
    assert_large(fixture.answer, hear_all(&fixture, fd));
    stop(&fixture);
}

/* When the server ends it, whoever has said so much of a request. */
static uint64_t ended_after_ms(struct fixture *fixture, const char *text,
                               const char *expected)
{
    uint64_t began_ms = now_ms();
    int fd = dial(fixture, 0);

    say(fd, text);
    (void)hear_all(fixture, fd);
    assert_begins(fixture, expected);
    return now_ms() - began_ms;
}

static void slow_requests_end(void **state)
{
    struct http_timing timing = {.request_ms = 200,
                                 .answer_ms = NEVER_MS,
                                 .idle_ms = NEVER_MS,
                                 .sweep_ms = 10};
    struct fixture fixture;
    uint64_t took_ms;

    (void)state;
    start(&fixture, NULL, "", &timing);
    took_ms = ended_after_ms(&fixture, "", "");
    assert_true(took_ms >= 200);
    took_ms = ended_after_ms(&fixture, "GET /sm", "HTTP/1.1 408 ");
    assert_true(took_ms >= 200);
    stop(&fixture);
    timing.idle_ms = 1500;
    start(&fixture, NULL, "", &timing);
    took_ms = ended_after_ms(&fixture, "GET /small HTTP/1.1\r\n\r\n",
                             "HTTP/1.1 200 ");
    assert_true(took_ms >= 1500);
    stop(&fixture);
}

static void who_does_not_read_is_closed(void **state)
{
    static const struct http_timing timing = {.request_ms = NEVER_MS,
                                              .answer_ms = 200,
                                              .idle_ms = NEVER_MS,
                                              .sweep_ms = 10};
    struct fixture fixture;
    uint64_t began_ms;
    int fd;

    (void)state;
    start(&fixture, NULL, "", &timing);
    began_ms = now_ms();
    fd = dial(&fixture, 4096);
    say(fd, "GET /large HTTP/1.1\r\n\r\n");
    while (!atomic_load(&fixture.has_closed_all)) {
        assert_true(now_ms() - began_ms < PATIENCE_MS);
        (void)poll(NULL, 0, 20);
    }
    /* It gets no more than was on its way. */
    assert_true(hear_all(&fixture, fd) < LARGE_SIZE / 4);
    assert_says(&fixture, "GET /small HTTP/1.0\r\n\r\n", "HTTP/1.1 200 ");
    stop(&fixture);
}

static void a_crowd_without_requests_keeps_nobody_out(void **state)
{
    static const struct http_timing timing = {
        .request_ms = 5000, .answer_ms = 5000, .idle_ms = 5000, .sweep_ms = 20};
    int fds[3 * HTTP_CONNECTIONS_MAX];
    struct fixture fixture;

    (void)state;
    start(&fixture, NULL, "", &timing);
    for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++) {
        fds[i] = dial(&fixture, 0);
        if (i % 2 == 0) {
            say(fds[i], "GET /sma");
        }
    }
    assert_says(&fixture, "GET /small HTTP/1.0\r\n\r\n", "HTTP/1.1 200 ");
    for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++) {
        (void)close(fds[i]);
    }
    stop(&fixture);
}

static void who_comes_when_all_are_served_is_turned_away(void **state)
{
    static const struct http_timing timing = {.request_ms = NEVER_MS,
                                              .answer_ms = NEVER_MS,
                                              .idle_ms = NEVER_MS,
                                              .sweep_ms = 50};
    int fds[HTTP_CONNECTIONS_MAX];
    struct fixture fixture;
    const struct http_counters *counters;

    (void)state;
    start(&fixture, NULL, "", &timing);
    counters = http_server_counters(fixture.server);
    for (size_t i = 0; i < HTTP_CONNECTIONS_MAX; i++) {
        fds[i] = dial(&fixture, 4096);
        say(fds[i], "GET /much HTTP/1.0\r\n\r\n"); /* and does not read */
    }
    while (*(const volatile uint64_t *)&counters->requests <
           HTTP_CONNECTIONS_MAX) {
        (void)poll(NULL, 0, 10);
    }
    assert_says(&fixture, "", "HTTP/1.1 503 ");
    assert_int_equal(counters->turned_away, 1);
    for (size_t i = 0; i < HTTP_CONNECTIONS_MAX; i++) {
        (void)close(fds[i]);
    }
    stop(&fixture);
}

static void pages_leave_the_loop_its_time(void **state)
{
    enum { COUNT = 20 };
    struct fixture fixture;
    uint64_t began_ms;
    int fd;

    (void)state;
    start(&fixture, NULL, "", NULL);
    fd = dial(&fixture, 0);
    began_ms = now_ms();
    for (int i = 0; i < COUNT - 1; i++) {
        say(fd, "GET /slow HTTP/1.1\r\n\r\n");
    }
    say(fd, "GET /slow HTTP/1.0\r\n\r\n");
    (void)hear_all(&fixture, fd);
    /* The first one waits for nothing. */
    assert_true(now_ms() - began_ms >=
                (uint64_t)SLOW_PAGE_MS * HTTP_SHARE * (COUNT - 1));
    assert_int_equal(http_server_counters(fixture.server)->requests, COUNT);
    stop(&fixture);
}

static void a_pause_during_a_page_delays_the_next_one_little(void **state)
{
    struct fixture fixture;

    (void)state;
    start(&fixture, NULL, "", NULL);
    assert_says(&fixture, "GET /pause HTTP/1.0\r\n\r\n", "HTTP/1.1 200 ");
    assert_says(&fixture, "GET /small HTTP/1.0\r\n\r\n", "HTTP/1.1 200 ");
    stop(&fixture);
}

/* Nothing is opened here: only the check is asked. */
static void it_is_open_to_others_with_tls_and_a_token_alone(void **state)
{
    /* The check looks at whether there is one, and no further. */
    static char some_tls;
    static const struct {
        const char *address;
        bool has_tls;
        const char *token;
        int rv;
    } cases[] = {
        {"0.0.0.0", false, "", ERR_FORBIDDEN},
        {"0.0.0.0", false, "secret", ERR_FORBIDDEN},
        {"0.0.0.0", true, "", ERR_FORBIDDEN},
        {"0.0.0.0", true, "secret", 0},
        {"::", false, "secret", ERR_FORBIDDEN},
        {"::", true, "secret", 0},
        {"10.0.0.1", false, "secret", ERR_FORBIDDEN},
        {"127.0.0.1", false, "", 0},
        {"127.1.2.3", false, "", 0},
        {"::1", false, "", 0},
        {"localhost", false, "", ERR_FORBIDDEN},
    };
    struct buf error;

    (void)state;
    buf_init(&error, 1024);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct http_server_config config = {
            .address = cases[i].address,
            .tls = cases[i].has_tls ? (struct tls *)(void *)&some_tls : NULL,
            .site = {.pages = pages, .token = bytes_of_string(cases[i].token)}};

        buf_clear(&error);
        assert_err(http_server_check(&config, &error), cases[i].rv);
        assert_int_equal(error.size > 0, cases[i].rv != 0);
    }
    buf_close(&error);
}

/* A name is no address: without the check it would be ERR_BADARG. */
static void what_the_check_refuses_is_not_opened(void **state)
{
    const struct http_server_config config = {.address = "localhost",
                                              .site = {.pages = pages}};
    const struct loop_config loop_config = {0};
    struct http_server *server;
    struct loop *loop;
    struct buf error;

    (void)state;
    buf_init(&error, 1024);
    assert_ok(loop_new(&loop_config, &loop));
    assert_err(http_server_new(loop, &config, &error, &server), ERR_FORBIDDEN);
    buf_close(&error);
    loop_free(loop);
}

static void assert_says_nothing(struct fixture *fixture, const char *request)
{
    int fd = dial(fixture, 0);

    say(fd, request);
    (void)hear_all(fixture, fd);
    assert_null(strstr(fixture->answer, "HTTP"));
}

static size_t hear_sealed(struct fixture *fixture, SSL *ssl)
{
    size_t size = 0;
    int got;

    while ((got = SSL_read(ssl, fixture->answer + size,
                           (int)(ANSWER_SIZE_MAX - 1 - size))) > 0) {
        size += (size_t)got;
    }
    fixture->answer[size] = '\0';
    return size;
}

static void over_tls_the_token_is_enough(void **state)
{
    static const char *const requests[] = {
        "GET /large HTTP/1.0\r\nAuthorization: Bearer secret\r\n\r\n",
        "GET /large HTTP/1.0\r\n\r\n"};
    struct certificates certificates;
    struct tls_config tls_config;
    struct fixture fixture;
    SSL_CTX *context;

    (void)state;
    certificates_init(&certificates);
    tls_config = certificates_config(&certificates, "ours", "a@127.0.0.1");
    start(&fixture, certificates_tls(&tls_config), "secret", NULL);
    context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
    assert_int_equal(
        SSL_CTX_load_verify_locations(context, tls_config.ca_file, NULL), 1);
    for (size_t i = 0; i < 2; i++) {
        int fd = dial(&fixture, 0);
        int size = (int)strlen(requests[i]);
        SSL *ssl = SSL_new(context);
        size_t heard;

        assert_int_equal(SSL_set_fd(ssl, fd), 1);
        assert_int_equal(SSL_connect(ssl), 1);
        assert_int_equal(SSL_write(ssl, requests[i], size), size);
        heard = hear_sealed(&fixture, ssl);
        if (i == 0) {
            assert_large(fixture.answer, heard);
        } else {
            assert_begins(&fixture, "HTTP/1.1 401 ");
        }
        SSL_free(ssl);
        (void)close(fd);
    }
    /* Plain text on the same port gets an alert, and no page. */
    assert_says_nothing(&fixture, "GET /small HTTP/1.0\r\n\r\n");
    SSL_CTX_free(context);
    stop(&fixture);
    certificates_close(&certificates);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_connection_serves_many_requests),
        cmocka_unit_test(refusals_are_heard),
        cmocka_unit_test(a_large_answer_comes_whole),
        cmocka_unit_test(slow_requests_end),
        cmocka_unit_test(who_does_not_read_is_closed),
        cmocka_unit_test(a_crowd_without_requests_keeps_nobody_out),
        cmocka_unit_test(who_comes_when_all_are_served_is_turned_away),
        cmocka_unit_test(pages_leave_the_loop_its_time),
        cmocka_unit_test(a_pause_during_a_page_delays_the_next_one_little),
        cmocka_unit_test(it_is_open_to_others_with_tls_and_a_token_alone),
        cmocka_unit_test(what_the_check_refuses_is_not_opened),
        cmocka_unit_test(over_tls_the_token_is_enough),
    };

    return cmocka_run_group_tests_name("http_server", tests, NULL, NULL);
}
