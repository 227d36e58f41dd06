/* SPDX-License-Identifier: Apache-2.0
 * What standby/ keeps in memory, as a part of `node->states` (data.h). */
#ifndef QUORATE_NODE_STATES_SHARED_STANDBY_DATA_H
#define QUORATE_NODE_STATES_SHARED_STANDBY_DATA_H

#include "node/states/shared/shared.h"
#include "state/inventory.h"

/* --- transfer.c ----------------------------------------------------------- */

enum { TRANSFER_SENDER = 0 }; /* of its requests to this member's store */

struct transfer_job {
    uint64_t source;   /* a member; 0: deletes the copies */
    uint64_t takeover; /* for which the source must be frozen; or 0 */
    /* Selects among the states that the log doesn't place on this member. */
    bool (*wants)(const struct node *node,
                  const struct replica_set *replica_set);
    /* ERR_CORRUPT: all but damaged records were copied; ERR_BUSY: this member's
     * log was behind. May begin the next transfer. */
    void (*done)(struct node *node, int rv);
};

enum transfer_phase {
    TRANSFER_IDLE,
    TRANSFER_OWN,    /* waits for this member's inventory */
    TRANSFER_SOURCE, /* for that of the source */
    TRANSFER_COMPARE,
    TRANSFER_DRAIN, /* for the last copies */
};

struct transfer_side {
    struct buf message;
    struct inventory rest; /* in it, not compared yet */
};

struct transfer {
    struct transfer_job job;
    enum transfer_phase phase;
    uint32_t run; /* answers to earlier runs are ignored */
    int rv;
    uint64_t ticket;
    struct transfer_side own;
    struct transfer_side source;
    uint8_t after[STATE_ID_SIZE_MAX]; /* the last id that was compared */
    size_t after_size;
    struct buf ids; /* of both inventories; empty: all */
    struct list fetches;
    uint32_t count; /* records that are being fetched or stored */
    uint64_t size;  /* of their values */
    uint64_t progress_ms;
    uint64_t ask_ms;
    uint64_t copied; /* records, since the start */
    bool has_copies; /* the store may have some */
};

/* --- standby.c ------------------------------------------------------------ */

struct standby {
    bool is_copying; /* a round is under way: one transfer from each source */
    uint32_t first;  /* of the preferred source, from the nearest voter */
    uint64_t sources[MEMBERSHIP_VOTERS_MAX];
    uint32_t source_count;
    uint32_t next;     /* of the sources */
    uint64_t sweep_ms; /* when left-over copies may be deleted */
    uint64_t began_ms;
    uint64_t due_ms;  /* of the next round */
    uint64_t took_ms; /* the last round */
    uint32_t rounds;  /* complete ones */
    int rv;           /* of the last round */
};

/* --- takeover.c ----------------------------------------------------------- */

/* The takeover that is open or due, as this member sees it. */
struct standby_succession {
    uint64_t from; /* 0, like `to`: none */
    uint64_t to;
    uint64_t number;   /* in the log; 0: not begun */
    uint64_t heard_ms; /* leader: of the successor's progress */
    /* The successor: */
    bool has_step; /* its transfer is over, and it proposes ... */
    enum takeover_step step;
    uint32_t attempts;
    uint64_t say_ms;
};

#endif
