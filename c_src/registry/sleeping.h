/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes that sleep. Nobody uses them, so they have a state, and neither a
 * worker nor room on one.
 *
 *   begin ──> its owner ends it ──> SLEEPING ──wake──> UNPLACED
 *     └────────────────── stay awake ─────────────────────┘
 *
 * One that falls asleep leaves its owner as if it moved, without a target
 * (relocations.h). Whatever else ends its ownership wakes it. */
#ifndef QUORATE_REGISTRY_SLEEPING_H
#define QUORATE_REGISTRY_SLEEPING_H

#include "registry/registry.h"
#include "registry/relocations.h"

/* The rest is left for sandboxes that somebody wants to move. */
enum { REGISTRY_FALLING_ASLEEP_MAX = REGISTRY_RELOCATIONS_MAX / 2 };

/* Begins to put a sandbox to sleep that has an owner, and doesn't move.
 * ERR_LIMIT: too many leave their owners; ERR_NOMEM. */
[[nodiscard]] int registry_fall_asleep(struct registry *registry,
                                       struct sandbox *sandbox);

/* Lets a sandbox that falls asleep continue instead, on any worker: its owner
 * may have begun to end it. */
void registry_stay_awake(struct registry *registry, struct sandbox *sandbox);

/* Takes a sandbox from its owner, and forgets the pid. It sleeps. */
void registry_sleep(struct registry *registry, struct sandbox *sandbox);

/* Lets a FAILED sandbox sleep, which is in no list: a restore has created it,
 * or its lock has ended. */
void registry_sleep_imported(struct registry *registry,
                             struct sandbox *sandbox);

/* Moves a sleeping sandbox to the end of `sleepers`. */
void registry_queue_sleeper(struct registry *registry, struct sandbox *sandbox);

/* Moves a sleeping sandbox to the end of `unplaced`. */
void registry_wake(struct registry *registry, struct sandbox *sandbox);

#endif
