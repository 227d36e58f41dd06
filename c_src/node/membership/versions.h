/* SPDX-License-Identifier: Apache-2.0
 * The version of the cluster (command/command.h): learns which versions the
 * other members support, and raises it on the leader. Private to
 * node/membership/.
 *
 *   leader ── prepare 10 ──▶ each other voter and learner
 *          ◀── ready 10 ────   after saving it in the data directory, so that
 *                              older releases refuse to start there
 *   all are ready: RAISE 10 is proposed
 *
 * Members send their versions before each descriptor. While the version is held
 * (version_hold.c) no member gets ready, so it can't be raised. Nor does the
 * leader ask before the version has waited (version_wait.c). The rise to the
 * floor waits for nobody (floor.h). */
#ifndef QUORATE_NODE_MEMBERSHIP_VERSIONS_H
#define QUORATE_NODE_MEMBERSHIP_VERSIONS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "base/list.h"

#include <stdint.h>

struct node;
struct link;

/* File in the data directory whose presence holds the version. */
#define VERSIONS_HOLD_FILE "hold_version"

struct version_hold {
    /* The last hold or release among the entries that were stored but not
     * applied at the start, and its entry; 0: none. Only below the floor. */
    uint64_t stored_nonce;
    uint64_t stored_index;
    bool has_file;
    bool was_held; /* as last logged, and sent to the others */
    uint64_t file_cluster;
    uint64_t file_index; /* of the entry that has the file's hold; 0: none */
    uint64_t wanted;     /* nonce that the log is to get; 0: none */
    uint64_t submit_ms;
    uint64_t answer_ms; /* until then `calls` wait for that */
    struct list calls;
};

struct versions {
    struct version_hold hold;
    uint64_t stuck_ms; /* since when the floor is out of reach; 0: it isn't */
    uint32_t followed; /* version last reported in the log */
    bool has_founded;  /* it has raised a new cluster to the floor, and the log
                          doesn't say so yet */
    uint64_t wait_submit_ms;
    bool is_raising;     /* leader: a RAISE is proposed */
    uint64_t due_ms;     /* leader: time to ask the others again */
    uint64_t ready_term; /* term of the leader for which the directory was made
                            ready; later leaders must ask again */
};

/* Reads from the data directory whether the version is held. */
void versions_open(struct node *node);

/* Sends this member's versions, which precede each descriptor. */
void versions_tell(struct node *node, struct link *link);

/* Returns whether a peer's versions allow this member to work with it. */
bool versions_admit(const struct node *node, const struct link *link);

/* The same, but a peer that isn't admitted yet is greeted again later. */
bool versions_may_join(struct node *node, struct link *link);

/* Takes the cluster in a peer's descriptor; 0 if the peer waits to join one.
 * The peer's version counts only if the cluster is the same. */
void versions_greeted(struct node *node, struct link *link, uint64_t cluster);

/* Handles the message `version`. ERR_MALFORMED. */
[[nodiscard]] int versions_receive(struct node *node, struct link *link,
                                   struct bytes content);

/* Follows a new version in the state, which came by the log or a snapshot. */
void versions_follow(struct node *node);

/* versions_turn() raises the version to the floor, and versions_tick() beyond.
 */
void versions_turn(struct node *node);
void versions_tick(struct node *node);

/* Corrects what each member last heard from this one about the hold. A member
 * that catches up can apply a hold, greet a peer and apply the release within
 * one tick, so it isn't enough to look for a change between ticks. */
void versions_tell_hold(struct node *node);

/* Appends the answer of `cluster_version`. */
void versions_put_info(const struct node *node, struct buf *result);

void version_wait_tick(struct node *node);

/* For the leader, once all members support a higher version: begins its wait.
 * Returns the version to which the cluster may rise now. */
uint32_t version_wait_allows(struct node *node, uint32_t supported);

/* Submits the end of the wait, even of one that has yet to begin. */
void version_wait_release(struct node *node);

/* Returns the Unix time until which a higher version waits; or 0. */
uint64_t version_wait_end_s(const struct node *node);

void version_hold_open(struct node *node);
void version_hold_tick(struct node *node);

/* Returns whether the log or this member's file holds the version. */
bool version_hold_is_on(const struct node *node);

/* Returns whether a hold keeps the cluster from this version. Only a hold in
 * the log keeps it from the floor. */
bool version_hold_forbids(const struct node *node, uint32_t version);

/* Returns whether the file is a hold that the log has never had. */
bool version_hold_has_new_file(const struct node *node);

/* Returns whether the hold would outlast this member. */
bool version_hold_is_committed(const struct node *node);

#endif
