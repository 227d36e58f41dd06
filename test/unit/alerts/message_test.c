/* SPDX-License-Identifier: Apache-2.0
 * alerts/message: the documented forms, with users' text that stays text. */
#include "alerts/message.h"
#include "lib/test.h"

static const struct alert example = {.name = "member_down",
                                     .about = "q2@h",
                                     .detail = "\"<!here> &\n\xff",
                                     .finding_count = 3,
                                     .meaning = "M.",
                                     .action = "A.",
                                     .advice = "Do.",
                                     .status = ALERT_FIRING,
                                     .cluster = 0xab,
                                     .started_ms = 1700000000123,
                                     .seen_ms = 1700000290000,
                                     .absent_ms = 10000};

static void assert_message(void (*put)(struct buf *,
                                       const struct alert_message *),
                           const struct alert *alert, const char *expected)
{
    struct alert_labels labels;
    struct buf json;

    buf_init(&json, 4096);
    assert_ok(alert_labels_parse(bytes_of_string(" env = a\"b ,, t=<x>"),
                                 &labels, &json));
    put(&json, &(struct alert_message){.member = bytes_of_string("q1@h"),
                                       .labels = &labels,
                                       .alerts = &alert,
                                       .count = 1,
                                       .wall_ms = 1700000300000,
                                       .resolve_ms = 60000});
    buf_put_u8(&json, 0);
    assert_ok(buf_error(&json));
    assert_string_equal((const char *)json.data, expected);
    buf_close(&json);
}

#define DETAIL  "\\\"<!here> &\\u000a\\u00ff"
#define SUMMARY "member_down on q2@h: " DETAIL " (and 2 more)"

static void for_alertmanager(void **state)
{
    (void)state;
    assert_message(alert_message_put_alertmanager, &example,
                   "[{\"labels\":{\"alertname\":\"QuorateMemberDown\","
                   "\"check\":\"member_down\",\"severity\":\"warning\","
                   "\"cluster_id\":\"00000000000000ab\",\"node\":\"q2@h\","
                   "\"env\":\"a\\\"b\",\"t\":\"<x>\"},"
                   "\"annotations\":{\"summary\":\"" SUMMARY
                   "\",\"description\":\"M.\","
                   "\"action\":\"A.\",\"advice\":\"Do.\"},"
                   "\"startsAt\":\"2023-11-14T22:13:20.123Z\","
                   "\"endsAt\":\"2023-11-14T22:19:10.000Z\"}]");
}

static void for_webhooks(void **state)
{
    struct alert resolved = example;

    (void)state;
    resolved.status = ALERT_RESOLVED;
    assert_message(
        alert_message_put_webhook, &resolved,
        "{\"schema\":\"quorate.alert/1\",\"member\":\"q1@h\","
        "\"labels\":{\"env\":\"a\\\"b\",\"t\":\"<x>\"},\"alerts\":[{"
        "\"key\":\"00000000000000ab/member_down/q2@h\",\"status\":\"resolved\","
        "\"cluster_id\":\"00000000000000ab\",\"name\":\"member_down\","
        "\"severity\":\"warning\",\"about\":\"q2@h\",\"summary\":\"" SUMMARY
        "\",\"detail\":\"" DETAIL "\",\"meaning\":\"M.\",\"action\":\"A.\","
        "\"advice\":\"Do.\",\"started_at\":\"2023-11-14T22:13:20.123Z\","
        "\"ended_at\":\"2023-11-14T22:18:10.000Z\"}]}");
}

static void for_slack(void **state)
{
    (void)state;
    assert_message(
        alert_message_put_slack, &example,
        "{\"text\":\"[WARNING] member_down on q2@h: \\\"&lt;!here&gt; &amp; "
        "\\u00ff (and 2 more)\\u000aM.\\u000aWhat to do: Do.\\u000a\\u000a"
        "Quorate cluster 00000000000000ab, env=a\\\"b, t=&lt;x&gt;, "
        "sent by q1@h\",\"mrkdwn\":false,\"unfurl_links\":false}");
}

static void quotes_are_not_part_of_a_label(void **state)
{
    struct alert_labels labels;
    struct buf error;

    (void)state;
    buf_init(&error, 0);
    assert_ok(alert_labels_parse(
        bytes_of_string("a=\"prod\", b = 'x, y' ,c=it's"), &labels, &error));
    assert_int_equal(labels.count, 3);
    assert_true(bytes_is(labels.values[0], "prod"));
    assert_true(bytes_is(labels.values[1], "x, y"));
    assert_true(bytes_is(labels.values[2], "it's"));
}

static void wrong_labels_are_refused(void **state)
{
    static const char *const wrong[] = {"a=\"b",
                                        "a=\"\"",
                                        "a=\"b\" c=\"d\"",
                                        "a=\xe2\x80\x9cx\xe2\x80\x9d",
                                        "env",
                                        "env=",
                                        "=a",
                                        "1a=b",
                                        "a-b=c",
                                        "a@=c",
                                        "a=1,a=2",
                                        "severity=x",
                                        "a=1,b=1,c=1,d=1,e=1,f=1,g=1,h=1,i=1"};
    struct alert_labels labels;
    struct buf error;

    (void)state;
    buf_init(&error, 4096);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_err(
            alert_labels_parse(bytes_of_string(wrong[i]), &labels, &error),
            ERR_BADARG);
    }
    buf_close(&error);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(for_alertmanager),
        cmocka_unit_test(for_webhooks),
        cmocka_unit_test(for_slack),
        cmocka_unit_test(quotes_are_not_part_of_a_label),
        cmocka_unit_test(wrong_labels_are_refused),
    };

    return cmocka_run_group_tests_name("alert_message", tests, NULL, NULL);
}
