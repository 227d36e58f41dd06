/* SPDX-License-Identifier: Apache-2.0
 * Alerts of members in this process: their settings, and who sends. */
#include "lib/receiver.h"
#include "node/consensus/consensus.h"
#include "node/monitoring/internal.h"
#include "unit/node/fixture.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum { WEBHOOK = RECEIVER_WEBHOOK * RECEIVERS_OF_KIND_MAX };

static void set_file(struct fixture *f, size_t member, const char *setting,
                     const char *content)
{
    char path[128];
    int fd;

    (void)snprintf(path, sizeof(path), "%s/%s%zu", f->dir, setting, member);
    fd = open(path, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, 0600);
    assert_int_equal(write(fd, content, strlen(content)), strlen(content));
    (void)close(fd);
    fixture_set(f, member, setting, path);
}

static void set_webhook(struct fixture *f, size_t member,
                        struct receiver *receiver)
{
    set_file(f, member, "alert_webhook_url_file", receiver_url(receiver, "/"));
    fixture_set(f, member, "alert_warning_after_ms", "0");
}

/* Lets the checks run in the next tick, and ends the pauses of retries. */
static bool hurry(struct fixture *f)
{
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        const struct node *node = f->members[i].node;

        if (node != NULL) {
            node->monitoring->checks.due_ms = 0;
        }
        if (node != NULL && node->monitoring->alerting != NULL) {
            node->monitoring->alerting->receivers[WEBHOOK].retry_ms = 0;
        }
    }
    return true;
}

static size_t count_with(struct receiver *receiver, const char *part)
{
    size_t count = 0;

    for (size_t i = 0; i < receiver_count(receiver); i++) {
        count += strstr(receiver_request(receiver, i), part) != NULL;
    }
    return count;
}

static struct remote *expect_node(struct fixture *f, size_t member)
{
    struct remote *client = fixture_connect(f, member, "c@127.0.0.1", member);

    assert_string_equal(ask(f, client, "partition_detector",
                            "set_expected_nodes", "[['gone@h']]"),
                        "ok");
    return client;
}

/* --- Settings ------------------------------------------------------------- */

static void assert_refused(struct fixture *f, const char *words)
{
    struct buf error;

    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    assert_err(monitoring_check(&f->members[0].settings, NULL, &error),
               ERR_BADARG);
    buf_put_u8(&error, 0);
    assert_has((const char *)error.data, words);
    assert_null(strstr((const char *)error.data, "s3cret"));
    buf_close(&error);
}

#define URL "http://127.0.0.1:1/s3cret\n"

/* The check connects to nothing. */
static void wrong_settings_are_refused_without_their_secrets(void **state)
{
    static const char *const files[][2] = {
        {"", "alert_slack_url_file: the file has no URL"},
        {"# note\n\n127.0.0.1:1/s3cret", "line 3: the URL must begin with"},
        {"\"" URL, "line 1: the URL must begin with"},
        {"ftp://127.0.0.1/s3cret", "must begin with"},
        {"http://127.0.0.1/s3cret # note", "blank"},
        {"Authorization: s3cret\n" URL, "a header must follow its URL"},
        {URL "A b: s3cret", "line 2: a header must be"},
        {URL URL URL URL URL, "line 5: at most 4 URLs"},
        {URL "A: 1\nB: 1\nC: 1\nD: 1\nE: 1", "at most 4 headers"},
    };
    static const char *const values[][3] = {
        {"alert_slack_url_file", "https://127.0.0.1/s3cret", "name of a file"},
        {"alert_slack_url_file", "/nonexistent", "read the file /nonexistent"},
        {"alertmanager_url", "http://u:s3cret@127.0.0.1", "_url_file"},
        {"alertmanager_url", "127.0.0.1:9093", "alertmanager_url: the URL"},
        {"alert_ca_file", "/nonexistent", "alert_ca_file: cannot read"},
        {"alert_labels", "env", "alert_labels: 'env' is not"},
        {"alert_labels", "https://127.0.0.1/s3cret", "'https://...' is not"},
        {"alert_ignore", "few_voters,fewer", "'fewer' is not a health check"},
    };
    struct fixture *f = (struct fixture *)*state;
    static struct settings clean;

    clean = f->members[0].settings;
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        set_file(f, 0, "alert_slack_url_file", files[i][0]);
        assert_refused(f, files[i][1]);
    }
    assert_int_equal(chmod(f->members[0].settings.alert_slack_url_file, 0644),
                     0);
    assert_refused(f, "chmod 600");
    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
        f->members[0].settings = clean;
        fixture_set(f, 0, values[i][0], values[i][1]);
        assert_refused(f, values[i][2]);
    }
}

static void files_are_read_as_people_save_them_and_again(void **state)
{
    struct fixture *f = (struct fixture *)*state;
    struct receiver *first = receiver_new();
    struct receiver *second = receiver_new();
    char text[256];

    (void)snprintf(text, sizeof(text),
                   "\xef\xbb\xbf# ours\r\n %s \r\nAuthorization: Bearer x\r\n",
                   receiver_url(first, "/am/?a=b"));
    set_file(f, 0, "alertmanager_url_file", text);
    set_webhook(f, 0, first);
    fixture_start(f, 0);
    (void)expect_node(f, 0);
    await(f, hurry(f) && count_with(first, "/node_missing/gone@h") == 1 &&
                 count_with(first, "QuorateNodeMissing") > 0);
    assert_true(count_with(first, "POST /am/api/v2/alerts?a=b ") > 0);
    assert_true(count_with(first, "\r\nAuthorization: Bearer x\r\n") > 0);

    set_file(f, 0, "alert_webhook_url_file", "wrong");
    monitoring_reload_receivers(f->node);
    assert_non_null(f->node->monitoring->alerting->receivers[WEBHOOK].sender);
    set_webhook(f, 0, second);
    monitoring_reload_receivers(f->node);
    await(f, hurry(f) && count_with(second, "/node_missing/gone@h") == 1);
    assert_int_equal(count_with(first, "/node_missing/gone@h"), 1);
    fixture_stop(f, 0);
    receiver_free(first);
    receiver_free(second);
}

static void ignored_checks_are_no_alerts(void **state)
{
    struct fixture *f = (struct fixture *)*state;
    struct receiver *receiver = receiver_new();
    struct remote *client;
    uint64_t round_ms;

    set_webhook(f, 0, receiver);
    fixture_set(f, 0, "alert_ignore", "few_voters, Node-Missing");
    fixture_start(f, 0);
    client = expect_node(f, 0);
    await(f,
          strstr(ask(f, client, "health_checker", "perform_health_check", "[]"),
                 "node_missing") != NULL);
    round_ms = f->node->monitoring->alerting->round_ms;
    await(f, hurry(f) && f->node->monitoring->alerting->round_ms > round_ms);
    assert_null(
        strstr(ask(f, client, "quorate", "alerts", "[]"), "node_missing"));
    fixture_stop(f, 0);
    receiver_free(receiver);
}

/* --- Failing receivers ---------------------------------------------------- */

static void a_test_reports_a_receiver_that_hangs(void **state)
{
    struct fixture *f = (struct fixture *)*state;
    struct receiver *receiver = receiver_new();
    struct remote *client;
    uint32_t first;

    receiver_set_status(receiver, RECEIVER_HANGS);
    set_file(f, 0, "alert_slack_url_file", receiver_url(receiver, "/"));
    fixture_start(f, 0);
    client = fixture_connect(f, 0, "c@127.0.0.1", 0);
    first =
        remote_ask(client, "quorate", "test_alerts", "[#{timeout => 60000}]");
    assert_string_equal(ask(f, client, "quorate", "test_alerts", "[]"),
                        "{error,busy}");
    await(f, receiver_count(receiver) == 1);
    assert_null(remote_answer(client, first));
    receiver_free(receiver);
    assert_has(fixture_await_answer(f, client, first), "ok=>false");
    assert_has(remote_answer(client, first), "status=>undefined");
}

/* One member has no receiver, as one of an older release. Of the others only
 * one gets through. Any of them may lead. */
static void a_member_that_gets_through_sends(void **state)
{
    struct fixture *f = (struct fixture *)*state;
    struct receiver *broken = receiver_new();
    struct receiver *working = receiver_new();
    struct remote *client;

    receiver_set_status(broken, 500);
    set_webhook(f, 1, broken);
    set_webhook(f, 2, working);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    (void)fixture_leader(f);
    (void)expect_node(f, 1);
    client = expect_node(f, 2);
    await(f, consensus_leader(f->members[2].node) != 0 &&
                 strncmp(ask(f, client, "quorum_manager", "transfer_leadership",
                             "['q2@127.0.0.1']"),
                         "{error", 6) != 0);
    await(f, hurry(f) && count_with(working, "/node_missing/gone@h") > 0 &&
                 count_with(working, "/alerts_failing/q2@127.0.0.1") > 0);
    assert_true(count_with(working, "webhook 1: HTTP status 500") > 0);
    receiver_set_status(broken, 200);
    await(f, hurry(f) && alerting_abilities(f->members[1].node) != 0);
    /* Then one of them sends, and not both. */
    await(f,
          hurry(f) &&
              alerting_is_sender(f->members[1].node->monitoring->alerting,
                                 RECEIVER_WEBHOOK) !=
                  alerting_is_sender(f->members[2].node->monitoring->alerting,
                                     RECEIVER_WEBHOOK));
    fixture_stop(f, 1);
    fixture_stop(f, 2);
    receiver_free(broken);
    receiver_free(working);
}

#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(wrong_settings_are_refused_without_their_secrets, fixture_idle),
        TEST(files_are_read_as_people_save_them_and_again, fixture_idle),
        TEST(ignored_checks_are_no_alerts, fixture_idle),
        TEST(a_test_reports_a_receiver_that_hangs, fixture_idle),
        TEST(a_member_that_gets_through_sends, fixture_three),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
