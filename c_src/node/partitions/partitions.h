/* SPDX-License-Identifier: Apache-2.0
 * Detects partitions, and reports them to users.
 *
 *   partitions.c   connects the detector (cluster/reach.h) with the member
 *   report.c       compares reachable members and workers with expected ones
 *   subscribers.c  processes that get reports */
#ifndef QUORATE_NODE_PARTITIONS_PARTITIONS_H
#define QUORATE_NODE_PARTITIONS_PARTITIONS_H

#include "api/partition_report.h"
#include "api/request.h"
#include "cluster/members.h"

#include <stdint.h>

struct node;
struct link;

extern const struct part partitions_part;

/* Starts the detector, once the identity is known. */
void partitions_start(struct node *node);

/* Returns the time since another member was heard; RESULTS_NEVER_HEARD. */
uint64_t partitions_silence(const struct node *node,
                            const struct member *member);

/* Whether this member and another one hear each other. */
bool partitions_reaches(const struct node *node, const struct member *member);

/* Two members that this one reaches, and that do not reach one another. False:
 * there are no more. `position` begins with 0. */
bool partitions_next_apart(const struct node *node, uint32_t *position,
                           const struct member **ret_one,
                           const struct member **ret_other);

/* Returns how many more voters can be lost without losing the majority. Only
 * voters that all have working links with each other count, and only if
 * their stores work. */
uint32_t partitions_failure_tolerance(const struct node *node);

/* Workers, and nodes that were named as expected, of which nobody on this side
 * has a sign of life; `has_lease`: it is a worker. */
typedef void partitions_missing_cb(void *arg, struct bytes name,
                                   bool has_lease);
void partitions_each_missing(const struct node *node,
                             partitions_missing_cb *missing, void *arg);

/* Sends a message to all who have subscribed to this topic. */
void partitions_tell(struct node *node, enum api_topic topic,
                     struct bytes message);
bool partitions_has_subscribers(const struct node *node, enum api_topic topic);

enum { PARTITIONS_SUBSCRIBERS_MAX = 256 };

size_t partitions_count_subscribers(const struct node *node);

/* A look at who is there, as it is now. */
enum partition_verdict partitions_verdict(struct node *node);

#endif
