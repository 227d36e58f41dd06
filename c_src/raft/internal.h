/* SPDX-License-Identifier: Apache-2.0
 * The core's structure, and the functions that its files share:
 *
 *   raft.c          a step: reserve memory, dispatch, collect the effects
 *   start.c         creates a core from the log on disk
 *   election.c      terms, votes, becoming and ceasing to be the leader
 *   replication.c   the leader's side: appends, answers, commit
 *   lapse.c         peers that lost entries they had acknowledged
 *   follower.c      the follower's side: appends, acknowledgements
 *   snapshot.c      own snapshots, and received ones
 *   snapshot_send.c the leader's side of sending a snapshot
 *   read.c          linearizable reads
 *   configuration.c the membership in use
 *   change.c        the leader's side of a membership change
 *   leadership_transfer.c  the old leader's side of a transfer
 *   quorum.c        the progress of a majority
 *   outbox.c        the messages of one step
 *   check.c         the invariants
 *
 * A step first reserves all the memory that it may need, and only then changes
 * anything. A message that can't be encoded for lack of memory counts as lost
 * in transit. */
#ifndef QUORATE_RAFT_INTERNAL_H
#define QUORATE_RAFT_INTERNAL_H

#include "base/buf.h"
#include "base/rng.h"
#include "consensus/membership.h"
#include "raft/adaptive_timeout.h"
#include "raft/log.h"
#include "raft/message.h"
#include "raft/peer.h"
#include "raft/pending_writes.h"
#include "raft/raft.h"

#include <stddef.h>
#include <stdint.h>

enum {
    CHUNKS_A_PEER = 2, /* snapshot chunks in flight to one peer */
    /* Fractions of an election timeout (10: a tenth). After the link to the
     * leader is lost, each voter asks for pre-votes this much later than the
     * voter with the next lower id. */
    TURN_FRACTION = 10,
    /* The shortest pause before a voter asks again, for the first LOST_TRIES
     * times: the others may not have noticed the loss yet. */
    RETRY_FRACTION = 5,
    LOST_TRIES = 4,
    /* The shortest pause before a voter asks after it has granted a pre-vote to
     * another one. */
    YIELD_FRACTION = 4,
    /* The members of two memberships, because removed members must still learn
     * of their removal. */
    PEERS_MAX = 2 * MEMBERSHIP_VOTERS_MAX + 2 * MEMBERSHIP_LEARNERS_MAX,
    REPLIES_MAX = PEERS_MAX + 4, /* non-members get answers too */
    SENDS_MAX = PEERS_MAX * (RAFT_WINDOW_MAX + 4),
    CHUNKS_MAX = PEERS_MAX * (CHUNKS_A_PEER + 1), /* in one step */
    READS_MAX = 64 * 1024,                        /* waiting reads */
    PROBE_SIZE_MAX = 64 * 1024, /* bytes of entries in a PROBE append */
    OUTBOX_SIZE_MAX = 64 * 1024 * 1024,
    OUTBOX_SIZE_KEPT = 64 * 1024 /* while idle */
};

/* Deliberate bugs that the simulator must find; see test/sim/mutations.sh. */
enum raft_mutation {
    RAFT_MUTATION_NONE,
    RAFT_MUTATION_COMMIT_OLD_TERM, /* S1: counts copies of old-term entries */
    RAFT_MUTATION_ACK_LAST,        /* S2: acknowledges unmatched entries */
    RAFT_MUTATION_VOTE_TWICE,      /* S3: two votes in a term */
    RAFT_MUTATION_SEND_EARLY,      /* votes before its write is done */
    RAFT_MUTATION_LEARNER_COUNTS,  /* learners count for a majority */
    RAFT_MUTATION_FORGET_CONFIG,   /* at restart: the newest membership */
    RAFT_MUTATION_INSTALL_OVER,    /* a snapshot over newer entries */
    RAFT_MUTATION_HANDOVER_VOTE,   /* S3: a transfer's vote besides another */
    RAFT_MUTATION_FORGET_VOTE,     /* at restart */
    RAFT_MUTATION_STALE_READ,      /* a read without a round */
    RAFT_MUTATION_ACK_EARLY,       /* acknowledges before its write is done */
    RAFT_MUTATION_ONE_HALF,        /* a joint decision by the new half alone */
    RAFT_MUTATION_READ_UNAPPLIED,  /* a follower's read does not wait */
    RAFT_MUTATION_READ_LATE_JOIN,  /* a read joins what was asked before it */
    RAFT_MUTATION_READ_SAME_IDS,   /* a follower's ids begin again at restart */
    RAFT_MUTATION_REFUSAL_PROVES,  /* a late refusal counts as a loss */
    RAFT_MUTATION_LOST_DONT_COUNT, /* a side continues without lost voters */
    RAFT_MUTATION_VOTE_BEFORE_LOG  /* a new voter need not catch up */
};

#ifdef RAFT_MUTATIONS
extern enum raft_mutation raft_mutation;
#define RAFT_IS_MUTATED(name) (raft_mutation == RAFT_MUTATION_##name)
#else
#define RAFT_IS_MUTATED(name) false
#endif

struct outbox {
    struct buf bytes;                  /* the messages, one after the other */
    struct raft_send sends[SENDS_MAX]; /* data pointers are set at the end */
    size_t offsets[SENDS_MAX];         /* of each message in `bytes` */
    size_t count;
    struct message append; /* the last append encoded in this step */
    size_t append_limit;   /* its limit for bytes of entries; 0: no append */
    uint32_t append_size;  /* bytes of its entries */
    struct raft_chunk_send chunks[CHUNKS_MAX];
    size_t chunk_offsets[CHUNKS_MAX]; /* of each header in `bytes` */
    size_t chunk_count;
};

struct reads {
    struct raft_read *items; /* owned; waiting ones from `head` on, in order */
    size_t head;
    size_t count; /* waiting */
    size_t capacity;
    size_t round_count; /* the first ones, which wait for the current round */
    uint64_t round;     /* leader: the last round that began in this term */
    bool is_round_open; /* leader: that round is not confirmed yet */
    uint64_t few_until_ms; /* leader: rounds ask the quickest peers only */
    uint64_t all_due_ms;   /* leader: when to ask the others; 0: done */
    uint64_t asked_id; /* follower: id of its request to the leader; 0: none */
    uint64_t asked_ms; /* follower: time of that request */
    bool is_ask_due;   /* follower: send it once the term is on disk */
};

/* An answer that waits for the write of the term and the vote. */
struct due_reply {
    uint64_t to;
    struct message message;
};

/* A snapshot that is being received. */
struct incoming {
    uint64_t transfer; /* number of this snapshot, counted from 1 */
    uint64_t from;
    struct raft_snapshot snapshot; /* index 0: none */
    uint64_t received;             /* bytes handed to the caller */
    uint64_t stored;               /* bytes that the caller has stored */
    bool is_finishing;             /* complete, and being made durable */
};

/* The membership change that this leader carries out. */
struct change {
    enum membership_change_phase phase;
    struct membership target;
    struct membership before;
    uint32_t round;          /* of catch-up, from 1 on */
    uint64_t round_end;      /* the index that ends the round */
    uint64_t round_since_ms; /* start of the round */
};

/* The leadership transfer under way. */
struct handover {
    uint64_t to; /* 0: nobody */
    uint64_t deadline_ms;
    uint64_t next_ms; /* when to repeat the message */
};

struct raft {
    struct raft_config config;
    struct membership membership; /* the newest in the log */
    uint64_t membership_index;    /* of its entry; 0: the first membership */
    struct membership membership_first; /* before the first one in the log */
    uint64_t membership_first_index;    /* of the snapshot, or 0 */
    uint32_t own_roles;
    bool was_voter; /* in the previous membership */
    /* All others in `membership`. A leader also has the members that have just
     * left, without roles. */
    struct peer peers[PEERS_MAX];
    uint32_t peer_count;

    /* On disk, or being written. */
    uint64_t term;
    uint64_t voted_for;
    struct log log;
    struct pending_writes writes;
    struct raft_snapshot snapshot; /* our newest snapshot; index 0: none */
    bool is_log_reset;      /* the next write sets the start of the log */
    uint64_t seq_last;      /* of the last persist effect */
    uint64_t seq_hard;      /* of the last persist with a new term or vote */
    uint64_t seq_persisted; /* the last completed one */

    enum raft_role role;
    uint64_t leader;
    uint64_t commit;
    uint64_t uncommitted_ms; /* since when entries wait to be committed; 0: none
                                wait */
    uint64_t now_ms;
    struct rng rng;
    uint64_t election_deadline_ms;  /* unless leader */
    uint64_t heartbeat_deadline_ms; /* leader */
    uint64_t leader_heard_ms;       /* follower with a leader */
    uint64_t asked_ms;              /* time of the last request for votes */
    uint64_t last_leader;           /* of this term, even if it is silent now */
    struct adaptive_timeout adaptive_timeout; /* for leaders and followers */
    uint32_t lost_tries; /* attempts left after the loss of the leader's link */
    bool is_campaign_due; /* ask for votes once our own is on disk */
    /* The leader transfers its leadership to this member. */
    bool is_taking_over;

    /* Follower: the log equals the leader's up to `verified`. */
    uint64_t verified;
    uint64_t acked;         /* the last acknowledged match */
    uint64_t acked_ms;      /* time of that acknowledgement */
    uint64_t read_seq_seen; /* the last round of this leader */
    uint64_t read_seq_acked;
    bool is_ack_due;
    struct incoming incoming;
    struct due_reply replies[REPLIES_MAX];
    uint32_t reply_count;

    /* Leader. */
    struct handover handover;
    struct change change;
    bool is_changing;    /* a change is under way */
    uint64_t term_start; /* index of the no-op of the current term */
    uint64_t leader_since_ms;
    uint64_t uncommitted_bytes; /* of entries above `commit` */
    struct reads reads;

    /* This step's effects. */
    struct outbox outbox;
    bool is_hard_changed;       /* term or vote */
    uint64_t truncated_from;    /* 0: no truncation */
    uint64_t appended_first;    /* 0: no new entries */
    struct raft_entry *persist; /* owned; the entries to persist */
    size_t persist_capacity;
    const struct raft_read *read_done; /* reads answered by this step */
    size_t read_done_count;
    struct membership_change change_report;
    bool is_membership_changed;
    struct raft_chunk chunk; /* to be stored; transfer 0: none */
    bool is_finish_due;
    bool is_restored;
    bool is_handover_failed;
    /* A peer found to have lost acknowledged entries; 0: none. */
    uint64_t lapsed;
};

/* raft.c */
struct peer *raft_peer(struct raft *raft, uint64_t id); /* or NULL */
bool raft_is_hard_pending(const struct raft *raft);
/* The current election timeout: the configured one, or a longer one that fits
 * the network. */
uint64_t raft_timeout_ms(const struct raft *raft);
void raft_note_gap(struct raft *raft, uint64_t since_ms);
[[nodiscard]] int raft_reserve(struct raft *raft, size_t count, size_t size);
void raft_append(struct raft *raft, uint64_t term, enum raft_entry_type type,
                 struct bytes data);
/* Queues an answer until the term and the vote are on disk. Each receiver has
 * at most one, the newest. */
void raft_reply(struct raft *raft, uint64_t to, const struct message *message);

/* configuration.c */
void configuration_of_entry(struct raft *raft, uint64_t index);
/* Adopts the newest membership up to `last`, as if the log ended there. */
void configuration_of_newest(struct raft *raft, uint64_t last);
/* Forgets removed members that have the entry which removes them, and know that
 * it is committed. Also forgets those that could not be told for some time. */
void configuration_forget_left(struct raft *raft);
/* Returns the newest membership up to `last`. */
struct membership configuration_find(const struct raft *raft, uint64_t last);
/* Returns whether this member may ask for votes: a voter, or one whose removal
 * may not be committed. */
bool configuration_can_campaign(const struct raft *raft);

/* change.c */
[[nodiscard]] int change_begin(struct raft *raft,
                               const struct membership *target);
void change_advance(struct raft *raft); /* at the end of a leader's step */
void change_abandon(struct raft *raft); /* when it stops leading */

/* leadership_transfer.c */
[[nodiscard]] int leadership_transfer_begin(struct raft *raft, uint64_t to);
/* At the end of a leader's step. */
void leadership_transfer_advance(struct raft *raft);
void leadership_transfer_abandon(struct raft *raft);
/* Before the leader steps down. */
void leadership_transfer_at_end(struct raft *raft);
[[nodiscard]] int leadership_transfer_handle(struct raft *raft, uint64_t from,
                                             const struct message *message);

/* quorum.c */
enum quorum_of {
    QUORUM_MATCH,
    QUORUM_READ_SEQ,
    QUORUM_HEARD_MS,
    QUORUM_GRANTED /* 1: by a majority */
};
/* Returns the greatest number that a majority has reached; `own` is this
 * member's. */
uint64_t quorum_reach(const struct raft *raft, enum quorum_of what,
                      uint64_t own);
/* Returns whether this member is the only voter. */
bool quorum_is_alone(const struct raft *raft);
/* Notes progress at the end of a step; `commit` is the commit index at its
 * beginning. */
void quorum_note_commit(struct raft *raft, uint64_t commit);

/* election.c */
void election_tick(struct raft *raft);
void election_link_lost(struct raft *raft, uint64_t id);
void election_arm(struct raft *raft);
void election_campaign(struct raft *raft);  /* once its own vote is on disk */
void election_take_over(struct raft *raft); /* without a pre-vote */
void election_follow(struct raft *raft, uint64_t term, uint64_t leader);
void election_handle_pre_vote(struct raft *raft, uint64_t from,
                              const struct message *message);
void election_handle_vote(struct raft *raft, uint64_t from,
                          const struct message *message);
/* `from` NULL: not a member; its vote doesn't count. */
void election_handle_reply(struct raft *raft, struct peer *from,
                           const struct message *message);

/* replication.c */
void replication_lead(struct raft *raft); /* begins its term as a leader */
void replication_append(struct raft *raft, enum raft_entry_type type,
                        struct bytes data); /* room was reserved */
void replication_tick(struct raft *raft);
void replication_send_all(struct raft *raft);
void replication_send_heartbeats(struct raft *raft);
void replication_advance(struct raft *raft); /* moves the commit index */
bool replication_is_reply_sane(const struct raft *raft,
                               const struct message *message);
/* `from` NULL: not a member; only the term matters. */
void replication_handle_reply(struct raft *raft, struct peer *from,
                              const struct message *message);
uint64_t replication_quorum_heard_ms(const struct raft *raft);

/* lapse.c */
/* Examines the answer to an append. Returns true if the answer must be ignored,
 * because the peer has lost acknowledged entries, or may have. */
bool lapse_examine(struct raft *raft, struct peer *peer,
                   const struct message *message);
void lapse_tick(struct raft *raft, struct peer *peer); /* asks again */

/* follower.c */
[[nodiscard]] int follower_handle_append(struct raft *raft, uint64_t from,
                                         const struct message *message);
void follower_persisted(struct raft *raft);
void follower_send_ack(struct raft *raft);

/* Returns whether no correct leader of this term or a later one can send this
 * message. */
bool follower_is_forbidden(const struct raft *raft, uint64_t from,
                           const struct message *message);
/* Answers an old leader, which learns the new term from it. */
void follower_refuse_stale(struct raft *raft, uint64_t from);

/* snapshot.c */
void snapshot_taken(struct raft *raft, uint64_t index, uint64_t size);
[[nodiscard]] int snapshot_handle_chunk(struct raft *raft, uint64_t from,
                                        const struct message *message);
void snapshot_chunk_stored(struct raft *raft, uint64_t transfer,
                           uint64_t offset);
void snapshot_stored(struct raft *raft, uint64_t transfer);
void snapshot_failed(struct raft *raft, uint64_t transfer);

/* snapshot_send.c */
void snapshot_begin(struct raft *raft, struct peer *peer);
void snapshot_send(struct raft *raft, struct peer *peer);
void snapshot_tick(struct raft *raft, struct peer *peer);
void snapshot_handle_reply(struct raft *raft, struct peer *from,
                           const struct message *message);
void snapshot_lost(struct raft *raft, uint64_t to, uint64_t index);

/* read.c */
[[nodiscard]] int read_add(struct raft *raft, uint64_t read_id);
void read_advance(struct raft *raft);
void read_tick(struct raft *raft); /* leader: answers confirmed reads */
void read_fail_all(struct raft *raft);
void read_send_ask(struct raft *raft);
/* Follower: repeats the request to a new leader. */
void read_ask_again(struct raft *raft);
void read_handle_ask(struct raft *raft, uint64_t from,
                     const struct message *message);
void read_handle_answer(struct raft *raft, uint64_t from,
                        const struct message *message);

/* outbox.c */
void outbox_begin_step(struct raft *raft, bool is_idle);
bool outbox_put(struct raft *raft, uint64_t to, const struct message *message);
/* Queues an append with the entries from message->index + 1 on: as many as fit
 * in `limit` bytes, at least one. Sets entry_count. False: not queued. */
[[nodiscard]] bool outbox_put_append(struct raft *raft, uint64_t to,
                                     struct message *message, size_t limit,
                                     uint32_t *ret_size);
void outbox_put_empty(struct raft *raft, struct peer *peer);
/* Queues the header for the next `size` bytes of a peer's snapshot. False: no
 * room. */
[[nodiscard]] bool outbox_put_chunk(struct raft *raft, const struct peer *peer,
                                    uint32_t size);
void outbox_end_step(struct raft *raft, struct raft_effects *effects);

#endif
