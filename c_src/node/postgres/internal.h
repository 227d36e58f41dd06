/* SPDX-License-Identifier: Apache-2.0
 * Private to node/postgres/. */
#ifndef QUORATE_NODE_POSTGRES_INTERNAL_H
#define QUORATE_NODE_POSTGRES_INTERNAL_H

#include "command/backup_record.h"
#include "command/cluster_tables.h"
#include "node/eviction/eviction.h"
#include "node/postgres/carryover.h"
#include "node/postgres/census.h"
#include "node/postgres/postgres.h"
#include "node/postgres/switchover.h"
#include "node/postgres/work_hold.h"
#include "registry/id_buf.h"
#include "store/postgres/pg_store.h"
#include "takeover/successor.h"

/* Time is counted in ticks of 50 ms, so that a pause of this member doesn't
 * look like an outage of the database. */
enum { TICKS_A_SECOND = 20 };

enum { WHY_SIZE_MAX = 3 * PG_WHY_SIZE_MAX };

/* A successor begins this far above the last epoch in the database. Without a
 * beat the predecessor has started nothing for long, so that needs less than an
 * operator's adoption. A single node is taken over at each deployment, and its
 * epochs must stay below 2^53 for JSON. */
#define SUCCESSOR_EPOCH_MARGIN (UINT64_C(1) << 32)

#define WHY_LOG_IS_OUTDATED                                              \
    "the members' data is older than the database; start them on their " \
    "newest directories, or on new directories and run `quorate store "  \
    "adopt`"

#define WHY_STORED_VALUE_STAYS \
    "it was made before the takeover, and the value in PostgreSQL stays"

struct watch {
    enum postgres_status status;
    char why[WHY_SIZE_MAX];
    bool was_ready; /* since this member started */
    bool is_probing;
    bool lacks_schema;      /* at the last probe */
    bool was_adopted;       /* by another cluster, as any member has seen */
    uint32_t wait_ticks;    /* until the next probe */
    uint32_t bad_ticks;     /* since the database has last done any work */
    bool has_look;          /* the last probe has succeeded: */
    struct pg_probe look;   /* its result */
    uint64_t generation;    /* of the log, for the next two */
    uint64_t beat;          /* the greatest one seen */
    bool was_synchronous;   /* at the previous probe */
    enum pg_action action;  /* of the next probe */
    uint64_t reconnect_ms;  /* the next one, while the server is of no use */
    uint64_t noted_ms;      /* when the log got a beat */
    uint64_t changed_epoch; /* of the row at the last beat, ... */
    uint64_t noted_epoch;   /* ... and at the beat before it */
    uint64_t compared_term; /* in which this leader's log was new enough */
    uint64_t horizon;       /* the next one, at ... */
    uint64_t horizon_ms;
    uint64_t logged_ms; /* the last cause of an outage in the log, and: */
    char logged[WHY_SIZE_MAX];
    uint64_t refused_ms; /* the last write that the server refused, and why */
    char refusal[PG_WHY_SIZE_MAX];
};

struct connecting {
    bool is_trying;
    uint64_t tried_ms;
    uint64_t due_ms;
    uint32_t refusals; /* in a row */
    char why[PG_WHY_SIZE_MAX];
};

struct hold {
    bool has_told_name; /* of another cluster, which may be its former one */
    bool has_own_row;   /* a row has this cluster's id */
    bool starts_empty;  /* an operator has said so */
    uint32_t count;     /* of predecessors */
    struct pg_cluster first; /* of these */
    uint64_t still_ms; /* for which its heartbeat was seen to stand still */
    uint64_t read_ms;  /* the last probe; 0: it has failed */
    uint64_t log_ms;   /* when the hold is logged next */
    char why[WHY_SIZE_MAX];
};

struct rule {
    uint64_t sent_ms; /* of the probe that is under way */
    struct row_sighting last;
    bool is_proposing;
    bool has_lapsed; /* as last logged */
    bool is_ending;  /* this is the last member, and about to exit */
};

struct stored {
    bool is_read;
    uint64_t index; /* of the last entry that was read */
    /* Only the key, the generation, the server, the beat and the suspicion. */
    struct database database;
};

/* A pass over the rows, in the order of their ids. */
struct listing {
    bool is_asking;
    struct id_buf after;
};

enum { MARKS_MAX = 256 * 1024 };

struct row_entries {
    struct list marks; /* of struct mark, the oldest first */
    struct map newest; /* the last one of each id */
    uint32_t count;    /* of marks */
    uint32_t sent;     /* of these: in a job */
    uint32_t sleeps;   /* of these: unsent, and only for a sleep */
    uint64_t number;   /* of the last mark */
    uint64_t sleep_ms; /* until when these sleeps may wait */
    uint64_t seal_ms;  /* of the last seal, whose commit they can share */
    bool is_paused;    /* until the next tick, after an error */
    struct listing scan;
    struct listing page; /* where its last page began */
    uint64_t began_ms;   /* that scan */
    uint64_t scan_ms;    /* when the next one begins */
    bool has_scanned;    /* since this member leads: all rows, */
    bool has_copies;     /* or those of conflict copies */
    bool is_scan_spoilt; /* a mark got lost during this scan */
    uint32_t salvaging;  /* rows of the last page */
    uint32_t unsound;    /* buckets that the scan has known from its start */
    /* That were marked; the last is that of the workers (tables.c). */
    uint64_t table_revisions[CLUSTER_TABLES_MAX + 1];
    uint64_t config_epoch; /* up to which the database has the configuration */
};

struct evicted_queue {
    struct list waiting; /* of tasks */
    struct list sent;
    uint32_t statements; /* under way */
    bool is_paused;      /* until the next tick, after an error */
};

struct evicted_tasks {
    struct evicted_queue reads;
    struct evicted_queue others;
    struct list adopting; /* reads that wait for the ADOPT of their rows */
};

/* Which rows a pass of an adoption takes. A successor makes several passes. */
enum adoption_pass {
    PASS_TABLES, /* and conflict copies */
    PASS_AWAKE,
    PASS_TIMERS, /* sleeping sandboxes that may have timers or jobs */
    PASS_REST,
    PASS_ALL, /* the only pass of any other cluster; as `next`: none */
};

struct adoption {
    uint64_t generation; /* that all this is about; 0: it begins again */
    enum adoption_pass pass;
    enum adoption_pass next; /* the first that has a row which this pass left */
    struct listing listing;
    struct listing page; /* the beginning of the rows that are under way */
    uint32_t pending;    /* proposals, and rows that are being set aside */
    bool has_failed;     /* one of them; the page is repeated */
    bool is_paused;      /* until the next tick */
    bool is_full;        /* the registry */
    bool is_listed;
    uint64_t lost;        /* rows */
    uint64_t lost_before; /* the page */
};

/* The database has the losses of an adoption, so any leader can report them. */
struct report {
    bool is_asking;
    struct pg_job *losses; /* a PG_LOSSES that is done, or NULL */
};

struct migration {
    bool is_due;      /* a state may be in the wrong store */
    bool must_repeat; /* this pass can't prove otherwise */
    uint64_t staying; /* states in this pass that their option keeps there */
    struct eviction_sweep sweep;
    uint64_t sweeps_needed; /* the value that `sweep.passes` has to reach */
};

/* The ids that have conflict copies. */
struct copied_ids {
    uint64_t number_last; /* of the copies */
    uint32_t count;
    uint32_t hashes[REGISTRY_COPIES_ALL_MAX]; /* sorted */
};

/* A member that has said that it reaches the database. */
struct connected {
    uint64_t id;
    uint64_t heard_ms;
};

struct postgres {
    struct pg_store *store; /* NULL: no URL is given */
    uint64_t cluster;
    bool is_leading;        /* and caught up; as of the last tick */
    struct map requests;    /* jobs at the store, by ticket */
    size_t request_size;    /* of their values */
    struct list answers;    /* jobs with an answer for the coordinator */
    struct list waiting;    /* of struct request: creations */
    struct list deferred;   /* answers.c */
    struct list accepting;  /* of struct request: they wait for a new schema */
    struct list dismissing; /* of struct request */
    uint64_t dismissal;     /* number of the request that the probe acts for */
    char warning[PG_WHY_SIZE_MAX]; /* of the server; the last that was logged */
    char place[PG_LEADER_SIZE_MAX]; /* this node and its host, for others */
    enum failover_state failover;
    struct hold hold;
    struct watch watch;
    struct connecting connecting;
    struct rule rule;
    struct stored stored;
    struct successor succession;
    struct switchover switchover;
    uint64_t workers_revision; /* of their table; 0: to be computed */
    struct carryover carryover;
    struct lost_rows lost_rows;
    struct row_entries row_entries;
    struct evicted_tasks evicted;
    struct adoption adoption;
    struct report report;
    struct work_hold work_hold;
    struct census census;
    struct id_buf lost; /* postgres_has_lost() */
    struct migration migration;
    struct copied_ids *copied; /* owned; NULL until it is needed */
    struct connected connected[MEMBERS_MAX];
    struct {
        uint64_t own_ms;  /* the last that this member has found; 0: none */
        uint64_t tell_ms; /* when the others are told again */
    } trouble;
    uint32_t alone_ticks; /* as a leader that alone lacks the database */
};

static inline uint64_t postgres_epoch(const struct node *node)
{
    return command_epoch(&node->machine, node->machine.applied_index);
}

/* Returns the number of states on the members. */
static inline uint64_t postgres_count_others(const struct node *node)
{
    const struct registry *registry = &node->machine.registry;

    return evicted_count_all(registry) + registry->copy_count -
           postgres_count(node);
}

static inline bool postgres_leads(const struct node *node)
{
    return node->is_ready && consensus_is_leader(node) &&
           consensus_is_caught_up(node);
}

static inline bool postgres_trusts_service(const struct node *node)
{
    return node->settings->postgres_durability == SETTINGS_DURABILITY_SERVICE;
}

/* hold.c and dismiss.c: they may give the next probe an action. */
void hold_plan(struct node *node, struct pg_probe *probe);
void hold_probed(struct node *node, const struct pg_probe *look); /* or NULL */
extern const struct handler dismiss_handlers[];
void dismiss_plan(struct node *node, struct pg_probe *probe);
void dismiss_probed(struct node *node, const struct pg_probe *probe);

/* lease_rule.c */
/* Gives a new cluster the rule, right before it binds the database. */
void rule_begin(struct node *node);
/* Returns whether such a cluster may still lack a row, and has nothing. */
bool rule_is_beginning(const struct node *node);
void rule_plan(struct node *node, struct pg_probe *probe);
void rule_probed(struct node *node, const struct pg_probe *look);
void rule_tick(struct node *node);

/* stored.c */
void stored_read(struct node *node); /* before each probe */
/* Returns what the log says, including entries that are not applied yet. */
const struct database *stored_database(const struct node *node);

/* standing.c: the result borrows from the node, and is valid in this turn. */
struct standing standing_of(const struct node *node);

/* succession.c */
/* Returns the row that this member would take over, or NULL. */
const struct pg_cluster *succession_find_row(const struct node *node);
/* Returns whether the rules for takeovers decide, in place of hold.c. */
bool succession_applies(const struct node *node);
/* Returns why this member doesn't take over now, or NULL. */
const char *succession_why(const struct node *node);
/* Returns why the row has another owner than the log names. */
const char *succession_why_fenced(const struct node *node);
void succession_plan(struct node *node, struct pg_probe *probe);
void succession_probed(struct node *node, const struct pg_job *job);

/* absence.c: returns whether an id with a state but no entry may be evicted,
 * although its bucket counts as sound. */
bool absence_needs_proof(const struct node *node, struct bytes id);
/* Ends the read of such an id; without an error only if its bucket matches. */
void absence_prove(struct node *node, struct entry_job *job);

/* beat.c */
void beat_plan(struct node *node, struct pg_probe *probe);

/* status.c */
/* Returns whether calls fail at once; and whether a timeout is its fault. */
bool watch_is_down(const struct node *node);
bool watch_is_in_doubt(const struct node *node);
/* False on a leader that has not compared its log with the database yet. It may
 * lack sandboxes, and so must not replace a row. */
bool watch_trusts_log(const struct node *node);
bool rule_applies(const struct node *node);
/* Returns whether the cluster is empty, and has not bound the database. */
bool hold_is_new(const struct node *node);
struct pg_binding watch_binding(const struct node *node);
/* Gives a job the binding, and queues it. */
void watch_submit(struct node *node, struct pg_job *job);
/* Returns this cluster's row at the last look, or NULL. */
const struct pg_cluster *watch_own_row(const struct node *node);
/* Returns whether the row doesn't name the target of this cluster's merge. */
bool watch_lacks_merge(const struct node *node);
/* Returns a step for the present generation, with the server last seen. */
struct command watch_step(const struct node *node, enum database_action action);

/* watch.c */
void watch_tick(struct node *node);
void watch_probed(struct node *node, const struct pg_job *job);
void watch_note(struct node *node, const struct pg_job *job); /* any other */

/* requests.c */
void requests_done(struct node *node, struct pg_job *job); /* takes the job */

/* row_entries.c */
enum row_entry_kind {
    ROW_ENTRY_NONE, /* the database should have no state under this key */
    ROW_ENTRY_LOGGED,
    ROW_ENTRY_ARRIVING, /* it may belong to a merge that has not ended */
};
/* Fills in what the log says about the job's id, except `logged`. */
enum row_entry_kind row_entries_describe(const struct node *node,
                                         struct pg_job *job);
/* Returns whether the state of this sandbox is lost if it has no row. */
bool row_entries_need_row(const struct node *node, struct bytes id,
                          uint64_t created_epoch);
/* Has the entry of a key written. False: no memory. */
bool row_entries_mark(struct node *node, struct bytes key);
bool row_entries_mark_tables(struct node *node); /* those that have changed */
bool row_entries_are_marked(const struct node *node, struct bytes key);
/* Returns whether all marks up to this number were written. */
bool row_entries_have_written(const struct node *node, uint64_t number);
/* Returns whether all marks are written, except for sleeps that wait. */
bool row_entries_are_current(const struct node *node);
void row_entries_event(struct node *node, const struct command_event *event);
bool row_entries_may_write(const struct node *node);
void row_entries_send(struct node *node);
void row_entries_done(struct node *node, const struct pg_job *job);
void row_entries_rescan(struct node *node);
void row_entries_close(struct node *node);

/* scan.c */
void scan_tick(struct node *node);
void scan_listed(struct node *node, const struct pg_job *job);

/* listing.c */
/* Asks for the next rows of a listing; `user` of the job points to it. */
void listing_ask(struct node *node, struct listing *listing);
bool listing_next(struct listing *listing, struct cursor *answer,
                  struct pg_listed *ret_listed);

/* Returns whether the sandbox of a row is evicted, and with which entry. */
bool listing_has_entry(const struct node *node, const struct pg_listed *listed,
                       struct entry *ret_entry);

/* evicted.c */
extern const struct entry_store_ops postgres_entry_store;
void evicted_tasks_open(struct evicted_tasks *tasks);
void evicted_tasks_close(struct evicted_tasks *tasks);
void evicted_tasks_send(struct node *node);
void evicted_tasks_done(struct node *node, const struct pg_job *statement);
void evicted_tasks_tick(struct node *node);

/* salvage.c: returns whether the scan has to look at this row again. `checked`:
 * the epoch before it was read. */
bool salvage_row(struct node *node, const struct pg_listed *listed,
                 uint64_t checked);
/* row_entries_mark() for a row that differs from the log. If its entry may have
 * vanished, its bucket is compared first, and a failure repeats the page. */
bool salvage_mark(struct node *node, const struct pg_listed *listed);
/* Has a bucket count as lost. */
void salvage_report_loss(struct node *node, uint32_t bucket);
/* Ends the adoption of the sandboxes that a recovery has missed. */
void salvage_tick(struct node *node);
/* Returns whether a bucket of the database is unchecked or lost. */
bool salvage_is_due(const struct node *node);
uint32_t salvage_count_unsound(const struct node *node);
/* Returns whether an item of such a bucket is older than the entry in the row
 * of its state, and so counts as missing. */
bool salvage_is_outdated(const struct node *node, const struct entry *item,
                         struct bytes row);

/* tables.c */
/* Returns the name of the table under a key, or nothing. */
struct bytes tables_name(struct bytes key);
struct id_buf tables_key(const char *name);
void tables_encode(const struct node *node, struct bytes key,
                   struct buf *entry);
/* False: the entry is damaged. */
bool tables_import(struct node *node, const struct pg_listed *listed,
                   struct command *ret_command);
/* Makes the import of a configuration keep the keys that only this cluster has.
 * The command then borrows from `merged`. False: no memory. */
bool tables_merge_config(const struct node *node, struct command *import,
                         struct buf *merged);
/* Returns the key and the revision of a table. False: there are no more. */
bool tables_at(struct node *node, size_t index, struct id_buf *ret_key,
               uint64_t *ret_revision);

/* answers.c */
bool answers_defer(struct node *node, struct request *request);
void answers_release(struct node *node);
void answers_close(struct node *node);

/* choice.c */
/* Returns whether a new sandbox with these options asks for the database. */
bool choice_is_wanted(const struct node *node, struct bytes options);
void choice_tick(struct node *node);
enum state_store choice_store_of(const struct replica_set *replica_set);
/* Returns whether its option `store` may decide for a conflict copy. */
bool choice_is_for_copy(const struct node *node, const struct sandbox *sandbox);
bool choice_is_misplaced(const struct node *node,
                         const struct sandbox *sandbox);

/* migration.c */
void migration_tick(struct node *node);
void migration_reconsider(struct node *node);     /* states may have to move */
void migration_reconsider_all(struct node *node); /* evicted states, too */

/* adopt.c */
extern const struct handler adopt_handlers[];
/* Finds another cluster by its id or key. Returns the atom of an error, or
 * NULL. */
const char *adopt_find_row(const struct node *node, struct bytes name,
                           const struct pg_cluster **ret_row);
struct command adopt_beginning(struct node *node, const struct pg_cluster *row);
/* Returns the epoch at which an adoption begins: this far above the row's. */
uint64_t adopt_first_epoch(const struct pg_cluster *row, uint64_t margin);

/* adopt_rows.c */
#define ADOPT_IN_DOUBT "w\016state_in_doubt" /* the term `state_in_doubt` */
/* Returns the record with which a row is adopted. False: it is damaged. */
bool adopt_read_row(struct node *node, const struct pg_listed *listed,
                    struct backup_record *ret_record);
/* Returns whether the row of a sandbox has yet to be adopted. */
bool adopt_is_due(const struct node *node, const struct pg_listed *listed);
/* Submits the ADOPT of such a row, which was read after the epoch `checked`.
 * ERR_STATE_LOST: it is damaged. ERR_LIMIT: the registry is full. */
[[nodiscard]] int adopt_called(struct node *node,
                               const struct pg_listed *listed,
                               uint64_t checked);
void adopt_continue(struct node *node);
void adopt_done(struct node *node, struct pg_job *job); /* takes the job */

/* others.c */
[[nodiscard]] int others_receive(struct node *node, struct link *link,
                                 struct bytes message, struct blob *shared);
/* Returns a running member that doesn't reach the database, or NULL. */
const struct member *others_find_unconnected(const struct node *node);
[[nodiscard]] int others_receive_fenced(struct node *node, struct link *link,
                                        struct bytes message,
                                        struct blob *shared);
void others_tell_all(struct node *node, const char *kind);
void others_tell(struct node *node); /* the result of a probe */
void others_tick(struct node *node);

/* --- trouble.c ------------------------------------------------------------ */

void connecting_tick(struct node *node, bool is_spare);
void connecting_done(struct node *node, const struct pg_job *job);
[[nodiscard]] int connecting_receive(struct node *node, struct link *link,
                                     struct bytes message, struct blob *shared);
extern const struct handler connecting_handlers[];

void trouble_tick(struct node *node);
[[nodiscard]] int trouble_receive(struct node *node, struct link *link,
                                  struct bytes message, struct blob *shared);

/* calls.c */
extern const struct handler store_handlers[];
void calls_continue_accepting(struct node *node);

extern const struct metric postgres_metrics[];

#endif
