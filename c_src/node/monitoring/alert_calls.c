/* SPDX-License-Identifier: Apache-2.0
 * The calls and metrics of alerts. */
#include "api/results.h"
#include "base/err.h"
#include "cluster/descriptor.h"
#include "etf/writer.h"
#include "node/calls/requests.h"
#include "node/membership/membership.h"
#include "node/monitoring/internal.h"

static void put_number(struct buf *result, const char *key, uint64_t number)
{
    etf_put_atom(result, key);
    etf_put_u64(result, number);
}

static void put_text(struct buf *result, const char *key, const char *text)
{
    etf_put_atom(result, key);
    etf_put_string_binary(result, text);
}

static void put_word(struct buf *result, const char *key, const char *word)
{
    etf_put_atom(result, key);
    etf_put_atom(result, word);
}

static void put_flag(struct buf *result, const char *key, bool flag)
{
    etf_put_atom(result, key);
    etf_put_bool(result, flag);
}

/* Begins a list under a key. */
static void put_list(struct buf *result, const char *key, size_t count)
{
    etf_put_atom(result, key);
    if (count > 0) {
        etf_put_list(result, (uint32_t)count);
    }
}

/* Two pairs. */
static void put_identity(struct buf *result, uint32_t index)
{
    put_word(result, "kind", receiver_kind_name(receiver_kind_of(index)));
    put_number(result, "number", receiver_number_of(index));
}

/* --- quorate:alerts() ----------------------------------------------------- */

static void put_age(struct buf *result, const char *key,
                    const struct node *node, uint64_t time_ms)
{
    if (time_ms == 0) {
        put_word(result, key, "undefined");
    } else {
        put_number(result, key, node->now_ms - time_ms);
    }
}

static void put_receiver(struct buf *result, const struct node *node,
                         uint32_t index)
{
    const struct alerting *alerting = node->monitoring->alerting;
    const struct receiver *receiver = &alerting->receivers[index];

    etf_put_map(result, 9);
    put_identity(result, index);
    put_flag(result, "active",
             alerting_is_sender(alerting, receiver_kind_of(index)));
    put_number(result, "sent", receiver->sent);
    put_number(result, "failed", receiver->failed);
    put_flag(result, "failing", receiver_is_failing(node, receiver));
    put_text(result, "error", receiver->error);
    put_age(result, "last_success_ms", node, receiver->success_ms);
    put_age(result, "last_failure_ms", node, receiver->failure_ms);
}

static void put_alert(struct buf *result, const struct alert *alert)
{
    etf_put_map(result, 6);
    put_word(result, "name", alert->name);
    put_word(result, "severity", alert->is_critical ? "critical" : "warning");
    etf_put_atom(result, "about");
    results_put_node(result, bytes_of_string(alert->about));
    put_word(result, "status", alert_status_name(alert->status));
    put_number(result, "since", alert->present_ms);
    put_text(result, "detail", alert->detail);
}

static void put_alerts(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    const struct alerting *alerting = node->monitoring->alerting;
    uint32_t indexes[RECEIVERS_MAX];
    size_t count = 0;

    (void)api;
    for (uint32_t i = 0; alerting != NULL && i < RECEIVERS_MAX; i++) {
        if (alerting->receivers[i].sender != NULL) {
            indexes[count++] = i;
        }
    }
    etf_put_map(result, 3);
    etf_put_atom(result, "member");
    results_put_node(result, node->self->name);
    put_list(result, "receivers", count);
    for (size_t i = 0; i < count; i++) {
        put_receiver(result, node, indexes[i]);
    }
    etf_put_nil(result);
    count = alerting == NULL ? 0 : alerting->table.count;
    put_list(result, "alerts", count);
    for (size_t i = 0; i < count; i++) {
        put_alert(result, &alerting->table.list[i]);
    }
    etf_put_nil(result);
}

/* --- quorate:test_alerts() ------------------------------------------------ */

void alert_test_close(struct alert_test *test)
{
    for (size_t i = 0; i < RECEIVERS_MAX; i++) {
        sender_free(test->senders[i]);
    }
    *test = (struct alert_test){.request = 0};
}

static int send_test(struct node *node, uint32_t index, uint32_t timeout_ms)
{
    struct alerting *alerting = node->monitoring->alerting;
    struct alert alert = {
        .name = "test",
        .finding_count = 1,
        .meaning = "Somebody has asked this member to send a test alert.",
        .action = "Nothing.",
        .advice = "Nothing. Alerts of this member reach you.",
        .status = ALERT_FIRING,
        .cluster = membership_descriptor(node)->cluster,
        .started_ms = sys_wall_ms()};
    const struct alert *alerts[] = {&alert};
    int rv = receivers_connect(node->settings, &alerting->addresses, index,
                               timeout_ms, &alerting->test.senders[index]);

    memcpy(alert.about, node->self->name.data,
           size_min(node->self->name.size, ALERT_ABOUT_SIZE_MAX));
    return rv != 0 ? rv
                   : alert_delivery_send(node, alerting->test.senders[index],
                                         receiver_kind_of(index), alerts, 1);
}

static void start_test(struct node *node, struct request *request)
{
    struct alerting *alerting = node->monitoring->alerting;
    /* A receiver that hangs is part of the answer, so it times out first. */
    uint32_t timeout_ms = (uint32_t)size_min(
        (size_t)request->api.timeout_ms * 4 / 5 + 1, RECEIVER_TIMEOUT_MS);
    int rv = 0;

    if (alerting == NULL) {
        etf_put_nil(result_begin(node));
        request_finish(node, request);
        return;
    }
    if (alerting->test.request != 0) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    alerting->test.request = request->number;
    for (uint32_t i = 0; rv == 0 && i < RECEIVERS_MAX; i++) {
        if (alerting->receivers[i].sender != NULL) {
            rv = send_test(node, i, timeout_ms);
        }
    }
    if (rv != 0) {
        alert_test_close(&alerting->test);
        request_fail(node, request, rv);
    }
}

static void put_tested(struct buf *result, const struct sender *sender,
                       uint32_t index)
{
    struct sender_state state;

    sender_get_state(sender, &state);
    etf_put_map(result, 7);
    put_identity(result, index);
    put_flag(result, "ok", !state.is_failing);
    if (state.status == 0) {
        put_word(result, "status", "undefined");
    } else {
        put_number(result, "status", state.status);
    }
    put_text(result, "error", state.error);
    /* An error page may quote the path of the URL. */
    put_text(result, "answer",
             strpbrk(state.answer, "/%") == NULL ? state.answer : "");
    put_number(result, "took_ms", state.took_ms);
}

void alert_test_tick(struct node *node)
{
    struct alerting *alerting = node->monitoring->alerting;
    struct alert_test *test = alerting == NULL ? NULL : &alerting->test;
    struct request *request;
    uint32_t count = 0;

    if (test == NULL || test->request == 0) {
        return;
    }
    request = requests_find(node, test->request);
    for (size_t i = 0; request != NULL && i < RECEIVERS_MAX; i++) {
        struct sender_state state = {.queued = 0};

        if (test->senders[i] != NULL) {
            sender_get_state(test->senders[i], &state);
            count++;
        }
        if (state.queued > 0) {
            return;
        }
    }
    if (request != NULL) {
        struct buf *result = result_begin(node);

        if (count > 0) {
            etf_put_list(result, count);
        }
        for (uint32_t i = 0; i < RECEIVERS_MAX; i++) {
            if (test->senders[i] != NULL) {
                put_tested(result, test->senders[i], i);
            }
        }
        etf_put_nil(result);
        request_finish(node, request);
    }
    alert_test_close(test);
}

const struct handler alert_handlers[] = {
    {.type = API_ALERTS, .answer = put_alerts},
    {.type = API_TEST_ALERTS, .start = start_test},
    {0},
};

/* --- Metrics -------------------------------------------------------------- */

static const struct alerting *alerting_of(const void *source)
{
    return ((const struct node *)source)->monitoring->alerting;
}

void alerts_read_count(const void *source, struct metric_values *values)
{
    const struct alerting *alerting = alerting_of(source);
    uint64_t counts[ALERT_RESOLVED + 1] = {0};

    if (alerting == NULL) {
        return;
    }
    for (size_t i = 0; i < alerting->table.count; i++) {
        counts[alerting->table.list[i].status]++;
    }
    for (size_t i = 0; i <= ALERT_RESOLVED; i++) {
        const struct bytes status =
            bytes_of_string(alert_status_name((enum alert_status)i));

        metric_labelled(values, &status, counts[i]);
    }
}

void alerts_read_dropped(const void *source, struct metric_values *values)
{
    const struct alerting *alerting = alerting_of(source);

    if (alerting != NULL) {
        metric_value(values, alerting->table.dropped);
    }
}

static void read_requests(const struct alerting *alerting,
                          struct metric_values *values, bool is_failed)
{
    for (size_t kind = 0; alerting != NULL && kind < RECEIVER_KINDS; kind++) {
        const struct receiver *receivers =
            &alerting->receivers[kind * RECEIVERS_OF_KIND_MAX];
        const struct bytes name =
            bytes_of_string(receiver_kind_name((enum receiver_kind)kind));
        uint64_t sum = 0;

        for (size_t i = 0; i < RECEIVERS_OF_KIND_MAX; i++) {
            sum += is_failed ? receivers[i].failed : receivers[i].sent;
        }
        if (receivers[0].sender != NULL) {
            metric_labelled(values, &name, sum);
        }
    }
}

void alerts_read_sent(const void *source, struct metric_values *values)
{
    read_requests(alerting_of(source), values, false);
}

void alerts_read_failed(const void *source, struct metric_values *values)
{
    read_requests(alerting_of(source), values, true);
}
