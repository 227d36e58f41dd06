/* SPDX-License-Identifier: Apache-2.0
 * The replicated log: a pure core based on Ongaro, "Consensus: Bridging Theory
 * and Practice" (2014), with pre-vote (9.6), check-quorum, a no-op at each
 * election (6.4) and commits counted only in the leader's own term (3.6.2).
 *
 *   event ──> raft_step() ──> effects, to be carried out in this order:
 *             1. persist   hand to the write-ahead log (do not wait)
 *             2. send      messages that may leave now
 *             3. restore   a snapshot takes the place of the state
 *             4. commit    entries up to commit_index may be applied
 *             5. reads     read requests that may be answered
 *
 * The core itself keeps the order of writes and messages: a vote or an
 * acknowledgement that depends on a write stays inside the core, and is sent by
 * the step that handles the RAFT_PERSISTED event.
 *
 * Members have non-zero 64-bit ids, which the caller derives from node names.
 * Effects borrow from the core and live until the next call. */
#ifndef QUORATE_RAFT_RAFT_H
#define QUORATE_RAFT_RAFT_H

#include "base/buf.h"
#include "base/bytes.h"
#include "consensus/membership.h"

#include <stdint.h>

enum {
    RAFT_RANK_MAX = 7,
    RAFT_MESSAGE_SIZE_MAX = 1024 * 1024,  /* bytes of entries per message */
    RAFT_WINDOW_MAX = 64,                 /* messages in flight per peer */
    RAFT_PROPOSAL_SIZE_MAX = 1024 * 1024, /* bytes of one entry */
    RAFT_CHUNK_SIZE_MAX = 256 * 1024,     /* bytes of a snapshot per message */
    RAFT_UNCOMMITTED_MAX = 64 * 1024 * 1024, /* bytes, then ERR_BUSY */
    /* A new voter is refused after this many rounds of catch-up that each took
     * an election timeout or more, ... */
    RAFT_CATCH_UP_ROUNDS_MAX = 10,
    /* ... or after this many election timeouts without progress. */
    RAFT_CATCH_UP_STALL_TIMEOUTS = 10
};

struct raft;

struct raft_config {
    /* Own id; if it is not in `voters`, this member is never elected. */
    uint64_t id;
    /* The first membership, used until the log has one. Without voters this
     * member waits for a leader that has it in its membership. */
    uint64_t voters[MEMBERSHIP_VOTERS_MAX];
    uint32_t voter_count;
    uint32_t election_timeout_ms;   /* drawn from [1x, 2x) */
    uint32_t heartbeat_interval_ms; /* < election_timeout_ms / 2 */
    /* A member asks for votes this many election timeouts later than one of
     * rank 0, so it rarely becomes leader while another one can. */
    uint32_t election_rank;
    uint64_t seed; /* of the election jitter */
    /* The entries that stay in the log before a snapshot, for peers that lag
     * behind; 0: the default (8192 entries, 16 MiB). */
    uint32_t trailing_entries;
    uint64_t trailing_size;
    uint32_t chunk_size; /* 0: RAFT_CHUNK_SIZE_MAX */
};

/* The state after the entry at `index`. The caller keeps its bytes. */
struct raft_snapshot {
    uint64_t index;               /* 0: there is none */
    uint64_t term;                /* of that entry */
    uint64_t size;                /* bytes */
    struct membership membership; /* the one after that entry */
};

enum raft_entry_type : uint32_t {
    RAFT_ENTRY_NOOP = 0,    /* begins a leader's term; without data */
    RAFT_ENTRY_COMMAND = 1, /* opaque to the core */
    RAFT_ENTRY_CONFIG = 2   /* a membership: consensus/membership.h */
};

struct raft_entry {
    uint64_t index; /* 1, 2, ... */
    uint64_t term;
    enum raft_entry_type type;
    struct bytes data; /* borrowed from the core's log */
};

/* The log as read from disk at the start: the newest snapshot, and contiguous
 * entries from index 1, or from any index that the snapshot covers or touches.
 * Entries that are older than the snapshot, or of another history, are ignored.
 * raft_new() copies all of it. */
struct raft_recovered {
    uint64_t term;
    uint64_t voted_for;                   /* 0: nobody */
    const struct raft_snapshot *snapshot; /* NULL: none */
    const struct raft_entry *entries;
    size_t entry_count;
};

enum raft_role {
    RAFT_FOLLOWER,
    RAFT_PRE_CANDIDATE,
    RAFT_CANDIDATE,
    RAFT_LEADER
};

enum raft_event_type {
    RAFT_TICK,      /* to be sent at raft_deadline_ms() */
    RAFT_MESSAGE,   /* bytes from another member */
    RAFT_LINK_LOST, /* the connection to a member has ended; a new one may
                       follow */
    RAFT_PROPOSE,   /* a command; leader only */
    RAFT_READ,      /* a linearizable read; leader, or a follower that knows the
                       leader */
    RAFT_HANDOVER,  /* transfer the leadership; leader only */
    RAFT_CHANGE, /* change the membership; leader only, one change at a time */
    RAFT_PERSISTED, /* the write with this sequence and all earlier ones are on
                       disk */
    RAFT_SNAPSHOT_TAKEN,  /* a snapshot of the local state is on disk: the log
                             can be cut */
    RAFT_CHUNK_STORED,    /* the chunk that ends at this offset is stored */
    RAFT_SNAPSHOT_STORED, /* the received snapshot is complete and on disk */
    RAFT_SNAPSHOT_FAILED, /* the snapshot being received is invalid */
    RAFT_CHUNK_LOST       /* a chunk to be sent can't be read any more */
};

struct raft_event {
    enum raft_event_type type;
    uint64_t now_ms;    /* monotonic; never goes back */
    uint64_t from;      /* MESSAGE: sender's id; CHUNK_LOST: receiver's;
                           LINK_LOST: the other's */
    struct bytes bytes; /* MESSAGE: the message; PROPOSE: the command */
    uint64_t read_id; /* READ: chosen by the caller, returned in the effects */
    uint64_t persisted_seq;          /* PERSISTED */
    const struct membership *target; /* CHANGE: not joint; borrowed */
    uint64_t successor; /* HANDOVER: a voter; 0: the one with the most complete
                           log */
    /* SNAPSHOT_TAKEN, CHUNK_LOST: index of the snapshot. */
    uint64_t snapshot_index;
    uint64_t snapshot_size; /* SNAPSHOT_TAKEN: bytes, at least 1 */
    uint64_t chunk_end;     /* CHUNK_STORED: the offset where it ends */
    uint64_t transfer;      /* CHUNK_STORED, SNAPSHOT_STORED, _FAILED */
};

struct raft_send {
    uint64_t to;
    struct bytes bytes; /* the encoded message */
};

/* A result of RAFT_READ: the read may be answered once applied >= index. It has
 * failed if the leader changed or was lost before the read was confirmed. */
struct raft_read {
    uint64_t read_id;
    uint64_t index;
    bool is_failed;
};

/* A chunk of a snapshot to be read and sent: the header, then `size` bytes from
 * `offset` on. It may be sent later than this step, or never (the core then
 * asks again). */
struct raft_chunk_send {
    uint64_t to;
    uint64_t snapshot_index;
    uint64_t offset;
    uint32_t size; /* 0: only the header */
    struct bytes header;
};

/* A chunk of a snapshot to be stored beside this member's own snapshot. A chunk
 * at offset 0 begins a new snapshot. The caller answers with
 * RAFT_CHUNK_STORED. */
struct raft_chunk {
    uint64_t transfer; /* 0: nothing to store; else repeated in events */
    uint64_t snapshot_index;
    uint64_t snapshot_size;
    uint64_t offset;
    struct bytes data;
};

/* The term, the vote and changes of the log, to be made durable as one atomic
 * write. With `is_log_reset` forget all entries; the next one follows the entry
 * at `base_index`. Then remove the entries from `truncate_from` on (0: none).
 * Then append. */
struct raft_persist {
    uint64_t seq; /* 0: nothing to persist; else the number of this write */
    uint64_t term;
    uint64_t voted_for;
    bool is_log_reset;
    uint64_t base_index;
    uint64_t base_term;
    uint64_t truncate_from;
    const struct raft_entry *entries;
    size_t entry_count;
};

struct raft_effects {
    struct raft_persist persist;
    const struct raft_send *sends;
    size_t send_count;
    const struct raft_chunk_send *chunk_sends;
    size_t chunk_send_count;
    struct raft_chunk chunk;
    /* Not NULL: all chunks of this snapshot are stored. Check it and make it
     * durable, with its index, term and membership; then send
     * RAFT_SNAPSHOT_STORED or _FAILED. */
    const struct raft_snapshot *finish;
    uint64_t finish_transfer;
    /* Not NULL: replace the state by this snapshot, now. */
    const struct raft_snapshot *restore;
    const struct raft_read *reads;
    size_t read_count;
    /* Not 0: this peer has lost entries that it had acknowledged, because its
     * disk went back in time. Its answers don't count any more. */
    uint64_t lapsed;
    uint64_t proposed_index; /* PROPOSE: the index given to the command */
    uint64_t proposed_term;
    struct membership_change change; /* progress of the membership change */
    bool role_changed;               /* role, leader or term has changed */
    bool leadership_transfer_failed; /* this member still leads */
    bool commit_changed;             /* raft_commit_index() grew */
    bool membership_changed;         /* raft_membership() differs */
};

/* Creates a core. Checks the configuration (ERR_BADARG) and the recovered log
 * (ERR_CORRUPT). The caller frees it with raft_free(). `now_ms` starts the
 * clock. */
[[nodiscard]] int raft_new(const struct raft_config *config,
                           const struct raft_recovered *recovered,
                           uint64_t now_ms, struct raft **ret_raft);
void raft_free(struct raft *raft);

/* Handles one event. 0, or ERR_NOT_LEADER, ERR_BUSY (PROPOSE, READ, CHANGE,
 * HANDOVER), ERR_MALFORMED (MESSAGE: the sender is at fault, cut it off),
 * ERR_LIMIT (PROPOSE: too big; CHANGE: too many learners), ERR_BADARG (CHANGE),
 * ERR_NOT_FOUND (HANDOVER: no such voter), ERR_NOMEM. After an error nothing
 * has changed, and `effects` is empty. */
[[nodiscard]] int raft_step(struct raft *raft, const struct raft_event *event,
                            struct raft_effects *effects);

/* Returns when to send the next RAFT_TICK; UINT64_MAX: never. */
uint64_t raft_deadline_ms(const struct raft *raft);

/* Aborts if an invariant does not hold. For tests and simulation. */
void raft_check(const struct raft *raft);

enum raft_role raft_role(const struct raft *raft);
uint64_t raft_term(const struct raft *raft);
uint64_t raft_leader(const struct raft *raft); /* 0: unknown */
uint64_t raft_commit_index(const struct raft *raft);
uint64_t raft_persisted_index(const struct raft *raft); /* last one on disk */
uint64_t raft_last_index(const struct raft *raft);
uint64_t raft_first_index(const struct raft *raft); /* first one in the log */

/* Returns the index, term and membership for a snapshot of the state after
 * `index` (the caller sets its size). ERR_NOT_FOUND if `index` is above the
 * commit index, not above the existing snapshot, or from before this member
 * joined. */
[[nodiscard]] int raft_snapshot_at(const struct raft *raft, uint64_t index,
                                   struct raft_snapshot *ret_snapshot);

/* Returns the newest snapshot that the core knows; index 0: none. */
const struct raft_snapshot *raft_snapshot(const struct raft *raft);

/* Returns the index of the oldest snapshot that is still being sent, or else of
 * the newest. */
uint64_t raft_snapshot_needed(const struct raft *raft);

/* Returns the newest membership in the log. It is committed if its index (0:
 * the configured one) is not above the commit index. */
const struct membership *raft_membership(const struct raft *raft);
uint64_t raft_membership_index(const struct raft *raft);

/* Returns whether this member is a voter. */
bool raft_is_voter(const struct raft *raft);

/* Returns the number of voters, including the leader, that answered within the
 * last election timeout; 0 if this member is not the leader. */
uint32_t raft_reachable_voters(const struct raft *raft, uint64_t now_ms);

/* Returns whether a majority is reachable: within the last election timeout
 * this member heard from a majority as leader, or from the leader as
 * follower. */
bool raft_has_quorum(const struct raft *raft, uint64_t now_ms);

/* As raft_has_quorum(), and no entry has waited for an election timeout to be
 * committed. Voters may answer although their disks are full. */
bool raft_can_write(const struct raft *raft, uint64_t now_ms);

/* Returns the index up to which another member has the log on its disk, as far
 * as this leader knows; 0: unknown. */
uint64_t raft_match(const struct raft *raft, uint64_t id);

/* Returns when another member last answered this leader; 0: it has not. */
uint64_t raft_heard_ms(const struct raft *raft, uint64_t id);

/* Returns the term of an entry, or of the last entry that was cut; else 0. */
uint64_t raft_term_at(const struct raft *raft, uint64_t index);

/* Returns the entry at `index` (first..last), borrowed until the next step;
 * ERR_NOT_FOUND. */
[[nodiscard]] int raft_entry_get(const struct raft *raft, uint64_t index,
                                 struct raft_entry *ret_entry);

#endif
