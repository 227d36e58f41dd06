/* SPDX-License-Identifier: Apache-2.0
 * A successor takes the place of a leaver in all replica sets at once. The sets
 * keep their numbers, since the successor has an exact copy of the leaver's
 * records. test/sim/models/takeover.py has the rules.
 *
 *   BEGIN ──> the leaver changes no replica; the successor copies ──> FINISH
 *                                                                 └─> CANCEL */
#ifndef QUORATE_REGISTRY_TAKEOVER_H
#define QUORATE_REGISTRY_TAKEOVER_H

#include "base/numbers.h"

#include <stddef.h>
#include <stdint.h>

enum { TAKEOVER_LEAVERS_MAX = 32 };

enum takeover_step : uint8_t {
    TAKEOVER_BEGIN,
    TAKEOVER_FINISH,
    TAKEOVER_CANCEL
};

struct takeover {
    uint64_t
        number; /* the entry of BEGIN; 0, like the next two: none is open */
    uint64_t from;
    uint64_t to;
    uint64_t cancelled; /* a leaver whose states move one by one; or 0 */
    /* Members whose replicas were taken over. They never take over. */
    uint64_t leavers[TAKEOVER_LEAVERS_MAX];
    bool is_finishing; /* FINISH is applied up to ... */
    size_t position;   /* ... this sandbox */
};

static inline bool takeover_has_left(const struct takeover *takeover,
                                     uint64_t member)
{
    return u64_is_among(member, takeover->leavers, TAKEOVER_LEAVERS_MAX);
}

static inline void takeover_close(struct takeover *takeover)
{
    takeover->number = 0;
    takeover->from = 0;
    takeover->to = 0;
    takeover->is_finishing = false;
    takeover->position = 0;
}

#endif
