/* SPDX-License-Identifier: Apache-2.0
 * The processes of this member, and their relations to processes of peers:
 * links, monitors, and calls that this member makes.
 *
 *   struct inbox ──relations (by key)──▶ struct relation ◀── struct inbox_peer
 *         │                                    ▲              (goes with it)
 *         └──processes (by number)──▶ struct process
 *
 * Process 1, which has the registered names, lives as long as the member. So
 * monitors on it are not stored: they never fire. Links with it are, since it
 * is told when they break.
 *
 * A spawned call is stored only if it is not answered at once: before that, no
 * signal can have reached its process. A caller that drops its monitor does not
 * end the call. The loss of the caller's node does, linked or not, because no
 * process is left to read the answer.
 *
 * Keys include the peer, so that a node can't act for processes of another.
 * Private to dist/. */
#ifndef QUORATE_DIST_RELATIONS_H
#define QUORATE_DIST_RELATIONS_H

#include "base/list.h"
#include "dist/inbox.h"

#include <stdint.h>

enum relation_kind {
    RELATION_LINK,        /* between a process of ours and one of the peer */
    RELATION_MONITOR_IN,  /* the peer's process monitors a spawned one */
    RELATION_MONITOR_OUT, /* our process monitors a pid or name of the peer */
    RELATION_SPAWN_OUT,   /* our process spawned a call on the peer */
};

struct relation {
    enum relation_kind kind;
    bool is_unlinking;  /* LINK: unlinked by us; exits are ignored until the
                           acknowledgement of `unlink_id` */
    uint64_t unlink_id; /* idem */
    struct process *process;  /* ours; NULL: process 1 */
    struct list process_link; /* in process->relations */
    struct inbox_peer *peer;  /* owner of the list of `next` and `holder` */
    struct relation *next;
    struct relation **holder; /* the pointer to this relation */
    struct bytes remote;      /* raw pid, or raw name; part of this memory */
    struct bytes reference;   /* raw; empty for links; idem */
    struct bytes key;         /* in inbox->relations; idem */
};

/* The process of an unanswered spawned call. */
struct process {
    uint32_t id;
    uint32_t serial;
    uint8_t key[8];        /* `id` and `serial`, the key in inbox->processes */
    struct call *call;     /* the call that the process runs */
    struct list relations; /* of struct relation, by process_link */
    struct inbox_peer *peer; /* of the caller; has the list */
    struct process *next;
    struct process **holder;
};

/* Returns a relation, or NULL. Links are found by our process and the raw pid
 * of the other, the rest by the raw reference. */
struct relation *relations_find_link(const struct inbox *inbox,
                                     const struct inbox_peer *peer,
                                     const struct process *process,
                                     struct bytes remote);
struct relation *relations_find(const struct inbox *inbox,
                                const struct inbox_peer *peer,
                                enum relation_kind kind,
                                struct bytes reference);

/* The two ends of a new relation. */
struct relation_ends {
    enum relation_kind kind;
    struct process *process; /* ours; NULL: process 1 */
    struct bytes remote;
    struct bytes reference; /* empty for links */
};

/* Adds a relation with copies of the terms. 0, ERR_LIMIT, ERR_NOMEM, or
 * ERR_EXISTS. */
[[nodiscard]] int relations_add(struct inbox *inbox, struct inbox_peer *peer,
                                const struct relation_ends *ends,
                                struct relation **ret_relation);
void relations_remove(struct inbox *inbox, struct relation *relation);

/* Removes a relation from all tables. The caller frees it with mem_free(). */
void relations_detach(struct inbox *inbox, struct relation *relation);

/* Returns the process with this number, or NULL if it doesn't exist or has
 * ended. */
struct process *processes_find(const struct inbox *inbox, uint32_t id,
                               uint32_t serial);
[[nodiscard]] int processes_add(struct inbox *inbox, struct inbox_peer *peer,
                                struct process *process);
/* Removes a process without telling any peer. Idempotent. */
void processes_remove(struct inbox *inbox, struct process *process);

#endif
