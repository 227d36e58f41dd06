/* SPDX-License-Identifier: Apache-2.0
 * The database that stores states (registry/database.h).
 *
 *   none ──BIND──> in use ──SUSPECT──> suspect ──BIND──> in use
 *   empty cluster ──ADOPT_BEGIN──> ADOPT for each row ──ADOPTED──> in use
 *
 * Each step names the generation that its proposer has seen, so a step that is
 * late or repeated changes nothing. An adoption counts as a restore: nothing is
 * created or placed until it ends. SUCCEED is the ADOPT_BEGIN of a takeover
 * under the rule on leases (node/postgres/lease_rule.c). Such a cluster runs
 * from ADOPT_OPEN on, while its registry is still incomplete
 * (test/sim/models/open_adoption.py). */
#include "base/ascii.h"
#include "base/err.h"
#include "command/apply.h"
#include "command/backup_record.h"
#include "command/modes.h"

static void bind(struct apply *apply)
{
    const struct command_database *step = &apply->command->database;
    struct database *database = &apply->machine->database;
    /* The standby that was promoted has had each commit. */
    bool is_complete = !database->is_suspect &&
                       database->server.is_synchronous &&
                       step->system == database->server.system &&
                       step->timeline > database->server.timeline;

    database->generation = apply->index;
    database->server = (struct database_server){.system = step->system,
                                                .timeline = step->timeline};
    database->beat = 0;
    database->is_suspect = false;
    if (!is_complete) {
        evicted_doubt(&apply->machine->registry, ENTRIES_DATABASE,
                      apply->index);
    }
}

/* With an outdated beat, `ancestor` is the last epoch that the log shares with
 * the database. The log continues from there, so a recovery couldn't tell. */
static void note(struct apply *apply)
{
    const struct command_database *step = &apply->command->database;
    struct database *database = &apply->machine->database;

    database->server.is_synchronous = step->is_synchronous != 0;
    database->beat = u64_max(database->beat, step->number);
    if (step->number == DATABASE_BEAT_OUTDATED && database->missed_from == 0 &&
        apply_has_version(apply, COMMAND_VERSION_6)) {
        database->missed_from = step->ancestor + 1;
    }
}

static void end_adoption(struct apply *apply)
{
    struct command_machine *machine = apply->machine;

    machine->database.missed_from = 0;
    if (machine->database.is_adopting) {
        machine->database.is_adopting = false;
        machine->registry.is_incomplete = false;
        machine->backups.phase = BACKUPS_RUNNING;
        if (machine->database.succeeded_ms == 0) {
            machine->backups.restored_ms = apply->command->database.number;
        }
    }
}

int apply_database(struct apply *apply)
{
    const struct command_database *step = &apply->command->database;
    struct database *database = &apply->machine->database;

    if (apply->command->epoch != database->generation) {
        return ERR_STALE_EPOCH;
    }
    if (database->key == 0 && step->action == DATABASE_BIND) {
        database->key = step->key;
        database->owner = step->owner;
    }
    if (database->key == 0) {
        return ERR_NOT_FOUND;
    }
    switch ((enum database_action)step->action) {
    case DATABASE_BIND:
        bind(apply);
        break;
    case DATABASE_NOTE:
        note(apply);
        break;
    case DATABASE_SUSPECT:
        database->is_suspect = true;
        break;
    case DATABASE_TO_MEMBERS:
        database->target = STORE_MEMBERS;
        break;
    case DATABASE_TO_POSTGRES:
        database->target = STORE_POSTGRES;
        break;
    case DATABASE_ADOPTED:
        end_adoption(apply);
        break;
    }
    return 0;
}

/* A new cluster gets the rule before it binds the database. */
int apply_lease_rule(struct apply *apply)
{
    struct database *database = &apply->machine->database;
    enum lease_rule rule = (enum lease_rule)apply->command->database.rule;

    if (apply->command->epoch != database->generation) {
        return ERR_STALE_EPOCH;
    }
    if (rule == LEASE_RULE_RELEASED &&
        registry_count_leases(&apply->machine->registry) > 0) {
        return ERR_IN_USE;
    }
    database->rule = rule;
    return 0;
}

/* --- Adoption ------------------------------------------------------------- */

int apply_adopt_begin(struct apply *apply)
{
    const struct command_database *step = &apply->command->database;
    struct command_machine *machine = apply->machine;
    struct backups *backups = &machine->backups;
    int rv;

    if (!registry_has_no_sandbox(&machine->registry) ||
        machine->registry.copy_count > 0) {
        return ERR_EXISTS;
    }
    if (step->key == 0 ||
        (backups->phase != BACKUPS_RUNNING && !machine->database.is_adopting)) {
        return ERR_IN_USE;
    }
    rv = apply_raise_epochs(apply, apply->command->epoch > apply->index
                                       ? apply->command->epoch
                                       : apply->index);
    if (rv != 0) {
        return rv;
    }
    machine->database = (struct database){.key = step->key,
                                          .owner = step->owner,
                                          .former_owner = step->number,
                                          .is_adopting = true};
    bind(apply);
    backups->phase = BACKUPS_RESTORING;
    backups->since = apply->index;
    backups->run = step->owner;
    backups->restored_ms = 0;
    ascii_copy(backups->restored_name, sizeof(backups->restored_name),
               bytes_of_string("postgres"));
    backups->ancestors[0] = step->ancestor;
    backups->ancestor_count = step->ancestor != 0;
    return 0;
}

/* The successor continues a cluster that has run, so it waits for no further
 * members, and `delete_after` doesn't begin again. */
int apply_succeed(struct apply *apply)
{
    const struct command_database *step = &apply->command->database;
    struct command_machine *machine = apply->machine;
    int rv = machine->database.key == 0 ? apply_adopt_begin(apply) : ERR_EXISTS;

    if (rv != 0) {
        return rv;
    }
    machine->database.rule = LEASE_RULE_ON;
    machine->database.succeeded_ms = step->time_ms;
    machine->database.was_released = step->was_released != 0;
    machine->backups.restored_ms = step->restored_ms;
    machine->is_bootstrapped = true;
    machine->awaited_members = 0;
    return 0;
}

/* From now on an unknown id is treated like an id that may be evicted, so the
 * table for evictions has to exist. */
int apply_adopt_open(struct apply *apply)
{
    struct command_machine *machine = apply->machine;
    struct registry *registry = &machine->registry;

    if (apply->command->epoch != machine->database.generation ||
        !mode_is_successor(machine) || !mode_is_adopting_first(machine)) {
        return ERR_STALE_EPOCH;
    }
    if (registry->evicted == NULL &&
        evicted_open(registry, apply->index) != 0) {
        return ERR_NOMEM;
    }
    evicted_fence(registry->evicted, apply->index);
    registry->is_incomplete = true;
    machine->backups.phase = BACKUPS_RUNNING;
    return 0;
}

/* A sandbox keeps its creation epoch, so that its row counts as it is. A
 * cluster that runs may have removed the sandbox since the row was read. It may
 * also have created it, in a part of its log that a recovery has lost. */
static int adopt_sandbox(struct apply *apply,
                         const struct backup_record *record)
{
    const struct registry *registry = &apply->machine->registry;
    bool has_run = apply->command->backup.run == 0 || registry->is_incomplete;
    int rv;

    if (registry_sandbox(registry, record->id) != NULL ||
        (registry->is_incomplete &&
         evicted_removal(registry, record->id) != NULL)) {
        return 0;
    }
    if (record->created_epoch == 0 ||
        record->created_epoch >=
            (has_run ? apply->index : apply->machine->backups.since) ||
        record->sandbox.status == BACKUP_IMPORTING) {
        return ERR_BADARG;
    }
    rv = apply_import_sandbox(apply, record, record->created_epoch,
                              apply->index);
    if (rv != 0) {
        return rv;
    }
    /* The missing entry may return, as a late write. So a removal, or a move to
     * the members, has to leave a tombstone. */
    if (apply->command->backup.run == 0 && registry->evicted != NULL &&
        apply_has_version(apply, COMMAND_VERSION_9)) {
        apply->result->sandbox->is_marked = true;
        apply->result->sandbox->is_marked_in_database = true;
    }
    return apply_release_imported(apply, apply->result->sandbox, record);
}

/* With run 0, a running cluster takes back a row whose entry is lost, or
 * whose creation a recovery has lost. */
static bool may_adopt(const struct apply *apply)
{
    const struct command_machine *machine = apply->machine;
    const struct evicted *evicted = machine->registry.evicted;
    struct backup_record record;

    if (machine->database.is_adopting || apply->command->backup.run != 0) {
        return machine->database.is_adopting &&
               apply->command->backup.run == machine->backups.run;
    }
    if (backup_record_decode(apply->command->backup.record, &record) != 0 ||
        record.kind != BACKUP_SANDBOX) {
        return false;
    }
    if (database_was_missed(&machine->database, record.created_epoch)) {
        return true;
    }
    return evicted != NULL && evicted_may_have(&machine->registry, record.id) &&
           evicted->buckets[ENTRIES_DATABASE][evicted_bucket_of(record.id)]
                   .condition == BUCKET_LOST;
}

/* Its replica set is that of this entry, which supersedes a move of the former
 * owner. */
int apply_adopt(struct apply *apply)
{
    const struct command *command = apply->command;
    struct backup_record record;
    int rv;

    if (!may_adopt(apply)) {
        return ERR_IN_USE;
    }
    if (backup_record_decode(command->backup.record, &record) != 0 ||
        !database_is_among(command->replicas, command->replica_count) ||
        command->replica_count != 1) {
        return ERR_BADARG;
    }
    if (record.kind == BACKUP_SANDBOX) {
        return adopt_sandbox(apply, &record);
    }
    if (apply->machine->registry.is_incomplete) {
        return ERR_IN_USE; /* the copy may have been restored and dropped */
    }
    if (registry_copy(&apply->machine->registry, record.created_epoch) !=
        NULL) {
        return 0;
    }
    rv = apply_import_copy(apply, &record);
    if (rv == 0) {
        registry_copy(&apply->machine->registry, record.created_epoch)
            ->replica_set = apply->index;
    }
    return rv;
}
