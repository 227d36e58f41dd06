/* SPDX-License-Identifier: Apache-2.0
 * Changes the tables of registry.h; for command/ only. Every function keeps the
 * lists, the counters and the memory consistent, so that registry_check() holds
 * after each of them. command/ decides what a change means and whether it is
 * allowed.
 *
 *   add ──> owned by a worker <──> in the list `unplaced` ──> take ──> free
 *                     └──> failed, sleeping: in no list ───────┘
 *
 * `take` removes a record from the tables. The caller frees it once it is not
 * used any more. */
#ifndef QUORATE_REGISTRY_TABLES_H
#define QUORATE_REGISTRY_TABLES_H

#include "base/bytes.h"
#include "registry/registry.h"

/* Adds a worker without a lease. Its name is copied. ERR_LIMIT, ERR_NOMEM. */
[[nodiscard]] int registry_add_worker(struct registry *registry,
                                      struct bytes name,
                                      struct worker **ret_worker);

/* Sets the description of a worker's process to a copy of `process`.
 * ERR_NOMEM. */
[[nodiscard]] int registry_put_process(struct worker *worker,
                                       struct bytes process);

/* Sets the labels of a worker to a copy. ERR_NOMEM. */
[[nodiscard]] int registry_put_labels(struct worker *worker,
                                      struct bytes labels);

/* Sets the releases that a worker offers to a copy. ERR_NOMEM. */
[[nodiscard]] int registry_put_releases(struct worker *worker,
                                        struct bytes offer);

/* Removes a worker from the table. It must own no sandbox and no name. */
void registry_take_worker(struct registry *registry, struct worker *worker);
void registry_free_worker(struct worker *worker); /* NULL is allowed */

/* Adds a sandbox that `owner` has to start. Uses id, spec and options (copied),
 * creation epoch, epoch, need, priority, replicas and replica set of `values`.
 * The id must be new. ERR_LIMIT, ERR_NOMEM. */
[[nodiscard]] int registry_add_sandbox(struct registry *registry,
                                       const struct sandbox *values,
                                       struct worker *owner,
                                       struct sandbox **ret_sandbox);

/* As registry_add_sandbox(), for a sandbox without an owner, at the end of
 * `unplaced`. Uses has_run as well. */
[[nodiscard]] int registry_add_unplaced(struct registry *registry,
                                        const struct sandbox *values,
                                        struct sandbox **ret_sandbox);

/* Moves a sandbox from `unplaced` to `owner`, which has to start it. */
void registry_place_sandbox(struct registry *registry, struct sandbox *sandbox,
                            struct worker *owner, uint64_t epoch);

/* Moves a sandbox from its owner to the end of `unplaced`, and forgets the
 * pid. */
void registry_unplace_sandbox(struct registry *registry,
                              struct sandbox *sandbox);

/* Removes a sandbox from its owner or from `unplaced`, so that it is not
 * started, and forgets the pid. */
void registry_fail_sandbox(struct registry *registry, struct sandbox *sandbox);

/* Moves a failed sandbox to the end of `unplaced`, to be started again. */
void registry_revive_sandbox(struct registry *registry,
                             struct sandbox *sandbox);

/* For replica_sets.c: the replica set of a sandbox's state; and makes `next`
 * the one in force, which may take its replicas. */
struct replica_set registry_replica_set_of(const struct sandbox *sandbox);
void registry_put_replica_set(struct sandbox *sandbox, struct next_set *next);

/* Marks a sandbox as running as `pid` (copied). ERR_NOMEM. */
[[nodiscard]] int registry_run_sandbox(struct registry *registry,
                                       struct sandbox *sandbox,
                                       struct bytes pid);

/* Marks a sandbox that its owner has to stop, and forgets the pid. */
void registry_stop_sandbox(struct registry *registry, struct sandbox *sandbox);

/* Sets the reason to a copy, and the number of failed starts. ERR_NOMEM. */
[[nodiscard]] int registry_put_failures(struct registry *registry,
                                        struct sandbox *sandbox,
                                        uint8_t failures, struct bytes reason);

/* Removes a sandbox from the table and from its list. `worker` is NULL then. */
void registry_take_sandbox(struct registry *registry, struct sandbox *sandbox);
void registry_free_sandbox(struct sandbox *sandbox); /* NULL is allowed */

/* Adds a sandbox from a snapshot, in no list yet. Takes all of `values`; the
 * owner is a worker of this registry, or NULL. Only further calls of these two
 * functions may follow, then registry_join_lists(), or registry_close().
 * ERR_EXISTS, ERR_LIMIT, ERR_NOMEM. */
[[nodiscard]] int registry_restore_sandbox(struct registry *registry,
                                           const struct sandbox *values);

/* As registry_restore_sandbox(), for a name. */
[[nodiscard]] int registry_restore_name(struct registry *registry,
                                        const struct registered_name *values);

/* Adds a name of `owner`. Uses name, pid, meta (copied) and epoch of `values`.
 * The name must be new. ERR_LIMIT, ERR_NOMEM. */
[[nodiscard]] int registry_add_name(struct registry *registry,
                                    const struct registered_name *values,
                                    struct worker *owner,
                                    struct registered_name **ret_name);

/* Replaces the metadata of a name by a copy of `meta`. */
[[nodiscard]] int registry_set_meta(struct registry *registry,
                                    struct registered_name *name,
                                    struct bytes meta);

/* Removes a name from the table and from its owner. `worker` is NULL then. */
void registry_take_name(struct registry *registry,
                        struct registered_name *name);
void registry_free_name(struct registered_name *name); /* NULL is allowed */

/* Replaces the specification, and takes over its block. */
void registry_put_spec(struct registry *registry, struct sandbox *sandbox,
                       struct bytes owned);

#endif
