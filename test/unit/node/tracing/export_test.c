/* SPDX-License-Identifier: Apache-2.0
 * The export of spans to a collector that works, refuses or hangs. */
#include "lib/receiver.h"
#include "node/tracing/collector.h"
#include "node/tracing/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

static struct receiver *receiver;

static int set_up(void **state)
{
    static const char *const names[] = {"OTEL_EXPORTER_OTLP_ENDPOINT",
                                        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
                                        "OTEL_EXPORTER_OTLP_HEADERS",
                                        "OTEL_EXPORTER_OTLP_TRACES_HEADERS",
                                        "OTEL_EXPORTER_OTLP_PROTOCOL",
                                        "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
                                        "OTEL_TRACES_EXPORTER",
                                        "OTEL_SDK_DISABLED",
                                        "OTEL_SERVICE_NAME"};

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        assert_int_equal(unsetenv(names[i]), 0);
    }
    receiver = receiver_new();
    return fixture_idle(state);
}

static int tear_down(void **state)
{
    int rv = fixture_close(state);

    receiver_free(receiver);
    return rv;
}

static void set(const char *name, const char *value)
{
    assert_int_equal(setenv(name, value, 1), 0);
}

static struct exporter *given_member(struct fixture *f)
{
    fixture_set(f, 0, "trace_export_url", receiver_url(receiver, "/"));
    fixture_start(f, 0);
    return &f->node->tracing->exporter;
}

static void add_spans(struct fixture *f, int count)
{
    struct span span = {.trace = {1, 2},
                        .id = 3,
                        .name = bytes_of_string("a\"b"),
                        .node = bytes_of_string("w@host"),
                        .start_us = 5,
                        .duration_us = 2};

    span_add_number(&span, "big", INT64_MAX);
    for (int i = 0; i < count; i++) {
        spans_add(f->node, SPANS_SAMPLED, &span);
    }
}

/* Skips the pauses, and waits for the end of one attempt. */
static void attempt(struct fixture *f, struct exporter *exporter)
{
    export_tick(f->node);
    exporter->batch_due_ms = 0;
    exporter->next_ms = 0;
    export_tick(f->node);
    await(f, !exporter->is_sending);
}

static void spans_arrive_once_and_also_at_the_end(void **state)
{
    struct fixture *f = *state;
    struct exporter *exporter = given_member(f);

    add_spans(f, 2);
    await(f, exporter->exported == 2);
    assert_has(receiver_request(receiver, 0), "POST /v1/traces ");
    assert_has(receiver_request(receiver, 0), "application/json");
    assert_has(receiver_body(receiver, 0),
               "{\"traceId\":\"00000000000000010000000000000002\","
               "\"spanId\":\"0000000000000003\",\"name\":\"a\\\"b\",\"kind\":1,"
               "\"startTimeUnixNano\":\"5000\",\"endTimeUnixNano\":\"7000\","
               "\"attributes\":[{\"key\":\"big\",\"value\":{\"intValue\":"
               "\"9223372036854775807\"}}]}]}]}]}");
    assert_int_equal(receiver_count(receiver), 1);
    add_spans(f, 1);
    fixture_stop(f, 0);
    assert_int_equal(receiver_count(receiver), 2);
}

static void only_some_statuses_are_retried(void **state)
{
    struct fixture *f = *state;
    struct exporter *exporter = given_member(f);

    receiver_set_status(receiver, 503);
    add_spans(f, 1);
    attempt(f, exporter);
    assert_true(exporter->is_failing);
    receiver_set_status(receiver, 200);
    attempt(f, exporter);
    assert_int_equal(exporter->exported, 1);
    assert_string_equal(receiver_body(receiver, 0), receiver_body(receiver, 1));

    receiver_set_status(receiver, 500);
    add_spans(f, 1);
    attempt(f, exporter);
    assert_int_equal(exporter->lost, 1);

    receiver_set_status(receiver, 429);
    add_spans(f, 1);
    while (exporter->lost == 1) {
        attempt(f, exporter);
    }
    assert_int_equal(receiver_count(receiver), 2 + 1 + 6);
}

static void a_hanging_collector_loses_the_oldest_spans(void **state)
{
    struct fixture *f = *state;
    struct exporter *exporter = given_member(f);
    struct sender_state sender;

    receiver_set_status(receiver, RECEIVER_HANGS);
    add_spans(f, 50000);
    for (int i = 0; i < 200; i++) {
        export_tick(f->node);
    }
    sender_get_state(exporter->sender, &sender);
    assert_true(sender.queued <= 1);
    assert_true(exporter->batch.json.size < (size_t)1024 * 1024);
    assert_true(exporter->cursor.missed > 0);
}

static void the_variables_name_a_collector(void **state)
{
    struct fixture *f = *state;

    set("OTEL_EXPORTER_OTLP_ENDPOINT", receiver_url(receiver, "/otlp/"));
    set("OTEL_EXPORTER_OTLP_HEADERS", "a = Basic%20x=, b=100%");
    set("OTEL_SERVICE_NAME", "shop");
    fixture_start(f, 0);
    add_spans(f, 1);
    attempt(f, &f->node->tracing->exporter);
    assert_has(receiver_request(receiver, 0), "POST /otlp/v1/traces ");
    assert_has(receiver_request(receiver, 0), "\r\na: Basic x=\r\nb: 100%\r\n");
    assert_has(receiver_body(receiver, 0), "\"shop\"");
}

static void other_variables_turn_it_off_and_never_fail_a_start(void **state)
{
    static const char *const pairs[][2] = {
        {"OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"},
        {"OTEL_TRACES_EXPORTER", "none"},
        {"OTEL_SDK_DISABLED", "TRUE"},
        {"OTEL_EXPORTER_OTLP_HEADERS", "a=1%0d%0ab: 2"},
        {"OTEL_EXPORTER_OTLP_HEADERS", "a=1%00b: 2"},
        {"OTEL_EXPORTER_OTLP_HEADERS", "a"},
        {"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "ftp://127.0.0.1/"}};
    struct fixture *f = *state;

    set("OTEL_EXPORTER_OTLP_ENDPOINT", receiver_url(receiver, ""));
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        set(pairs[i][0], pairs[i][1]);
        fixture_start(f, 0);
        assert_null(f->node->tracing->exporter.sender);
        fixture_stop(f, 0);
        assert_int_equal(unsetenv(pairs[i][0]), 0);
    }
    fixture_set(f, 0, "trace_export_url", "off");
    fixture_start(f, 0);
    assert_null(f->node->tracing->exporter.sender);
}

static void assert_refused(struct fixture *f, const char *why)
{
    struct buf error;

    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    assert_int_not_equal(tracing_check(&f->members[0].settings, &error), 0);
    buf_put_u8(&error, 0);
    assert_has((const char *)error.data, why);
    assert_null(strstr((const char *)error.data, "hunter2"));
    buf_close(&error);
}

static void secrets_are_in_a_file_and_in_no_error(void **state)
{
    struct fixture *f = *state;
    struct settings *settings = &f->members[0].settings;
    char *path = settings->trace_export_headers_file;
    char *url = settings->trace_export_url;
    FILE *file;

    (void)snprintf(url, SETTINGS_TEXT_SIZE_MAX, "http://a:hunter2@127.0.0.1");
    assert_refused(f, "trace_export_headers_file");
    (void)snprintf(url, SETTINGS_TEXT_SIZE_MAX, "ftp://127.0.0.1/hunter2");
    assert_refused(f, "trace_export_url");
    (void)snprintf(url, SETTINGS_TEXT_SIZE_MAX, "%s",
                   receiver_url(receiver, "/v1/traces"));
    (void)snprintf(path, SETTINGS_PATH_SIZE_MAX, "%s/headers", f->dir);
    assert_refused(f, "cannot read");
    file = fopen(path, "we");
    assert_non_null(file);
    assert_true(fputs("# a comment\r\nToken: hunter2\r\n", file) > 0);
    assert_int_equal(fclose(file), 0);
    assert_int_equal(chmod(path, 0644), 0);
    assert_refused(f, "headers");
    assert_int_equal(chmod(path, 0600), 0);
    fixture_start(f, 0);
    add_spans(f, 1);
    attempt(f, &f->node->tracing->exporter);
    assert_has(receiver_request(receiver, 0), "POST /v1/traces ");
    assert_has(receiver_request(receiver, 0), "\r\nToken: hunter2\r\n");
}

static void variable_headers_go_to_no_other_collector(void **state)
{
    struct fixture *f = *state;
    struct exporter *exporter;

    set("OTEL_EXPORTER_OTLP_HEADERS", "token=hunter2");
    exporter = given_member(f);
    add_spans(f, 1);
    attempt(f, exporter);
    assert_null(strstr(receiver_request(receiver, 0), "hunter2"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(spans_arrive_once_and_also_at_the_end),
        TEST(only_some_statuses_are_retried),
        TEST(a_hanging_collector_loses_the_oldest_spans),
        TEST(the_variables_name_a_collector),
        TEST(other_variables_turn_it_off_and_never_fail_a_start),
        TEST(secrets_are_in_a_file_and_in_no_error),
        TEST(variable_headers_go_to_no_other_collector),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
