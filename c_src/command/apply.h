/* SPDX-License-Identifier: Apache-2.0
 * The command that is being applied, and functions for it. Private to command/.
 *
 * Each apply_x() returns the result for the proposer, or ERR_NOMEM. It
 * allocates first and changes second, so that a failed command has changed
 * nothing (except that it may have removed a worker without a lease; ERR_NOMEM
 * ends the member). */
#ifndef QUORATE_COMMAND_APPLY_H
#define QUORATE_COMMAND_APPLY_H

#include "command/command.h"
#include "registry/evicted.h"
#include "registry/locks.h"

/* Deliberate bugs that the simulator must find; see test/sim/mutations.sh. */
enum command_mutation {
    COMMAND_MUTATION_NONE,
    COMMAND_MUTATION_DEDUP_LOST,   /* snapshots lack the outcomes */
    COMMAND_MUTATION_APPLY_TWICE,  /* outcomes are not looked up */
    COMMAND_MUTATION_EXPIRE_BLIND, /* ends leases that were renewed since */
    COMMAND_MUTATION_STALE_REPORT, /* accepts reports of older owners */
    COMMAND_MUTATION_ATTACH_LATE,  /* an old attach replaces a new one */
    COMMAND_MUTATION_ATTACH_ENDS, /* a new run ends the lease of the last one */
    COMMAND_MUTATION_DEPART_EARLY,     /* before the workers have ended */
    COMMAND_MUTATION_SOURCE_WORKS,     /* a cluster works on while it merges */
    COMMAND_MUTATION_ATTEMPT_AGAIN,    /* a refused attempt may begin again */
    COMMAND_MUTATION_EPOCHS_STAY,      /* below those of the source */
    COMMAND_MUTATION_SOURCE_GIVES_WAY, /* its state, if the target has the id */
    /* 12 and 13: state/mutation.h */
    COMMAND_MUTATION_MOVED_LATE = 14, /* though a newer move has begun */
    COMMAND_MUTATION_ADMIT_EARLY,     /* before the states are there */
    /* 16: state/mutation.h */
    COMMAND_MUTATION_PASS_EARLY = 17,     /* a sandbox moves before its end */
    COMMAND_MUTATION_SLEEP_EARLY = 18,    /* it sleeps before its end */
    COMMAND_MUTATION_ADMIT_REMOVED = 30,  /* with more than the source has */
    COMMAND_MUTATION_SLEEP_IN_DOUBT = 42, /* without the time of its timers */
    COMMAND_MUTATION_ALARM_LOST = 43,     /* snapshots lack the alarms */
    COMMAND_MUTATION_MISS_UNCHECKED = 60, /* an old read of an entry counts */
    COMMAND_MUTATION_NO_TOMBSTONE = 61,
    COMMAND_MUTATION_EVICT_CHANGED = 62,  /* although its entry is outdated */
    COMMAND_MUTATION_EARLY_RUN_LOST = 75, /* only STARTED proves a run */
};

#ifdef RAFT_MUTATIONS
extern enum command_mutation command_mutation;
#define COMMAND_IS_MUTATED(name) (command_mutation == COMMAND_MUTATION_##name)
#else
#define COMMAND_IS_MUTATED(name) false
#endif

struct apply {
    struct command_machine *machine;
    uint64_t index; /* epoch of the entry */
    const struct command *command;
    struct command_result *result;
    /* Sandboxes and names that may still be removed with leases. */
    uint32_t *work;
    bool lacks_memory; /* in a step that can't return ERR_NOMEM */
};

/* Returns whether the cluster had this version before the command. */
static inline bool apply_has_version(const struct apply *apply,
                                     uint32_t version)
{
    return apply->machine->version >= version;
}

/* The function for each command: apply_attach(), ... */
#define APPLY_FUNCTION(name, number, since, function, ...) \
    [[nodiscard]] int apply_##function(struct apply *apply);
COMMAND_TABLE(APPLY_FUNCTION)
#undef APPLY_FUNCTION

/* command_leases.c */
/* Ends a lease with its sandboxes and names. False: there are too many for one
 * step. The command then ends here, and apply_rest() continues. */
bool apply_end_lease(struct apply *apply, struct worker *worker);
[[nodiscard]] int apply_rest(struct apply *apply);
/* Visits the workers with a lease in an order that is the same on all members,
 * the oldest lease first. `after` is NULL for the first. */
struct worker *apply_next_leased(const struct registry *registry,
                                 const struct worker *after);

/* Returns the worker of the command if the command's lease is valid, and adds
 * it to the result. */
struct worker *apply_leased_worker(struct apply *apply);

/* command_sandboxes.c */
/* Lets a sandbox that has failed, waits after a failure, or sleeps start as
 * soon as a worker has capacity. */
void apply_try_again(struct apply *apply, struct sandbox *sandbox);

/* Returns whether a reason is {quorate_halt, Why}, since version 4: a budget or
 * a policy has stopped the sandbox until somebody retries it. */
bool apply_is_halt(const struct apply *apply, struct bytes reason);

/* Returns whether a worker can read the stored value of a sandbox with these
 * options. */
bool apply_worker_reads(const struct apply *apply, const struct worker *worker,
                        struct bytes options);

/* Checks whether a worker accepts a sandbox. 0; ERR_CLOSED: it leaves;
 * ERR_REFUSED: it lacks the release; ERR_NO_CAPACITY. */
[[nodiscard]] int apply_worker_takes(const struct apply *apply,
                                     const struct worker *worker,
                                     const struct sandbox *sandbox);

/* Handles the end of the owner's lease: the sandbox waits for another worker,
 * or is removed if it was about to be stopped. */
void apply_lose_owner(struct apply *apply, struct sandbox *sandbox);

/* command_sandboxes.c: `capacity`: 0: no limit but that of the type. */
bool apply_amount_fits(uint32_t committed, uint32_t need, uint32_t capacity);

/* command_change.c: checks that the present and the next owner of a sandbox
 * know these options. ERR_UNSUPPORTED. */
[[nodiscard]] int apply_check_workers(const struct apply *apply,
                                      const struct sandbox *sandbox,
                                      struct bytes options);

/* command_policies.c */
/* Adds a sandbox under the policy that is enforced for its id. If it can't be
 * isolated, that is ERR_BADARG with an owner. Without an owner it brings a
 * state, so it is added, and its starts fail. */
[[nodiscard]] int apply_add_sandbox(struct apply *apply,
                                    const struct sandbox *values,
                                    struct worker *owner,
                                    struct sandbox **ret_sandbox);
/* Makes options whose policy is within the record of the id; none if `options`
 * are such. The caller closes them, also after ERR_BADARG and ERR_NOMEM. */
[[nodiscard]] int apply_limit_options(const struct apply *apply,
                                      struct bytes id, struct bytes options,
                                      struct buf *ret_limited);
/* When the cluster gets version 5. ERR_NOMEM. */
[[nodiscard]] int apply_record_earlier_policies(struct apply *apply);

/* command_sandboxes.c: removes a record, and frees it. */
void apply_remove_sandbox(struct apply *apply, struct sandbox *sandbox);

/* command_relocate.c: ends the ownership of a sandbox that moves, and gives it
 * to its target. */
void apply_pass_on(struct apply *apply, struct sandbox *sandbox);

/* command_sleep.c: returns whether a sandbox is to sleep once its owner gives
 * it back; and lets it. */
bool apply_goes_to_sleep(const struct apply *apply,
                         const struct sandbox *sandbox);
/* Has a pinned server that has ended itself move to the same worker. */
int apply_keep_pinned(struct apply *apply, struct sandbox *sandbox);
/* Reads the reason {shutdown, {sleep, UnixMs | infinity}}; 0 for infinity. */
bool apply_read_alarm(const struct apply *apply, uint64_t *ret_alarm_ms);
void apply_fall_asleep(struct apply *apply, struct sandbox *sandbox);

/* command_locks.c */
/* Returns whether the command is one for sandboxes, and names a lock. */
bool apply_misuses_lock(const struct apply *apply);
/* Returns false for the options of a lock before version 8. */
bool apply_knows_options(const struct apply *apply, struct bytes options);
/* Locks a record that is SLEEPING or FAILED under the entry's epoch, which no
 * holder has. That outwaits a holder in another cluster. ERR_NOMEM. */
[[nodiscard]] int apply_lock_for_nobody(struct apply *apply,
                                        struct sandbox *sandbox);
/* The same with this option. */
[[nodiscard]] int apply_take_lock(struct apply *apply, struct sandbox *sandbox,
                                  const struct lock_option *option);
/* Lets a LOCKED record sleep, even an ephemeral one. */
void apply_end_lock(struct apply *apply, struct sandbox *sandbox);
/* The same, but not before its restore is complete, and it frees an ephemeral
 * record. ERR_NOMEM. */
[[nodiscard]] int apply_release_lock(struct apply *apply,
                                     struct sandbox *sandbox);
/* Fails a LOCKED or SLEEPING record with `state_lost`. ERR_NOMEM. */
[[nodiscard]] int apply_lose_lock_state(struct apply *apply,
                                        struct sandbox *sandbox);
/* Returns whether a record is that of an ephemeral lock which no seal and no
 * move can have left on a member's disk. */
bool apply_never_stored(const struct apply *apply,
                        const struct sandbox *sandbox);
/* RETRY: accepts that loss. */
void apply_retry_lock(struct apply *apply, struct sandbox *sandbox);

/* command_lock_restores.c. After an error, half of the command is done. */
/* Takes a lock of a merge's source: one whose record was just added, and one
 * whose id is a lock here too. `copy` has its state, if it has one. */
[[nodiscard]] int apply_settle_new_lock(struct apply *apply,
                                        struct sandbox *sandbox,
                                        struct copy *copy);
[[nodiscard]] int apply_settle_same_lock(struct apply *apply,
                                         struct sandbox *sandbox,
                                         const struct merge_sandbox *received,
                                         struct copy *copy);
/* Locks all held locks for nobody. A merge or a final backup that is given up
 * has sealed their states, so their holders can't write any more. */
[[nodiscard]] int apply_fence_holders(struct apply *apply);
/* The parts of RESTORE, RESTORED and RECOVER that are about a lock. */
[[nodiscard]] int apply_restore_lock(struct apply *apply,
                                     struct sandbox *sandbox,
                                     struct copy *copy);
void apply_restored_lock(struct apply *apply, struct sandbox *sandbox,
                         bool ends_lock);
[[nodiscard]] int apply_recover_lock(struct apply *apply,
                                     struct sandbox *sandbox, bool is_lost);
void apply_recover_ephemeral_locks(struct apply *apply);

/* command_troubles.c */
/* The sandbox was given to its worker, or has started there. */
void troubles_start(struct apply *apply, struct sandbox *sandbox);
/* The child has failed; `is_restart`: its worker has restarted it. ERR_NOMEM.
 */
[[nodiscard]] int troubles_crash(struct apply *apply, struct sandbox *sandbox,
                                 bool is_restart);
void troubles_renewed(struct apply *apply, struct worker *worker);
/* At the end of a lease: once, then instead of apply_lose_owner(). */
void troubles_lease_ends(struct apply *apply, struct worker *worker);
void troubles_lose_owner(struct apply *apply, struct sandbox *sandbox);
/* Before a new run of the worker gets a lease. */
void troubles_attached(struct apply *apply, const struct worker *worker,
                       struct bytes process);
/* Ends the backoff and the quarantine. */
void troubles_retry(struct apply *apply, struct sandbox *sandbox);

/* command_replica_sets.c */
/* RECOVER: makes the remaining member the only replica of a state. ERR_NOMEM;
 * ERR_NOT_FOUND: the state is lost. */
[[nodiscard]] int apply_recover_replica_set(struct apply *apply,
                                            struct bytes key);

/* command_evict.c */
/* Returns whether the command's id may have been evicted since `checked`. */
bool apply_may_be_evicted(const struct apply *apply);
/* Asks for the tombstone of a sandbox that is removed, if it needs that. */
void apply_remove_entry(struct apply *apply, const struct sandbox *sandbox);
void apply_put_unsound(struct apply *apply, enum entry_store store,
                       uint32_t number, enum bucket_condition condition);

/* command_evicted_sets.c: the parts of TAKE_OVER and RECOVER. ERR_NOMEM. */
[[nodiscard]] int apply_recover_evicted(struct apply *apply);

/* command_kept.c */
/* Erases the state without an entry of this id. ERR_NOT_FOUND, ERR_NOMEM. */
[[nodiscard]] int apply_erase_kept(struct apply *apply, struct bytes id);
/* Returns whether a sandbox is an adopted state without a specification. */
bool apply_is_unspecified(const struct apply *apply,
                          const struct sandbox *sandbox);
/* As apply_add_sandbox(), in place of such a sandbox, whose state it gets. */
[[nodiscard]] int apply_specify(struct apply *apply, struct sandbox values,
                                struct worker *owner,
                                struct sandbox **ret_sandbox);

/* command_recover.c: the result's sandbox was evicted during the recovery at
 * `epoch`, and follows it now. ERR_NOMEM. */
[[nodiscard]] int apply_recover_loaded(struct apply *apply, bool is_lost,
                                       uint64_t epoch);

/* command_names.c */
void apply_remove_name(struct apply *apply, struct registered_name *name);

/* command_repeat.c: returns whether the command was applied before, by its
 * request id, and sets the result. Otherwise `*ret_session` is the session that
 * will store the outcome, or NULL. */
[[nodiscard]] bool apply_recall(struct apply *apply,
                                struct session **ret_session);

/* Stores the outcome in the session, where apply_recall() has reserved room.
 * The command may have ended the session. */
void apply_remember(const struct apply *apply);

/* command_copies.c */
/* Cancels a restore because the sandbox or its copy is removed. */
void apply_forget_restore(struct apply *apply, struct sandbox *sandbox);
/* RECOVER: removes copies whose states are lost. ERR_NOMEM. */
[[nodiscard]] int apply_recover_copies(struct apply *apply);

/* Removes a copy, and has its state deleted. */
void apply_drop_copy(struct apply *apply, struct copy *copy);
/* Returns the number for a new copy. */
uint64_t apply_next_copy(const struct apply *apply);

/* command_merges.c: returns whether the command is allowed now. While this
 * cluster merges into another one, only those are that end something here;
 * while it waits for its first members, those are not that create something. */
bool apply_is_allowed(const struct apply *apply);

/* Makes all later epochs greater than `past`. ERR_LIMIT. */
[[nodiscard]] int apply_raise_epochs(struct apply *apply, uint64_t past);

/* command_backups.c: returns whether a final backup or a restore allows the
 * command. `only_ends`: its effect is ENDS. */
bool apply_backups_allow(const struct apply *apply, bool only_ends);

/* For an adoption as for a restore: adds a conflict copy or a failed sandbox
 * with the command's replicas; and gives the sandbox the status in its record.
 */
struct backup_record;
[[nodiscard]] int apply_import_copy(struct apply *apply,
                                    const struct backup_record *record);
[[nodiscard]] int apply_import_sandbox(struct apply *apply,
                                       const struct backup_record *record,
                                       uint64_t created_epoch,
                                       uint64_t replica_set);
[[nodiscard]] int apply_release_imported(struct apply *apply,
                                         struct sandbox *sandbox,
                                         const struct backup_record *record);

/* command_releases.c */
/* Returns whether a sandbox that has exited normally is kept for a rollback;
 * and keeps it. ERR_NOMEM. */
bool apply_keeps_ended(const struct apply *apply,
                       const struct sandbox *sandbox);
[[nodiscard]] int apply_keep_ended(struct apply *apply,
                                   struct sandbox *sandbox);
/* Checks the option `app` among a sandbox's next options. ERR_BADARG: it would
 * change; ERR_REFUSED: the owner lacks the current release. */
[[nodiscard]] int apply_check_app(const struct apply *apply,
                                  const struct sandbox *sandbox,
                                  struct bytes options);
/* The target of a merge would not learn of deployments. */
bool apply_releases_allow_merge(const struct apply *apply);

/* command_apply.c: reports events to the caller. */
void apply_emit_worker(struct apply *apply, enum command_event_type type,
                       struct worker *worker);
void apply_emit_lease_ended(struct apply *apply, struct worker *worker,
                            uint64_t lease);
void apply_emit_sandbox(struct apply *apply, enum command_event_type type,
                        struct sandbox *sandbox, struct worker *worker);
void apply_emit_name(struct apply *apply, enum command_event_type type,
                     struct registered_name *name, struct worker *worker);
void apply_emit_copy(struct apply *apply, enum command_event_type type,
                     struct copy *copy);
void apply_emit_key(struct apply *apply, enum command_event_type type,
                    struct bytes key, struct sandbox *evicted);
void apply_emit_members(struct apply *apply);
void apply_emit_raised(struct apply *apply);
void apply_emit_cluster(struct apply *apply, enum command_event_type type,
                        uint64_t cluster);
void apply_emit_replica_set(struct apply *apply, enum command_event_type type,
                            const uint64_t *left, size_t left_count);
void apply_emit_removed(struct apply *apply, struct sandbox *sandbox,
                        struct worker *owner, bool was_never_stored);
void apply_emit_woken(struct apply *apply, struct sandbox *sandbox);
/* Reports a sandbox that its owner gave back. */
void apply_emit_returned(struct apply *apply, struct sandbox *sandbox,
                         struct worker *owner);

/* Notes the end of a grant with this epoch. If this very entry made the grant,
 * its epoch can't be used again. */
void apply_end_grant(struct apply *apply, uint64_t grant);
bool apply_may_grant(const struct apply *apply);

#endif
