/* SPDX-License-Identifier: Apache-2.0
 * Private to the files of node/ itself. */
#ifndef QUORATE_NODE_INTERNAL_H
#define QUORATE_NODE_INTERNAL_H

#include "io/service_manager.h"
#include "io/sys.h"
#include "node/calls/handlers.h"
#include "node/consensus/consensus.h"
#include "node/secret_files.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"

struct shutdown {
    uint64_t since_ms;    /* time of the announcement; 0: not stopping */
    uint64_t deadline_ms; /* by `stop_timeout_ms` */
    uint64_t exit_ms;     /* from when on it may exit; 0: not asked yet */
    bool is_orphan;       /* the process that started it is gone, or is done */
    bool is_by_node;      /* its Erlang node has announced the stop */
    bool has_signal;
    uint64_t remaining;   /* states to move, and 1 for the vote */
    uint64_t progress_ms; /* when that number last changed */
    uint64_t logged_ms;
    uint64_t due_ms; /* of its last steps; 0: they have not begun */
    bool has_stepped_down;
};

enum { SUPERVISOR_LINE_MAX = 1024 };

struct supervisor {
    char line[SUPERVISOR_LINE_MAX]; /* the incomplete line of standard input */
    size_t size;
    uint64_t invite_ms; /* earliest time of the next `serves` */
    uint64_t pause_ms;  /* after it */
    bool has_no_epmd;   /* the node finds its member in another way */
};

/* State from the start of the member to its end. */
struct lifecycle {
    struct secret_files secret_files;
    uint64_t tick_due_ms;
    bool is_serving;   /* `ready` was logged */
    bool is_announced; /* announced to the supervisor */
    bool is_catching_up;
    struct consensus_read catch_up;
    struct shutdown shutdown;
    struct supervisor supervisor;
    struct service_manager manager;
    struct sys_lock lock; /* of the data directory */
    bool is_locked;
};

/* --- member.c ------------------------------------------------------------- */

/* The steps of member_run(). The settings must live as long as the node. NULL:
 * no memory. */
[[nodiscard]] struct node *member_new(const struct settings *settings);

/* Restores the data from disk, and listens. Afterwards the loop calls `turn`
 * with the node after the input of each turn, and `turn` calls member_turn().
 * On error appends a sentence. */
[[nodiscard]] int member_open(struct node *node, loop_cb *turn,
                              struct buf *error);
void member_turn(struct node *node);

/* Closes a member that was opened or not. */
void member_close(struct node *node);

/* --- shutdown.c ----------------------------------------------------------- */

/* Tells the other members that this member exits within `timeout_ms`. It keeps
 * serving until shutdown_begin(). */
void shutdown_announce(struct node *node, uint64_t timeout_ms);

/* Exits as soon as nobody needs this member. `is_orphan`: its supervisor is
 * gone or done. A second signal ends the member at once. */
void shutdown_begin(struct node *node, bool is_orphan);

/* Ends the member when nothing is left to do. */
void shutdown_turn(struct node *node);

/* --- supervisor.c --------------------------------------------------------- */

/* Handles standard input of a supervised member; no bytes: its end. */
void supervisor_input(struct node *node, struct bytes bytes);
void supervisor_tick(struct node *node);

/* --- status.c ------------------------------------------------------------- */

extern const struct handler status_handlers[];

#endif
