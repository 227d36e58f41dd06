/* SPDX-License-Identifier: Apache-2.0
 * States on the members whose entries are lost (node/eviction/README.md);
 * since cluster version 6. The log keeps their ids, so no member deletes them,
 * and no new sandbox overwrites them. They are no sandboxes yet.
 *
 *   bucket  lost ──ACCEPT──> the members search ──CLEAR──> they search again
 *   id      ──FOUND──> kept ──ADOPT──> failed: entry_lost ──CLAIM──> starting
 *                        └────ERASE──> gone
 *
 * test/sim/models/deletion.py checks the rules. */
#ifndef QUORATE_REGISTRY_KEPT_STATES_H
#define QUORATE_REGISTRY_KEPT_STATES_H

#include "registry/evicted.h"

enum {
    /* Further buckets are accepted only when their entries fit below this. */
    KEPT_STATES_WANTED = 500000,
    KEPT_STATES_MAX = 2 * KEPT_STATES_WANTED,
};

struct kept_state {
    struct bytes id; /* after this structure */
    struct tree_node by_id;
    uint64_t epoch; /* with `seq`: the newest version that was reported */
    uint64_t seq;
    uint64_t replicas[REPLICA_SET_SIZE_MAX]; /* the members that have it */
    uint8_t count;
};

uint32_t kept_count(const struct registry *registry);
uint32_t kept_count_at(const struct registry *registry, uint64_t member);

/* Counts the buckets on the members that a recovery has left unchecked or
 * lost. */
uint32_t kept_count_unrecovered(const struct registry *registry);

/* These return NULL if there is none. */
struct kept_state *kept_state(const struct registry *registry, struct bytes id);
const struct kept_state *kept_state_after(const struct registry *registry,
                                          struct bytes id);

/* Returns whether the table has yet to learn of the only replica of `found`. */
bool kept_is_news(const struct registry *registry,
                  const struct kept_state *found);

/* Returns the epoch of a member's last search, or 0. */
uint64_t kept_searched(const struct evicted *evicted, uint64_t member);

/* Returns whether a member has to report its states without an entry in this
 * bucket, and must not delete them. */
bool kept_is_unsearched(const struct evicted *evicted, uint32_t bucket,
                        uint64_t member);

/* Returns whether a state of this epoch is older than the bucket's loss. */
bool kept_precedes_loss(const struct evicted *evicted, uint32_t bucket,
                        uint64_t epoch);

/* Returns whether an accepted bucket has yet to be cleared. */
bool kept_has_accepted(const struct evicted *evicted);

/* Returns whether kept_accept() would have an effect. */
bool kept_may_accept(const struct evicted *evicted);

/* Returns the term `entry_lost`: the reason of the failed status that an
 * adopted state has until a caller supplies its specification. */
struct bytes kept_adopted_reason(void);
bool kept_is_adopted(const struct sandbox *sandbox);

/* --- Changes; for command/ ------------------------------------------------ */

void kept_accept(struct evicted *evicted, uint64_t epoch);
void kept_note_search(struct evicted *evicted, struct kept_search search);

/* Adds an id, or merges `found` into its record. ERR_LIMIT, ERR_NOMEM. */
[[nodiscard]] int kept_add(struct registry *registry,
                           const struct kept_state *found);
/* Does nothing if the id isn't kept. */
void kept_drop(struct registry *registry, struct bytes id);

#endif
