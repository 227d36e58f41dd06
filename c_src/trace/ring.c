/* SPDX-License-Identifier: Apache-2.0 */
#include "trace/ring.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"

enum { TERM_SIZE_USUAL = 272 };

void span_ring_init(struct span_ring *ring, size_t size_max)
{
    size_t count = size_max / (sizeof(struct span_slot) + TERM_SIZE_USUAL);

    *ring = (struct span_ring){.slot_count = count,
                               .size_max = count * TERM_SIZE_USUAL};
}

static void remove_oldest(struct span_ring *ring)
{
    struct span_slot *slot = &ring->slots[ring->first++ % ring->slot_count];

    ring->size -= slot->size;
    mem_free(slot->term);
}

void span_ring_close(struct span_ring *ring)
{
    while (ring->first < ring->end) {
        remove_oldest(ring);
    }
    mem_free(ring->slots);
    ring->slots = NULL;
}

int span_ring_add(struct span_ring *ring, const struct span_slot *slot,
                  struct bytes term)
{
    struct span_slot added = *slot;

    if (ring->slot_count == 0 || term.size > ring->size_max) {
        return ERR_LIMIT;
    }
    if (ring->slots == NULL) {
        ring->slots = mem_alloc_array(ring->slot_count, sizeof(*ring->slots));
    }
    added.term = ring->slots == NULL ? NULL : mem_copy(term.data, term.size);
    if (added.term == NULL) {
        return ERR_NOMEM;
    }
    while (ring->end - ring->first == ring->slot_count ||
           term.size > ring->size_max - ring->size) {
        remove_oldest(ring);
    }
    added.size = (uint32_t)term.size;
    ring->size += term.size;
    ring->slots[ring->end++ % ring->slot_count] = added;
    return 0;
}

const struct span_slot *span_ring_at(const struct span_ring *ring,
                                     uint64_t number)
{
    ensure(number >= ring->first);
    ensure(number < ring->end);
    return &ring->slots[number % ring->slot_count];
}
