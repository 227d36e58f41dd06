/* SPDX-License-Identifier: Apache-2.0
 * The newest spans, as terms, within a limit of bytes. Spans are numbered from
 * 0, so a reader keeps its position as a number and sees what it has missed. */
#ifndef QUORATE_TRACE_RING_H
#define QUORATE_TRACE_RING_H

#include "base/bytes.h"
#include "trace/context.h"

#include <stddef.h>
#include <stdint.h>

struct span_slot {
    struct trace_id trace;
    uint64_t key; /* hash of the sandbox id or operation id; 0: none */
    uint64_t added_ms;
    uint8_t *term; /* owned */
    uint32_t size;
    bool is_copy;
};

struct span_ring {
    struct span_slot *slots; /* owned; NULL until the first span */
    size_t slot_count;
    size_t size; /* of the terms */
    size_t size_max;
    uint64_t first; /* number of the oldest span */
    uint64_t end;   /* number of the next span */
};

/* `size_max` covers the slots and the terms. Allocates nothing. */
void span_ring_init(struct span_ring *ring, size_t size_max);
void span_ring_close(struct span_ring *ring);

/* Adds a slot with a copy of `term`, and removes the oldest spans as needed.
 * ERR_LIMIT: the term alone is too big; ERR_NOMEM. */
[[nodiscard]] int span_ring_add(struct span_ring *ring,
                                const struct span_slot *slot,
                                struct bytes term);

/* Requires first <= number < end. Borrowed until the next span_ring_add(). */
const struct span_slot *span_ring_at(const struct span_ring *ring,
                                     uint64_t number);

static inline struct bytes span_slot_term(const struct span_slot *slot)
{
    return bytes_of(slot->term, slot->size);
}

#endif
