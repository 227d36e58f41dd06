/* SPDX-License-Identifier: Apache-2.0
 * The measured load of a worker: how its reports are filtered, when a member
 * passes them on, and how the selector uses them. */
#ifndef QUORATE_PLACEMENT_LOAD_H
#define QUORATE_PLACEMENT_LOAD_H

#include "placement/placement.h"

enum {
    LOAD_FULL = 1000,
    LOAD_PERIOD_MS = 5000, /* longest time between two reports */
    LOAD_PAUSE_MS = 200,   /* shortest one */
    LOAD_SUSPECT_PERIODS = 3,
    LOAD_UNUSED_PERIODS = 10,
};

/* Their order is that of the message `load`. */
enum load_figure {
    LOAD_CPU,
    LOAD_MEMORY,
    LOAD_RUN_QUEUE,    /* processes that wait, for each scheduler */
    LOAD_CPU_PRESSURE, /* time in which some task waited for it */
    LOAD_MEMORY_PRESSURE,
    LOAD_FIGURES /* count */
};

/* Tenths of a percent, or of a process: 0 to LOAD_FULL. */
struct load {
    uint16_t figures[LOAD_FIGURES];
};

/* Returns the name of a figure's atom. */
const char *load_figure_name(enum load_figure figure);

/* Zeros: there was no report yet. */
struct load_filter {
    struct load before[2]; /* the last reports, the newer one first */
    struct load value;     /* the median of the last three */
    bool has_value;
};

/* Adds a report. A spike in a single report is ignored, because it would
 * redirect all new sandboxes. Returns whether the previous report had a spike.
 */
bool load_filter_add(struct load_filter *filter, const struct load *report);

/* Returns whether a load differs by two points or more from another one. */
bool load_differs(const struct load *load, const struct load *other);

/* Sets the measured load of a row. Waiting for a resource counts like using
 * it. */
void load_describe(const struct load *load, struct placement_candidate *row);

/* Sets the age of a row's load. After LOAD_SUSPECT_PERIODS the worker is
 * suspect, after LOAD_UNUSED_PERIODS its load isn't used any more. */
void load_put_age(struct placement_candidate *row, uint64_t age_ms,
                  uint32_t period_ms);

#endif
