/* SPDX-License-Identifier: Apache-2.0
 * The versions of sandboxes' states: {epoch, seq}. A seal writes seq 0; the
 * owner's own writes count from 1.
 *
 * A seal may run more than once at one epoch (its member restarts, or the
 * worker moves to another member). All of them must end with the same {epoch,
 * 0}, so each attempt has a ballot, and {epoch, 0} is decided as in
 * single-decree Paxos: the promise of a ballot excludes lower ones, and of
 * several {epoch, 0} the one with the greatest ballot is the newest. */
#ifndef QUORATE_STATE_VERSION_H
#define QUORATE_STATE_VERSION_H

#include <stdint.h>

/* Erlang callers get epochs and seqs as integers, which stay below 2^63. */
#define STATE_NUMBER_MAX ((uint64_t)INT64_MAX)

struct state_version {
    uint64_t epoch;
    uint64_t seq;
};

/* <0, 0, >0 */
int state_version_compare(struct state_version a, struct state_version b);

/* The value that an append extends: that of an earlier write of the same epoch.
 * One version has one value, whether it was sent whole or as an append. */
struct state_base {
    uint64_t seq; /* 0: there is none, and the write is whole */
    uint32_t size;
    uint32_t crc;
};

/* A stamp decides which of two stored versions is newer.
 *
 * The replicas of a state are its replica set. A replica set has a number,
 * which only grows: the index of the log entry that named it, or 0 for the
 * replicas that the state was created with. What was sent to a later replica
 * set is newer, whatever its version: the earlier set may still hold writes
 * that were never acknowledged. */
struct state_stamp {
    uint64_t replica_set; /* the one that it was sent to */
    struct state_version version;
    uint64_t ballot; /* 0 unless seq is 0 */
};

/* <0, 0, >0 */
int state_stamp_compare(struct state_stamp a, struct state_stamp b);

#endif
