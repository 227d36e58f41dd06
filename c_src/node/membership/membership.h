/* SPDX-License-Identifier: Apache-2.0
 * The members: their identities, their addresses, and changes of their set.
 *
 *   identity.c       the identity of this member: the file `identity`
 *   lineage.c        the clusters that this cluster continues
 *   hello.c          the handshake between two members
 *   reconnect.c      dials members
 *   member_change.c  adds and removes a member, on the leader
 *   directory.c      keeps the table of members and the log's directory equal
 *   voters.c         changes the voters automatically
 *   sights.c         how long each member has been reachable, or not
 *   missing_voters.c names the voters that a majority lacks
 *   newcomers.c      members that wait to be admitted
 *   dropped.c        members that were removed while they were away
 *   leaving.c        tells the others that this member is stopping
 *   locations.c      the zones and hosts of the members
 *   calm.c           when votes and replicas may move for a better spread
 *   replicas.c       which members the states of sandboxes need
 *   leadership.c     transfers the leadership on request
 *   versions.c       raises the version of the cluster
 *   version_hold.c   holds it, to allow a rollback
 *   version_wait.c   lets it wait for seven days, for the same reason
 *   progress.c       finds members with an old copy of their data directory
 *   outdated.c       excludes them, and has them join as new members
 *   rejoin.c         restarts as a new member of a cluster
 *   aside_files.c    lists and deletes the files that a rejoin has left */
#ifndef QUORATE_NODE_MEMBERSHIP_MEMBERSHIP_H
#define QUORATE_NODE_MEMBERSHIP_MEMBERSHIP_H

#include "base/buf.h"
#include "cluster/members.h"

#include <stdint.h>

struct consensus_config;
struct descriptor;
struct node;
struct worker;

extern const struct part membership_part;

/* Reads or creates the identity of this member, fills the table of members, and
 * returns the configuration of the log. On error appends a sentence, as the
 * next two do. */
[[nodiscard]] int membership_open(struct node *node,
                                  struct consensus_config *ret_config,
                                  struct buf *error);

/* Checks the settings against the data directory, after the log was opened. */
[[nodiscard]] int membership_verify(struct node *node, struct buf *error);

/* Writes the identity at the first start, after the files of log and states
 * were created. So a directory with an identity but without these files is
 * incomplete. */
[[nodiscard]] int membership_begin(struct node *node, struct buf *error);

/* Stores the address for other members, once the port is known. */
void membership_listening(struct node *node);

/* Once a turn, after the log was applied. */
void membership_turn(struct node *node);

/* Returns whether this member has not been added to a cluster yet. */
bool membership_is_waiting(const struct node *node);

/* Returns whether the disk has no space for the file `identity`. The member
 * then ignores the other voters, and retries the write when they send. */
bool membership_lacks_space(const struct node *node);

/* Returns whether this member serves a node that is bound to `cluster`: this
 * cluster, or a cluster that it continues by a merge or a recovery. 0: the node
 * is not bound. */
bool membership_continues(const struct node *node, uint64_t cluster);

/* Learns the current members from the descriptor of another member of this
 * cluster, which a connected node has passed on. */
void membership_learn(struct node *node, const struct descriptor *descriptor);

/* Returns the silence after which a member counts as lost, and is replaced; 0:
 * never. */
uint64_t membership_replaces_after_ms(const struct node *node);

/* Returns the number of voters that the cluster still lacks by its settings. */
uint32_t membership_missing_voters(const struct node *node);

/* Initializes a buffer with the names of the voters that are not connected,
 * separated by commas. The caller closes it. */
void membership_list_missing(const struct node *node, struct buf *ret_names);

/* Returns whether the user has chosen a cluster of fewer than three. */
bool membership_may_be_small(const struct node *node);

/* Tells the other members that this member is about to exit. By `on_stop` the
 * leader then hands over its vote and replicas; `is_graceful` is false after a
 * crash of its node. */
void membership_announce_stop(struct node *node, bool is_graceful);

/* Sets those of this member's flags (enum member_flag) that are in `mask`, and
 * tells the other members of a change. */
void membership_set_flags(struct node *node, unsigned mask, unsigned flags);

/* Returns whether a member has left. With takeovers nobody waits for a node
 * that has stopped gracefully, as one does at the end of each deployment,
 * unless `cluster_size` asks for three. */
bool membership_has_left(const struct node *node, uint64_t id);

/* Returns whether learners get votes automatically. */
bool membership_has_standbys(const struct node *node);

/* Returns the learners that would get the votes of leavers: see
 * voter_plan_successors(). */
struct spread_set membership_successors(const struct node *node);

/* Returns whether all connected members have confirmed the announcement. A
 * member that had begun to stop before has told so by then. */
bool membership_is_stop_known(const struct node *node);

/* How long the members wait for further announcements before they act. */
enum { MEMBERSHIP_SETTLE_MS = 300 };

/* What this member, which is stopping, sees of the cluster. */
struct membership_outlook {
    bool is_removed;   /* the cluster needs nothing of it; its log may lag */
    bool can_continue; /* voter_plan_can_continue() */
    bool needs_vote;   /* its vote is still to be handed over */
};
struct membership_outlook membership_outlook(struct node *node);

/* Return whether the voters that are connected are a majority, also during an
 * election; and those of them that are not stopping. */
bool membership_has_majority(const struct node *node);
bool membership_has_staying_majority(const struct node *node);

/* Returns whether this member has found its cluster, and has no place in it:
 * all places are taken, or it must not vote. Its node is a plain worker. */
bool membership_is_spare(const struct node *node);

/* Returns the number of connected members that ask to be admitted. */
uint32_t membership_count_waiting(const struct node *node);

/* Returns how many voters and learners a new cluster still awaits in all; 0: it
 * is bootstrapped. Members that get no place count towards `cluster_size`
 * too. */
uint32_t membership_awaited(const struct node *node);

/* Returns the zone in the labels of a worker, which may be NULL; empty: none.
 */
struct bytes membership_zone_of_worker(const struct node *node,
                                       const struct worker *worker);

/* Returns the id of the member being removed; 0: none. */
uint64_t membership_leaving(const struct node *node);

/* Counts the states that would have too few replicas without a member. */
uint64_t replicas_count_needing(const struct node *node, uint64_t id);

/* Returns whether one of these replicas is being removed, or has no vote any
 * more. Only the leader knows of a removal. */
bool replicas_have_leaver(const struct node *node, const uint64_t *replicas,
                          uint32_t count);

/* membership_count_outdated() counts the outdated members of the cluster;
 * membership_is_outdated() tells whether this one is. */
uint64_t membership_count_outdated(const struct node *node);
bool membership_is_outdated(const struct node *node);

/* Excludes this member permanently, since its files are older than what it has
 * acknowledged, and tells the other members. It ignores the peers that don't
 * know it yet. */
void membership_give_up(struct node *node);

/* What this member knows of itself and its cluster, and what it tells others.
 */
const struct descriptor *membership_descriptor(const struct node *node);
void membership_print_descriptor(const struct node *node, struct buf *text);

/* Whether the cluster version is held, and this member is to report that. */
bool versions_are_held(const struct node *node);

/* The highest version that a member supports; 0: not connected. */
uint32_t versions_known(const struct node *node, const struct member *member);
/* Appends #{Node => Version}; `undefined` for a member without a link. */
void versions_put_members(const struct node *node, struct buf *result);

#endif
