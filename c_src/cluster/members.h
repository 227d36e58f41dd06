/* SPDX-License-Identifier: Apache-2.0
 * The table of members: names, addresses, and whether this member can reach
 * them now. Pure: the caller reports links that come up and go down, and
 * changes of the membership.
 *
 * The id of a first voter is a fixed hash of its node name, so that all of them
 * derive the same ids without communicating. The id of an added member comes
 * from its name and its data directory: with another directory it is another
 * member, without the votes and replicas of the old one. */
#ifndef QUORATE_CLUSTER_MEMBERS_H
#define QUORATE_CLUSTER_MEMBERS_H

#include "base/bytes.h"
#include "cluster/directory.h"
#include "cluster/location.h"

#include <stdint.h>

enum { MEMBERS_MAX = DIRECTORY_MAX };

/* The schedule for reconnecting to a member. */
struct redial {
    uint64_t due_ms;
    uint64_t pause_ms;  /* pause before the last attempt; 0: none so far */
    uint64_t linked_ms; /* time when the link last came up */
    uint32_t attempts;
};

/* What a member tells the others about itself, as bits. */
enum member_flag {
    MEMBER_STOPPING = 1,   /* it is about to exit */
    MEMBER_LEAVING = 2,    /* before that it gives away vote and replicas ... */
    MEMBER_MAY_RETURN = 4, /* ... only to a successor, or to keep a majority */
    MEMBER_NO_VOTE = 8,    /* it must not get a vote */
    MEMBER_COPYING = 16,   /* it is a standby that copies the states ... */
    MEMBER_HAS_COPY = 32,  /* ... and could take over within stop_timeout */
    /* Whether any one voter could leave now; neither: it doesn't know. */
    MEMBER_COVERED = 64,
    MEMBER_UNCOVERED = 128,
    /* Its copy of the states has failed, and not succeeded since. */
    MEMBER_CANNOT_COPY = 256,
    MEMBER_FAILS_OVER = 512,   /* it has `postgres_failover` */
    MEMBER_DISK_FAILED = 4096, /* see node/monitoring/disk_watch.c */
    /* Members of 0.13 refuse some calls while a peer lacks one of these three.
     */
    MEMBER_HOLDS_WORK = 1024,
    MEMBER_HOLDS_TIMERS = 2048,
    MEMBER_KNOWS_TREES = 8192,
    MEMBER_KEEPS_SIZE = 16384, /* it is leaving, but only for a successor */
    MEMBER_STORE_FAILS = 32768 /* it has been unable to write for a while */
};

struct member {
    uint64_t id;       /* never 0 */
    uint64_t instance; /* of its data directory; 0: not known yet */
    struct bytes name; /* node name, owned; a zero byte follows */
    /* "host:port"; "": resolved by its name. */
    char address[DIRECTORY_ADDRESS_SIZE_MAX + 1];
    bool is_expected;         /* a voter or a learner */
    bool is_up;               /* reachable now */
    uint64_t changed_ms;      /* last change of `is_up`; 0: never up */
    struct redial redial;     /* used by the reconnecting part */
    uint16_t flags;           /* enum member_flag; kept while it is down */
    uint64_t stopping_ms;     /* since when it is known to stop */
    struct location location; /* kept while it is down */
    bool lacks_failover;      /* it was seen to lack MEMBER_FAILS_OVER */
    bool is_next_voter;       /* it is to get a vote, for a better spread */
    /* The sleeping sandboxes that it has memory for; 0: any number. Kept while
     * it is down. */
    uint32_t sleepers_fitting;
    uint64_t wall_ms;       /* its clock in its last report; 0: none yet */
    uint64_t wall_heard_ms; /* when that came, by the monotonic clock */
};

/* Returns whether a member is connected, and not about to exit. */
static inline bool member_stays(const struct member *member)
{
    return member != NULL && member->is_up &&
           (member->flags & MEMBER_STOPPING) == 0;
}

/* Returns whether a member still runs, and gives away what it has. */
static inline bool member_leaves(const struct member *member)
{
    return member != NULL && member->is_up &&
           (member->flags & MEMBER_LEAVING) != 0;
}

/* Returns whether a member runs, but can't store what it is sent. */
static inline bool member_store_fails(const struct member *member)
{
    return member != NULL && member->is_up &&
           (member->flags & MEMBER_STORE_FAILS) != 0;
}

/* Returns whether even the replicas that a member has can't be relied on. */
static inline bool member_disk_has_failed(const struct member *member)
{
    return member_store_fails(member) &&
           (member->flags & MEMBER_DISK_FAILED) != 0;
}

/* Returns how far a member is with its copy of the states: 0, 1 or 2. */
static inline uint8_t member_copy_rank(const struct member *member)
{
    return (uint8_t)(((member->flags & MEMBER_COPYING) != 0) +
                     ((member->flags & MEMBER_HAS_COPY) != 0));
}

struct members {
    struct member *members[MEMBERS_MAX]; /* owned, in the order of adding */
    uint32_t count;
    bool is_calm; /* replicas may move to repair their spread */
};

enum partition_verdict : uint32_t {
    PARTITION_NONE,  /* all expected ones are reachable */
    PARTITION_MINOR, /* fewer than half are missing */
    PARTITION_MAJOR
};

/* Returns the name of an atom: "no_partition", "minor_partition",
 * "major_partition". */
const char *partition_verdict_name(enum partition_verdict verdict);

/* Returns the verdict if `missing` of `expected` are missing, also for sets
 * that include workers. */
enum partition_verdict partition_verdict_of(uint32_t missing,
                                            uint32_t expected);

/* Returns the id of a first voter by its node name. */
uint64_t members_id_of(struct bytes name);

/* Returns whether a member is the embedded member of this Erlang node. */
bool member_is_embedded_in(const struct member *member, struct bytes node);

/* Returns the id of an added member. */
uint64_t members_id_of_added(struct bytes name, uint64_t instance);

/* Return the mark for an instance whose data directory must not be used any
 * more, and whether an instance is such a mark. */
uint64_t members_void_instance(uint64_t instance);
bool members_is_void(uint64_t instance);

void members_init(struct members *members);
void members_close(struct members *members); /* NULL is allowed */

/* Adds a member, which is down at first, with a copy of its entry. ERR_EXISTS
 * (the id or the name), ERR_LIMIT (too many), ERR_NOMEM. `ret_member` may be
 * NULL; the member lives until members_remove() or members_close(). */
[[nodiscard]] int members_add(struct members *members,
                              const struct directory_entry *entry,
                              struct member **ret_member);
void members_remove(struct members *members, struct member *member);

/* Returns the node of an embedded member that has its default name, which is
 * `quorate-` and the name of the node. Empty for other names. */
struct bytes members_node_of(struct bytes name);

/* Gives a member another name, which no other one has. */
void members_rename(struct member *member, const char *name);

/* Returns a member as an entry of the directory. */
void members_entry(const struct member *member,
                   struct directory_entry *ret_entry);

/* NULL if there is none. */
struct member *members_by_id(const struct members *members, uint64_t id);
struct member *members_by_name(const struct members *members,
                               struct bytes name);

/* Returns a member by its position, 0 to count - 1, in the order of adding;
 * NULL after the last one. */
struct member *members_at(const struct members *members, uint32_t position);

/* Notes that a member came up or went down; at the start also for the own one.
 * Returns whether this is a change. */
bool members_set_up(struct members *members, struct member *member, bool is_up,
                    uint64_t now_ms);

/* Return the number of voters and learners, and of those that are up. */
uint32_t members_expected(const struct members *members);
uint32_t members_up(const struct members *members);

/* Returns the zones and hosts of the voters and learners. */
struct spread members_spread(const struct members *members);

void members_check(const struct members *members); /* the invariants */

#endif
