/* SPDX-License-Identifier: Apache-2.0
 * The requests to the receivers of alerts. */
#include "base/err.h"
#include "node/monitoring/internal.h"

#include <stdio.h>

enum {
    MESSAGE_ALERTS_MAX = 10, /* in one request to a webhook */
    /* Slack accepts one message a second. It is also the first retry. */
    PAUSE_MS = 1000,
    PAUSE_MS_MAX = 30000,
    RETRY_AFTER_S_MAX = 3600,
    /* A receiver that is still needed has failed again within this time. */
    FAILING_MS = 2 * PAUSE_MS_MAX,
    FAILURES_REPORTED = 3,
    POSTS_PER_RESOLVE = 4, /* so that lost ones end no alert */
};

int alert_delivery_send(const struct node *node, struct sender *sender,
                        enum receiver_kind kind,
                        const struct alert *const *alerts, size_t count)
{
    const struct alert_message message = {
        .member = node->self->name,
        .labels = &node->monitoring->alerting->labels,
        .alerts = alerts,
        .count = count,
        .wall_ms = sys_wall_ms(),
        .resolve_ms = node->settings->alert_resolve_after_ms};
    struct buf body;
    int rv;

    buf_init(&body, RECEIVER_BODY_SIZE_MAX);
    if (kind == RECEIVER_ALERTMANAGER) {
        alert_message_put_alertmanager(&body, &message);
    } else if (kind == RECEIVER_WEBHOOK) {
        alert_message_put_webhook(&body, &message);
    } else if (kind == RECEIVER_SLACK) {
        alert_message_put_slack(&body, &message);
    }
    rv = buf_error(&body);
    rv = rv != 0 ? rv : sender_send(sender, buf_bytes(&body));
    buf_close(&body);
    return rv;
}

/* --- Results -------------------------------------------------------------- */

/* `error` "": it has succeeded. */
static void settle(struct node *node, uint32_t index, const char *error,
                   uint32_t retry_after_s)
{
    struct alerting *alerting = node->monitoring->alerting;
    struct receiver *receiver = &alerting->receivers[index];
    const char *kind = receiver_kind_name(receiver_kind_of(index));

    receiver->is_busy = false;
    receiver->asked_ms =
        (uint32_t)size_min(retry_after_s, RETRY_AFTER_S_MAX) * 1000;
    alert_table_settle(&alerting->table, index, error[0] == '\0');
    if (error[0] == '\0') {
        if (receiver->failures > 0) {
            log_line(LOG_INFO, "alert_receiver_back", "receiver=%s number=%u",
                     kind, (unsigned)receiver_number_of(index));
        }
        receiver->sent++;
        receiver->failures = 0;
        receiver->success_ms = node->now_ms;
        receiver->retry_ms = receiver_kind_of(index) == RECEIVER_SLACK
                                 ? node->now_ms + PAUSE_MS
                                 : 0;
    } else {
        if (strcmp(error, receiver->error) != 0) {
            log_line(LOG_WARN, "alert_receiver_failed",
                     "receiver=%s number=%u why=\"%s\"", kind,
                     (unsigned)receiver_number_of(index), error);
        }
        receiver->retry_ms =
            node->now_ms +
            size_min((size_t)PAUSE_MS << size_min(receiver->failures, 10),
                     PAUSE_MS_MAX);
        if (receiver->retry_ms < node->now_ms + receiver->asked_ms) {
            receiver->retry_ms = node->now_ms + receiver->asked_ms;
        }
        receiver->failed++;
        receiver->failures++;
        receiver->failure_ms = node->now_ms;
        receiver->due_ms = 0;
    }
    (void)snprintf(receiver->error, sizeof(receiver->error), "%s", error);
}

bool receiver_is_failing(const struct node *node,
                         const struct receiver *receiver)
{
    return receiver->failures > 0 && node->now_ms - receiver->failure_ms <
                                         FAILING_MS + receiver->asked_ms;
}

void check_alerts_failing(const struct node *node, struct findings *findings)
{
    const struct alerting *alerting = node->monitoring->alerting;

    for (uint32_t i = 0; alerting != NULL && i < RECEIVERS_MAX; i++) {
        const struct receiver *receiver = &alerting->receivers[i];

        if ((receiver->failures >= FAILURES_REPORTED ||
             receiver->asked_ms > FAILING_MS) &&
            receiver_is_failing(node, receiver)) {
            findings_add(findings, node->self->name, "%s %u: %s",
                         receiver_kind_name(receiver_kind_of(i)),
                         (unsigned)receiver_number_of(i), receiver->error);
        }
    }
}

/* --- Requests ------------------------------------------------------------- */

/* An end is never posted, since it would end the alert for all members. An
 * alert that is about to end is left out, in case the request is slow. */
static size_t find_firing(const struct node *node,
                          const struct alert **ret_alerts)
{
    const struct alert_table *table = &node->monitoring->alerting->table;
    uint64_t resolve_ms = node->settings->alert_resolve_after_ms;
    size_t count = 0;

    for (size_t i = 0; i < table->count; i++) {
        if (table->list[i].status == ALERT_FIRING &&
            table->list[i].absent_ms < resolve_ms / 2) {
            ret_alerts[count++] = &table->list[i];
        }
    }
    return count;
}

/* Returns whether a request is due, with its alerts. */
static bool find_due(struct node *node, uint32_t index,
                     const struct alert **ret_alerts, size_t *ret_count)
{
    struct alerting *alerting = node->monitoring->alerting;
    struct receiver *receiver = &alerting->receivers[index];
    enum receiver_kind kind = receiver_kind_of(index);
    uint32_t period_ms = node->settings->alert_heartbeat_interval_ms;

    if (kind == RECEIVER_WEBHOOK || kind == RECEIVER_SLACK) {
        *ret_count = alert_table_take(&alerting->table, index,
                                      alerting_is_sender(alerting, kind),
                                      ret_alerts, MESSAGE_ALERTS_MAX);
        return *ret_count > 0;
    }
    if (node->now_ms < receiver->due_ms ||
        !alerting_is_sender(alerting, kind)) {
        return false;
    }
    if (kind == RECEIVER_ALERTMANAGER) {
        /* Also without alerts, so that a failure shows before it matters. */
        *ret_count = find_firing(node, ret_alerts);
        period_ms = node->settings->alert_resolve_after_ms /
                    (*ret_count > 0 ? POSTS_PER_RESOLVE : 1);
    }
    receiver->due_ms = node->now_ms + period_ms;
    return true;
}

static void serve(struct node *node, uint32_t index)
{
    struct receiver *receiver = &node->monitoring->alerting->receivers[index];
    const struct alert *alerts[ALERTS_MAX];
    size_t count = 0;
    int rv;

    if (receiver->is_busy) {
        struct sender_state state;

        sender_get_state(receiver->sender, &state);
        if (state.queued > 0) {
            return;
        }
        settle(node, index, state.error, state.retry_after_s);
    }
    if (node->now_ms < receiver->retry_ms ||
        !find_due(node, index, alerts, &count)) {
        return;
    }
    receiver->is_busy = true;
    rv = alert_delivery_send(node, receiver->sender, receiver_kind_of(index),
                             alerts, count);
    if (rv != 0) {
        settle(node, index, err_text(rv), 0);
    }
}

void alert_delivery_tick(struct node *node)
{
    const struct alerting *alerting = node->monitoring->alerting;

    for (uint32_t i = 0; alerting != NULL && i < RECEIVERS_MAX; i++) {
        if (alerting->receivers[i].sender != NULL) {
            serve(node, i);
        }
    }
}
