/* SPDX-License-Identifier: Apache-2.0
 * The replica sets of one state, by the log: a production command machine
 * applies its entries, and what it says after each one is kept for members that
 * know only a part of the log. */
#ifndef QUORATE_TEST_SIM_REPLICA_SET_LOG_H
#define QUORATE_TEST_SIM_REPLICA_SET_LOG_H

#include "command/command.h"
#include "registry/replica_sets.h"

#include <stddef.h>
#include <stdint.h>

enum {
    REPLICA_SET_LOG_MAX = 64,
    REPLICA_SET_LOG_CREATED_EPOCH =
        3, /* index of the entry that creates the sandbox */
};

#define REPLICA_SET_LOG_ID "sandbox"

struct replica_set_replicas {
    uint64_t number;
    uint64_t members[REPLICA_SET_SIZE_MAX];
    uint32_t count;
};

/* After an entry of the log. */
struct replica_set_entry {
    uint64_t index;
    struct replica_set_replicas in_force;
    struct replica_set_replicas next; /* count 0: the state doesn't move */
    /* Members that don't have to store the state any more. */
    uint64_t left[2 * REPLICA_SET_SIZE_MAX];
    size_t left_count;
};

struct replica_set_log {
    struct command_machine machine;
    struct replica_set_entry
        entries[REPLICA_SET_LOG_MAX]; /* the first creates the sandbox */
    size_t count;
};

/* `log` must stay where it is until replica_set_log_close(). */
void replica_set_log_open(struct replica_set_log *log,
                          const struct replica_set_replicas *first);
void replica_set_log_close(struct replica_set_log *log);

static inline const struct replica_set_entry *
replica_set_log_last(const struct replica_set_log *log)
{
    return &log->entries[log->count - 1];
}

static inline bool replica_set_log_is_full(const struct replica_set_log *log)
{
    return log->count == REPLICA_SET_LOG_MAX;
}

/* Add an entry: `next` are the next replicas, and its number becomes the index;
 * the replicas with this number have the state. Return what the machine says:
 * the result of MOVE, of MOVED. */
int replica_set_log_move(struct replica_set_log *log, uint64_t index,
                         struct replica_set_replicas *next);
int replica_set_log_moved(struct replica_set_log *log, uint64_t index,
                          uint64_t number);

#endif
