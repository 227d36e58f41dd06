/* SPDX-License-Identifier: Apache-2.0
 * What all folders of the states use. data.h has what they keep in memory. */
#ifndef QUORATE_NODE_STATES_SHARED_SHARED_H
#define QUORATE_NODE_STATES_SHARED_SHARED_H

#include "consensus/membership.h"
#include "metrics/heaviest.h"
#include "node/calls/requests.h"
#include "registry/replica_sets.h"
#include "state/chain.h"
#include "state/coordinator.h"

struct damaged;

/* The replicas on a connected member that are not known to be up to date. */
struct states_lag {
    uint64_t count; /* UINT64_MAX: all; it has not reported yet */
    bool has_stale; /* some are known to be stale */
};

/* The evidence that a replica may be deleted (node/eviction/README.md). */
enum deletion_reason {
    DELETION_REMOVED,          /* the log has removed its sandbox or copy */
    DELETION_MOVED,            /* the log has given it other replicas */
    DELETION_SNAPSHOT_REMOVED, /* the same two, by an installed snapshot */
    DELETION_SNAPSHOT_MOVED,
    DELETION_VERIFIED_REMOVED, /* the same two, by the entries of a bucket that
                                  matches the log's digest */
    DELETION_VERIFIED_MOVED,
    DELETION_ERASED,     /* an operator has erased a state without an entry */
    DELETION_SWEPT,      /* the registry has no sandbox or copy of that age */
    DELETION_SUPERSEDED, /* the id has the entry of a later sandbox */
    DELETION_REASONS
};

/* --- send.c --------------------------------------------------------------- */

/* The message may get lost. */
void states_to_member(struct node *node, const struct state_send *send);

/* --- damaged_ids.c -------------------------------------------------------- */

void damaged_note(struct damaged *damaged, struct bytes id, bool is_value);

#endif
