/* SPDX-License-Identifier: Apache-2.0
 * The sums that a worker has of its sandboxes, and of those that move to it.
 * For the other files of registry/, which change the owner. */
#ifndef QUORATE_REGISTRY_OWNERS_H
#define QUORATE_REGISTRY_OWNERS_H

#include "registry/registry.h"

/* `sandbox->worker` has just become its owner, or is about to lose it. */
void owners_add(struct registry *registry, const struct sandbox *sandbox);
void owners_subtract(struct registry *registry, const struct sandbox *sandbox);

/* The same for the target of a move. */
void owners_await(struct registry *registry, const struct sandbox *sandbox,
                  struct worker *target);
void owners_release(struct registry *registry, const struct sandbox *sandbox,
                    struct worker *target);

#endif
