/* SPDX-License-Identifier: Apache-2.0
 * The JSON that receivers of alerts get (docs/operations/alerts.md). Errors are
 * those of the buffer. */
#ifndef QUORATE_ALERTS_MESSAGE_H
#define QUORATE_ALERTS_MESSAGE_H

#include "alerts/table.h"
#include "base/buf.h"

enum { ALERT_LABELS_MAX = 8 };

/* The user's labels for all alerts. */
struct alert_labels {
    struct bytes names[ALERT_LABELS_MAX]; /* borrowed from the parsed text */
    struct bytes values[ALERT_LABELS_MAX];
    size_t count;
};

/* Parses "env=prod, team=core". ERR_BADARG, with a sentence in `error`. */
[[nodiscard]] int alert_labels_parse(struct bytes text,
                                     struct alert_labels *ret_labels,
                                     struct buf *error);

struct alert_message {
    struct bytes member; /* the sender */
    const struct alert_labels *labels;
    const struct alert *const *alerts;
    size_t count;
    uint64_t wall_ms;    /* Unix time */
    uint64_t resolve_ms; /* as in struct alert_round */
};

/* For POST /api/v2/alerts. An alert ends `resolve_ms` after its finding was
 * last seen, unless it is posted again. The sender is not a label, so that the
 * posts of all members are one alert. */
void alert_message_put_alertmanager(struct buf *json,
                                    const struct alert_message *message);

void alert_message_put_webhook(struct buf *json,
                               const struct alert_message *message);

/* For an incoming webhook of Slack: plain text, without markup or mentions. */
void alert_message_put_slack(struct buf *json,
                             const struct alert_message *message);

#endif
