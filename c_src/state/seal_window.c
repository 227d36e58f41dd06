/* SPDX-License-Identifier: Apache-2.0 */
#include "state/seal_window.h"

#include "base/numbers.h"

enum {
    PERIOD_MS = 100,
    BYTES_MIN = 1024 * 1024,
    COUNT_MIN = 4, /* so that disks and links work at the same time */
    MEAN_OF = 8,   /* the last states, about */
    /* After a pause, the next burst may have much larger states. */
    PAUSE_MS = 1000,
    SIZE_AFTER_PAUSE = 64 * 1024,
};

static bool has_paused(const struct seal_window *window, uint64_t now_ms)
{
    return window->sample_count == 0 || now_ms >= window->noted_ms + PAUSE_MS;
}

/* Returns the window without the bytes of periods that no longer count. */
static struct seal_window aged(struct seal_window window, uint64_t now_ms)
{
    uint64_t periods = now_ms / PERIOD_MS - window.noted_ms / PERIOD_MS;

    if (periods > 0) {
        window.bytes_before = periods == 1 ? window.bytes : 0;
        window.bytes = 0;
    }
    return window;
}

void seal_window_note(struct seal_window *window, uint64_t size,
                      uint64_t now_ms)
{
    uint64_t kept = has_paused(window, now_ms)
                        ? 0
                        : u64_min(window->sample_count, MEAN_OF - 1);

    *window = aged(*window, now_ms);
    window->noted_ms = now_ms;
    window->bytes += size;
    window->mean_size = (kept * window->mean_size + size) / (kept + 1);
    window->sample_count = (uint32_t)kept + 1;
}

uint64_t seal_window_size(const struct seal_window *window, uint64_t now_ms)
{
    const struct seal_window now = aged(*window, now_ms);
    uint64_t size = u64_max(window->mean_size,
                            has_paused(window, now_ms) ? SIZE_AFTER_PAUSE : 1);

    return u64_max(u64_max(now.bytes + now.bytes_before, BYTES_MIN) / size,
                   COUNT_MIN);
}
