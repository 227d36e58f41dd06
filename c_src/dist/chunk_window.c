/* SPDX-License-Identifier: Apache-2.0 */
#include "dist/chunk_window.h"

#include "base/ensure.h"
#include "base/numbers.h"

enum {
    PAUSE_MS = 100,
    NEARBY_MS = 1,         /* a round trip */
    TRIP_VALID_MS = 60000, /* a route may get longer */
    SLOW_START_TRIPS = 8,  /* TCP needs fewer for the largest window */
};

void chunk_window_init(struct chunk_window *window)
{
    *window = (struct chunk_window){.size = CHUNK_WINDOW_FIRST,
                                    .trip_ms = UINT64_MAX};
}

/* The link may have become slow during a pause. Measuring it again takes one
 * round trip, which is too expensive for a distant link. */
void chunk_window_resume(struct chunk_window *window, uint64_t now_ms)
{
    if (window->trip_ms <= NEARBY_MS &&
        u64_minus(now_ms, window->acked_ms) >= PAUSE_MS) {
        window->size = (size_t)u64_min(window->size, CHUNK_WINDOW_FIRST);
    }
}

void chunk_window_sent(struct chunk_window *window, size_t sent,
                       size_t in_flight, uint64_t now_ms)
{
    ensure(sent <= in_flight);
    if (sent > 0 && window->flight_left == 0) {
        window->flight = in_flight;
        window->flight_left = in_flight;
        window->flight_ms = now_ms;
        window->is_from_idle = sent == in_flight;
    }
}

/* A longer round trip is accepted only while the window is too small to be its
 * cause. */
static void note_trip(struct chunk_window *window, uint64_t took_ms,
                      uint64_t now_ms)
{
    if (took_ms <= window->trip_ms ||
        (window->size == CHUNK_WINDOW_MIN &&
         u64_minus(now_ms, window->trip_at_ms) >= TRIP_VALID_MS)) {
        window->trip_ms = took_ms;
        window->trip_at_ms = now_ms;
    }
}

static void resize(struct chunk_window *window, uint64_t took_ms)
{
    uint64_t allowed_ms = window->trip_ms + CHUNK_WINDOW_QUEUE_MS;
    uint64_t carried = window->flight * allowed_ms / u64_max(took_ms, 1);
    bool is_late = took_ms > allowed_ms;
    bool may_be_slow_start =
        !window->was_late && took_ms <= SLOW_START_TRIPS * window->trip_ms;
    uint64_t size = window->size;

    if (!is_late) {
        size = u64_max(size, carried);
    } else if (!may_be_slow_start) {
        size = u64_min(size, carried);
    }
    window->size =
        (size_t)u64_min(u64_max(size, CHUNK_WINDOW_MIN), CHUNK_WINDOW_MAX);
    window->was_late = is_late;
}

void chunk_window_acked(struct chunk_window *window, size_t size,
                        uint64_t now_ms)
{
    uint64_t took_ms = u64_minus(now_ms, window->flight_ms);

    window->acked_ms = now_ms;
    if (window->flight_left == 0) {
        return;
    }
    window->flight_left = (size_t)u64_minus(window->flight_left, size);
    if (window->is_from_idle || window->flight_left == 0) {
        note_trip(window, took_ms, now_ms);
    }
    if (window->flight_left == 0) {
        resize(window, took_ms);
    }
}
