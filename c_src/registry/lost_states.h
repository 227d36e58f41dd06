/* SPDX-License-Identifier: Apache-2.0
 * Tells a lost state from a state that was never saved. A start, a recovery or
 * the restore of a partial backup that finds a state missing fails its sandbox
 * with `state_lost`. That status records the loss, until an operator restores,
 * retries or stops the sandbox. */
#ifndef QUORATE_REGISTRY_LOST_STATES_H
#define QUORATE_REGISTRY_LOST_STATES_H

#include "registry/registry.h"

/* Returns the atom `state_lost` as a raw term. */
struct bytes lost_state_reason(void);

/* Returns whether a sandbox has failed with that reason. */
bool lost_state_is_recorded(const struct sandbox *sandbox);

/* Returns the specification, a raw term, of a sandbox that only records the
 * loss of a damaged row (node/postgres/adopt_rows.c). Such a placeholder can't
 * start, so a retry or a restore removes it. `sandbox` may be NULL. */
struct bytes lost_state_placeholder_spec(void);
bool lost_state_is_placeholder(const struct sandbox *sandbox);

/* Returns whether a read that finds no state has to report a loss. */
bool lost_state_if_absent(const struct sandbox *sandbox);

#endif
