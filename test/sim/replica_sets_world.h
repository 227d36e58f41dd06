/* SPDX-License-Identifier: Apache-2.0
 * One state, its owners and its replica sets; and what must hold whenever an
 * operation is completed. Private to replica sets*.c. */
#ifndef QUORATE_TEST_SIM_REPLICA_SETS_WORLD_H
#define QUORATE_TEST_SIM_REPLICA_SETS_WORLD_H

#include "base/rng.h"
#include "sim/replica_set_log.h"
#include "sim/state_network.h"

enum {
    EPOCHS_MAX = 160,
    SEQS_MAX = 256,
    OPERATIONS_MAX = 2048,
    RECORDS_MAX = 12, /* of a value */
};

/* Epoch and seq of an owner's write. A value has one for each write since the
 * last compaction, and is named by the last one. */
struct origin {
    uint32_t epoch;
    uint32_t seq;
};

struct replica_sets_world;

struct follower {
    struct replica_sets_world *world;
    size_t coordinator;
};

struct operation_seen {
    enum state_operation_type type;
    struct state_version version; /* WRITE, SEAL: what it asks for */
    struct state_version floor;   /* newest complete when it began */
    struct origin floor_origin;   /* and which write that was */
    bool is_early;                /* SEAL: under an epoch that nobody owns */
    uint32_t owner;               /* then: the epoch that it serves; 0: none */
    bool is_over;
    bool is_good;
    struct origin found; /* by a SEAL that is good */
};

struct epoch_seen {
    bool is_sealed;            /* a seal was complete: the owner may write */
    struct origin sealed;      /* what it found; epoch 0: nothing */
    size_t coordinator;        /* where the owner writes */
    uint32_t next_seq;         /* of the owner; 0: there was no such owner */
    uint64_t write_user;       /* its write under way + 1, or 0 */
    uint32_t base;             /* its last acknowledged seq; 0: write whole */
    uint32_t firsts[SEQS_MAX]; /* of each write: the seq of its first record */
    bool shown[SEQS_MAX];      /* this version was returned ... */
    struct origin origins[SEQS_MAX]; /* ... as this value */
};

struct replica_sets_world {
    struct network network;
    struct replica_set_log log;
    struct rng rng;
    const char *fault; /* the first one, or NULL */
    struct follower followers[NETWORK_COORDINATORS];
    size_t known[NETWORK_COORDINATORS];   /* entries of the log */
    size_t applied[NETWORK_REPLICAS_MAX]; /* by each replica's member */
    uint64_t index; /* of the log; epochs and replica sets are such */
    uint32_t epoch; /* newest */
    /* The early seal that would serve the next owner, or NULL. */
    struct operation_seen *early;
    struct epoch_seen epochs[EPOCHS_MAX];
    struct operation_seen operations[OPERATIONS_MAX];
    size_t operation_count;
    struct state_version newest; /* greatest that was complete */
    struct origin newest_origin;
    uint64_t members; /* that may be replicas */
    uint32_t loss_percent;
    uint32_t double_percent;
    uint64_t health;   /* how rarely a replica has a fault */
    uint64_t pace;     /* messages delivered at once */
    uint64_t haste;    /* entries of the log that are applied at once */
    uint64_t rest;     /* how rarely a move begins */
    uint64_t patience; /* how rarely a move overtakes another one */
    struct replica_sets_seen *seen;
};

static inline void demand(struct replica_sets_world *world, bool condition,
                          const char *fault)
{
    if (!condition && world->fault == NULL) {
        world->fault = fault;
    }
}

/* Sets the value and the base of the owner's write. `records` holds the value.
 */
void replica_sets_put_value(struct replica_sets_world *world,
                            struct state_request *request,
                            struct origin records[RECORDS_MAX]);

/* Returns the write that made a value, and checks the value's bytes. */
struct origin replica_sets_origin_of(struct replica_sets_world *world,
                                     struct bytes value);

/* A write was acknowledged. */
void replica_sets_check_write(struct replica_sets_world *world,
                              struct state_version version);

/* The owner of this epoch starts with what a seal has found. */
void replica_sets_begin_owner(struct replica_sets_world *world, uint64_t epoch,
                              const struct operation_seen *seal);

/* A seal, read or move was complete. */
void replica_sets_check_result(struct replica_sets_world *world,
                               struct operation_seen *operation,
                               const struct state_completion *completion);

#endif
