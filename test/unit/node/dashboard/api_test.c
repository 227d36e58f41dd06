/* SPDX-License-Identifier: Apache-2.0
 * The JSON API of a real member. dashboard_SUITE has the browser's side. */
#include "io/log_recent.h"
#include "node/dashboard/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>

static int with_http(void **state)
{
    struct fixture *f;
    int rv = fixture_idle(state);

    f = (struct fixture *)*state;
    fixture_set(f, 0, "http_listen", "127.0.0.1:0");
    fixture_start(f, 0);
    await(f, f->node->is_ready);
    return rv;
}

/* Returns the body, until the next call. */
static const char *get(struct fixture *f, const char *path, unsigned status)
{
    static char text[HTTP_BODY_SIZE_MAX];
    struct http_request request;
    struct http_answer answer = {.status = 200};

    (void)snprintf(text, sizeof(text), "GET /api/%s HTTP/1.1\r\n\r\n", path);
    http_request_init(&request);
    assert_int_equal(http_request_read(&request, bytes_of_string(text)),
                     strlen(text));
    buf_init(&answer.body, sizeof(text) - 1);
    dashboard_api(f->node, &request, &answer);
    assert_ok(buf_error(&answer.body));
    assert_int_equal(answer.status, status);
    memcpy(text, answer.body.data, answer.body.size);
    text[answer.body.size] = '\0';
    buf_close(&answer.body);
    return text;
}

static void every_path_answers(void **state)
{
    struct fixture *f = (struct fixture *)*state;
    char paths[1024];
    char path[64];
    size_t count = 0;

    (void)snprintf(paths, sizeof(paths), "%s", get(f, "nothing", 404));
    for (const char *at = paths; (at = strstr(at, "/api/")) != NULL; count++) {
        at += strlen("/api/");
        (void)snprintf(path, sizeof(path), "%.*s?id=a", (int)strcspn(at, " \""),
                       at);
        if (strcmp(path, "jobs?id=a") == 0) { /* only a worker can answer */
            assert_has(get(f, path, 503), "\"error\":");
        } else {
            assert_non_null(strchr("[{", get(f, path, 200)[0]));
        }
    }
    assert_true(count > 10);
    assert_has(get(f, "status", 200), "\"quorum\":true");
    assert_null(strstr(get(f, "status", 200), "\"links\""));
}

static void a_bad_query_names_its_parameter(void **state)
{
    static const char *const cases[][2] = {
        {"sandboxes?limit=0", "limit must"},
        {"sandboxes?limit=1001", "limit must"},
        {"sandboxes?limit=18446744073709551617", "limit must"},
        {"sandboxes?from=-1", "from must"},
        {"sandboxes?status=%22", "status must"},
        {"sandbox", "id must"},
        {"metrics?limit=1x", "limit must"},
        {"events?after=%00", "after must"},
    };
    struct fixture *f = (struct fixture *)*state;

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_has(get(f, cases[i][0], 400), cases[i][1]);
    }
    assert_has(get(f, "sandboxes?from=4294967295&status=FAILED&limit=", 200),
               "\"next\":null");
}

/* Without `http_listen`, as for Quorate.Dashboard. */
static void sandboxes_are_searched_and_keep_their_owners(void **state)
{
    struct fixture *f = (struct fixture *)*state;
    struct remote *worker = fixture_worker(f, 0, "w1@127.0.0.1", "[]");

    (void)worker_create(f, worker, "b/Cart", "#{}");
    (void)worker_create(f, worker, "a/cart", "#{}");
    (void)worker_create(f, worker, "other", "#{}");
    assert_has(get(f, "sandboxes?search=%2FCART&limit=1", 200),
               "[{\"id\":\"a/cart\",\"key\":\"a%2Fcart\"");
    assert_has(get(f, "sandboxes?search=%2FCART&limit=1", 200),
               "\"running\":2,");
    assert_has(get(f, "sandboxes?after=a%2Fcart", 200), "[{\"id\":\"b/Cart\"");
    assert_has(get(f, "sandboxes?status=failed", 200), "\"sandboxes\":[]");
    assert_has(get(f, "sandboxes?worker=w2@127.0.0.1", 200), "\"running\":0,");
    assert_has(get(f, "sandbox?id=other", 200), "\"owners\":[]");
    fixture_disconnect(f, worker);
    await(f, f->node->machine.registry.unplaced_count == 3);
    assert_has(get(f, "sandbox?id=other", 200),
               "\"owners\":[{\"worker\":\"w1@127.0.0.1\",");
    assert_has(get(f, "sandbox?id=other", 200), "\"cause\":\"lease_expired\"");
    assert_has(get(f, "sandbox?id=none", 200),
               "{\"sandbox\":null,\"owners\":[]");
}

static void events_have_only_allowed_fields(void **state)
{
    struct fixture *f = (struct fixture *)*state;
    char peer[2000];

    log_set_level(LOG_ERROR);
    log_line(LOG_INFO, "one", "why=\"%s\" worker=%s dir=%s epoch=%u",
             "\" member=secret", "a\",\"b", "secret", 7U);
    log_line(LOG_WARN, "two", "%s", "id=\"a b\" reason=\"x worker=secret\"");
    log_line(LOG_DEBUG, "secret", "worker=w");
    memset(peer, 'p', sizeof(peer));
    log_line(LOG_WARN, "three", "peer=%.*s term=1", (int)sizeof(peer), peer);
    assert_has(get(f, "events", 200),
               "\"fields\":{\"worker\":\"a\\\",\\\"b\",\"epoch\":7}}");
    assert_has(get(f, "events", 200), "\"fields\":{\"id\":\"a b\"}}");
    assert_has(get(f, "events", 200), "ppp\"}}");
    assert_null(strstr(get(f, "events", 200), "secret"));
    assert_has(get(f, "events?after=1000000", 200), "{\"events\":[],");
}

static void count_event(void *arg, const struct log_event *event)
{
    size_t *counts = (size_t *)arg;

    counts[0]++;
    counts[1] += strcmp(event->name, "noise") == 0;
    counts[2] += strcmp(event->name, "rare") == 0;
}

static void a_flood_of_one_event_pushes_out_no_other_event(void **state)
{
    struct log_event event = {.name = "rare"};
    size_t counts[3] = {0};

    (void)state;
    log_recent_add(&event);
    for (size_t i = 0; i < (size_t)2 * LOG_RECENT_MAX; i++) {
        log_recent_add(&(struct log_event){.name = "noise"});
    }
    (void)log_recent_each(0, count_event, counts);
    assert_int_equal(counts[1], LOG_RECENT_OF_NAME_MAX);
    assert_int_equal(counts[2], 1);
    for (unsigned i = 0; i < LOG_RECENT_MAX; i++) {
        (void)snprintf(event.name, sizeof(event.name), "event_%u", i);
        event.time_ms = 1000 + i;
        log_recent_add(&event);
    }
    memset(counts, 0, sizeof(counts));
    assert_int_equal(log_recent_each(0, count_event, counts), 1000);
    assert_int_equal(counts[0], LOG_RECENT_MAX);
    assert_int_equal(counts[1] + counts[2], 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(every_path_answers, with_http,
                                        fixture_close),
        cmocka_unit_test_setup_teardown(a_bad_query_names_its_parameter,
                                        with_http, fixture_close),
        cmocka_unit_test_setup_teardown(
            sandboxes_are_searched_and_keep_their_owners, fixture_alone,
            fixture_close),
        cmocka_unit_test_setup_teardown(events_have_only_allowed_fields,
                                        with_http, fixture_close),
        cmocka_unit_test(a_flood_of_one_event_pushes_out_no_other_event),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
