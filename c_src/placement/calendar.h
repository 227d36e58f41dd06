/* SPDX-License-Identifier: Apache-2.0
 * The clock that ends drains and pauses. The log stores their deadlines as Unix
 * time, so that the next leader knows them. Setting the host's clock would
 * shorten or prolong them, so this clock follows such a jump only while no
 * drain or pause is under way. */
#ifndef QUORATE_PLACEMENT_CALENDAR_H
#define QUORATE_PLACEMENT_CALENDAR_H

#include <stdint.h>

/* Zeros: the clock was not read yet. */
struct calendar {
    int64_t seen_ms; /* Unix time less monotonic time, at the last reading */
    int64_t used_ms; /* the same, for calendar_now_s() */
    bool is_read;
};

/* Takes a reading of both clocks, and returns by how much Unix time has jumped
 * since the last one; 0: not by more than a second. `is_needed`: a drain or a
 * pause is under way. */
int64_t calendar_read(struct calendar *calendar, uint64_t wall_ms,
                      uint64_t now_ms, bool is_needed);

/* Returns Unix time at this monotonic time, after a reading. */
uint64_t calendar_now_s(const struct calendar *calendar, uint64_t now_ms);

#endif
