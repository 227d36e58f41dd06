/* SPDX-License-Identifier: Apache-2.0
 * What the log knows about evicted sandboxes (node/eviction/README.md):
 * counts, digests and replicas, but no ids. Since cluster version 5.
 *
 *   asleep ──MARK──> its entry is written ──EVICT──> evicted ──LOAD──> asleep
 *   marked once, and removed ──> a removal ──> its tombstone ──BURY──> gone
 *
 * test/sim/models/eviction.py checks the rules. */
#ifndef QUORATE_REGISTRY_EVICTED_H
#define QUORATE_REGISTRY_EVICTED_H

#include "base/numbers.h"
#include "registry/registry.h"

enum {
    EVICTED_BUCKETS = 4096,
    EVICTED_COUNT_MAX = 2000000000, /* counts have 32 bits */
    EVICTED_SETS_MAX = 512,
    EVICTED_TALLIES_MAX = 4096,
    EVICTED_TALLY_NAME_SIZE_MAX = 1024,
};

/* An entry is in the store that has its state. */
enum entry_store : uint8_t { ENTRIES_MEMBERS, ENTRIES_DATABASE, ENTRY_STORES };

enum bucket_condition {
    BUCKET_SOUND,
    BUCKET_UNCHECKED, /* its store may have lost entries */
    BUCKET_LOST,      /* its entries differ from the count or the digest */
};

struct bucket {
    uint64_t digest;  /* sum of entry_hash() of its evicted sandboxes */
    uint64_t changed; /* epoch; an earlier read of an entry is out of date */
    uint64_t floor;   /* entries with a lower version are void */
    /* Epoch up to which it may have lost items; since cluster version 9. 0: it
     * is sound, only doubted, or was lost in an earlier version. */
    uint64_t lost_until;
    uint32_t count;
    enum bucket_condition condition;
};

/* The replicas of many evicted states, or of all entries. */
struct evicted_set {
    uint64_t id;          /* never used again; 0: the holders */
    uint64_t number;      /* epoch of its last move or recovery; 0: none */
    uint64_t next_number; /* epoch at which its move began; 0: none */
    uint64_t recovered;   /* epoch of a recovery that its sandboxes may have to
                             follow; until then it takes no more states */
    uint64_t replicas[REPLICA_SET_SIZE_MAX];
    uint64_t next[REPLICA_SET_SIZE_MAX];
    uint32_t states;
    uint8_t count;
    uint8_t next_count;
    uint8_t wanted;
    bool is_lost; /* the recovered member had none of these states */
};

enum tally_kind {
    TALLY_SET,        /* by number: the id of a set */
    TALLY_MODULE,     /* by name: servers.h */
    TALLY_APP,        /* by name: releases.h */
    TALLY_DEPLOYMENT, /* by number */
    TALLY_ALARMS,     /* number 0: those with an alarm */
    TALLY_FAILED,     /* by module: job_marks.h; since cluster version 7 */
    TALLY_LOCKS,      /* number 0: records.h; since cluster version 8 */
    TALLY_KINDS
};

/* Counts the evicted sandboxes of one store that have something in common. The
 * counts by bucket keep it exact when the loss of a bucket is accepted. */
struct evicted_tally {
    struct bytes key; /* store:8 kind:8 name; after this structure */
    struct tree_node by_key;
    uint32_t total;
    uint32_t counts[EVICTED_BUCKETS];
};

/* An id whose entry still needs a tombstone. */
struct removal {
    struct bytes id; /* after this structure */
    struct tree_node by_id;
    uint64_t epoch;
    enum entry_store store;
};

enum { KEPT_SEARCHES_MAX = 16 }; /* members */

enum bucket_loss : uint8_t {
    LOSS_NONE,
    LOSS_ACCEPTED, /* the bucket stays lost until it is cleared */
    LOSS_CLEARED,
};

/* A member has reported the states without an entry that it had at `epoch`. */
struct kept_search {
    uint64_t member;
    uint64_t epoch;
};

enum { KEPT_KEEPERS_MAX = 32 }; /* more than a cluster has members */

/* The kept states that name a member. */
struct kept_keeper {
    uint64_t member;
    uint32_t count; /* 0: this place is free */
};

/* See kept_states.h. */
struct kept_states {
    struct tree by_id; /* of struct kept_state */
    uint32_t count;
    uint64_t accepted; /* epoch at which a loss was last accepted; 0: never */
    uint64_t cleared;  /* ... and such a bucket last cleared */
    struct kept_search searches[KEPT_SEARCHES_MAX];
    uint8_t search_count;
    struct kept_keeper keepers[KEPT_KEEPERS_MAX]; /* in no order */
    enum bucket_loss losses[EVICTED_BUCKETS];     /* on the members */
};

struct evicted {
    uint64_t marked; /* epoch of the MARK whose EVICT may follow; 0: none */
    /* Epoch of the last change of the holders or the database. Reads and writes
     * of entries that began earlier don't count. */
    uint64_t valid_from;
    uint64_t doubted; /* epoch at which a store last came into doubt */
    /* The highest version of an EVICT or a BURY on the members since their last
     * doubt; since cluster version 6. A majority of the holders had it. */
    uint64_t written;
    uint64_t set_id_last;
    uint64_t counts[ENTRY_STORES];
    uint64_t lock_counts[ENTRY_STORES]; /* those of them that are locks */
    uint32_t unsound[ENTRY_STORES];     /* buckets */
    uint32_t set_count;
    uint32_t tally_count;
    uint32_t removal_count;
    struct tree tallies;
    struct tree removals;
    struct kept_states kept;
    struct evicted_set holders; /* the members with the entries; maybe none */
    struct evicted_set sets[EVICTED_SETS_MAX];
    struct bucket buckets[ENTRY_STORES][EVICTED_BUCKETS];
};

/* --- Questions; registry->evicted is NULL until the first MARK ------------ */

/* The hash never changes. */
uint32_t evicted_bucket_of(struct bytes id);

uint64_t evicted_count(const struct registry *registry);

/* Counts those of the registry, too. Both include locks: see records.h. */
static inline uint64_t evicted_count_all(const struct registry *registry)
{
    return registry->sandboxes.count + evicted_count(registry);
}

/* Returns whether there is no sandbox, evicted or not. */
bool registry_has_no_sandbox(const struct registry *registry);

enum presence {
    PRESENCE_LOADED, /* the registry has the id, or it is reserved */
    PRESENCE_ABSENT, /* proven: no sandbox has this id */
    /* The others mean "unknown". */
    PRESENCE_UNREAD,    /* the stores have to be read, or read again */
    PRESENCE_UNCHECKED, /* until its bucket has been compared with the log */
    PRESENCE_LOST,      /* it may be among the entries that its bucket lacks */
    PRESENCE_KEPT,      /* it has a state, but no entry */
};

/* The only function that decides that an id is absent (presence.c). `missed` is
 * the epoch of a read that has found no entry, or 0. */
enum presence registry_presence(const struct registry *registry,
                                struct bytes id, uint64_t missed);

static inline bool presence_is_known(enum presence presence)
{
    return presence == PRESENCE_LOADED || presence == PRESENCE_ABSENT;
}

/* Returns whether the presence of an id is unknown without a read. */
bool evicted_may_have(const struct registry *registry, struct bytes id);

/* Returns whether a read of this id's entry at `epoch` is still valid. */
bool evicted_is_current(const struct registry *registry, struct bytes id,
                        uint64_t epoch);

static inline bool bucket_is_empty(const struct bucket *bucket)
{
    return bucket->count == 0 && bucket->condition == BUCKET_SOUND;
}

static inline bool evicted_set_has(const struct evicted_set *set,
                                   uint64_t member)
{
    return u64_is_among(member, set->replicas, set->count);
}

/* Also as one of its next replicas. */
static inline bool evicted_set_names(const struct evicted_set *set,
                                     uint64_t member)
{
    return evicted_set_has(set, member) ||
           u64_is_among(member, set->next, set->next_count);
}

/* Such a move copies from all replicas that stay, instead of from a majority.
 */
static inline bool evicted_set_moves_survivors(const struct evicted_set *set)
{
    return set->next_number != 0 && set->next_number == set->recovered;
}

/* Returns whether the holders or a set are getting other replicas. */
bool evicted_is_moving(const struct registry *registry);
/* The holders, with one state for each evicted sandbox on the members. */
struct replica_group evicted_holders_group(const struct registry *registry);

/* These return NULL if there is none. Set 0 is the holders. */
struct evicted_set *evicted_set(const struct registry *registry, uint64_t id);
struct removal *evicted_removal(const struct registry *registry,
                                struct bytes id);
/* The set that takes the state of this sandbox. */
struct evicted_set *evicted_set_for(const struct registry *registry,
                                    const struct sandbox *sandbox);

/* Return a count of both stores. */
uint64_t evicted_tally(const struct registry *registry, enum tally_kind kind,
                       struct bytes name);
uint64_t evicted_tally_of(const struct registry *registry, enum tally_kind kind,
                          uint64_t number);

enum entry_store evicted_store_of(const struct sandbox *sandbox);

enum evicted_obstacle {
    OBSTACLE_NONE,
    OBSTACLE_AWAKE,
    OBSTACLE_FAILED,
    OBSTACLE_MOVING, /* its state */
    OBSTACLE_ALARM,  /* unread, or not after `soon_ms` */
    OBSTACLE_DEPLOYMENT,
    OBSTACLE_BUCKET, /* that isn't sound, or a tombstone has to come first */
    OBSTACLES
};

/* Returns what keeps a sandbox in the registry. `soon_ms` is Unix time. */
enum evicted_obstacle evicted_obstacle(const struct registry *registry,
                                       const struct sandbox *sandbox,
                                       uint64_t soon_ms);

/* --- Changes; for command/. Errors: ERR_NOMEM ----------------------------- */

/* Creates the table, in which entries below `floor` are void. */
[[nodiscard]] int evicted_open(struct registry *registry, uint64_t floor);
void evicted_close(struct registry *registry);
void evicted_check(const struct registry *registry);

/* Makes sure of evicted_set_for(), unless there are too many sets. */
void evicted_add_set(struct registry *registry, const struct sandbox *sandbox);
void evicted_drop_empty_sets(struct registry *registry);

/* Gives a set other replicas, and ends its move. */
[[nodiscard]] int evicted_put_replicas(struct registry *registry,
                                       struct evicted_set *set,
                                       const uint64_t *replicas, uint8_t count);

struct tally_key {
    enum entry_store store;
    enum tally_kind kind;
    struct bytes name; /* empty: `number` is the name */
    uint64_t number;
};

/* Changes a tally, not below 0, and the counts of servers and replica sets. */
[[nodiscard]] int evicted_add(struct registry *registry, struct tally_key key,
                              uint32_t bucket, int64_t change);
struct tally_key evicted_key_of(const struct evicted_tally *tally);

void evicted_put_condition(struct evicted *evicted, enum entry_store store,
                           uint32_t bucket, enum bucket_condition condition);

/* Forgets the sandboxes of a bucket, and voids entries below `epoch`. */
void evicted_clear(struct registry *registry, enum entry_store store,
                   uint32_t bucket, uint64_t epoch);

/* Ends the reads and writes of entries that are under way. */
void evicted_fence(struct evicted *evicted, uint64_t epoch);

/* A store may have lost entries: its buckets have to be checked. */
void evicted_doubt(struct registry *registry, enum entry_store store,
                   uint64_t epoch);

[[nodiscard]] int evicted_add_removal(struct registry *registry,
                                      struct bytes id, enum entry_store store,
                                      uint64_t epoch);
void evicted_drop_removal(struct registry *registry, struct removal *removal);

#endif
