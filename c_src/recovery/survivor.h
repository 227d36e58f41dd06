/* SPDX-License-Identifier: Apache-2.0
 * Reads the data directory of a stopped member, as its start would: its
 * identity, its whole log, and its replicas of states. All log entries are
 * applied, committed or not, since no other member can tell. */
#ifndef QUORATE_RECOVERY_SURVIVOR_H
#define QUORATE_RECOVERY_SURVIVOR_H

#include "base/buf.h"
#include "cluster/descriptor.h"
#include "command/command.h"
#include "io/sys.h"
#include "raft/raft.h"
#include "recovery/replayed.h"
#include "state/inventory.h"
#include "state/message.h"
#include "store/state/entry_db.h"
#include "store/state/state_db.h"
#include "store/wal/wal.h"

#include <semaphore.h>
#include <stdatomic.h>
#include <stdint.h>

struct survivor {
    const char *dir; /* borrowed */
    struct sys_lock lock;
    struct descriptor descriptor;
    struct descriptor next; /* identity of a begun recovery; id 0: none */
    bool is_recovered;      /* `next` is in the log */
    uint64_t term;          /* latest term seen */
    uint64_t last_term;     /* of the last entry */
    uint64_t last_index;
    bool is_log_reset; /* only the snapshot counts; the log is written again
                          after it */
    uint64_t snapshot_index;      /* surely committed; 0: unknown */
    struct membership membership; /* the newest one, committed or not */
    struct command_machine machine;
    struct replayed replayed;
    struct wal *wal;
    struct state_db *db;
    struct entry_db *entries;
    size_t unanswered; /* writes of states, like the next one */
    size_t unanswered_size;
    sem_t ready;   /* the store may have an answer */
    sem_t written; /* posted once for each write of the log */
    _Atomic int wal_status;
};

/* The newest version of a state in a replica. */
struct survivor_state {
    bool has_version;
    bool has_value;
    struct state_stamp stamp;
    struct buf bytes; /* owned; has `value` */
    struct bytes value;
    uint32_t crc;
};

/* Locks and reads a directory. Like a start, it removes an incomplete record at
 * the end of the log. ERR_NOT_FOUND, ERR_IN_USE, ERR_CORRUPT, ERR_UNSUPPORTED,
 * ERR_BADARG, ERR_IO, ERR_NOMEM, with a line in `error`. Must be closed also
 * after an error. */
[[nodiscard]] int survivor_open(struct survivor *survivor, const char *dir,
                                struct buf *error);
void survivor_close(struct survivor *survivor);

/* Compares the logs of two members by the rule for votes (Raft dissertation,
 * 3.6.1). <0: `a` lacks entries that `b` has. */
int survivor_compare(const struct survivor *a, const struct survivor *b);

/* Reads a sandbox's state. Errors are those of the store. The caller closes
 * ret_state->bytes. */
[[nodiscard]] int survivor_state(struct survivor *survivor,
                                 const struct sandbox *sandbox,
                                 struct survivor_state *ret_state);

struct survivor_version {
    const struct sandbox *sandbox; /* given; NULL: it is left out */
    int rv;
    bool has_version;
    struct state_stamp stamp;
};

/* Reads and checks many states at a time, and keeps only their versions. */
[[nodiscard]] int survivor_versions(struct survivor *survivor,
                                    struct survivor_version *versions,
                                    size_t count);

/* Lists the next records of states. The result borrows from `answer`, which the
 * caller closes. */
[[nodiscard]] int survivor_list(struct survivor *survivor, struct bytes after,
                                struct buf *answer,
                                struct inventory *ret_inventory);

/* Queues a write, so that many share an fsync. Its error is returned by a later
 * function, at the latest by survivor_await_writes(). */
[[nodiscard]] int survivor_put_state(struct survivor *survivor,
                                     const struct sandbox *sandbox,
                                     const struct survivor_state *state);
[[nodiscard]] int survivor_await_writes(struct survivor *survivor);

/* Writes to the log. Returns 0 once it is on disk. */
[[nodiscard]] int survivor_append(struct survivor *survivor,
                                  const struct raft_persist *persist);

#endif
