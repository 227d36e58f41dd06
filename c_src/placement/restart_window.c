/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/restart_window.h"

#include "base/ensure.h"

enum {
    UNIT = 1024,    /* of a millisecond: most starts take only a few */
    MEMORY = 256,   /* starts that the usual time is a mean of, about */
    JUDGED_MIN = 32 /* starts beside restarts, before the size changes */
};

void restart_window_created(struct restart_window *window, uint64_t took_ms,
                            bool is_beside)
{
    if (is_beside) {
        window->sum_ms += took_ms;
        window->count++;
    } else if (window->usual == 0) {
        window->usual = took_ms * UNIT + 1;
    } else {
        window->usual += took_ms * UNIT / MEMORY;
        window->usual -= window->usual / MEMORY;
    }
}

uint32_t restart_window_size(const struct restart_window *window, uint32_t min,
                             uint32_t max)
{
    ensure(min <= max);
    if (window->size < min) {
        return min;
    }
    return window->size < max ? window->size : max;
}

uint32_t restart_window_next(struct restart_window *window, uint32_t min,
                             uint32_t max)
{
    uint64_t mean;

    if (window->count < JUDGED_MIN) {
        return restart_window_size(window, min, max);
    }
    window->size = restart_window_size(window, min, max);
    mean = window->sum_ms * UNIT / window->count;
    if (window->usual == 0) {
        window->usual = mean + 1; /* beside the smallest batches */
    } else if (mean > window->usual + window->usual / 4 + UNIT / 16) {
        window->size -= window->size / 4;
    } else if (mean <= window->usual + window->usual / 16 + UNIT / 16) {
        window->size += window->size / 8 + 1;
    }
    window->sum_ms = 0;
    window->count = 0;
    window->size = restart_window_size(window, min, max);
    return window->size;
}
