/* SPDX-License-Identifier: Apache-2.0
 * Sends health findings to the receivers of alerts. Every member keeps the
 * alerts of the whole cluster as it sees it, and none of that is in the log.
 * So alerts need no quorum, and another member can take over at once.
 *
 *   alerting.c        turns findings into alerts, and chooses who sends
 *   alert_delivery.c  the requests to each receiver, and their retries
 *   alert_calls.c     quorate:alerts(), quorate:test_alerts(), metrics
 *   receivers.c       reads the URLs
 *
 * Private to node/monitoring/. */
#ifndef QUORATE_NODE_MONITORING_ALERTING_H
#define QUORATE_NODE_MONITORING_ALERTING_H

#include "alerts/message.h"
#include "metrics/metrics.h"
#include "node/calls/handlers.h"
#include "node/monitoring/receivers.h"
#include "node/shared/node.h"

struct findings;

/* It has at most one request under way, which is built when it is sent. So a
 * dead receiver costs no memory, and gets nothing outdated when it is back. */
struct receiver {
    struct sender *sender; /* NULL: there is none with this index */
    bool is_busy;
    uint64_t due_ms;     /* of the next periodic request */
    uint64_t retry_ms;   /* no request before */
    uint32_t asked_ms;   /* by Retry-After, at the last failure */
    uint32_t failures;   /* in a row */
    uint64_t success_ms; /* time of the last one; 0: never */
    uint64_t failure_ms; /* time of the last failure; 0: never */
    uint64_t sent;
    uint64_t failed;
    char error[SENDER_TEXT_SIZE_MAX]; /* of the last request */
};

/* quorate:test_alerts() has senders of its own, with the call's timeout. */
struct alert_test {
    uint64_t request; /* its number; 0: none is under way */
    struct sender *senders[RECEIVERS_MAX];
};

/* It exists only if a receiver is set. */
struct alerting {
    struct alert_labels labels;
    struct receiver_addresses addresses;
    struct receiver receivers[RECEIVERS_MAX];
    struct alert_table table;
    uint64_t round_ms; /* time of the last round */
    /* Rounds in a row in which this member was the one to send. */
    uint32_t chosen_rounds[RECEIVER_KINDS];
    struct alert_test test;
};

/* --- alerting.c ----------------------------------------------------------- */

/* Check or apply the settings. ERR_BADARG with a sentence; ERR_NOMEM. */
[[nodiscard]] int alerting_check(const struct settings *settings,
                                 struct buf *error);
[[nodiscard]] int alerting_start(struct node *node, struct buf *error);
void alerting_close(struct node *node);

/* Takes the findings of a periodic run of the checks. */
void alerting_round(struct node *node, const struct findings *findings);
void alerting_member_up(struct node *node);

/* Returns how long planned work can cause the findings of a check; mostly 0. */
uint32_t alerting_expected_ms(const char *check);

/* Returns the kinds of receivers that this member can send to, as bits. */
uint8_t alerting_abilities(const struct node *node);

/* Returns whether this member sends to receivers of a kind now. */
bool alerting_is_sender(const struct alerting *alerting,
                        enum receiver_kind kind);

/* --- alert_delivery.c ----------------------------------------------------- */

void alert_delivery_tick(struct node *node);

/* Queues a request with these alerts. Errors are those of sender_send(). */
[[nodiscard]] int alert_delivery_send(const struct node *node,
                                      struct sender *sender,
                                      enum receiver_kind kind,
                                      const struct alert *const *alerts,
                                      size_t count);

/* Returns whether the last request has failed, and that is not long ago. */
bool receiver_is_failing(const struct node *node,
                         const struct receiver *receiver);

/* --- alert_calls.c -------------------------------------------------------- */

extern const struct handler alert_handlers[];

void alert_test_tick(struct node *node);
void alert_test_close(struct alert_test *test);

void alerts_read_count(const void *source, struct metric_values *values);
void alerts_read_dropped(const void *source, struct metric_values *values);
void alerts_read_sent(const void *source, struct metric_values *values);
void alerts_read_failed(const void *source, struct metric_values *values);

#endif
