/* SPDX-License-Identifier: Apache-2.0
 * The homes of one state, by the log: a production command machine applies its
 * entries, and what it says after each one is kept for members that know only a
 * part of the log. */
#ifndef QUORATE_TEST_SIM_HOME_LOG_H
#define QUORATE_TEST_SIM_HOME_LOG_H

#include "command/command.h"
#include "registry/homes.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    HOME_LOG_MAX = 64,
    HOME_LOG_BIRTH = 3, /* index of the entry that creates the sandbox */
};

#define HOME_LOG_ID "sandbox"

struct home_replicas {
    uint64_t number;
    uint64_t members[HOMES_REPLICAS_MAX];
    uint32_t count;
};

/* After an entry of the log. */
struct home_entry {
    uint64_t index;
    struct home_replicas in_force;
    struct home_replicas next; /* count 0: the state doesn't move */
    /* Members that don't have to store the state any more. */
    uint64_t left[2 * HOMES_REPLICAS_MAX];
    size_t left_count;
};

struct home_log {
    struct command_machine machine;
    struct home_entry entries[HOME_LOG_MAX]; /* the first creates the sandbox */
    size_t count;
};

/* `log` must stay where it is until home_log_close(). */
void home_log_open(struct home_log *log, const struct home_replicas *first);
void home_log_close(struct home_log *log);

static inline const struct home_entry *home_log_last(const struct home_log *log)
{
    return &log->entries[log->count - 1];
}

static inline bool home_log_is_full(const struct home_log *log)
{
    return log->count == HOME_LOG_MAX;
}

/* Add an entry: `next` are the next replicas, and its number becomes the index;
 * the replicas with this number have the state. Return what the machine says:
 * the result of MOVE, of MOVED. */
int home_log_move(struct home_log *log, uint64_t index,
                  struct home_replicas *next);
int home_log_moved(struct home_log *log, uint64_t index, uint64_t number);

#endif
