/* SPDX-License-Identifier: Apache-2.0
 * The parts of a member. Each folder of node/ defines one `struct part`: its
 * private state, the calls and messages that it answers, and its functions for
 * events of other parts. member.c lists all parts. So a lower part can inform
 * higher ones without depending on them.
 *
 * Events of the log, ticks and new links are passed on in the order of the
 * list; lost links and the end of the member in reverse order. */
#ifndef QUORATE_NODE_SHARED_PARTS_H
#define QUORATE_NODE_SHARED_PARTS_H

#include "base/blob.h"
#include "base/bytes.h"
#include "command/command.h"
#include "dist/inbox.h"
#include "metrics/metrics.h"

#include <stddef.h>
#include <stdint.h>

enum { INBOX_EVENTS = INBOX_CANCEL + 1 };

struct entry_store_ops;
struct handler;
struct link;
struct lock_use;
struct member;

struct node;
struct request;

/* A kind of message {quorate, 1, Kind, Body} between members. */
struct member_message {
    const char *kind; /* NULL: the end of the list */
    bool is_first;    /* allowed before the peer is a known member */
    bool is_binary;   /* the body is a binary; `content` is its data */
    /* `shared`: the blob that has the content, or NULL. An error closes the
     * link. */
    int (*receive)(struct node *node, struct link *link, struct bytes content,
                   struct blob *shared);
};

/* A member's view of whether a majority of the voters is reachable. */
enum majority {
    MAJORITY_THERE,    /* heard recently; includes this member */
    MAJORITY_IN_DOUBT, /* some were not heard since the start, or are silent,
                          but not given up yet */
    MAJORITY_GONE      /* too many are unreachable */
};

/* The tables of handlers of a part, as a list that ends with NULL. */
#define PART_HANDLERS(...) ((const struct handler *const[]){__VA_ARGS__, NULL})

struct part {
    const char *name;
    size_t size;  /* of its private state */
    size_t place; /* offset of the pointer to it in struct node */
    /* Each list ends with a row of zeros. */
    const struct handler *const *handlers; /* PART_HANDLERS(), or NULL */
    const struct member_message *messages;
    const struct metric *metrics;              /* ends with a row of zeros */
    const struct entry_store_ops *entry_store; /* or NULL */
    /* Handlers of the inbox's events, by type. */
    void (*inbox[INBOX_EVENTS])(struct node *node, struct link *link,
                                const struct inbox_event *event);
    /* A monitored process has ended; the monitor may be another part's. */
    void (*process_down)(struct node *node, struct link *link,
                         const struct inbox_event *event);
    /* Messages of agents. */
    void (*agent_message)(struct node *node, struct link *link,
                          struct bytes kind, struct bytes body);

    void (*open)(struct node *node); /* before anything is read from disk */
    void (*close)(struct node *node);
    void (*tick)(struct node *node);

    /* link_*: for every peer; member_*: for peers that are known members. */
    void (*link_up)(struct node *node, struct link *link);
    void (*link_down)(struct node *node, struct link *link);
    void (*member_up)(struct node *node, struct member *member);
    void (*member_down)(struct node *node, struct member *member);
    void (*dial_failed)(struct node *node, struct bytes name,
                        const char *reason);

    /* On the leader: has proposed a command of another member. */
    void (*submitted)(struct node *node, const struct command *command);
    /* Called when a command was applied. All parts get before_event() first, so
     * that their notes are up to date when orders follow from the event. */
    void (*before_event)(const struct node *node,
                         const struct command_event *event);
    void (*event)(struct node *node, const struct command_event *event);
    void (*refused)(struct node *node, const struct command *command, int rv);
    void (*applied)(struct node *node); /* the applied index has grown */

    /* This member became leader, lost the leadership, or its proposal was
     * refused. */
    void (*role_changed)(struct node *node);
    /* A new leader is known, and can be asked. */
    void (*leader_known)(struct node *node);

    /* Called before and after a snapshot replaces the state. */
    void (*state_leaves)(struct node *node);
    void (*state_restored)(struct node *node);
    /* Called for each sandbox of the replaced state before it is freed.
     * ERR_BUSY: call again later. */
    int (*sandbox_replaced)(struct node *node, const struct sandbox *was);

    /* members_changed: the set of members is another one. expelled: this member
     * was removed from it, or is outdated. */
    void (*members_changed)(struct node *node);
    void (*expelled)(struct node *node);

    /* Questions of lower parts. */
    bool (*may_be_member)(const struct node *node, const struct link *link);
    bool (*keeps_link)(const struct node *node, struct bytes name,
                       uint32_t creation);
    /* Returns whether a sleeping sandbox should not be evicted now. */
    bool (*keeps_loaded)(const struct node *node,
                         const struct sandbox *sandbox);
    enum majority (*majority)(const struct node *node);
    /* Returns whether this leader is about to set a new cluster's first epoch,
     * which a creation would prevent. */
    bool (*delays_creations)(const struct node *node);
    /* Returns whether this empty cluster may be about to get the states of an
     * earlier one. */
    bool (*awaits_states)(const struct node *node);
    /* Returns whether this leader must not propose the command now. */
    bool (*delays_command)(const struct node *node,
                           const struct command *command);
    /* Returns whether the disk still lacks an effect of the log up to `index`.
     * After a snapshot, a restart no longer applies those entries. */
    bool (*delays_snapshot)(struct node *node, uint64_t index);
    /* Returns whether a lock is held, and then its age and its waiters. */
    bool (*describes_lock)(const struct node *node, struct bytes id,
                           struct lock_use *ret_use);
    /* Returns whether one of the voters hears this member. */
    bool (*is_heard)(const struct node *node, uint64_t id);
    /* Returns whether this member serves nodes bound to that cluster. */
    bool (*continues)(const struct node *node, uint64_t cluster);
    /* Handles a call that has no majority. Returns whether the part can carry
     * it out without one, and so will answer it. */
    bool (*without_quorum)(struct node *node, struct request *request);
    /* Returns whether the data directory is durably bound to this cluster.
     * Nothing may enter the log before. */
    bool (*is_bound)(struct node *node);
    /* Sees the answer to a request in node->result before it is sent, and may
     * replace it. True: the part sends it later. */
    bool (*defers_answer)(struct node *node, struct request *request);
};

/* Allocates the private states, filled with zeros, and opens the parts.
 * ERR_NOMEM. */
[[nodiscard]] int parts_open(struct node *node,
                             const struct part *const *parts);
/* Closes the parts. parts_free() frees their states later, since a part that
 * closes may still ask another one. */
void parts_close(struct node *node);
void parts_free(struct node *node);

void parts_tick(struct node *node);
void parts_link_up(struct node *node, struct link *link);
void parts_process_down(struct node *node, struct link *link,
                        const struct inbox_event *event);
void parts_link_down(struct node *node, struct link *link);
void parts_member_up(struct node *node, struct member *member);
void parts_member_down(struct node *node, struct member *member);
void parts_dial_failed(struct node *node, struct bytes name,
                       const char *reason);
void parts_submitted(struct node *node, const struct command *command);
void parts_event(struct node *node, const struct command_event *event);
void parts_refused(struct node *node, const struct command *command, int rv);
void parts_applied(struct node *node);
void parts_role_changed(struct node *node);
void parts_leader_known(struct node *node);
void parts_state_leaves(struct node *node);
void parts_state_restored(struct node *node);
[[nodiscard]] int parts_sandbox_replaced(struct node *node,
                                         const struct sandbox *was);
void parts_members_changed(struct node *node);
void parts_expelled(struct node *node);
bool parts_may_be_member(const struct node *node, const struct link *link);
bool parts_keep_link(const struct node *node, struct bytes name,
                     uint32_t creation);
bool parts_keep_loaded(const struct node *node, const struct sandbox *sandbox);
enum majority parts_majority(const struct node *node);
bool parts_delay_creations(const struct node *node);
bool parts_await_states(const struct node *node);
bool parts_delay_command(const struct node *node,
                         const struct command *command);
bool parts_delay_snapshot(struct node *node, uint64_t index);
bool parts_describe_lock(const struct node *node, struct bytes id,
                         struct lock_use *ret_use);
bool parts_are_hearing(const struct node *node, uint64_t id);
bool parts_continue(const struct node *node, uint64_t cluster);
bool parts_without_quorum(struct node *node, struct request *request);
bool parts_are_bound(struct node *node);
bool parts_defer_answer(struct node *node, struct request *request);

#endif
