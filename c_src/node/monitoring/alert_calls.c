/* SPDX-License-Identifier: Apache-2.0
 * The calls and metrics of alerts. */
#include "base/err.h"
#include "cluster/descriptor.h"
#include "etf/build.h"
#include "node/calls/requests.h"
#include "node/membership/membership.h"
#include "node/monitoring/internal.h"

static void put_identity(struct term_map *map, uint32_t index)
{
    pair_atom(map, "kind", receiver_kind_name(receiver_kind_of(index)));
    pair_u64(map, "number", receiver_number_of(index));
}

/* --- quorate:alerts() ----------------------------------------------------- */

static void put_age(struct term_map *map, const char *key,
                    const struct node *node, uint64_t time_ms)
{
    pair_u64_if(map, key, time_ms != 0, node->now_ms - time_ms);
}

static void put_receiver(struct buf *result, const struct node *node,
                         uint32_t index)
{
    const struct alerting *alerting = node->monitoring->alerting;
    const struct receiver *receiver = &alerting->receivers[index];
    struct term_map map = term_map_begin(result);

    put_identity(&map, index);
    pair_bool(&map, "active",
              alerting_is_sender(alerting, receiver_kind_of(index)));
    pair_u64(&map, "sent", receiver->sent);
    pair_u64(&map, "failed", receiver->failed);
    pair_bool(&map, "failing", receiver_is_failing(node, receiver));
    pair_string(&map, "error", receiver->error);
    put_age(&map, "last_success_ms", node, receiver->success_ms);
    put_age(&map, "last_failure_ms", node, receiver->failure_ms);
}

static void put_alert(struct buf *result, const struct alert *alert)
{
    struct term_map map = term_map_begin(result);

    pair_atom(&map, "name", alert->name);
    pair_atom(&map, "severity", alert->is_critical ? "critical" : "warning");
    pair_optional_atom(&map, "about", bytes_of_string(alert->about));
    pair_atom(&map, "status", alert_status_name(alert->status));
    pair_u64(&map, "since", alert->present_ms);
    pair_string(&map, "detail", alert->detail);
}

static void put_alerts(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    const struct alerting *alerting = node->monitoring->alerting;
    struct term_map map = term_map_begin(result);
    struct term_list list;

    (void)api;
    pair_optional_atom(&map, "member", node->self->name);
    list = pair_list(&map, "receivers");
    for (uint32_t i = 0; alerting != NULL && i < RECEIVERS_MAX; i++) {
        if (alerting->receivers[i].sender != NULL) {
            put_receiver(term_list_add(&list), node, i);
        }
    }
    term_list_end(&list);
    list = pair_list(&map, "alerts");
    for (size_t i = 0; alerting != NULL && i < alerting->table.count; i++) {
        put_alert(term_list_add(&list), &alerting->table.list[i]);
    }
    term_list_end(&list);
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
    struct term_map map;

    sender_get_state(sender, &state);
    map = term_map_begin(result);
    put_identity(&map, index);
    pair_bool(&map, "ok", !state.is_failing);
    pair_optional_u64(&map, "status", state.status);
    pair_string(&map, "error", state.error);
    /* An error page may quote the path of the URL. */
    pair_string(&map, "answer",
                strpbrk(state.answer, "/%") == NULL ? state.answer : "");
    pair_u64(&map, "took_ms", state.took_ms);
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

        etf_put_list(result, count);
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
