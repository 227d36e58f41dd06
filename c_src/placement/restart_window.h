/* SPDX-License-Identifier: Apache-2.0
 * Decides how many sandboxes of lost workers restart at once while new
 * sandboxes are being created.
 *
 * Restarts are batched, because a batch shares log entries, flushes and
 * messages. But a new sandbox has to wait for the batch ahead of it, so the
 * batch size follows the start time of new sandboxes. It grows by an eighth
 * while they take no longer than usual, and shrinks by a quarter once they take
 * a quarter longer, since the slowest take much longer by then. This is delay-
 * based congestion control, as in Brakmo and Peterson, "TCP Vegas", 1995. */
#ifndef QUORATE_PLACEMENT_RESTART_WINDOW_H
#define QUORATE_PLACEMENT_RESTART_WINDOW_H

#include <stdint.h>

/* Zeros: nothing is known yet. */
struct restart_window {
    uint64_t usual;  /* time of a start without restarts, 1/1024 ms: a mean of
                        the last ones; 0: unknown */
    uint64_t sum_ms; /* of new sandboxes that have started beside restarts */
    uint32_t count;  /* of these */
    uint32_t size;   /* of a batch */
};

/* Notes how long a new sandbox took to start. `is_beside`: restarts are under
 * way. */
void restart_window_created(struct restart_window *window, uint64_t took_ms,
                            bool is_beside);

/* Returns the size of a batch, within these limits. */
uint32_t restart_window_size(const struct restart_window *window, uint32_t min,
                             uint32_t max);

/* Works like restart_window_size(), for the next batch: changes the size first,
 * once enough new sandboxes have started beside the last ones. */
uint32_t restart_window_next(struct restart_window *window, uint32_t min,
                             uint32_t max);

#endif
