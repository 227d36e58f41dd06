/* SPDX-License-Identifier: Apache-2.0
 * With --record, prints each step of lease.c and table.c as an Erlang term, for
 * sim_workers_SUITE. */
#ifndef QUORATE_TEST_SIM_CLUSTER_WORKERS_RECORD_H
#define QUORATE_TEST_SIM_CLUSTER_WORKERS_RECORD_H

#include "base/attr.h"
#include "sim/cluster/workers/lease.h"
#include "sim/cluster/workers/table.h"

void record_lease_begin(const struct lease *lease, const struct names *others,
                        uint64_t now);
void record_lease_step(const struct lease *lease,
                       const struct lease_event *event, uint64_t now,
                       const struct lease_effects *effects);
/* The format gives the function and its arguments. Returns `decision`. */
enum decision record_decision(const struct row *row, enum decision decision,
                              const char *format, ...) PRINTF_LIKE(3, 4);
void record_change(const struct row *row, const char *format, ...)
    PRINTF_LIKE(2, 3);

#endif
