/* SPDX-License-Identifier: Apache-2.0
 * outbound/sender, with real receivers on the loopback. */
#include "lib/receiver.h"
#include "lib/test.h"
#include "outbound/sender.h"
#include "store/clock.h"

#include <unistd.h>

enum { WAIT_MS = 60000, NEVER_MS = 3600000 };

#define AWAIT(condition)                                                \
    for (uint64_t until_us = clock_now_us() + (uint64_t)WAIT_MS * 1000; \
         !(condition); (void)usleep(1000)) {                            \
        assert_true(clock_now_us() < until_us);                         \
    }

static struct sender_config config_of(const char *url)
{
    return (struct sender_config){.url = url,
                                  .content_type = "application/json",
                                  .timeout_ms = NEVER_MS,
                                  .queue_size_max = 4096};
}

static struct sender *open_sender(struct sender_config config)
{
    struct sender *sender = NULL;
    struct buf error;

    buf_init(&error, 256);
    assert_ok(sender_new(&config, &sender, &error));
    buf_close(&error);
    return sender;
}

static struct sender_state state_of(const struct sender *sender)
{
    struct sender_state state;

    sender_get_state(sender, &state);
    return state;
}

static struct sender_state send_one(struct sender *sender)
{
    assert_ok(sender_send(sender, bytes_of_string("{}")));
    AWAIT(state_of(sender).queued == 0);
    return state_of(sender);
}

static void requests_arrive_in_order(void **unused)
{
    struct receiver *receiver = receiver_new();
    struct sender_config config = config_of(receiver_url(receiver, "/a?b=c"));
    struct sender *sender;
    struct sender_state state;

    (void)unused;
    config.headers = (const char *const[]){"X-Key: 7", NULL};
    sender = open_sender(config);
    assert_ok(sender_send(sender, bytes_of_string("one")));
    assert_ok(sender_send(sender, bytes_of(NULL, 0)));
    assert_ok(sender_send(sender, bytes_of_string("three")));
    sender_flush(sender, WAIT_MS);
    state = state_of(sender);
    assert_int_equal(state.sent, 3);
    assert_int_equal(state.queued_size, 0);
    assert_int_equal(state.status, 200);
    assert_string_equal(state.answer, "answer");
    assert_string_equal(receiver_body(receiver, 0), "one");
    assert_string_equal(receiver_body(receiver, 1), "");
    assert_string_equal(receiver_body(receiver, 2), "three");
    assert_non_null(strstr(receiver_request(receiver, 0), "POST /a?b=c "));
    assert_non_null(strstr(receiver_request(receiver, 0), "X-Key: 7\r\n"));
    assert_non_null(strstr(receiver_request(receiver, 0), "application/json"));
    sender_free(sender);

    config.content_type = NULL;
    sender = open_sender(config);
    assert_int_equal(send_one(sender).sent, 1);
    assert_non_null(strstr(receiver_request(receiver, 3), "GET /a?b=c "));
    sender_free(sender);
    receiver_free(receiver);
}

/* Its timeout is an hour, so the test ends only if nothing waits for it. */
static void a_hanging_receiver_delays_only_its_own_queue(void **unused)
{
    static const uint8_t body[1000];
    struct receiver *hanging = receiver_new();
    struct receiver *healthy = receiver_new();
    struct sender *stuck = open_sender(config_of(receiver_url(hanging, "/")));
    struct sender *other = open_sender(config_of(receiver_url(healthy, "/")));

    (void)unused;
    receiver_set_status(hanging, RECEIVER_HANGS);
    for (int i = 0; i < 100; i++) {
        assert_err(sender_send(stuck, bytes_of(body, sizeof(body))),
                   i < 4 ? 0 : ERR_BUSY);
    }
    AWAIT(receiver_count(hanging) == 1);
    assert_int_equal(send_one(other).sent, 1);
    assert_int_equal(state_of(stuck).queued, 4);
    assert_int_equal(state_of(stuck).dropped, 96);
    sender_flush(stuck, 10);
    sender_free(other);
    sender_free(stuck);
    receiver_free(hanging);
    receiver_free(healthy);
}

static void failures_are_described_without_the_url(void **unused)
{
    struct receiver *receiver = receiver_new();
    struct sender_config config = config_of(receiver_url(receiver, "/secret"));
    struct sender *sender;
    struct sender_state state;

    (void)unused;
    config.timeout_ms = 50;
    receiver_set_status(receiver, RECEIVER_HANGS);
    sender = open_sender(config);
    state = send_one(sender);
    assert_true(state.is_failing);
    assert_int_equal(state.status, 0);
    assert_string_equal(state.error, "Timeout was reached");
    sender_free(sender);

    config.timeout_ms = NEVER_MS;
    config.attempts_max = 3;
    receiver_set_status(receiver, 307);
    sender = open_sender(config);
    state = send_one(sender);
    assert_int_equal(state.failed, 1);
    assert_string_equal(state.error,
                        "HTTP status 307; redirects are not followed");
    for (size_t i = 0; i < receiver_count(receiver); i++) {
        assert_null(strstr(receiver_request(receiver, i), "/moved"));
    }
    sender_free(sender);
    receiver_free(receiver);
}

static void transient_failures_are_repeated(void **unused)
{
    struct receiver *receiver = receiver_new();
    struct sender_config config = config_of(receiver_url(receiver, "/"));
    struct sender *sender;

    (void)unused;
    config.attempts_max = 2;
    sender = open_sender(config);
    receiver_set_status(receiver, 503);
    assert_int_equal(send_one(sender).failed, 1);
    assert_int_equal(receiver_count(receiver), 2);
    assert_true(state_of(sender).failing_ms >= SENDER_RETRY_MS);
    receiver_set_status(receiver, 400);
    assert_int_equal(send_one(sender).failed, 2);
    assert_int_equal(receiver_count(receiver), 3);
    receiver_set_status(receiver, 202);
    assert_false(send_one(sender).is_failing);
    assert_int_equal(state_of(sender).failing_ms, 0);
    sender_free(sender);
    receiver_free(receiver);
}

static void assert_refused(struct sender_config config, const char *words)
{
    struct buf error;

    buf_init(&error, 256);
    assert_err(sender_check(&config, &error), ERR_BADARG);
    buf_put_u8(&error, 0);
    assert_non_null(strstr((const char *)error.data, words));
    assert_null(strstr((const char *)error.data, "secret"));
    buf_close(&error);
}

/* sender_check() connects to nothing. */
static void bad_urls_and_headers_are_refused(void **unused)
{
    struct sender_config config = config_of("HTTPS://127.0.0.1/secret");

    (void)unused;
    assert_refused(config_of(""), "http://");
    assert_refused(config_of("127.0.0.1/secret"), "http://");
    assert_refused(config_of("file:///secret"), "http://");
    assert_refused(config_of("http://127.0.0.1/a secret"), "blank");
    assert_refused(config_of("http://127.0.0.1/\r\nsecret"), "control");
    assert_refused(config_of("http://127.0.0.1:99999/secret"), "port");
    assert_refused(config_of("http://"), "host");
    config.headers = (const char *const[]){"A: secret\r\nB: c", NULL};
    assert_refused(config, "header");
    config.headers = (const char *const[]){"secret", NULL};
    assert_refused(config, "header");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_arrive_in_order),
        cmocka_unit_test(a_hanging_receiver_delays_only_its_own_queue),
        cmocka_unit_test(failures_are_described_without_the_url),
        cmocka_unit_test(transient_failures_are_repeated),
        cmocka_unit_test(bad_urls_and_headers_are_refused),
    };

    return cmocka_run_group_tests_name("sender", tests, NULL, NULL);
}
