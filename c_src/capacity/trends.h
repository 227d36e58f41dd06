/* SPDX-License-Identifier: Apache-2.0
 * Forecasts when a resource will be full, from its maximum in each hour of the
 * last 14 days.
 *
 * The trend is the median of the slopes between all pairs of hours (Theil and
 * Sen), which outliers don't move. From two days on, only the same hours of
 * different days are paired, so that a daily cycle is no trend (Hirsch, Slack
 * and Smith 1982). */
#ifndef QUORATE_CAPACITY_TRENDS_H
#define QUORATE_CAPACITY_TRENDS_H

#include "base/buf.h"
#include "cluster/health_message.h"

enum {
    TRENDS_HOURS = 14 * 24,
    TRENDS_HOURS_MIN = 6,            /* for a forecast */
    TRENDS_SLOTS = TRENDS_HOURS + 1, /* and the current hour */
    TRENDS_TEXT_SIZE_MAX = 256 * 1024,
};

/* In the order of the columns of the file; new ones are appended. */
enum capacity_resource {
    CAPACITY_DISK,   /* bytes; of one member, as the next */
    CAPACITY_STATES, /* bytes */
    CAPACITY_CPU,    /* thousandths of a core, reserved on all workers */
    CAPACITY_MEMORY, /* MiB, the same */
    CAPACITY_SLOTS,  /* sandboxes that have a worker or wait for one */
    CAPACITY_SANDBOXES,
    CAPACITY_NAMES,
    CAPACITY_RESOURCES /* count */
};

struct trend_line {
    double slope; /* per hour */
    double level; /* at the start of the current hour */
};

/* Zeros: no data. */
struct trends {
    uint64_t hour;               /* the current one, counted from 1970 */
    bool is_known[TRENDS_SLOTS]; /* by hour % TRENDS_SLOTS, as the next */
    uint64_t maxima[TRENDS_SLOTS][CAPACITY_RESOURCES];
    uint16_t hours; /* earlier hours with data */
    struct trend_line lines[CAPACITY_RESOURCES];
};

const char *capacity_resource_name(enum capacity_resource resource);

/* Adds a measurement of all resources at a Unix time. The first one of an hour
 * computes the trends again. */
void trends_add(struct trends *trends, uint64_t now_s,
                const uint64_t used[CAPACITY_RESOURCES]);

/* `limit` 0: there is none. */
struct health_forecast trends_forecast(const struct trends *trends,
                                       enum capacity_resource resource,
                                       uint64_t now_s, uint64_t used,
                                       uint64_t limit);

/* Returns whether a forecast is near, and has enough data behind it, to be a
 * health finding. */
bool trends_is_full_soon(enum capacity_resource resource,
                         const struct health_forecast *forecast);

/* Appends "about 3 days". */
void trends_put_time(struct buf *text, uint64_t time_s);

/* The file `capacity`: the line "quorate capacity 1", then a line for each
 * hour, with its number and the maxima. trends_parse() returns ERR_MALFORMED
 * for other text, and leaves no data then. */
void trends_print(struct buf *text, const struct trends *trends);
[[nodiscard]] int trends_parse(struct trends *trends, struct bytes text);

#endif
