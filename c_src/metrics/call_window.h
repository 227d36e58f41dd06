/* SPDX-License-Identifier: Apache-2.0
 * The calls to a module of servers in the last five minutes, in slots of five
 * seconds. quorate_server_window.erl has the same rules for local mode. */
#ifndef QUORATE_METRICS_CALL_WINDOW_H
#define QUORATE_METRICS_CALL_WINDOW_H

#include "metrics/histogram.h"

enum {
    CALL_SLOT_MS = 5000,
    CALL_SLOTS = 60,            /* that are over */
    CALL_RING = CALL_SLOTS + 2, /* with the current slot and the next */
};

struct call_counts {
    uint64_t calls;
    uint64_t errors;     /* calls that have failed */
    uint64_t raised;     /* those of them with an exception */
    uint64_t exceptions; /* of all callbacks */
    uint64_t job_errors; /* those of them that have failed a job's attempt */
    uint64_t sum_us;
    uint64_t buckets[HISTOGRAM_BUCKETS_MAX]; /* of HISTOGRAM_NETWORK */
};

/* Zeros: empty. */
struct call_window {
    uint64_t numbers[CALL_RING];
    struct call_counts slots[CALL_RING];
};

void call_counts_add(struct call_counts *to, const struct call_counts *counts);

/* Interpolates in the bucket, as Prometheus does. 0: no call was timed. */
uint64_t call_counts_p99_us(const struct call_counts *counts);

/* Adds the counts of a period that has just ended. Its calls and errors are
 * spread over as long a time from now on, so that a steady rate looks steady,
 * however the reports fall into the slots. */
void call_window_add(struct call_window *window,
                     const struct call_counts *counts, uint64_t period_ms,
                     uint64_t now_ms);

/* Returns a slot. The current slot has the age 0, the oldest CALL_SLOTS. */
const struct call_counts *call_window_slot(const struct call_window *window,
                                           size_t age, uint64_t now_ms);

/* Returns the sum of the last minute, with the newest report. */
struct call_counts call_window_minute(const struct call_window *window,
                                      uint64_t now_ms);

/* Returns the calls a second in the last two slots that are over. */
double call_window_rate(const struct call_window *window, uint64_t now_ms);

/* Returns whether at least five calls, and 5 % of all, have raised in the last
 * minute, in four slots or more. So a single burst doesn't count. */
bool call_window_keeps_raising(const struct call_window *window,
                               uint64_t now_ms);

#endif
