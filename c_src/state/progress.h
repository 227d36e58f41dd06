/* SPDX-License-Identifier: Apache-2.0
 * Distinguishes a slow replica from a lost message. Repeating a request, or
 * beginning the operation again, helps only after a loss; it makes a slow
 * replica slower. Only timers depend on this, never a result. Private to this
 * folder. */
#ifndef QUORATE_STATE_PROGRESS_H
#define QUORATE_STATE_PROGRESS_H

#include "state/operation.h"

#include <stdint.h>

enum { PROGRESS_REPLICAS_MAX = 16 }; /* further ones replace the quietest */

struct replica_progress {
    uint64_t id;
    uint64_t ticket; /* of its last answer */
    uint64_t answers_until_ms;
    uint64_t transfers_until_ms;
};

struct progress {
    struct replica_progress replicas[PROGRESS_REPLICAS_MAX];
};

void progress_note_answer(struct progress *progress, uint64_t from,
                          uint64_t ticket, uint64_t now_ms);
void progress_note_transfer(struct progress *progress, uint64_t replica,
                            uint64_t at_ms);

/* Returns the awaited replicas, one bit each, that are still answering earlier
 * requests. Replicas answer in order, for the most part. */
unsigned progress_find_behind(const struct progress *progress,
                              const struct operation *operation,
                              uint64_t now_ms);

/* Returns whether an awaited replica is behind, or transfers big values. */
bool progress_is_made(const struct progress *progress,
                      const struct operation *operation, uint64_t now_ms);

#endif
