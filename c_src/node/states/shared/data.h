/* SPDX-License-Identifier: Apache-2.0
 * What the folders of the states keep in memory, as `node->states`. Private to
 * node/states/ and the folders in it. */
#ifndef QUORATE_NODE_STATES_SHARED_DATA_H
#define QUORATE_NODE_STATES_SHARED_DATA_H

#include "base/map.h"
#include "node/eviction/eviction.h"
#include "node/membership/aside_files.h"
#include "node/postgres/postgres.h"
#include "node/shared/locals.h"
#include "node/states/shared/entries_data.h"
#include "node/states/shared/lag_data.h"
#include "node/states/shared/shared.h"
#include "node/states/shared/standby_data.h"
#include "registry/id_buf.h"
#include "store/state/state_db.h"

#include <pthread.h>

enum { STATE_MOVES_MAX = 8 }; /* at a time, unless somebody waits for them */

/* The leader's work on replica sets. */
struct rereplication {
    struct list moves; /* under way; state_moves.c */
    uint32_t count;
    size_t position;   /* of the scan */
    uint32_t left;     /* states to look at in this tick */
    uint64_t copy;     /* number of the next conflict copy in the scan */
    uint32_t move_ms;  /* time for a move; longer after one was too short */
    bool has_begun;    /* a move, in this scan */
    uint64_t due_ms;   /* when the next move may begin */
    uint64_t due_us;   /* its fraction of a millisecond */
    uint64_t retry_ms; /* when one that failed twice may */
    bool is_urgent;    /* a leaver waits */
    bool is_awaited;   /* the log may have moves that are not under way */
    uint32_t window;   /* moves at a time for which a leaver or the log waits */
    size_t big_size;   /* of the biggest state that was moved recently */
    uint64_t done;     /* moves, since the start */
};

/* The order in which states with survivors move; survivors.c */
enum survivors_pass { SURVIVORS_AWAKE, SURVIVORS_ASLEEP, SURVIVORS_REST };

struct survivors_order {
    enum survivors_pass pass; /* of the scan in rereplication.c */
    struct buf called;        /* blocks: the ids that come first */
    size_t taken;             /* bytes of them */
};

/* recovered_sweep.c */
struct recovered_sweep {
    struct eviction_sweep sweep;
    struct list waiting; /* of struct examination, like the next one */
    struct list reading;
    size_t reserved; /* bytes, for these reads */
    uint64_t epoch;  /* of the last recovery, which the passes follow */
    uint64_t again_ms;
};

/* Damaged records that were found since the last tick; damaged.c */
enum { DAMAGED_MAX = 16 };

struct damaged {
    pthread_mutex_t lock;
    uint64_t again_ms; /* when to look for them again; 0: there were none */
    uint32_t count;
    bool is_value[DAMAGED_MAX]; /* the record is whole */
    uint8_t sizes[DAMAGED_MAX];
    uint8_t ids[DAMAGED_MAX][REGISTRY_ID_SIZE_MAX];
};

/* A member that has no capacity for states; full.c */
enum { FULL_MEMBERS_MAX = MEMBERSHIP_VOTERS_MAX };

struct full_member {
    uint64_t id;
    uint64_t until_ms;
};

/* The comparison of this member's replicas with the others; catch_up.c */
struct catch_up {
    struct list ready;  /* checks that wait for their next question */
    struct list stale;  /* for their repair */
    struct list asked;  /* for an answer */
    struct list moving; /* for the end of a move to this member */
    uint32_t check_count;
    uint32_t pass_count;   /* of these checks: those of the pass */
    uint32_t loaded_count; /* ... and see catch_up_loaded() */
    uint32_t asking;
    uint32_t repairing;
    uint32_t window; /* repairs at a time */
    size_t big_size; /* of recent repairs */
    bool is_due;     /* writes may have been missed since the pass began */
    bool is_passing;
    struct consensus_read read; /* with which a pass begins */
    bool has_log;               /* that read is done */
    bool is_routine;        /* no state counts as missing during this pass */
    bool has_stale;         /* one was found, and not all are current yet */
    bool has_sandboxes;     /* the pass has reached the conflict copies */
    struct id_buf after;    /* the last sandbox in the pass */
    uint64_t copy;          /* number of the last conflict copy in the pass */
    uint64_t current;       /* states found or made current in the pass */
    uint64_t failed;        /* checks, since the pass began */
    uint64_t failed_before; /* in the previous pass; UINT64_MAX: unknown */
    uint32_t doublings;
    uint64_t again_ms;
    uint64_t repaired; /* since the start */
    uint64_t repaired_told;
};

/* appends.c */
struct appends {
    struct map laggards; /* of struct laggard, by id */
    struct list queue;   /* the same, by their last refusal */
    uint64_t count;      /* since the start, like the next three */
    uint64_t size;
    uint64_t whole_size;
    uint64_t refusals;
};

/* The files that this member has set aside: set_aside.c. */
struct set_aside {
    struct aside_files files;
    struct aside_job *job; /* in a thread; NULL: none */
    bool had_files;        /* at the start */
    bool is_marked;        /* the present files are marked as redundant */
    bool is_store_new;     /* this process has created the state store */
    uint64_t mark_ms;      /* after an error: no change of the mark before */
    uint64_t delete_ms;    /* the same for a deletion */
    uint64_t list_ms;
    uint64_t tell_ms;
};

/* The records of one step that the registry doesn't explain; sweep.c */
struct disk_sweep {
    struct buf suspects;
    struct consensus_read read; /* under way while there are suspects */
    uint64_t refused;           /* deletions, when a cleanup last became due */
    uint64_t cleanup_ms;        /* earliest time for the next such cleanup */
};

/* pause.c */
struct write_pause {
    bool is_on;
    uint64_t began_ms;
    uint64_t until_ms; /* its end; if it is over, the end of the rest */
    struct list held;  /* of struct request */
};

struct states {
    struct write_pause pause;
    /* Sees writes and seals while a backup watches them; else NULL. */
    void (*observer)(struct node *node, struct bytes ended, bool is_write);
    struct appends appends;
    struct list folds;    /* folding.c: waiting for the thread */
    struct fold *folding; /* in the thread; NULL: none */
    struct unconfirmed unconfirmed;
    struct catch_up catch_up;
    struct lags lags;
    struct holder holder;
    struct transfer transfer;
    struct standby standby;
    struct standby_succession succession;
    struct set_aside set_aside;
    uint64_t predecessor; /* readiness.c: the outdated member it waits for */
    uint64_t question;    /* readiness.c: before it is ready; 0: none yet */
    bool is_awaiting;     /* readiness.c: its check has not passed yet */
    uint64_t replica_set_asked; /* the latest one of a write or promise here */
    bool accepts_survivors;     /* leader: survivors.c */
    uint32_t lost_count;
    uint64_t lost[MEMBERS_MAX]; /* members that the operator has given up */
    struct state_db *db;
    struct buf own_refusals; /* coordinator.c: answers, as blocks */
    uint64_t deletions[DELETION_REASONS]; /* since the start */
    uint64_t unqueued_deletions;          /* the store's queue was full */
    struct disk_sweep disk_sweep;
    struct buf postponed_deletions; /* keys, and indexes of their moves */
    uint64_t snapshot_index;        /* of the last snapshot, ... */
    uint64_t snapshot_deletions;    /* ... which waits for so many */
    int db_trouble;                 /* last reported error of the store */
    uint64_t db_unreadable;         /* last reported number of damaged blocks */
    uint64_t db_make_way_ms; /* earliest time to offer the leadership again */
    struct state_table *table;
    struct rereplication rereplication;
    struct eviction_sweep sweep; /* evicted_sweep.c */
    struct recovered_sweep recovered;
    struct {
        uint32_t count; /* of the servers that are being loaded or read */
        struct list reading;
    } held_work;
    struct survivors_order survivors;
    struct damaged damaged;
    struct damaged damaged_entries;            /* entry_repair.c */
    struct full_member full[FULL_MEMBERS_MAX]; /* that the leader was told of */
    uint64_t full_said_ms;                     /* when to say so again */
    uint64_t full_refusals;     /* of values, when that was said last */
    uint64_t refusals_in_a_row; /* store.c: at the last tick */
    uint64_t refusing_until_ms;
    uint64_t
        replica_set_seen; /* the last one that a move was to, since the start */
    struct list waiting_applied; /* of struct request: for an index */
    struct sizes_look *sizes;    /* sizes.c; NULL: not yet */
    struct list db_reads;        /* db_reads.c */
    uint32_t values_lost;        /* found by the last scrub */
    uint64_t sizes_written;  /* requests to the store before the walk; plus 1 */
    struct heaviest biggest; /* states on this disk, by their size */
};

#endif
