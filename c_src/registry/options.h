/* SPDX-License-Identifier: Apache-2.0
 * The options of a sandbox, a raw map of atoms, as they change while it
 * exists. */
#ifndef QUORATE_REGISTRY_OPTIONS_H
#define QUORATE_REGISTRY_OPTIONS_H

#include "base/buf.h"
#include "etf/term.h"
#include "registry/registry.h"

/* Returns whether a sandbox demands more of its worker than CPUs and
 * memory. */
bool options_are_demanding(struct bytes options);

/* Returns whether a sandbox is chained: it has `history`, `timers`,
 * `patches` or `app`, with any value. Then its stored value may be a chain
 * (state/chain.h), which only its owner's node may write. No change removes
 * such a key, so it stays chained. */
bool options_are_chained(struct bytes options);

/* Returns whether earlier states are kept. */
bool options_have_history(struct bytes options);

bool options_are_of_lock(struct bytes options);

/* Sets `is_chained`, `has_timers`, `has_app` and `is_lock` by the sandbox's
 * options. */
void options_note_chain(struct sandbox *sandbox);

/* Appends a map with all pairs of `changes`, and those of `present` whose keys
 * it doesn't have. ERR_BADARG: `changes` is no such map; ERR_LIMIT,
 * ERR_NOMEM. */
[[nodiscard]] int options_merge(struct bytes present, struct bytes changes,
                                struct buf *merged);

/* Gives a sandbox other options (copied), and what follows from them. Its mode
 * must stay the same. ERR_NOMEM. */
[[nodiscard]] int registry_change_options(struct registry *registry,
                                          struct sandbox *sandbox,
                                          struct bytes options,
                                          const struct resources *need,
                                          uint8_t priority);

void registry_free_options(struct sandbox *sandbox); /* for tables.c */

/* Appends the options except `key`. Errors are those of the buffer. */
[[nodiscard]] int options_without(struct bytes options, const char *key,
                                  struct buf *rest);

#endif
