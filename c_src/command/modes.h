/* SPDX-License-Identifier: Apache-2.0
 * The modes in which a cluster doesn't run normally, and what they allow. The
 * parts of a member ask here; the rules that refuse commands are in
 * command_merges.c and command_backups.c. */
#ifndef QUORATE_COMMAND_MODES_H
#define QUORATE_COMMAND_MODES_H

#include "command/command.h"
#include "registry/releases.h"

/* Replica sets have numbers, which replicas promise. Not at the beginning of an
 * old log. */
static inline bool
mode_numbers_replica_sets(const struct command_machine *machine)
{
    return machine->version >= COMMAND_VERSION_3;
}

/* A new cluster waits for its first members. */
static inline bool mode_awaits_members(const struct command_machine *machine)
{
    return machine->awaited_members > 0;
}

/* It merges into another cluster: it stops its sandboxes, or has departed. */
static inline bool mode_is_merging(const struct command_machine *machine)
{
    return machine->outgoing.phase != MERGE_NONE;
}

/* Only the answer of the merge's target releases it. */
static inline bool mode_has_departed(const struct command_machine *machine)
{
    return machine->outgoing.phase == MERGE_WAITING;
}

/* It is stopped for a final backup. */
static inline bool mode_is_stopped(const struct command_machine *machine)
{
    return machine->backups.phase == BACKUPS_STOPPED;
}

/* It restores a backup, or adopts a database. */
static inline bool mode_is_restoring(const struct command_machine *machine)
{
    return machine->backups.phase == BACKUPS_RESTORING;
}

static inline bool
mode_is_stopped_or_restoring(const struct command_machine *machine)
{
    return machine->backups.phase != BACKUPS_RUNNING;
}

/* After a recovery it grants no lease until the earlier leases have expired. */
static inline bool mode_holds_leases(const struct command_machine *machine)
{
    return machine->held_epoch != 0;
}

static inline bool mode_is_adopting(const struct command_machine *machine)
{
    return machine->database.is_adopting;
}

/* It adopts, and runs nothing yet. Only a successor ends this before it has all
 * sandboxes; its registry is then incomplete. */
static inline bool mode_is_adopting_first(const struct command_machine *machine)
{
    return machine->database.is_adopting && !machine->registry.is_incomplete;
}

/* It has taken over from an earlier cluster, by `postgres_failover`. */
static inline bool mode_is_successor(const struct command_machine *machine)
{
    return machine->database.succeeded_ms != 0;
}

/* It is a successor, and no restore has given it another past since. */
static inline bool
mode_continues_predecessor(const struct command_machine *machine)
{
    return mode_is_successor(machine) &&
           strcmp(machine->backups.restored_name, "postgres") == 0;
}

/* Returns whether a sandbox may have written under a deployment. The table that
 * a successor has adopted may lack the latest counts. */
static inline bool mode_may_have_writes(const struct command_machine *machine,
                                        const struct deployment *deployment)
{
    return deployment->sandboxes > 0 ||
           (mode_is_successor(machine) &&
            deployment->number < machine->backups.since);
}

/* Returns whether sandboxes may get owners: the cluster is not stopped for a
 * merge or a final backup, and is not being restored. */
static inline bool mode_may_place(const struct command_machine *machine)
{
    return !mode_is_merging(machine) && !mode_is_stopped_or_restoring(machine);
}

/* Returns whether the cluster may create sandboxes and names. */
static inline bool mode_may_create(const struct command_machine *machine)
{
    return !mode_is_merging(machine) && !mode_awaits_members(machine);
}

#endif
