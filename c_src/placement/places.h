/* SPDX-License-Identifier: Apache-2.0
 * Named sets of workers, such as those that have a label, run sandboxes of a
 * group, or lack a module. The caller chooses the names. Each set is available
 * in both forms that constraints.h needs: as bits for a rule, and as counts for
 * a group. */
#ifndef QUORATE_PLACEMENT_PLACES_H
#define QUORATE_PLACEMENT_PLACES_H

#include "base/map.h"
#include "placement/constraints.h"

struct placement_place {
    struct bytes name;                /* owned */
    uint64_t *workers;                /* owned; a set, for a rule */
    struct placement_member *members; /* owned; in no order */
    size_t member_count;
    size_t member_capacity;
};

struct placement_places {
    struct map map; /* of struct placement_place, by name */
    size_t words;   /* of each set */
};

/* Starts empty, with a limit of `count_max` places. Allocates nothing. */
void placement_places_init(struct placement_places *places, size_t count_max,
                           uint64_t seed);
void placement_places_close(struct placement_places *places);

/* Makes room for this many workers. To be called before the table of workers
 * gets as many rows. Sets that were found earlier are no longer valid.
 * ERR_NOMEM. */
[[nodiscard]] int placement_places_resize(struct placement_places *places,
                                          size_t worker_count);

/* Counts one more, or one less, at a worker. ERR_NOMEM, ERR_LIMIT: nothing has
 * changed. What isn't there isn't removed. */
[[nodiscard]] int placement_places_add(struct placement_places *places,
                                       struct bytes name, uint32_t worker);
void placement_places_remove(struct placement_places *places, struct bytes name,
                             uint32_t worker);

/* Returns NULL if the set is empty. The result is valid until the next change.
 */
const struct placement_place *
placement_places_find(const struct placement_places *places, struct bytes name);

#endif
