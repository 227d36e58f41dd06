/* SPDX-License-Identifier: Apache-2.0
 * A leader's view of one other member, and the messages in flight to it.
 *
 *   probing      the place where the logs meet is not known: one small append
 *                at a time, until one matches
 *   replicating  appends leave ahead of their answers, within the window
 *   snapshot     what it lacks is not in the log any more; raft/snapshot_send.c
 *                moves a snapshot */
#ifndef QUORATE_RAFT_PEER_H
#define QUORATE_RAFT_PEER_H

#include "raft/message.h"
#include "raft/raft.h"

#include <stdint.h>

/* The limit for bytes of entries in flight to one peer. One more message may
 * exceed it. */
enum { PEER_WINDOW_BYTES_MAX = 4 * 1024 * 1024 };

enum peer_state { PEER_PROBE, PEER_REPLICATE, PEER_SNAPSHOT };

struct peer_flight {
    uint64_t last; /* index of the last entry of the message */
    uint32_t size; /* bytes of its entries */
};

/* A snapshot that is being sent to a peer. */
struct transfer {
    struct raft_snapshot snapshot;
    uint64_t acked;       /* bytes that the peer has stored */
    uint64_t sent;        /* bytes that were sent */
    uint64_t progress_ms; /* time of the last answer */
    bool is_asking;       /* one chunk was sent to learn the peer's position */
};

/* The reads of a follower, which asks once for all of them. */
struct peer_read {
    uint64_t id;    /* the follower's number for them; 0: none */
    uint64_t index; /* commit index when the request came */
    uint64_t round; /* round that must be confirmed; 0: the next one */
};

/* Checks whether the peer still has the entries that it acknowledged:
 * raft/lapse.c. */
struct peer_question {
    uint64_t round; /* round of reads that asks the peer; 0: none */
    uint64_t match; /* up to this index */
};

struct peer {
    uint64_t id;
    uint32_t roles;       /* bits of enum membership_role */
    uint64_t match;       /* its log equals ours up to here, on disk */
    uint64_t next;        /* index of the next entry to send */
    uint64_t commit_sent; /* greatest commit index that was sent */
    uint64_t read_seq;    /* last round of reads that it confirmed */
    struct peer_read read;
    uint64_t heard_ms; /* last answer to this member as leader or candidate */
    uint64_t progress_ms; /* time of its last progress, or of its addition */
    uint64_t leaving_ms;  /* time of its removal; only without roles */
    bool is_heard;        /* heard_ms is set */
    bool is_quick;        /* was in the majority of the last round of reads */
    bool has_granted; /* voted for this member in the current (pre-)election */
    /* Has lost acknowledged entries: its answers don't count. */
    bool has_lapsed;
    struct peer_question question;
    enum peer_state state;
    bool is_probe_sent;       /* an unanswered PROBE append is in flight */
    struct transfer transfer; /* SNAPSHOT */
    struct peer_flight flights[RAFT_WINDOW_MAX]; /* ring */
    uint32_t flight_head;
    uint32_t flight_count;
    uint64_t flight_bytes; /* sum of sizes */
};

/* Resets a peer at the start of a leader's term. `next` is the first index to
 * try. */
void peer_begin_term(struct peer *peer, uint64_t next);

/* Returns to PROBE from `next` on, and forgets all messages in flight. */
void peer_probe(struct peer *peer, uint64_t next);

bool peer_has_room(const struct peer *peer);

/* Notes that a message with entries up to `last` was sent. */
void peer_sent(struct peer *peer, uint64_t last, uint32_t size);

/* Notes that the entries up to `match` are on the peer's disk. */
void peer_matched(struct peer *peer, uint64_t match);

#endif
