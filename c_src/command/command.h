/* SPDX-License-Identifier: Apache-2.0
 * The deterministic state machine that applies the log. Every member applies
 * the same entries in the same order and gets the same registry. Nothing here
 * reads a clock or draws a random number.
 *
 * An entry has a batch of commands, each as a block (32-bit length, bytes).
 * Commands that an agent or a member may repeat are idempotent. Commands of API
 * calls have a request id instead (command/sessions.h).
 *
 * An epoch, and the id of a lease, is the index of its entry plus the sum of
 * what RECOVER commands have added. Two grants for the same sandbox (or worker)
 * in one entry would get the same number, so the second one is refused with
 * ERR_BUSY and repeated later. */
#ifndef QUORATE_COMMAND_COMMAND_H
#define QUORATE_COMMAND_COMMAND_H

#include "base/buf.h"
#include "base/bytes.h"
#include "cluster/directory.h"
#include "command/command_subjects.h"
#include "command/command_table.h"
#include "command/sessions.h"
#include "registry/backups.h"
#include "registry/config_store.h"
#include "registry/database.h"
#include "registry/enforced.h"
#include "registry/evicted.h"
#include "registry/merges.h"
#include "registry/registry.h"
#include "registry/takeover.h"
#include "security/revocations.h"

#include <stdint.h>

#define COMMAND_NUMBER(name, number, ...) COMMAND_##name = (number),

enum command_type { COMMAND_TABLE(COMMAND_NUMBER) COMMAND_TYPES_END };

enum { COMMAND_TYPE_LAST = COMMAND_TYPES_END - 1 };

/* The versions of a cluster. All members apply its log, and again at each
 * start, so the effect of an entry can never change. A new rule or command
 * takes effect after the entry that raises the version. That entry is written
 * once every member has reported that it knows the new version
 * (node/membership/versions.c). */
enum {
    COMMAND_VERSION_FIRST = 1,
    /* Adds the commands since 2. The lease of a worker ends before another run
     * of it gets one. A sandbox that has run is started again without a
     * limit. */
    COMMAND_VERSION_2 = 2,
    /* Adds the commands since 29. */
    COMMAND_VERSION_3 = 3,
    /* Adds the commands since 52, and optional fields in snapshots. */
    COMMAND_VERSION_4 = 4,
    /* Adds the commands since 71. */
    COMMAND_VERSION_5 = 5,
    /* Adds the commands since 85. */
    COMMAND_VERSION_6 = 6,
    /* Adds the commands since 89. */
    COMMAND_VERSION_7 = 7,
    /* Adds the commands since 93. */
    COMMAND_VERSION_8 = 8,
    /* README.md lists its commands and rules. */
    COMMAND_VERSION_9 = 9,
    /* The lowest version in which members serve (node/membership/floor.h). The
     * earlier ones remain for the replay of old logs. */
    COMMAND_VERSION_FLOOR = COMMAND_VERSION_9,
    /* The newest that has rules here. */
    COMMAND_VERSION_MAX = COMMAND_VERSION_9
};

/* Returns the newest version that this program knows. */
uint32_t command_version_known(void);

/* A command. command_table.h lists the fields of each type; a command uses at
 * most one member of the union. Bytes are borrowed. */
struct command {
    enum command_type type;
    struct request_id request; /* all but OPEN_SESSION; all 0: none */
    struct bytes worker;       /* a node name */
    /* The worker's lease. REGISTER: 0 means the current lease. ATTACH_PROCESS:
     * the lease of an earlier run that has certainly ended, or 0. */
    uint64_t lease;
    struct bytes id; /* of a sandbox; MOVE MOVED: or a conflict copy's key */
    /* The ownership that the command is about. UNREGISTER: 0 means any. RESUME:
     * the epoch of the recovery. */
    uint64_t epoch;
    /* An epoch at which `id` was not evicted; LOAD: at which it had this entry.
     * 0: unknown. Only with command_needs_check(), since version 5. */
    uint64_t checked;
    /* The members that store a state. RECOVER: the members whose states the
     * remaining member has. */
    uint8_t replica_count;
    uint64_t replicas[REGISTRY_REPLICAS_MAX];
    union {
        struct command_agent agent;
        struct command_standing standing;
        struct command_label label;
        struct command_sandbox sandbox;
        struct command_report report;
        struct command_lock lock;
        struct command_name name;
        struct command_copy copy;
        struct command_replica_set replica_set;
        struct command_takeover takeover;
        struct command_eviction eviction;
        struct command_kept kept;
        struct command_member member;
        struct command_cluster cluster;
        struct command_revocation revocation;
        struct command_recovery recovery;
        struct command_merge merge;
        struct command_config config;
        struct command_backup backup;
        struct command_database database;
        struct command_deployment deployment;
    };
};

/* Returns the cluster version that a command needs. */
uint32_t command_since(enum command_type type);

/* Returns whether a command is about a worker itself, not about a sandbox or a
 * name there, so that it may change the worker's lease. */
bool command_is_about_worker(enum command_type type);

/* Returns whether a command is refused with ERR_EVICTED if its id may have been
 * evicted since `checked`. */
bool command_needs_check(enum command_type type);

static inline bool command_is_renewal(enum command_type type)
{
    return type == COMMAND_RENEW || type == COMMAND_EXTEND;
}

/* In lower case, for people. */
const char *command_name(enum command_type type);

/* Checks the fields that the command's type uses against the limits of
 * registry.h: 0 or ERR_LIMIT. Input from peers is checked before it is encoded,
 * so that one bad request can't spoil a batch. */
[[nodiscard]] int command_validate(const struct command *command);

/* Appends a command as a block to a batch. On failure (the batch is full, no
 * memory, invalid command) nothing is appended, and the batch has the error. */
void command_encode(struct buf *batch, const struct command *command);

/* Reads the next command of a batch: 0; ERR_NOT_FOUND at the end;
 * ERR_MALFORMED, ERR_TRUNCATED. After an error the batch keeps its position.
 * Checks all limits of registry.h, but not the contents of raw terms. */
[[nodiscard]] int command_decode(struct cursor *batch,
                                 struct command *ret_command);

enum command_event_type {
    EVENT_LEASE_GRANTED, /* worker: attached, with a new lease or member */
    EVENT_LEASE_RENEWED, /* worker */
    EVENT_LEASE_ENDED,   /* worker: UNPLACED follows for its sandboxes */
    EVENT_CLAIMED,       /* sandbox: its worker has to start it */
    EVENT_STARTED,       /* sandbox */
    EVENT_START_FAILED,  /* sandbox: UNPLACED (will start again) or FAILED */
    EVENT_UNPLACED,      /* sandbox: has lost its owner, or was woken; it may
                            sleep now */
    EVENT_STOPPING,      /* sandbox: its worker has to stop it */
    EVENT_REMOVED,       /* sandbox: freed after the callback */
    EVENT_NAME_REGISTERED,
    EVENT_NAME_REMOVED,    /* name: freed after the callback */
    EVENT_WORKER_REMOVED,  /* worker: had no lease, and another one needed its
                              place; freed after the callback */
    EVENT_WORKER_CHANGED,  /* worker: its standing or its labels */
    EVENT_MEMBERS_CHANGED, /* the directory has changed */
    EVENT_YIELDING,        /* sandbox: its worker has to end it, so that it
                              starts again with a copy, or elsewhere */
    EVENT_STAYING,         /* sandbox: it was to move, and doesn't */
    EVENT_CHANGED,         /* sandbox: its options */
    EVENT_COPY_KEPT,       /* copy */
    EVENT_COPY_DROPPED,    /* copy: freed after the callback */
    EVENT_VERSION_RAISED,
    EVENT_SOURCE_ADMITTED, /* its sandboxes are those of this cluster now */
    EVENT_SOURCE_REFUSED,  /* its sandboxes are dropped */
    EVENT_MERGE_PHASE,     /* this cluster merges into another one, or
                                doesn't any more */
    EVENT_IMPORTED, /* sandbox: a restore has added it, so far without state */
    EVENT_CLUSTER_STOPPED, /* for a final backup */
    EVENT_MOVING,          /* key: its state is to get another replica set */
    EVENT_MOVED,           /* key: its state has got it */
    EVENT_EVICTED,         /* evicted; key: its entry */
    EVENT_LOADED,          /* key: the id */
    EVENT_BURIED,          /* key: the id, which has a tombstone */
    EVENT_ERASED,          /* key: the id of a state without an entry */
    EVENT_SPECIFIED,       /* evicted: the record of an adopted state, which a
                              CLAIM replaces */
    EVENT_LOCKED,          /* sandbox: a lock with a new epoch */
    EVENT_UNLOCKED, /* sandbox: its record sleeps now, or has lost its state */
    EVENT_TAKEN_OVER, /* the successor of the open takeover has its replicas */
};

/* An event. It is reported while the command is being applied, so use only the
 * record that it names, and not the tables. Removed records are no longer in
 * the tables. */
struct command_event {
    enum command_event_type type;
    uint64_t index;
    /* The owner, or the last one; NULL if there is none. */
    struct worker *worker;
    struct sandbox *sandbox;      /* NULL if none */
    struct sandbox *evicted;      /* freed after the callback */
    struct registered_name *name; /* NULL if none */
    struct copy *copy;            /* NULL if none */
    uint64_t cluster;             /* SOURCE_...: its number */
    uint64_t lease;               /* LEASE_ENDED: its id */
    bool is_returned;             /* UNPLACED: its owner gave it back */
    bool is_woken;                /* UNPLACED: it has slept */
    bool was_never_stored;        /* REMOVED: no member's disk has its id */
    struct bytes key; /* MOVING MOVED: of the state: replica_sets.h */
    /* MOVING MOVED: the members that don't have to store it any more. */
    const uint64_t *left;
    size_t left_count;
};

typedef void command_event_cb(void *arg, const struct command_event *event);

/* The result for the proposer. */
struct command_result {
    int rv; /* 0; ERR_EXISTS (sandbox/name: the one that is there; member: the
               name is that of another id);
               ERR_NOT_FOUND; ERR_STALE_EPOCH (EXPIRE: renewed since; ATTACH:
               the worker was heard since); ERR_CLOSED (the lease is not live,
               or the worker leaves; BRING ADMIT: the answer is no); ERR_IN_USE
               (ATTACH: another run of the worker has a lease; DEPART: a worker
               has one); ERR_UNSUPPORTED (not in this version);
               ERR_LIMIT; ERR_BUSY; ERR_NO_CAPACITY (worker full);
               ERR_STALE_REQUEST: not applied now, and nobody knows whether it
               was before */
    uint64_t index;   /* of the entry that first applied it */
    uint64_t epoch;   /* epoch of the sandbox or name at that time; KEEP: number
                         of the copy; 0: none */
    bool is_repeated; /* applied before, by its request id */
    struct worker *worker; /* the command's worker, or the owner; may be NULL */
    struct sandbox *sandbox;      /* NULL once removed */
    struct registered_name *name; /* NULL once removed */
};

/* The suspects on a worker whose lease is ending (command_troubles.c). */
struct command_loss {
    bool is_death;
    uint32_t on_probation;
    uint8_t most_losses;
    uint32_t with_most;
};

/* The tags of lost nodes (registry/troubles.h). */
struct command_loss_tags {
    uint8_t last;
    uint8_t outlived[(UINT8_MAX + 1) / 8]; /* bits: the node was alive */
};

struct command_machine {
    struct registry registry;
    struct directory directory; /* the members, by the log so far */
    struct revocations revocations;
    struct sessions sessions;       /* outcomes of earlier commands */
    struct merge_sources sources;   /* clusters that merge into this one */
    struct outgoing_merge outgoing; /* this cluster merges into another one */
    struct config_store config;
    struct enforced enforced; /* isolation policies */
    struct takeover takeover;
    struct backups backups;
    struct backups_repositories repositories;
    struct database database;
    /* The members that a new cluster must have before it creates anything; 0:
     * it has them, or needs no number. */
    uint32_t awaited_members;
    bool is_bootstrapped; /* it had to wait for them, and has them */
    uint64_t applied_index;
    uint32_t version; /* of the cluster */
    /* Of the entry that raised the version to 2; 0: none. */
    uint64_t raised_epoch;
    /* Of BEGIN, so it tells the cluster's age; 0: begun before version 4. */
    uint64_t first_epoch;
    uint64_t epoch_base; /* the sum that recoveries have added */
    uint64_t held_epoch; /* of a recovery after which no lease may be granted
                            yet; 0: leases may be granted */
    /* Of a recovery after which no lock may be granted yet; 0: none. */
    uint64_t locks_paused_epoch;
    uint64_t burnt_index;  /* an epoch: an entry has granted it and ended it, so
                              no other grant may use it */
    uint64_t paused_until; /* Unix time, seconds: no sandbox moves for an even
                              load before; 0: no pause */
    /* A worker whose lease an unfinished command has ended; more of its
     * sandboxes and names follow; NULL: none. */
    struct worker *ending;
    struct command_loss loss;
    struct command_loss_tags loss_tags;
    command_event_cb *event_cb; /* may be NULL */
    void *event_arg;
};

/* Failed starts in a row after which a sandbox is SANDBOX_FAILED; since version
 * 2 only if it has never run. */
enum { COMMAND_START_FAILURES_MAX = 5 };

/* What a recovery adds to all later epochs if the clock is behind them. The
 * lost members may have committed entries that the remaining one never got, and
 * no epoch may be granted twice. 2^40 entries take more than a year at 20,000 a
 * second, and after 6,000 recoveries epochs are still below 2^53, the limit for
 * exact numbers in JSON. */
#define COMMAND_EPOCH_JUMP (UINT64_C(1) << 40)
#define COMMAND_EPOCH_MAX  ((uint64_t)INT64_MAX)

void command_machine_init(struct command_machine *machine, uint64_t seed,
                          command_event_cb *event_cb, void *event_arg);
void command_machine_close(struct command_machine *machine);

/* Returns the epoch of a grant in the entry at `index`. For the last applied
 * entry that is the greatest possible epoch so far. */
uint64_t command_epoch(const struct command_machine *machine, uint64_t index);

/* Returns whether a long command is partly applied. */
static inline bool command_is_unfinished(const struct command_machine *machine)
{
    return machine->ending != NULL || machine->takeover.is_finishing;
}

/* Returns whether epochs begin at the first index still. Users have epochs in
 * their databases, to refuse former owners. After all disks were lost, a new
 * cluster would grant smaller ones, and be refused. So it begins at the time of
 * its created_epoch: seconds since 1970 * 2^20, more than a cluster can grant.
 */
static inline bool command_may_begin(const struct command_machine *machine)
{
    return machine->epoch_base == 0 &&
           registry_has_no_sandbox(&machine->registry) &&
           machine->registry.names.count == 0;
}

/* Returns whether nothing has ever run in the cluster. */
static inline bool command_is_new(const struct command_machine *machine)
{
    const struct registry *registry = &machine->registry;

    return !machine->is_bootstrapped && !machine->outgoing.has_grown &&
           registry->workers.count == 0 && registry_has_no_sandbox(registry);
}

/* Returns whether every ownership of this id up to `epoch` has ended
 * permanently, by the applied log: the sandbox was removed, created again, or
 * is evicted.
 */
bool command_is_epoch_over(const struct command_machine *machine,
                           struct bytes id, uint64_t epoch);

/* Checks whether a LOCK of this id would succeed. ERR_IN_USE: it is locked;
 * ERR_EXISTS: a worker's sandbox has the id; ERR_FORBIDDEN: it has had an
 * owner, so a write needs an epoch; ERR_BADARG: it has an enforced isolation
 * policy; ERR_CLOSED: locks are paused after a recovery; ERR_STATE_LOST,
 * ERR_LIMIT, ERR_BUSY. */
[[nodiscard]] int command_check_lock(const struct command_machine *machine,
                                     struct bytes id, bool is_acquisition);

/* Returns whether this lock may end now. An ephemeral lock has to stay while a
 * merge, a restore or an adoption counts on its record. */
bool command_may_unlock(const struct command_machine *machine,
                        const struct sandbox *sandbox);

/* Returns whether sandboxes may be evicted now. */
bool command_may_evict(const struct command_machine *machine);

/* Moves everything except the callback from `from` to `to`, which is closed or
 * unused, and sets the callback. `from` is empty then. */
void command_machine_move(struct command_machine *to,
                          struct command_machine *from,
                          command_event_cb *event_cb, void *event_arg);

/* Applies one command of the entry at `index` (not decreasing; all commands of
 * an entry have the same index). A command whose request id was applied before
 * changes nothing, and has the same result; records that were removed since are
 * NULL. A CLAIM whose worker was gone, busy or full is not remembered, so that
 * another worker can be tried under the same id. After ERR_NOMEM the caller
 * must end the member, since members must not diverge. Errors that a peer can
 * cause are in `ret_result->rv`. */
[[nodiscard]] int command_apply(struct command_machine *machine, uint64_t index,
                                const struct command *command,
                                struct command_result *ret_result);

/* More work than any command has. */
#define COMMAND_WORK_ALL \
    ((uint32_t)REGISTRY_SANDBOXES_MAX + (uint32_t)REGISTRY_NAMES_MAX + 1)

/* As command_apply(), in steps, since a worker may own a million sandboxes and
 * names. Removes at most `*work` of those that end with a lease, and reduces
 * `*work` by their number. ERR_BUSY: there are more. Then this command must be
 * applied again with the same index before any other one, and no snapshot may
 * be taken until it is done. */
[[nodiscard]] int command_apply_some(struct command_machine *machine,
                                     uint64_t index,
                                     const struct command *command,
                                     uint32_t *work,
                                     struct command_result *ret_result);

/* Returns the stored result of a repeated command, or one with
 * ERR_STALE_REQUEST. False: the command was not applied yet, or has no request
 * id. */
[[nodiscard]] bool command_recall(struct command_machine *machine,
                                  const struct command *command,
                                  struct command_result *ret_result);

#endif
