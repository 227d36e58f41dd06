/* SPDX-License-Identifier: Apache-2.0
 * The newest log events of this process, in memory, for the dashboard: those of
 * the level info and above, whatever the log level is. Any thread may add
 * events. */
#ifndef QUORATE_IO_LOG_RECENT_H
#define QUORATE_IO_LOG_RECENT_H

#include "io/sys.h"

#include <stdint.h>

enum {
    LOG_RECENT_MAX = 512,
    /* Further events of one name replace the oldest event of that name, so that
     * a noisy peer can't push out all others. */
    LOG_RECENT_OF_NAME_MAX = 64,
};

struct log_event {
    uint64_t number;     /* grows from 1 */
    uint64_t time_ms;    /* Unix time */
    uint64_t suppressed; /* lines of this event that were dropped before it */
    enum log_level level;
    char name[64];
    char fields[800]; /* members of a JSON object, each behind a comma */
};

/* Keeps events from now on, with only these fields: keys, separated by blanks,
 * in a static text. */
void log_recent_start(const char *fields);

/* Returns these keys; NULL: no events are kept. */
const char *log_recent_fields(void);

/* Copies an event, and gives the copy the next number. */
void log_recent_add(const struct log_event *event);

/* Calls `visit` for the events with a number above `after`, the oldest first;
 * it must not log. Returns the Unix time since which the events reach. */
typedef void log_recent_cb(void *arg, const struct log_event *event);
uint64_t log_recent_each(uint64_t after, log_recent_cb *visit, void *arg);

#endif
