/* SPDX-License-Identifier: Apache-2.0
 * Monitoring of a member: its current metrics, those of the last 15 minutes,
 * and its health.
 *
 *   metrics.c     metrics of the process; other parts have their own metrics.c
 *   health.c      the checks behind /livez, /readyz and /quorumz
 *   gates.c       what `quorate wait --for tolerance` waits for
 *   checks.h      health checks of the cluster
 *   alerting.h    sends their findings to people
 *   capacity.h    forecasts, and the capacity for a failover
 *   disk.c        free space of the data directory
 *   history.c     the call for metrics of the last 15 minutes
 *   heaviest.c    the heaviest sandboxes of all members
 *   log_level.c   the calls for log levels
 *   monitoring.c  pages for HTTP, and the part */
#ifndef QUORATE_NODE_MONITORING_MONITORING_H
#define QUORATE_NODE_MONITORING_MONITORING_H

#include "base/buf.h"
#include "metrics/metrics.h"

struct node;

extern const struct part monitoring_part;

/* Listens for HTTP and prepares alerts, if enabled. On error appends a
 * sentence. */
[[nodiscard]] int monitoring_listen(struct node *node, struct buf *error);

/* Reads the file of the HTTP token again. After an error the old one stays. */
void monitoring_reload_token(struct node *node);

/* The same for the files with the receivers of alerts. */
void monitoring_reload_receivers(struct node *node);

/* Appends why keys might not answer after the stop of one node, apart from the
 * voters and the replicas. `why` is empty, and stays so if nothing is known. */
void monitoring_explain_stop_risk(struct node *node, struct buf *why);

/* Returns the metrics of all parts. */
const struct metric *const *monitoring_rows(const struct node *node);

struct settings;
struct tls;

/* Checks the settings as monitoring_listen() does, without listening. */
[[nodiscard]] int monitoring_check(const struct settings *settings,
                                   struct tls *tls, struct buf *error);

#endif
