/* SPDX-License-Identifier: Apache-2.0
 * Whether the states in a database are those of a node that was no member of
 * their cluster. A copy or a restored database looks like the original after
 * that cluster's crash, and has work that is done already.
 * test/sim/models/origins.py checks the rules. */
#ifndef QUORATE_TAKEOVER_ORIGIN_H
#define QUORATE_TAKEOVER_ORIGIN_H

#include "takeover/standing.h"

/* Returns why such a node leaves the row alone, or NULL. */
const char *origin_obstacle(const struct pg_cluster *row,
                            const struct standing *me);

/* Returns whether it holds the waiting work if the database lacks the marker of
 * the original. */
bool origin_needs_marker(const struct pg_cluster *row,
                         const struct standing *me);

#endif
