/* SPDX-License-Identifier: Apache-2.0
 * The replicated states of sandboxes, for the parts above. Its folders, of
 * which each calls only those before it (docs/architecture.md):
 *
 *   shared/      what all of them keep in memory; sends their messages
 *   disk/        this member's store: its health, its scrub, and deletions
 *   sets/        which replica sets are complete, reachable or urgent
 *   replicator/  reads and writes with a majority of the replicas
 *   entries/     the entries of evicted sandboxes, and rounds that copy them
 *   evicted/     the states of evicted sandboxes: moves, cleanup and losses
 *   repair/      states in the registry: missed writes, damage, other replicas
 *   standby/     a copy of all states, for the takeover from a leaver
 *
 * The files beside this one open them, and pass them ticks and messages. */
#ifndef QUORATE_NODE_STATES_STATES_H
#define QUORATE_NODE_STATES_STATES_H

#include "node/states/disk/disk.h"
#include "node/states/repair/repair.h"
#include "node/states/replicator/quorum.h"
#include "node/states/sets/sets.h"

/* --- part.c --------------------------------------------------------------- */

extern const struct part states_part;

/* --- open.c --------------------------------------------------------------- */

/* Opens the store of this member's replicas. On error appends a sentence. */
[[nodiscard]] int states_open(struct node *node, bool is_begun,
                              struct buf *error);
/* At the end of a turn: gives the disk its work, once the other replicas have
 * got theirs. */
void states_release(struct node *node);
uint64_t states_deadline_ms(const struct node *node);

/* --- messages.c ----------------------------------------------------------- */

/* In each turn: states_drain() takes the results of the disk, and states_turn()
 * handles timers. */
void states_drain(struct node *node);
void states_turn(struct node *node);

/* --- holder.c ------------------------------------------------------------- */

/* The entries of evicted sandboxes here. */
struct states_entries {
    uint64_t count; /* with tombstones, and those of loaded sandboxes */
    uint64_t used_size;
    uint64_t damaged;
    uint64_t unreachable; /* evicted sandboxes without a majority */
    int trouble;
};

struct states_entries states_entries(const struct node *node);

/* --- readiness.c ---------------------------------------------------------- */

/* The readiness check of a member that has joined with an empty disk. If it
 * fails, `why` gets what it waits for. */
bool states_are_ready(const struct node *node, struct buf *why);

/* Returns paths and sizes of the files that are set aside here; "": none. */
const char *states_set_aside(const struct node *node);

/* Returns whether this member's store is known to have no state. */
bool states_store_is_empty(const struct node *node);

#endif
