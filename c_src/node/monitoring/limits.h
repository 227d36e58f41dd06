/* SPDX-License-Identifier: Apache-2.0
 * The fixed limits that a cluster can reach in ordinary use, and that then
 * refuse everybody. Each has a row in `quorate capacity`, and a finding from
 * 80 % on. Private to node/monitoring/. */
#ifndef QUORATE_NODE_MONITORING_LIMITS_H
#define QUORATE_NODE_MONITORING_LIMITS_H

#include <stddef.h>
#include <stdint.h>

struct node;

enum { LIMITS_COUNT = 10 };

struct limit {
    const char *resource; /* in `quorate capacity` */
    const char *check;    /* NULL: its check has a function of its own */
    bool is_of_member;    /* otherwise of the cluster */
    uint64_t used;
    uint64_t max;
};

struct limits {
    struct limit list[LIMITS_COUNT];
};

struct limits limits_measure(const struct node *node);

#endif
