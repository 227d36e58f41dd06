/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/calendar.h"

#include "base/ensure.h"

enum { SECOND_MS = 1000 };

int64_t calendar_read(struct calendar *calendar, uint64_t wall_ms,
                      uint64_t now_ms, bool is_needed)
{
    int64_t offset_ms = (int64_t)wall_ms - (int64_t)now_ms;
    int64_t jump_ms = calendar->is_read ? offset_ms - calendar->seen_ms : 0;

    if (!calendar->is_read || !is_needed) {
        calendar->used_ms = offset_ms;
    }
    calendar->seen_ms = offset_ms;
    calendar->is_read = true;
    return jump_ms > SECOND_MS || jump_ms < -SECOND_MS ? jump_ms : 0;
}

uint64_t calendar_now_s(const struct calendar *calendar, uint64_t now_ms)
{
    int64_t wall_ms = (int64_t)now_ms + calendar->used_ms;

    ensure(calendar->is_read);
    return wall_ms > 0 ? (uint64_t)wall_ms / SECOND_MS : 0;
}
