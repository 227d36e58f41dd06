/* SPDX-License-Identifier: Apache-2.0
 * How many bytes of chunks may be unacknowledged on a link. Heartbeats wait
 * behind these bytes, so the window holds what the link carries in its shortest
 * round trip plus CHUNK_WINDOW_QUEUE_MS. As in TCP Vegas, only the delay beyond
 * that round trip counts, so a distant link isn't mistaken for a slow link.
 *
 * One flight is timed at a time: all bytes that are unacknowledged at some
 * moment. Pure. */
#ifndef QUORATE_DIST_CHUNK_WINDOW_H
#define QUORATE_DIST_CHUNK_WINDOW_H

#include <stddef.h>
#include <stdint.h>

enum {
    CHUNK_WINDOW_MIN = 32 * 1024,
    CHUNK_WINDOW_FIRST = 64 * 1024, /* while the link's speed is unknown */
    CHUNK_WINDOW_MAX = 256 * 1024,
    CHUNK_WINDOW_QUEUE_MS = 50,
};

struct chunk_window {
    size_t size;
    size_t flight;       /* bytes that are being timed */
    size_t flight_left;  /* unacknowledged part; 0: nothing is being timed */
    uint64_t flight_ms;  /* when the last of them was sent */
    bool is_from_idle;   /* all of them were sent at that time */
    bool was_late;       /* the previous flight */
    uint64_t trip_ms;    /* the shortest round trip; UINT64_MAX: unknown */
    uint64_t trip_at_ms; /* when it was measured */
    uint64_t acked_ms;   /* time of the last acknowledgement */
};

void chunk_window_init(struct chunk_window *window);

/* To be called before chunks are sent while none is unacknowledged. */
void chunk_window_resume(struct chunk_window *window, uint64_t now_ms);

/* Notes that `sent` bytes were just sent. `in_flight` includes them. */
void chunk_window_sent(struct chunk_window *window, size_t sent,
                       size_t in_flight, uint64_t now_ms);

/* Notes that the oldest `size` bytes were acknowledged. */
void chunk_window_acked(struct chunk_window *window, size_t size,
                        uint64_t now_ms);

#endif
