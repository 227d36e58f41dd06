/* SPDX-License-Identifier: Apache-2.0
 * The coordinator of replicated sandbox states: writes, seals and reads over
 * the replicas of one sandbox, each complete at a majority. Versions are
 * {epoch, seq}. A replica that has promised epoch E refuses lower ones (as in
 * Lamport's Paxos; reads are written back as in Attiya, Bar-Noy, Dolev,
 * "Sharing memory robustly in message-passing systems", 1995).
 *
 *   write(E, S, value)   send to all; done when a majority stored it
 *                        An append is a write with only the bytes after a base.
 *                        A replica without that base refuses, and doesn't count
 *   seal(E)              all promise E and tell their newest; the newest of a
 *                        majority is written to a majority as {E, 0}; it may
 *                        be done again, and then finds the same. With
 *                        `may_keep` nothing is written if ALL replicas have
 *                        promised and agree: no older write can appear later
 *   read()               newest of a majority; written back under its own
 *                        version unless that majority agrees on it. If that is
 *                        {E, 0}, and a higher ballot refuses it: seal(E)
 *   move(H, next)        all promise to refuse earlier sets than H and tell
 *                        their newest; the newest of a majority is written to a
 *                        majority of `next`, whatever they have promised; as
 *                        {E, 0} if a seal E may have kept it
 *
 * The replicas of a state are its replica set (state/version.h). The log says
 * which set is in force: "move H" names the next set, and "moved H" puts it in
 * force, unless a newer move has begun. Writes, seals and reads name the
 * replica set that they are sent to. A request that is refused because the
 * state is moving is sent to the next replica set, where it needs a new
 * majority.
 *
 * The owner chooses S, not the member that it calls: 1, 2, 3, ..., and a retry
 * keeps its number. If members chose it, a write that timed out at one member
 * could end up newer than a later one that another member acknowledged.
 *
 * Pure: requests to replicas are returned as messages, including those to this
 * member's replica (`to` is then its own id). Answers are passed to
 * state_receive(). */
#ifndef QUORATE_STATE_COORDINATOR_H
#define QUORATE_STATE_COORDINATOR_H

#include "base/blob.h"
#include "base/bytes.h"
#include "state/replica.h"
#include "state/version.h"

#include <stdint.h>

enum {
    STATE_SIZE_MAX = 64 * 1024 * 1024,
    STATE_REPLICAS_MAX = 7,
    STATE_OPERATIONS_MAX = 65536, /* then ERR_BUSY */
    /* Bytes of values in memory, then ERR_BUSY. */
    STATE_OPERATION_BYTES_MAX = 512 * 1024 * 1024,
    STATE_SHARED_MIN = 64 * 1024, /* bytes: smaller values are always copied */
    STATE_KEEP_WAIT_MS = 25,      /* wait of `may_keep` for the minority */
    STATE_BASE_WAIT_MS = 50, /* for other replicas, after one lacked the base */
    STATE_RETRY_MS = 250, /* pause before silent replicas are asked again; 1 ms
                             more for each 16 KiB of a big value */
};

enum state_operation_type { STATE_WRITE, STATE_SEAL, STATE_READ, STATE_MOVE };

/* Reads any replica, whatever the state's replica set is. */
#define STATE_REPLICA_SET_ANY STATE_NUMBER_MAX

struct state_request {
    enum state_operation_type type;
    struct bytes id;
    uint64_t created_epoch; /* versions of lower epochs belong to a predecessor
                       with the same id, and don't count */
    uint64_t epoch;         /* WRITE, SEAL */
    uint64_t seq;  /* WRITE; 0: the one after the newest version, which is read
                      first ... */
    bool is_brief; /* ... without its value: since cluster version 3 */
    /* WRITE: reads the newest version even if it has its number. That version
     * may have been sent to an earlier replica set, and would then count as
     * older than this write, whatever their numbers are. */
    bool checks_seq;
    /* READ: only finds the newest version of a majority, without its value, and
     * writes nothing back; since cluster version 3. */
    bool only_version;
    bool needs_agreement; /* READ: ERR_BUSY in place of a write-back */
    bool
        asks_all; /* MOVE: `replicas` are survivors, all of which must answer */
    bool is_repair; /* READ: a replica is damaged, and may answer too late */
    bool has_task;  /* READ, WRITE: no call waits for it; see `is_upkeep` */
    bool is_plain;  /* WRITE: for the state_replica_set_cb; no chain
                       (state/chain.h) */
    bool may_keep;  /* SEAL; not if a move of the state began before `epoch` */
    uint64_t granted; /* MOVE: the state's epoch when the move began, or a later
                         one */
    struct bytes value;     /* WRITE; copied, unless ... */
    struct blob *blob;      /* ... it is most of this blob, which is held */
    struct state_base base; /* WRITE with a `seq`: `value` is appended to it */
    bool has_crc; /* `crc` is set, of the base and the value together */
    uint32_t crc;
    uint64_t replica_set; /* number of the replica set in force; MOVE: of the
                             next one */
    uint64_t replicas[STATE_REPLICAS_MAX]; /* member ids; those in force */
    uint32_t replica_count;
    uint64_t next[STATE_REPLICAS_MAX]; /* MOVE: the next ones */
    uint32_t next_count;
    uint64_t deadline_ms;
    uint64_t limit_ms; /* the deadline moves up to this time while the replicas
                          are only slow (state/progress.h); 0: it is fixed */
    uint64_t user;     /* returned in the completion */
};

struct state_send {
    uint64_t to;
    struct bytes message; /* state/message.h; borrowed until the next call */
    struct bytes value;   /* to be sent after `message` */
    struct blob *blob;    /* holds `value`; NULL: there is none */
};

struct state_completion {
    uint64_t user;
    enum state_operation_type type;
    int rv; /* 0; ERR_STALE_EPOCH (version.epoch is the current epoch);
               ERR_CLOSED (MOVE: a newer move has begun); ERR_NOT_FOUND (the
               state has ended);
               ERR_STALE_VERSION (version is the stored one); ERR_TIMEOUT;
               ERR_REFUSED (a replica lacks the base of an append; the same
               write may be sent from an earlier base, or whole);
               ERR_NO_SPACE, ERR_IO, ERR_CORRUPT (no majority without) */
    struct state_version version;
    struct state_version found; /* SEAL: the newest version of a majority */
    uint64_t found_replica_set; /* the replica set that `found` was sent to */
    uint64_t replica_set;       /* the replica set that has answered */
    bool is_upkeep;             /* `only_version`, `is_repair` or `has_task` */
    bool has_value;             /* SEAL, READ, MOVE: something is stored */
    struct bytes value;         /* borrowed until the next call */
    struct blob *blob;          /* holds `value`; NULL: not in a blob */
    /* READ of one replica with STATE_REPLICA_SET_ANY; borrowed like `value`. */
    const struct state_replica *record;
    const struct state_request *request; /* borrowed like `value` */
    /* The replicas of `request`, one bit each, that have not confirmed what a
     * majority has stored. Their late answers have this ticket. */
    unsigned unconfirmed;
    uint64_t ticket;
};

struct state_effects {
    const struct state_send *sends;
    size_t send_count;
    const struct state_completion *completions;
    size_t completion_count;
    uint64_t answered;  /* state_receive(): `user` of the operation; or 0 */
    bool is_late_write; /* ... a replica has stored what has ended before, */
    uint64_t ticket;    /* ... under this ticket */
};

struct state_table;

/* Sets replica set, replicas and replica_count of `request` to those that are
 * in force for its id and creation epoch, according to this member's log.
 * False: there is no such state any more, or none that this request may
 * follow. */
typedef bool state_replica_set_cb(void *arg, struct state_request *request);

[[nodiscard]] int state_table_new(uint64_t own_id, uint64_t seed,
                                  struct state_table **ret_table);
void state_table_free(struct state_table *table);

/* Sets how operations learn of another replica set. Without it they continue
 * with their replicas. */
void state_follow(struct state_table *table,
                  state_replica_set_cb *find_replica_set, void *arg);

/* Starts an operation. ERR_BUSY, ERR_LIMIT (the value), ERR_NOMEM, ERR_BADARG
 * (invalid id, numbers or replicas): nothing was started. */
[[nodiscard]] int state_start(struct state_table *table,
                              const struct state_request *request,
                              uint64_t now_ms, struct state_effects *effects);

/* Handles an answer from a replica. If `blob` contains the message, a big value
 * is referenced there and not copied; it may be NULL. ERR_MALFORMED: the sender
 * is at fault. ERR_NOMEM: the answer counts as lost. Answers to finished
 * operations change nothing. */
[[nodiscard]] int state_receive(struct state_table *table, uint64_t from,
                                struct bytes message, struct blob *blob,
                                uint64_t now_ms, struct state_effects *effects);

/* Notes when a part of a big message last went to or came from a replica. */
void state_note_transfer(struct state_table *table, uint64_t replica,
                         uint64_t at_ms);

/* Lets the operation with this `user`, if any, time out in the next tick. */
void state_expire(struct state_table *table, uint64_t user, uint64_t now_ms);

/* Handles retries and deadlines, a bounded number in each call. If there are
 * more, the deadline stays in the past, and the next call continues. */
uint64_t state_deadline_ms(const struct state_table *table);
[[nodiscard]] int state_tick(struct state_table *table, uint64_t now_ms,
                             struct state_effects *effects);

#endif
