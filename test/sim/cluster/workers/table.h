/* SPDX-License-Identifier: Apache-2.0
 * erl/agent/quorate_sandbox_table.erl in C, which explains the decisions.
 * sim_workers_SUITE compares the two. Here each id has a row, no end is ever
 * forgotten, no process lingers, and a provisional start takes no time. */
#ifndef QUORATE_TEST_SIM_CLUSTER_WORKERS_TABLE_H
#define QUORATE_TEST_SIM_CLUSTER_WORKERS_TABLE_H

#include "sim/cluster/world.h"

enum { REASON_SIZE = 64 };

#define PRIOR_NONE UINT64_MAX

enum ending { ENDING_NONE, ENDING_FAILED, ENDING_STOPPED, ENDING_HANDED_OVER };

struct row {
    unsigned worker;
    size_t id;
    bool exists;
    uint64_t epoch; /* 0: it is provisional */
    bool is_available;
    bool is_stopping;
    uint32_t child; /* the number of its process; 0: it is starting */
    struct end {
        enum ending ending;
        uint64_t epoch;
        char reason[REASON_SIZE]; /* a term, as text */
    } last_end;
};

enum decision {
    DECIDE_NOTHING,
    DECIDE_START,
    DECIDE_REPLACE,
    DECIDE_SURRENDER,
    DECIDE_TAKE_OVER,
    DECIDE_STOP,
    DECIDE_KILL,
    DECIDE_REPORT_START,
    DECIDE_REPORT_END,    /* the last one */
    DECIDE_REPORT_ABSENT, /* it has not run under the order's epoch */
    DECIDE_BUSY,
    DECIDE_EXISTS,
};

const char *ending_name(enum ending ending);

enum decision table_start(const struct row *row, uint64_t epoch,
                          uint64_t prior);
enum decision table_confirm(struct row *row, uint64_t epoch);
enum decision table_stop(struct row *row, uint64_t epoch);
enum decision table_ask(const struct row *row);

void table_insert(struct row *row, uint64_t epoch, bool is_available);
void table_started(struct row *row, uint32_t child);
void table_take_over(struct row *row, uint64_t epoch);
void table_set_stopping(struct row *row, bool is_stopping);
void table_ended(struct row *row, enum ending ending, const char *reason);
void table_refused(struct row *row, uint64_t epoch, const char *reason);
void table_take(struct row *row); /* at the end of the lease */

#endif
