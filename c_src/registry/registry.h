/* SPDX-License-Identifier: Apache-2.0
 * The tables of ownership: workers with their leases, sandboxes with their
 * owners and epochs, registered names. Pure tables. Only command/ changes them,
 * and every member has the same ones at the same log index.
 *
 *   worker 1 ──< sandbox (epoch)     a sandbox without an owner is in the list
 *          └──< name (epoch)         `unplaced` of its priority, oldest first
 *
 * conflict_copies.h has the conflict copies of sandboxes, replica_sets.h who
 * stores states, relocations.h the sandboxes that move to another worker,
 * sleeping.h those that sleep, groups.h where those of a group run. */
#ifndef QUORATE_REGISTRY_REGISTRY_H
#define QUORATE_REGISTRY_REGISTRY_H

#include "base/bytes.h"
#include "base/heap.h"
#include "base/list.h"
#include "base/map.h"
#include "base/tree.h"
#include "registry/replica_sets.h"

#include <stdint.h>

enum {
    REGISTRY_ID_SIZE_MAX = 255,
    REGISTRY_NAME_SIZE_MAX = 255,
    REGISTRY_NODE_SIZE_MAX = 255,
    REGISTRY_SPEC_SIZE_MAX = 64 * 1024,
    REGISTRY_OPTIONS_SIZE_MAX = 16 * 1024,
    REGISTRY_PID_SIZE_MAX = 512,
    REGISTRY_REASON_SIZE_MAX = 1024,
    REGISTRY_META_SIZE_MAX = 16 * 1024,
    REGISTRY_SANDBOXES_MAX = 1000000,
    REGISTRY_NAMES_MAX = 1000000,
    REGISTRY_WORKERS_MAX = 4096,
    REGISTRY_REPLICAS_MAX = 7,
    REGISTRY_PRIORITY_MAX = 9,
    REGISTRY_TERM_MS_MAX = 30 * 60 * 1000,
    REGISTRY_EXTENSION_MS_MAX = 60 * 1000,
    REGISTRY_INCARNATION_SIZE = 16,
    REGISTRY_PROCESS_SIZE_MAX = 1024,
    REGISTRY_LABELS_SIZE_MAX = 4096,
};

struct resources {
    uint32_t cpu;    /* thousandths of a core */
    uint32_t memory; /* MiB */
};

/* The sandboxes that a worker accepts. */
enum worker_serves : uint8_t {
    SERVES_ALL,
    SERVES_OWN,  /* only those that its own node creates, while that node is
                    starting */
    SERVES_NONE, /* none; a worker that leaves also gives back its sandboxes */
};

/* What a person wants of a worker. */
enum worker_standing : uint8_t {
    WORKER_OPEN,
    WORKER_CORDONED, /* it gets no sandbox, unless one is moved there by hand */
    WORKER_DRAINING, /* as before, and its sandboxes move away */
};

struct worker {
    struct bytes name; /* node name; owned; the map's key */
    uint8_t incarnation[REGISTRY_INCARNATION_SIZE];
    uint64_t lease;         /* epoch of the granting entry; 0: none */
    uint64_t renewed_index; /* entry of the last renewal or grant */
    uint64_t renewed_clock; /* the agent's clock in that renewal, ms */
    uint64_t member;        /* id of the member it is attached to */
    uint32_t term_ms; /* longest time before expiry that a member has asked for
                         during this lease */
    uint32_t extension_ms;  /* added to stop_budget_ms and to the term, for a
                               node with many processes */
    struct bytes process;   /* the process with the lease, in the form of
                               cluster/worker_process.h; owned;
                               empty: unknown */
    uint64_t ordered_epoch; /* suspects up to it were told to start here */
    uint8_t loss_tag;       /* of the end of its last lease: troubles.h */
    enum worker_serves serves;
    enum worker_standing standing; /* this and the next three outlive the
                                      lease */
    uint64_t standing_since;       /* the entry that set it */
    uint64_t drain_until;          /* DRAINING: Unix time, seconds */
    struct bytes labels;           /* raw map; owned; or empty */
    bool
        has_only_own_labels; /* all are from its settings, none from a person */
    struct bytes releases;   /* that this run offers (releases.h); owned */
    struct resources capacity;
    uint32_t sandboxes_max;     /* slots */
    struct resources committed; /* sum over its sandboxes */
    uint32_t sandbox_count;
    struct resources awaited; /* reserved for sandboxes that move here */
    uint32_t awaited_count;
    struct list sandboxes;    /* of struct sandbox, by worker_link */
    struct list names;        /* of struct registered_name */
    struct list troubles;     /* of struct trouble: troubles.h */
    struct list changed_link; /* in registry->changed */
    uint32_t snapshot_number; /* in the current snapshot, from 1 */
    void *user_data;          /* the caller's own record; not used here */
};

enum sandbox_status {
    SANDBOX_STARTING, /* claimed, and not reported as running yet */
    SANDBOX_RUNNING,
    SANDBOX_UNPLACED, /* without an owner; waits for a worker */
    SANDBOX_STOPPING, /* about to be stopped and removed */
    SANDBOX_FAILED,   /* not started any more; kept with its reason */
    SANDBOX_SLEEPING, /* without an owner until somebody wakes it */
    SANDBOX_LOCKED,   /* a lock that is held, by no worker: locks.h */
};

/* The modes: what happens to a sandbox at the end of its worker's lease. */
enum sandbox_mode {
    SANDBOX_STRONG, /* it ends before another one starts: never two at a time */
    SANDBOX_AVAILABLE, /* it continues: two are better than none */
};

/* The place of a sandbox or name in an iteration (iterator.h). */
struct registry_item {
    struct list link; /* in a list of struct registry_iterator */
    uint32_t round;   /* the last iteration that it is done with */
    bool is_name : 1;
    /* Of a sandbox, in spare bits: its worker's clock at its last start
     * (troubles.h); 0: unknown, or no owner. Since cluster version 4. */
    unsigned started_tick : 31;
};

struct sandbox {
    struct bytes id;          /* owned, the map's key */
    struct bytes spec;        /* raw term, owned */
    struct bytes options;     /* raw term, owned */
    struct bytes pid;         /* raw term, owned; empty unless RUNNING */
    struct bytes reason;      /* raw term, owned; why FAILED/last failure */
    const uint64_t *replicas; /* replica_count member ids, owned */
    uint64_t created_epoch;   /* index of the first claim */
    uint64_t epoch;           /* index of the current claim */
    uint64_t replica_set;     /* number of these replicas: replica_sets.h */
    uint64_t deployment;      /* of its last grant (releases.h); 0: none */
    struct next_set *next;    /* owned; NULL: its state doesn't move */
    struct worker *worker;    /* owner, NULL if none */
    struct list worker_link;  /* in worker->sandboxes, unplaced or sleepers */
    uint64_t list_order;      /* grows along each of these lists; 0: in none */
    struct registry_item item;
    struct tree_node by_id;
    struct resources need;
    /* Small fields, since there may be a million sandboxes. */
    enum sandbox_status status : 3;
    enum sandbox_mode mode : 1;   /* from `options` */
    unsigned replicas_wanted : 4; /* idem */
    uint8_t loss_tag;             /* of the loss in `was_lost`: troubles.h */
    uint8_t failures;             /* failed starts in a row */
    uint8_t priority;             /* 0..REGISTRY_PRIORITY_MAX */
    uint8_t replica_count;
    bool is_restoring : 1; /* about to restart with a conflict copy */
    bool is_moving : 1;    /* about to leave its worker: relocations.h */
    bool is_pinned : 1;    /* moves only if it has to */
    bool has_changed : 1;  /* its options aren't those of its claim */
    bool owns_options : 1; /* they have a block of their own: options.c */
    bool falls_asleep : 1; /* it sleeps after its move: sleeping.h */
    bool has_group : 1;    /* groups.h */
    bool has_run : 1;      /* known since cluster version 2 */
    bool never_ran : 1;    /* its first start failed; known since version 2 */
    bool was_lost : 1;     /* the node of its previous ownership died */
    bool is_troubled : 1;  /* has a record in troubles.h */
    bool owns_spec : 1;    /* it has a block of its own */
    bool is_chained : 1;   /* options.h; from `options` */
    bool has_timers : 1;   /* idem */
    bool has_alarm : 1;    /* alarms.h */
    bool has_app : 1;      /* releases.h; from `options` */
    bool is_lock : 1;      /* locks.h; from `options` */
    bool is_marked : 1;    /* a store may have its entry: evicted.h */
    bool is_marked_in_database : 1;
    bool has_state : 1;       /* on the members; known since version 6 */
    bool has_shown_state : 1; /* to this member; the caller's, like user_data */
    uint32_t sleep_number;    /* grows along `sleepers`, and wraps around */
    void *user_data;          /* the caller's own record; not used here */
};

struct registered_name {
    struct bytes name;  /* raw term, owned, the map's key */
    struct bytes pid;   /* raw term, owned */
    struct bytes meta;  /* raw term, owned */
    bool is_meta_apart; /* it was replaced, and has its own allocation */
    uint64_t epoch;
    struct worker *worker;
    struct list worker_link;
    uint64_t list_order; /* as in struct sandbox */
    struct registry_item item;
    struct tree_node by_name;
};

/* One of the two is NULL. */
typedef void registry_visit_cb(void *arg, const struct sandbox *sandbox,
                               const struct registered_name *name);

struct registry_iterator {
    struct list seen;         /* all items that don't wait */
    struct list waiting;      /* to be visited */
    uint32_t round;           /* number of the current or last iteration */
    registry_visit_cb *visit; /* NULL: there is no iteration */
    void *arg;
};

struct server_counts {
    uint32_t awake; /* all that don't sleep */
    uint32_t asleep;
};

struct registry {
    struct map workers;
    struct map sandboxes;
    struct map names;
    struct tree sandbox_ids; /* the same records, for listings: records.h */
    struct tree lock_ids;
    struct tree names_by_name;
    struct tree server_modules;   /* of struct server_module: servers.h */
    struct server_counts servers; /* of all modules */
    struct tree job_marks;        /* job_marks.h */
    struct tree failed_modules;   /* idem */
    uint32_t unindexed_marks;     /* not in `job_marks`, for lack of memory */
    /* Of struct sandbox, by worker_link; one list for each priority. */
    struct list unplaced[REGISTRY_PRIORITY_MAX + 1];
    uint32_t unplaced_count; /* in all of them */
    uint32_t sleeping_count; /* sandboxes that sleep; not the evicted */
    struct list sleepers;    /* the same; their order is not replicated */
    uint32_t sleep_number_last;
    uint64_t list_order_last;    /* the last one used */
    struct list copies;          /* of struct copy, the oldest first */
    struct map copies_by_key;    /* all of them */
    struct map copies_restoring; /* by id: those with a restore_epoch */
    uint32_t copy_count;
    uint32_t duplicate_count;         /* those of them that are of duplicates */
    uint64_t copies_size;             /* of the states of these, bytes */
    uint64_t copy_number_last;        /* the last one used */
    struct replica_sets replica_sets; /* who stores how many states */
    struct list relocations;          /* of struct relocation, in no order */
    uint32_t relocation_count;
    struct map groups;    /* of struct group, by name */
    struct map resources; /* the same for custom resources */
    struct list changed;  /* of struct worker: registry_worker_changed() */
    struct map troubles;  /* of struct trouble, by id */
    struct list troubled; /* the same records */
    uint32_t quarantined_count;
    struct map alarms;          /* of struct alarm, by id */
    struct heap alarm_queue;    /* the same records, or ... */
    struct heap unread_alarms;  /* ... here, with the time ALARM_UNREAD */
    struct map locks;           /* of struct lock, by id: those that are held */
    struct heap lock_checks;    /* the same records */
    uint32_t lock_record_count; /* among `sandboxes`, held or not */
    uint32_t unlocked_count;    /* those of them that are in `sleeping_count` */
    struct releases *releases;  /* releases.h; owned; NULL: none was offered */
    struct evicted *evicted;    /* evicted.h; owned; or NULL */
    /* The database has sandboxes that are not adopted yet, and in no count.
     * Since cluster version 7. */
    bool is_incomplete;
    struct registry_iterator walk;
};

void registry_init(struct registry *registry, uint64_t seed);
void registry_close(struct registry *registry);
/* Moves everything from `from` to `to`, which is closed or unused. `from` is
 * empty then. Records keep their addresses. There must be no iteration. */
void registry_move(struct registry *to, struct registry *from);
void registry_check(const struct registry *registry); /* the invariants */

struct worker *registry_worker(const struct registry *registry,
                               struct bytes name);
struct sandbox *registry_sandbox(const struct registry *registry,
                                 struct bytes id);
struct registered_name *registry_name(const struct registry *registry,
                                      struct bytes name);

/* Notes that something of a worker has changed that counts for the choice of
 * one: its lease, its standing, its capacity, its sandboxes. */
void registry_worker_changed(struct registry *registry, struct worker *worker);

/* Returns a worker that has changed since it was last returned, or NULL. */
struct worker *registry_take_changed(struct registry *registry);

/* Returns whether a sandbox with this status has an owner. */
bool registry_status_has_owner(enum sandbox_status status);

/* Returns whether a sandbox with this status has no worker, and waits for none.
 */
bool registry_status_is_idle(enum sandbox_status status);

/* Returns the mode in a sandbox's options, a raw map. The default is strong,
 * also for unknown modes. */
enum sandbox_mode registry_mode_of(struct bytes options);

/* Return the names of the atoms; static texts. */
const char *registry_mode_name(enum sandbox_mode mode);

/* Returns the number of workers that have a lease. */
uint64_t registry_count_leases(const struct registry *registry);
const char *registry_serves_name(enum worker_serves serves);
const char *registry_standing_name(enum worker_standing standing);

/* Returns whether these are different member ids, not too many and none 0. */
bool registry_replicas_are_valid(const uint64_t *replicas, size_t count);

#endif
