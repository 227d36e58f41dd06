/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes that are about to move to another worker. The target has capacity
 * reserved for them, so that the one that ends a sandbox knows that it can go
 * on.
 *
 *   RELOCATE ──> its owner ends it ──> the target owns it, in the same entry
 *
 * There are few at a time, so a search goes through the list. */
#ifndef QUORATE_REGISTRY_RELOCATIONS_H
#define QUORATE_REGISTRY_RELOCATIONS_H

#include "registry/registry.h"

enum { REGISTRY_RELOCATIONS_MAX = 1024 };

struct relocation {
    struct list link; /* in registry->relocations, in no order */
    struct sandbox *sandbox;
    struct worker *target; /* NULL: its lease has ended, and any will do */
    /* By a call of the API. It only tells the owner whether it may decline, so
     * snapshots omit it. */
    bool is_requested;
};

/* Returns the relocation of a sandbox, or NULL. */
struct relocation *registry_relocation(const struct registry *registry,
                                       const struct sandbox *sandbox);

/* Begins the move of a sandbox that has an owner and doesn't move yet. NULL as
 * the target: see above. ERR_LIMIT: too many move; ERR_NOMEM. */
[[nodiscard]] int registry_relocate(struct registry *registry,
                                    struct sandbox *sandbox,
                                    struct worker *target);

/* Ends the move, if there is one, and gives the room back. Changes of the owner
 * do this themselves. */
void registry_end_relocation(struct registry *registry,
                             struct sandbox *sandbox);

/* Notes whether a sandbox is to stay where it is. */
void registry_pin_sandbox(struct registry *registry, struct sandbox *sandbox,
                          bool is_pinned);

/* Forgets a target whose lease has ended. The sandboxes still leave their
 * owners, which may have begun to end them. */
void registry_lose_target(struct registry *registry,
                          const struct worker *target);

void registry_free_relocations(struct registry *registry);
void registry_check_relocations(const struct registry *registry);

#endif
