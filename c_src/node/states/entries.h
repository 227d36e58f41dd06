/* SPDX-License-Identifier: Apache-2.0
 * The entries of evicted sandboxes on the members
 * (docs/internals/entry-store.md). Private to node/states/.
 *
 *   entry_calls.c   requests to the store of one member
 *   entry_jobs.c    reads and writes with a majority of the holders */
#ifndef QUORATE_NODE_STATES_ENTRIES_H
#define QUORATE_NODE_STATES_ENTRIES_H

#include "node/shared/entry_store.h"
#include "node/states/states.h"
#include "store/state/entry_db.h"

/* --- entry_calls.c -------------------------------------------------------- */

/* Zeros, and `done`, make a call that is ready for use. */
struct entry_call {
    /* Called once, and never from entry_call_start(). The answer's error may
     * also be ERR_TIMEOUT, or ERR_NO_QUORUM after a lost link. */
    void (*done)(struct node *node, struct entry_call *call,
                 const struct entry_message *answer);
    struct list link;
    uint64_t ticket; /* 0: it is not under way */
    uint64_t to;
    uint64_t deadline_ms;
};

int holder_open(struct node *node, struct buf *error) MUST_USE;
void holder_init(struct node *node);
void holder_close(struct node *node);
void holder_tick(struct node *node);
void holder_member_down(struct node *node, struct member *member);
/* Takes a message of command/entry_message.h. ERR_MALFORMED. */
int holder_receive(struct node *node, uint64_t from, struct bytes bytes,
                   struct blob *blob) MUST_USE;
/* Sends a message to another member. It may get lost. */
void holder_send(struct node *node, uint64_t to,
                 const struct entry_message *message);

/* ERR_NO_QUORUM: there is no link; ERR_BUSY, ERR_NOMEM. */
int entry_call_start(struct node *node, struct entry_call *call, uint64_t to,
                     struct entry_message request) MUST_USE;
void entry_call_cancel(struct node *node, struct entry_call *call);

/* --- entry_jobs.c --------------------------------------------------------- */

extern const struct entry_store_ops entry_jobs_ops;

void entry_jobs_tick(struct node *node);
void entry_jobs_close(struct node *node);

struct holder {
    struct entry_db *db;
    struct map tickets; /* of struct entry_call */
    struct list calls;
    uint64_t ticket;
    struct list jobs;
    uint64_t preferred; /* a holder that answered while another was slow */
};

#endif
