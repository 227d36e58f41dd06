/* SPDX-License-Identifier: Apache-2.0
 * Final backups and restores (registry/backups.h; the rules for epochs are
 * checked by test/sim/models/backup.py).
 *
 *   IMPORT ──> {failed, importing} ──state written, IMPORTED──> status in the
 *                   └─ IMPORT again: a new creation epoch       backup
 *
 * So no sandbox starts without its state, and a write of an interrupted restore
 * can't reach a later one. */
#include "base/ascii.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/numbers.h"
#include "command/apply.h"
#include "command/backup_record.h"
#include "etf/term.h"
#include "registry/alarms.h"
#include "registry/iterator.h"
#include "registry/sleeping.h"
#include "registry/tables.h"
#include "registry/troubles.h"

/* --- What the phases allow ------------------------------------------------ */

static bool is_about_merge(enum command_type type)
{
    return type == COMMAND_RECEIVE || type == COMMAND_BRING ||
           type == COMMAND_ADMIT || type == COMMAND_SUSPEND;
}

/* A worker keeps its lease until it has handed back its sandboxes, even if it
 * has to attach to another member. */
static bool keeps_lease(const struct apply *apply)
{
    const struct command *command = apply->command;
    const struct worker *worker;

    if (command->type != COMMAND_ATTACH_PROCESS) {
        return command_is_renewal(command->type);
    }
    worker = registry_worker(&apply->machine->registry, command->worker);
    return worker != NULL && bytes_equal(command->agent.incarnation,
                                         bytes_of(worker->incarnation,
                                                  sizeof(worker->incarnation)));
}

/* Returns whether a command has to wait for the end of an adoption. The
 * adoption may still come to a row, or come to it again. Once the cluster runs,
 * only an entry or a tombstone in the database shows that a row was adopted. */
static bool disturbs_adoption(const struct registry *registry,
                              enum command_type type)
{
    if (type == COMMAND_DISCARD || type == COMMAND_DISCARD_ALL) {
        return true;
    }
    return registry->is_incomplete
               ? type == COMMAND_MOVE || type == COMMAND_VOID_ENTRIES ||
                     type == COMMAND_BACKUP_STOP
               : type == COMMAND_STOP;
}

bool apply_backups_allow(const struct apply *apply, bool only_ends)
{
    const struct backups *backups = &apply->machine->backups;
    const struct command *command = apply->command;
    const struct registry *registry = &apply->machine->registry;
    enum command_type type = command->type;

    if (is_about_merge(type)) {
        /* A source runs nothing until apply_admit() has answered it. */
        return !backups_has_ancestor(backups, command->merge.cluster) &&
               ((backups->phase == BACKUPS_RUNNING &&
                 !registry->is_incomplete) ||
                type == COMMAND_ADMIT);
    }
    if (apply->machine->database.is_adopting &&
        disturbs_adoption(registry, type)) {
        return false;
    }
    if (backups->phase == BACKUPS_STOPPED) {
        return only_ends || keeps_lease(apply) || type == COMMAND_MOVE ||
               type == COMMAND_MOVED || type == COMMAND_BACKUP_STOP;
    }
    return backups->phase == BACKUPS_RUNNING ||
           (type != COMMAND_CLAIM && type != COMMAND_PLACE &&
            type != COMMAND_GIVE_UP && type != COMMAND_LOCK &&
            type != COMMAND_LOCK_EPHEMERAL);
}

/* --- Backups -------------------------------------------------------------- */

static void note_first(struct backups *backups, uint64_t time_ms)
{
    backups->first_ms = backups->first_ms != 0 ? backups->first_ms : time_ms;
}

int apply_backup_note(struct apply *apply)
{
    const struct command_backup *note = &apply->command->backup;
    struct backups *backups = &apply->machine->backups;
    struct backups_result *last = &backups->last[note->job];

    note_first(backups, note->time_ms);
    if (note->has_failed != 0) {
        last->failed_ms = note->time_ms;
        return 0;
    }
    *last = (struct backups_result){.time_ms = note->time_ms,
                                    .duration_ms = note->duration_ms,
                                    .sandboxes = note->sandboxes,
                                    .size = note->size};
    ascii_copy(last->name, sizeof(last->name), note->name);
    return 0;
}

/* Replaces the entry of that location, or in a full table the oldest entry. */
int apply_note_repository(struct apply *apply)
{
    const struct command_backup *note = &apply->command->backup;
    struct backups_repositories *used = &apply->machine->repositories;
    struct backups_repository *entries = used->entries;
    uint8_t at = 0;

    while (at < used->count && at < BACKUPS_REPOSITORIES_MAX - 1 &&
           !bytes_is(note->location, entries[at].location)) {
        at++;
    }
    if (at == used->count) {
        used->count++;
    }
    memmove(entries + 1, entries, at * sizeof(*entries));
    *entries =
        (struct backups_repository){.id = note->run, .place = note->place};
    memcpy(entries->location, note->location.data, note->location.size);
    ascii_copy(entries->name, sizeof(entries->name), note->name);
    return 0;
}

int apply_backup_stop(struct apply *apply)
{
    struct backups *backups = &apply->machine->backups;

    if (backups->phase == BACKUPS_RUNNING) {
        backups->phase = BACKUPS_STOPPED;
        backups->since = apply->index;
        backups->run = apply->command->backup.run;
        apply_emit_cluster(apply, EVENT_CLUSTER_STOPPED, 0);
    }
    return backups->phase == BACKUPS_STOPPED &&
                   backups->run == apply->command->backup.run
               ? 0
               : ERR_IN_USE;
}

int apply_backup_resume(struct apply *apply)
{
    struct backups *backups = &apply->machine->backups;

    if (backups->since != apply->command->epoch ||
        backups->phase == BACKUPS_RESTORING) {
        return ERR_STALE_EPOCH;
    }
    if (backups->phase == BACKUPS_RUNNING) {
        return 0; /* repeated */
    }
    backups->phase = BACKUPS_RUNNING;
    return apply_fence_holders(apply);
}

/* --- The restore of a cluster --------------------------------------------- */

static void take_ancestors(struct backups *backups, struct bytes ids)
{
    backups->ancestor_count = (uint8_t)(ids.size / 8);
    for (size_t i = 0; i < backups->ancestor_count; i++) {
        backups->ancestors[i] = big_endian_get(ids.data + 8 * i, 8);
    }
}

/* Also continues a restore, or turns to another backup. */
int apply_import_begin(struct apply *apply)
{
    const struct command_backup *begin = &apply->command->backup;
    const struct registry *registry = &apply->machine->registry;
    struct backups *backups = &apply->machine->backups;
    bool is_restoring = backups->phase == BACKUPS_RESTORING;
    int rv;

    if (apply->machine->database.is_adopting) {
        return ERR_IN_USE;
    }
    if (!is_restoring &&
        (!registry_has_no_sandbox(registry) || registry->copy_count > 0)) {
        return ERR_EXISTS;
    }
    if (!is_restoring || !bytes_is(begin->name, backups->restored_name)) {
        /* At least by 1, so that earlier imports of this entry are older. */
        rv = apply_raise_epochs(apply, apply->command->epoch > apply->index
                                           ? apply->command->epoch
                                           : apply->index);
        if (rv != 0) {
            return rv;
        }
        backups->since = apply->index;
        ascii_copy(backups->restored_name, sizeof(backups->restored_name),
                   begin->name);
        take_ancestors(backups, begin->ancestors);
    }
    backups->phase = BACKUPS_RESTORING;
    backups->restored_ms = 0;
    backups->run = begin->run;
    return 0;
}

/* A sandbox that was started provisionally before the restore may leave a
 * conflict copy of its own meanwhile. */
static uint64_t count_imported_copies(const struct apply *apply)
{
    const struct registry *registry = &apply->machine->registry;
    uint64_t count = 0;

    if (!apply_has_version(apply, COMMAND_VERSION_9)) {
        return registry->copy_count;
    }
    LIST_FOREACH (link, &registry->copies) {
        count += LIST_ENTRY(link, struct copy, link)->number <
                 apply->machine->backups.since;
    }
    return count;
}

/* Nothing runs yet, so this may look at all sandboxes in one step. */
static bool is_complete(const struct apply *apply)
{
    const struct registry *registry = &apply->machine->registry;
    const struct sandbox *sandbox;
    size_t position = 0;

    while ((sandbox = map_next(&registry->sandboxes, &position)) != NULL) {
        if (backup_is_importing(sandbox) ||
            sandbox->created_epoch < apply->machine->backups.since) {
            return false;
        }
    }
    return registry->sandboxes.count + evicted_count(registry) ==
               apply->command->backup.sandboxes &&
           count_imported_copies(apply) == apply->command->backup.copies;
}

int apply_import_end(struct apply *apply)
{
    struct backups *backups = &apply->machine->backups;

    if (backups->run != apply->command->backup.run) {
        return ERR_IN_USE;
    }
    if (backups->phase != BACKUPS_RESTORING) {
        return 0; /* repeated */
    }
    if (!is_complete(apply)) {
        return ERR_NOT_FOUND;
    }
    backups->phase = BACKUPS_RUNNING;
    backups->restored_ms = apply->command->backup.time_ms;
    note_first(backups, backups->restored_ms);
    return 0;
}

/* --- Sandboxes and conflict copies ---------------------------------------- */

/* Run 0 imports one sandbox into a running cluster. */
static int take_record(const struct apply *apply,
                       struct backup_record *ret_record)
{
    const struct command *command = apply->command;
    const struct backups *backups = &apply->machine->backups;
    int rv = backup_record_decode(command->backup.record, ret_record);

    if (rv != 0 || !bytes_equal(ret_record->id, command->id)) {
        return ERR_BADARG;
    }
    return command->backup.run ==
                   (backups->phase == BACKUPS_RESTORING ? backups->run : 0)
               ? 0
               : ERR_IN_USE;
}

/* A copy keeps its number, which makes the command idempotent. The epochs of a
 * restored cluster are far above these numbers. */
int apply_import_copy(struct apply *apply, const struct backup_record *record)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    struct copy *copy = registry_copy(registry, record->created_epoch);
    struct copy values = {.number = record->created_epoch,
                          .epoch = record->copy.epoch,
                          .time_s = record->copy.time_s,
                          .size = record->copy.size,
                          .how = COPY_TAKE,
                          .kind = record->copy.lasts ? COPY_LASTS
                                                     : COPY_OF_DUPLICATE,
                          .replica_count = command->replica_count,
                          .id = record->id,
                          .about = record->copy.about,
                          .outcome = record->copy.outcome};
    int rv;

    if (command->backup.run == 0 || values.number == 0 ||
        values.number >= apply->machine->backups.since ||
        values.epoch > apply->index) {
        return ERR_BADARG;
    }
    apply->result->epoch = values.number;
    if (copy != NULL) {
        return bytes_equal(copy->id, record->id) ? 0 : ERR_EXISTS;
    }
    memcpy(values.replicas, command->replicas,
           command->replica_count * sizeof(values.replicas[0]));
    rv = registry_add_copy(registry, &values, &copy);
    if (rv == ERR_LIMIT) {
        /* Copies that came and went during the backup may exceed the limit for
         * duplicates. */
        values.kind = COPY_LASTS;
        rv = registry_add_copy(registry, &values, &copy);
    }
    if (rv == 0) {
        apply_emit_copy(apply, EVENT_COPY_KEPT, copy);
    }
    return rv;
}

int apply_import_sandbox(struct apply *apply,
                         const struct backup_record *record,
                         uint64_t created_epoch, uint64_t replica_set)
{
    const struct sandbox values = {.id = record->id,
                                   .spec = record->sandbox.spec,
                                   .options = record->sandbox.options,
                                   .created_epoch = created_epoch,
                                   .replica_set = replica_set,
                                   .epoch = apply->index,
                                   .need = record->sandbox.need,
                                   .priority = record->sandbox.priority,
                                   .has_run = record->sandbox.has_run,
                                   .replica_count =
                                       apply->command->replica_count,
                                   .replicas = apply->command->replicas};
    struct sandbox *sandbox = NULL;
    int rv = apply_knows_options(apply, values.options)
                 ? apply_add_sandbox(apply, &values, NULL, &sandbox)
                 : ERR_UNSUPPORTED;

    if (rv == 0) {
        registry_fail_sandbox(&apply->machine->registry, sandbox);
        sandbox->is_pinned = record->sandbox.is_pinned;
        apply->result->sandbox = sandbox;
        apply_emit_sandbox(apply, EVENT_IMPORTED, sandbox, NULL);
    }
    return rv;
}

static int import_sandbox(struct apply *apply,
                          const struct backup_record *record)
{
    struct registry *registry = &apply->machine->registry;
    const struct sandbox *sandbox = registry_sandbox(registry, record->id);
    int rv = 0;

    if (sandbox != NULL && !backup_is_importing(sandbox)) {
        return ERR_EXISTS;
    }
    if (sandbox != NULL) {
        rv = apply_stop(apply);
    }
    if (rv == 0 && !apply_may_grant(apply)) {
        rv = ERR_BUSY;
    }
    rv = rv != 0 ? rv : apply_import_sandbox(apply, record, apply->index, 0);
    return rv != 0 ? rv
                   : registry_put_failures(registry, apply->result->sandbox, 0,
                                           backup_importing_reason());
}

int apply_import(struct apply *apply)
{
    struct backup_record record;
    int rv = take_record(apply, &record);

    if (rv != 0) {
        return rv;
    }
    return record.kind == BACKUP_COPY ? apply_import_copy(apply, &record)
                                      : import_sandbox(apply, &record);
}

static int import_failure(struct apply *apply, struct sandbox *sandbox,
                          const struct backup_record *record)
{
    struct registry *registry = &apply->machine->registry;
    uint8_t count = record->sandbox.failures > 0 ? record->sandbox.failures : 1;
    int rv =
        registry_put_failures(registry, sandbox, count, record->sandbox.reason);

    if (rv != 0 || record->sandbox.status != BACKUP_QUARANTINED) {
        return rv;
    }
    return registry_put_facts(
        registry, sandbox,
        (struct trouble_facts){.losses = count > 2 ? count : 2,
                               .is_quarantined = true});
}

int apply_release_imported(struct apply *apply, struct sandbox *sandbox,
                           const struct backup_record *record)
{
    struct registry *registry = &apply->machine->registry;
    bool has_timers = term_has(sandbox->options, "timers");
    int rv;

    if (record->sandbox.status >= BACKUP_FAILED) {
        return import_failure(apply, sandbox, record);
    }
    rv = registry_put_failures(registry, sandbox, 0, bytes_of(NULL, 0));
    ensure(rv == 0); /* clearing allocates nothing */
    /* Only the state tells when its timers are due. The leader reads that since
     * version 5 (node/backups/alarms.c); before, such a sandbox wakes. */
    if (record->sandbox.status == BACKUP_SLEEPING &&
        (!has_timers || apply_has_version(apply, COMMAND_VERSION_5))) {
        registry_sleep_imported(registry, sandbox);
        return has_timers ? registry_set_alarm(registry, sandbox, ALARM_UNREAD)
                          : 0;
    }
    if (sandbox->is_lock) {
        return apply_lock_for_nobody(apply, sandbox);
    }
    registry_revive_sandbox(registry, sandbox);
    apply_emit_sandbox(apply, EVENT_UNPLACED, sandbox, NULL);
    return 0;
}

/* A sandbox that has run since the leader's read has no unread alarm. */
int apply_set_alarm(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, apply->command->id);
    uint64_t at_ms = apply->command->backup.time_ms;

    if (sandbox == NULL || sandbox->epoch != apply->command->epoch ||
        registry_alarm_ms(registry, sandbox) != ALARM_UNREAD) {
        return ERR_STALE_EPOCH;
    }
    registry_iterator_before_change(registry, &sandbox->item);
    alarms_forget(registry, sandbox);
    return at_ms == 0 ? 0 : registry_set_alarm(registry, sandbox, at_ms);
}

/* The record has the creation epoch that IMPORT gave. */
int apply_imported(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, apply->command->id);
    struct backup_record record;
    int rv = take_record(apply, &record);

    if (rv != 0) {
        return rv;
    }
    if (record.kind != BACKUP_SANDBOX ||
        record.sandbox.status == BACKUP_IMPORTING) {
        return ERR_BADARG;
    }
    if (sandbox == NULL || sandbox->created_epoch != record.created_epoch) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    if (!backup_is_importing(sandbox)) {
        return 0; /* repeated */
    }
    return apply_release_imported(apply, sandbox, &record);
}
