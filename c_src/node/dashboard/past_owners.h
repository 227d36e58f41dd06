/* SPDX-License-Identifier: Apache-2.0
 * The newest ownerships that have ended, of all sandboxes, in a ring of a fixed
 * size. Records whose ids share a bucket are chained, the newest first, so
 * that a lookup doesn't read the ring. A record has only a 64-bit hash of its
 * id. */
#ifndef QUORATE_NODE_DASHBOARD_PAST_OWNERS_H
#define QUORATE_NODE_DASHBOARD_PAST_OWNERS_H

#include "base/bytes.h"
#include "base/map.h"
#include "placement/heat.h"

#include <stdint.h>

struct ownership {
    struct bytes worker; /* borrowed */
    uint64_t epoch;
    uint64_t ended_ms;             /* Unix time; 0: unknown */
    uint8_t cause;                 /* the caller's code */
    struct heat_percents hot_load; /* if the sandbox left a hot worker */
};

struct past_owners {
    struct past_owners_record *ring; /* owned */
    uint64_t *buckets; /* owned; the number of the newest record; 0: none */
    size_t capacity;   /* of the ring; 0: nothing is kept */
    uint64_t count;    /* records so far, which are numbered from 1 */
    struct map names;  /* the workers that records refer to */
    uint64_t since_ms; /* Unix time since which no record is missing */
};

/* `capacity` is a multiple of 4. ERR_NOMEM; nothing is kept then. */
[[nodiscard]] int past_owners_init(struct past_owners *owners, size_t capacity,
                                   uint64_t seed);
void past_owners_close(struct past_owners *owners);

/* Adds a record, and drops the oldest record of a full ring. */
void past_owners_add(struct past_owners *owners, struct bytes id,
                     const struct ownership *ownership);

/* Finds at most `count_max` records of a sandbox, the newest first, and returns
 * their number. Their workers are borrowed until the next change. */
size_t past_owners_find(const struct past_owners *owners, struct bytes id,
                        struct ownership *ret_found, size_t count_max);

#endif
