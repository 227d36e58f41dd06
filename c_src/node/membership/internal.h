/* SPDX-License-Identifier: Apache-2.0
 * Private to node/membership/. */
#ifndef QUORATE_NODE_MEMBERSHIP_INTERNAL_H
#define QUORATE_NODE_MEMBERSHIP_INTERNAL_H

#include "base/bytes.h"
#include "cluster/descriptor.h"
#include "cluster/voter_plan.h"
#include "node/calls/requests.h"
#include "node/consensus/consensus.h"
#include "node/membership/membership.h"
#include "node/membership/versions.h"

/* `rv`: the result of the command; ERR_NO_QUORUM: the command was lost. */
typedef void directory_done_fn(struct node *node, int rv);

enum member_change_phase {
    MEMBER_CHANGE_IDLE,
    MEMBER_CHANGE_GREETING, /* dials the new member and waits for its hello */
    MEMBER_CHANGE_POLLING,  /* waits for answers of the remaining voters */
    MEMBER_CHANGE_NAMING,   /* writes its name and address to the log */
    MEMBER_CHANGE_EMPTYING, /* its states get other replicas */
    MEMBER_CHANGE_LINKING,  /* waits for its link, and for the log */
    MEMBER_CHANGE_CHANGING, /* the log changes its membership */
};

enum member_change_kind {
    MEMBER_CHANGE_ADD, /* an operator adds a voter */
    MEMBER_CHANGE_REMOVE,
    MEMBER_CHANGE_TAKE_IN, /* the cluster itself adds a learner */
    MEMBER_CHANGE_VOTERS,  /* it changes the voters */
    MEMBER_CHANGE_DROP,    /* it removes a lost learner */
};

/* The change of members in progress. There is at most one. */
struct member_change {
    enum member_change_phase phase;
    enum member_change_kind kind;
    struct membership target; /* VOTERS */
    uint64_t request;         /* number of the request; 0: none */
    uint64_t began_ms;
    uint64_t due_ms;  /* timeout of the phase, if it has one */
    uint64_t needing; /* EMPTYING: states that still need the member */
    struct directory_entry entry; /* its id may be 0 at first */
    struct redial redial;
    bool is_naming;                 /* a directory command is proposed */
    directory_done_fn *naming_done; /* continues after that; NULL: none */
};

/* A request that waits for the end of a leadership transfer. */
struct transfer_wait {
    uint64_t request; /* its number; 0: none */
    uint64_t to;
    uint64_t term; /* in which this member leads: another one ends it */
};

/* How long a member has been reachable or unreachable. */
struct sight {
    uint64_t id;
    uint64_t since_ms;
    bool is_heard;
    bool is_lost; /* logged */
};

/* A member that repeatedly asks to be admitted. */
struct newcomer {
    struct directory_entry entry; /* id 0: none */
    uint64_t since_ms;
    uint64_t heard_ms;
    uint64_t due_ms; /* not admitted before, after an attempt that failed */
};

enum { NEWCOMERS_MAX = DIRECTORY_MAX };

/* The leader's automatic changes of voters: voters.c. */
struct voters {
    uint64_t term;          /* in which it counts; 0: it doesn't lead */
    uint64_t looked_ms;     /* time of the last check */
    uint64_t due_ms;        /* no change before, after one that failed */
    bool is_due;            /* the next check is due immediately */
    uint64_t committed;     /* commit index at the last check */
    struct voter_plan plan; /* the change in progress */
    /* The voters that the next change would make, and since when; 0: none. */
    struct membership intended;
    uint64_t intended_ms;
    struct sight sights[DIRECTORY_MAX];
    struct newcomer newcomers[NEWCOMERS_MAX];
    uint64_t said_ms; /* when this member last said that it waits */
};

/* Members that were dropped while they were away: dropped.c. */
struct dropped {
    struct consensus_read read; /* about a returned one */
    bool is_reading;
    uint64_t id;
    char name[DIRECTORY_NAME_SIZE_MAX + 1];
    bool is_expelled;       /* this member was dropped while it was running */
    uint64_t again_ms;      /* time of this member's next hello; 0: none */
    uint64_t makes_room_ms; /* until then a removal is for another member */
    uint64_t new_until_ms;  /* it has waited until a moment ago */
    uint64_t led_until_ms;  /* it has had a leader until a moment ago */
};

/* Since when the members have not changed: calm.c. */
struct calm {
    uint64_t fingerprint;
    uint64_t changed_ms;
    bool was_covered;    /* a voter could leave, at some time since then */
    uint64_t covered_ms; /* the first such time */
    bool has_logged_two_zones;
};

/* What a peer has last said about its log: progress.c. */
struct peer_progress {
    uint64_t instance;
    uint64_t run;    /* a random number for each start */
    uint64_t stored; /* index of a committed entry on its disk */
};

struct progress {
    struct peer_progress peers[MEMBERS_MAX];
    uint64_t run;
    uint64_t start; /* the last index of the own log when this run began */
    uint64_t due_ms;
    bool is_changed;            /* since the file was written */
    struct progress_save *save; /* NULL: none is under way */
};

enum { LINEAGE_RECOVERIES_MAX = 16 };

struct membership_part {
    struct descriptor descriptor; /* the file `identity` */
    bool is_descriptor_saved;     /* the file is up to date */
    int save_error;               /* of its last write */
    bool has_updates;             /* the log has changed the directory */
    bool is_outdated;             /* this member is */
    bool has_rejoined;            /* its earlier files are set aside */
    uint64_t invite_ms;           /* leader: time to invite outdated members */
    struct progress progress;
    struct redial join_redials[SETTINGS_MEMBERS_MAX]; /* as settings->joins */
    struct directory foreign; /* reconnect.c: addresses that aren't dialled */
    uint64_t informed[MEMBERS_MAX]; /* leaving.c: know that this member stops */
    struct member_change change;
    struct transfer_wait transfer;
    struct versions versions;
    struct voters voters;
    struct dropped dropped;
    struct calm calm;
    uint64_t locations_due_ms;
    uint64_t missing_due_ms; /* when the lack of a majority is logged */
    uint64_t recovered_from[LINEAGE_RECOVERIES_MAX]; /* newest first; 0: end */
};

extern const struct handler leadership_handlers[];
extern const struct handler member_change_handlers[];
extern const struct handler versions_handlers[];
extern const struct handler version_hold_handlers[];

/* --- identity.c ----------------------------------------------------------- */

/* Reads the file `identity`, or creates an identity at the first start
 * (`is_descriptor_saved`). Fills the table of members. */
[[nodiscard]] int identity_open(struct node *node, struct buf *error);

/* Checks the settings against the data directory, after the log was opened. */
[[nodiscard]] int identity_check(const struct node *node, struct buf *error);

/* Writes the file. After an error it is tried again. */
void identity_save(struct node *node);

/* The same for a member that waits: it finds the others after a restart, and is
 * not bound to their cluster yet. */
void identity_save_members(struct node *node);

/* Returns a random number for a new data directory. */
uint64_t identity_new_instance(void);

/* Creates the identity of a member with an empty data directory. */
void identity_make(const struct settings *settings, bool may_found,
                   struct descriptor *ret_descriptor);
/* That of the only voter of this cluster; with 0, of a member that waits. */
void identity_make_alone(const struct settings *settings, uint64_t cluster,
                         struct descriptor *ret_descriptor);

/* Returns whether the data directory is durably bound to its cluster. Must be
 * called before anything of a cluster enters the log. */
bool identity_bind(struct node *node);

/* --- lineage.c ------------------------------------------------------------ */

/* Reads the clusters from which this cluster was recovered. */
void lineage_open(struct node *node);

/* Returns whether a cluster was merged into this cluster. */
bool lineage_has_merged(const struct node *node, uint64_t cluster);

/* --- hello.c -- ----------------------------------------------------------- */

/* Returns whether a link's peer is a member by its name, or may become one. */
bool hello_is_candidate(const struct node *node, const struct link *link);

void hello_link_up(struct node *node, struct link *link);

/* Sends the directory to a member that waits to be admitted. */
void hello_welcome(struct node *node, struct link *link);

extern const struct member_message hello_messages[];

/* Sends a hello to each member that has a link and had none yet. */
void hello_all(struct node *node);

/* Asks the connected members for their directories, and the peers that wanted
 * to join. A member that has missed the admission of the present leader learns
 * of it in no other way. */
void hello_members(struct node *node);

/* Tells a peer that it isn't a member (any more). */
void hello_refuse(struct node *node, struct link *link, const char *code);

/* --- reconnect.c -----------------------------------------------------------
 */

/* Compares the settings with the stored addresses, before those change. */
void reconnect_open(struct node *node);
void reconnect_note_link(struct node *node, struct member *member, bool is_up);
void reconnect_failed(struct node *node, struct bytes name, const char *reason);
void reconnect_tick(struct node *node);

/* --- directory.c ---------------------------------------------------------- */

/* Replaces the table by this directory. Members that take part in this member's
 * log stay, unless the directory needs their name or their place. */
void directory_adopt(struct node *node, const struct directory *directory);

/* Gives a lost member its name back, since it has returned with its disk and
 * nobody else has the name. The leader records that in the log. */
void directory_take_back(struct node *node, struct link *link,
                         const struct descriptor *descriptor);

/* Follows changes of the log. */
void directory_follow(struct node *node);

/* Leader: updates the log's directory from the table of members. */
void directory_keep(struct node *node);

/* Proposes an entry, or its removal (`is_drop`), and calls `done` when the
 * command was applied or lost. False: not possible now; `done` is not
 * called. */
bool directory_propose(struct node *node, const struct directory_entry *entry,
                       bool is_drop, directory_done_fn *done);

/* --- member_change.c ---------------------------------------------------------
 */

void member_change_tick(struct node *node);

/* Called when a peer that isn't a member yet has sent its descriptor, or
 * refuses to become one. */
bool member_change_awaits(const struct node *node, struct bytes name);
void member_change_greeted(struct node *node,
                           const struct descriptor *descriptor);
void member_change_refused(struct node *node, struct bytes name,
                           const char *code);

/* Begins an automatic change; no change may be in progress. A learner is
 * admitted, or dropped; or the voters become those of `target`, where `entry`
 * is only for the log. */
void member_change_learner(struct node *node,
                           const struct directory_entry *entry, bool is_drop);
void member_change_voters(struct node *node,
                          const struct directory_entry *entry,
                          const struct membership *target);

/* --- replicas.c ----------------------------------------------------------- */

/* Returns whether a command would put new data on a member that is being
 * removed, or has no vote any more. */
bool replicas_are_misplaced(const struct node *node,
                            const struct command *command);
/* Returns whether to keep waiting for states that need the removed member,
 * which is the case while their number decreases. Before version 3, states keep
 * their replicas. */
bool replicas_may_leave(struct node *node, uint64_t count);
/* Counts the states that still need the member that is being removed. */
uint64_t replicas_count_blocking(const struct node *node);

/* --- newcomers.c ---------------------------------------------------------- */

/* Ask one member, or all members, for admission, if this member is waiting. */
void newcomers_say(struct node *node, struct link *link);
void newcomers_tick(struct node *node);

/* Handles the message `join`. ERR_MALFORMED. */
[[nodiscard]] int newcomers_receive(struct node *node, struct link *link,
                                    struct bytes content);

/* Return a waiting member by position or by id, or NULL. */
const struct newcomer *newcomers_at(const struct node *node, uint32_t position);
const struct newcomer *newcomers_find(const struct node *node, uint64_t id);

/* Forgets a newcomer that is stopping. */
void newcomers_forget(struct node *node, struct link *link);

/* Returns whether more potential voters are waiting than fit into the table. */
bool newcomers_overflow(const struct node *node);

/* Delays the admission of a newcomer by this time. */
void newcomers_put_off(struct node *node, uint64_t id, uint64_t ms);

/* --- dropped.c ------------------------------------------------------------ */

/* Finds out whether a peer that isn't a member was one, and tells it. False:
 * not now. */
bool dropped_ask(struct node *node, const struct descriptor *descriptor);

/* Returns whether a refusal as `removed` may be about the time before this
 * member's admission. `by` is as below. */
bool dropped_is_too_early(const struct node *node, const struct member *by);

/* Called when this member was refused as unknown or removed. `by`: a member
 * that knew it until now, or NULL. Returns whether that is expected: it is
 * waiting for admission, or exits now to rejoin. */
bool dropped_refused(struct node *node, bool is_removed,
                     const struct member *by);

/* Called when this member was refused because its cluster was merged into the
 * peer's cluster. Returns whether it joins that cluster automatically, now or
 * later. */
bool dropped_merged(struct node *node);
/* Stops this member, which then sets its files aside, and joins as a new
 * member. False: the disk has refused that. */
bool dropped_rejoin(struct node *node, const char *why);
void dropped_tick(struct node *node);

/* Handles the message `make_room`. */
[[nodiscard]] int dropped_receive_make_room(struct node *node,
                                            struct link *link,
                                            struct bytes content,
                                            struct blob *shared);

/* --- locations.c ---------------------------------------------------------- */

/* Sends this member's location, unless the peer has it or is too old. */
void locations_tell(struct node *node, struct link *link);
[[nodiscard]] int locations_receive(struct node *node, struct link *link,
                                    struct bytes content, struct blob *shared);

/* Unknown without a link to the newcomer. */
struct spread_domains locations_of_newcomer(const struct node *node,
                                            const struct newcomer *newcomer);

/* Updates the locations of the members each second, or after locations_hurry().
 */
void locations_tick(struct node *node);
void locations_hurry(struct node *node);

/* --- missing_voters.c ----------------------------------------------------- */

void missing_voters_tick(struct node *node);

/* --- calm.c --------------------------------------------------------------- */

void calm_tick(struct node *node);

/* Returns whether a vote may move only to repair the spread. */
bool calm_allows_swaps(const struct node *node);

/* --- leaving.c ------------------------------------------------------------ */

/* Sends this member's flags, if it has any and the peer knows the message. */
void leaving_tell(struct node *node, struct link *link);
void leaving_member_up(struct node *node, struct member *member);
/* Returns whether the cluster has takeovers, and needn't have three nodes. */
bool leaving_may_shrink(const struct node *node);

/* Handles the message `flags`. ERR_MALFORMED. */
[[nodiscard]] int leaving_receive(struct node *node, struct link *link,
                                  struct bytes content);
[[nodiscard]] int leaving_receive_seen(struct node *node, struct link *link,
                                       struct bytes content,
                                       struct blob *shared);

/* --- sights.c ------------------------------------------------------------- */

/* Returns the sight of a voter or learner, or else a free place for it. */
struct sight *sights_find(struct voters *voters, uint64_t id);
/* The same, brought up to date. */
struct sight *sights_look_at(struct node *node, uint64_t id);
void sights_forget_others(struct voters *voters, const struct membership *now);
/* Looks at all voters and learners. */
void sights_watch(struct node *node);

/* --- voters.c ------------------------------------------------------------- */

/* Returns whether the settings let the cluster choose its voters itself. */
bool voters_are_chosen(const struct node *node);
/* Returns whether this member needs no `member add`: the voters are chosen, or
 * it waits for the place that it had before it was outdated. */
bool voters_admit_this_member(const struct node *node);

void voters_tick(struct node *node);

/* An automatic change has finished. */
void voters_changed(struct node *node, bool is_done);

/* --- leadership.c --------------------------------------------------------- */

void leadership_turn(struct node *node);

/* --- progress.c ----------------------------------------------------------- */

/* After the log was opened. */
void progress_open(struct node *node);
void progress_close(struct node *node);
void progress_tick(struct node *node);
void progress_tell(struct node *node, struct link *link);
[[nodiscard]] int progress_receive(struct node *node, struct link *link,
                                   struct bytes content, struct blob *shared);

/* --- outdated.c ----------------------------------------------------------- */

void outdated_turn(struct node *node);
void outdated_tick(struct node *node);
/* Excludes another member permanently. */
void outdated_shut_out(struct node *node, struct member *member);
/* Takes the leader's invitation to join as a new member. */
[[nodiscard]] int outdated_receive_rejoin(struct node *node, struct link *link,
                                          struct bytes content,
                                          struct blob *shared);
/* Tells a peer that this member is outdated, and takes that message. */
void outdated_tell(struct node *node, struct link *link);
[[nodiscard]] int outdated_receive(struct node *node, struct link *link,
                                   struct bytes content, struct blob *shared);
/* Learns from another member or the log which data directories are invalid. */
void outdated_learn(struct node *node, const struct directory *directory);

extern const struct metric membership_metrics[];

#endif
