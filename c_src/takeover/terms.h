/* SPDX-License-Identifier: Apache-2.0
 * The terms that a leader records with each beat, and the order in which they
 * and the log turn the rule on leases (lease_limit.h) on and off. */
#ifndef QUORATE_TAKEOVER_TERMS_H
#define QUORATE_TAKEOVER_TERMS_H

#include "base/map.h"
#include "takeover/standing.h"

/* Returns what this member's log and links say about a takeover. */
enum pg_obstacle terms_find_obstacle(const struct standing *me);

/* Returns the terms of the next beat. `workers`: those of the registry.
 * `is_proposing`: a change of the rule is under way. */
struct pg_terms terms_of(const struct standing *me, const struct map *workers,
                         bool is_proposing);

/* Returns by how much the wait that was last seen may have shrunk. */
uint64_t terms_passed_ms(const struct row_sighting *last, uint64_t now_us);

/* Returns whether a new cluster gets the rule before it has a row. */
bool terms_begin_with_rule(const struct standing *me);

/* Returns the rule that the log should have beside these recorded terms. */
enum lease_rule terms_wanted_rule(const struct standing *me,
                                  const struct pg_terms *terms);

#endif
