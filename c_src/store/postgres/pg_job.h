/* SPDX-License-Identifier: Apache-2.0
 * The work that a member gives to PostgreSQL (pg_store.h), and its results.
 * node/postgres/README.md describes the tables and the rules. */
#ifndef QUORATE_STORE_POSTGRES_PG_JOB_H
#define QUORATE_STORE_POSTGRES_PG_JOB_H

#include "base/buf.h"
#include "base/list.h"
#include "registry/database.h"
#include "state/message.h"
#include "takeover/witness.h"

enum {
    PG_WHY_SIZE_MAX = 240,
    PG_CLUSTERS_MAX = 64,
    PG_LOSSES_MAX = 1000, /* ids in an answer */
    PG_ENTRY_SIZE_MAX = 1024 * 1024,
    PG_TABLE_CREATED_EPOCH = 1, /* of a row that has a table of the cluster */
};

/* What a member expects of the database. Each statement checks it first. */
struct pg_binding {
    uint64_t key;
    uint64_t owner;
    uint64_t generation;
    struct database_server server;
    uint64_t beat;       /* the greatest that it has seen in this generation */
    bool trusts_service; /* to keep commits, whatever the server says */
};

enum pg_action {
    PG_ACTION_NONE,
    PG_ACTION_CLAIM, /* makes the cluster's row that of the binding */
    PG_ACTION_BEAT,
    PG_ACTION_DROP,  /* deletes some rows of a cluster that has ended */
    PG_ACTION_FENCE, /* replaces a predecessor's owner, unless it has beaten */
    PG_ACTION_DISMISS,   /* records that states hold no cluster of this name */
    PG_ACTION_SUCCEED,   /* FENCE, if the terms and the server are as watched */
    PG_ACTION_OBJECT,    /* records that the database has gone back */
    PG_ACTION_HOLD_WORK, /* stores the subject's `work_hold` */
    PG_ACTION_END_HOLD,  /* records that it is no longer pending */
};

struct pg_probe {
    enum pg_action action;
    /* BEAT: its numbers. BEAT, CLAIM: its terms, if they have a `wait_ms`.
     * Otherwise: which cluster. */
    struct pg_cluster subject;
    uint64_t passed_ms;    /* BEAT: since `subject.beat` was read */
    uint64_t former_owner; /* CLAIM: the owner until then */
    uint64_t new_owner;    /* FENCE, SUCCEED */
    uint64_t dismissed;    /* DISMISS: a key; 0: all predecessors */
    const char *name;      /* of this cluster; borrowed */
    const char *leader;    /* BEAT: this member's node and host; borrowed */
    bool may_create;       /* the schema; else ERR_NOT_FOUND without it */
    uint64_t horizon;      /* BEAT: see pg_row.h; 0: unchanged */
    bool reconnects;       /* the URL may lead to another server by now */
    bool wants_terms;      /* their table is created if it is missing */
    bool must_be_first; /* CLAIM: no new row beside a predecessor or a rival */
    /* Of this member's origin, which BEAT, CLAIM, FENCE and SUCCEED store. */
    bool in_release;
    bool is_stopped;
    /* FENCE, SUCCEED: stored if it has a cutoff, and the marker is missing. */
    struct pg_work_hold unless_original;
    /* Results. */
    uint64_t address; /* pg_url_address() */
    bool has_acted;
    bool may_not_alter;  /* HOLD_WORK: the role can't add the cutoff */
    bool has_terms;      /* their table exists */
    bool has_work_holds; /* likewise, with its functions */
    struct database_server server;
    bool is_stalled; /* commits wait for a standby */
    uint32_t count;
    struct pg_cluster clusters[PG_CLUSTERS_MAX]; /* the own one first */
};

enum pg_job_type {
    PG_REQUEST,   /* a request to a replica; `answer` gets its answer */
    PG_ENTRY,     /* stores `entry`, or deletes the state if that is empty */
    PG_PROBE,     /* creates the schema, acts, and looks at the server */
    PG_LIST,      /* `answer` gets the next entries after `id`: pg_job_next() */
    PG_SET_ASIDE, /* keeps a copy of a row that can't be adopted */
    /* Items of evicted sandboxes (command/entry.h), as blocks. */
    PG_PUT_EVICTED, /* stores those in `entry`, and raises the beat */
    /* `answer` gets two blocks for each id in `entry`: its item; and with
     * `is_in_doubt`, or if that is no entry, the entry of its state */
    PG_FIND_EVICTED,
    /* The same, with the answer of PG_LIST. Without a row, its id is empty. */
    PG_FIND_ROWS,
    /* `answer` gets about `size` bytes after `id`, with the prefix `entry` */
    PG_SCAN_EVICTED,
    /* `answer` gets is_own:8 is_current:8 and the value, or nothing. Both fail
     * with ERR_UNSUPPORTED if the role may not create or use the table. */
    PG_READ_CARRYOVER,
    PG_PUT_CARRYOVER, /* stores `entry` */
    /* Stores those of the records in `entry` whose sandboxes have no row.
     * `answer` gets their count:64. */
    PG_PUT_LOST,
    /* ERR_STATE_LOST unless the rows in `entry` (witness_take_row()) have at
     * least that progress */
    PG_CHECK_ROWS,
    /* Opens a connection, checks the server, and closes it. Its failure is no
     * trouble of the store. ERR_AUTH: the server has rejected the login, now or
     * during the last `login_pause_ms`. */
    PG_TRY_CONNECTION,
    /* `answer` gets the losses of the adoption: set_aside:64 elsewhere:64
     * has_server_changed:8, and ids of the rows that were set aside, as blocks
     */
    PG_LOSSES,
};

enum pg_order { PG_BY_ID, PG_BY_BUCKET, PG_BY_ALARM, PG_MARKED_BY_ID };

struct pg_range {
    enum pg_order order;
    uint32_t count; /* of the blocks in `entry`; the limit of a scan */
    uint64_t from;  /* the bucket; the alarm of `id` */
    uint64_t until; /* the latest alarm */
};

struct pg_job {
    struct list link;
    enum pg_job_type type;
    struct pg_binding binding;
    struct bytes id;   /* after this structure */
    bool is_leaders;   /* `logged` may become the cluster's `changed_epoch` */
    bool keeps_tables; /* so it does with each write of a table */

    /* What the log says about the id: all up to the epoch `logged`. */
    uint64_t logged;
    uint64_t created_epoch;
    struct buf entry; /* command/backup_record.h; REQUEST: may be empty */
    /* REQUEST of a move: afterwards the members may have a newer state.
     * ENTRY: they may have one now. */
    bool is_in_doubt;
    bool must_have_row;   /* otherwise the database has lost the state */
    uint64_t replica_set; /* ENTRY: number of the replica set in force */

    struct state_message request; /* its blob is held */
    size_t size;                  /* of the value to write or to read */
    struct pg_probe *probe;       /* owned */
    struct pg_range range;
    void *user;
    uint64_t submitted_ms;

    /* 0; ERR_NOT_FOUND: the request needs an entry; ERR_STALE_EPOCH: `logged`
     * is too old; ERR_REFUSED: the state is lost; or an error of pg_run(). */
    int rv;
    bool lacks_connection; /* like several batches before it */
    uint64_t slow_ms;   /* its wait, if the server has been slow for a while */
    bool is_locked_out; /* its lane has waited for a lock for a while */
    struct buf answer;
    uint64_t beat; /* PUT_EVICTED: a database with this beat has the items */
    /* REQUEST, ENTRY: of the row that was read or written, unless another job
     * stands for the same commit. */
    bool has_progress;
    struct row_progress progress;
};

/* Returns a job with a copy of the id, and of a value that is not in a blob.
 * `request` may be NULL. NULL: no memory. */
[[nodiscard]] struct pg_job *pg_job_new(enum pg_job_type type, struct bytes id,
                                        const struct state_message *request);
void pg_job_free(struct pg_job *job); /* NULL is allowed */

/* An entry in the answer of PG_LIST. Borrowed from it. */
struct pg_listed {
    struct bytes id;
    struct bytes entry;
    struct bytes item; /* of quorate.evicted; empty: none */
    bool is_in_doubt;
    bool is_damaged;
};

/* False: there are no more. */
bool pg_job_next(struct cursor *answer, struct pg_listed *ret_listed);

#endif
