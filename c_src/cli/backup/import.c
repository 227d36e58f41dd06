/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/import.h"

#include "backup/notes.h"
#include "base/err.h"
#include "base/mem.h"
#include "cli/backup/cluster.h"
#include "cli/backup/export.h"
#include "cli/backup/tables.h"
#include "cli/backup/transfer.h"
#include "io/sys.h"
#include "registry/outbox.h"
#include "state/timers.h"

/* --- The manifest --------------------------------------------------------- */

struct manifest_entry import_entry(const struct import *import, size_t index,
                                   struct backup_record *ret_record)
{
    const struct manifest *manifest = &import->reader.manifest;

    return manifest_entry(manifest, &manifest->places[index], ret_record);
}

const struct manifest_place *import_find(const struct import *import,
                                         const struct backup_record *record)
{
    uint8_t number[8];

    for (size_t i = 0; i < sizeof(number); i++) {
        number[i] = (uint8_t)(record->created_epoch >> (56 - 8 * i));
    }
    return record->kind == BACKUP_COPY
               ? map_get(&import->places[1], bytes_of(number, sizeof(number)))
               : map_get(&import->places[0], record->id);
}

int import_open(struct import *import, struct backup_job *job,
                const struct backup_summary *summary)
{
    struct manifest *manifest = &import->reader.manifest;
    uint64_t seed;
    int rv;

    *import = (struct import){.job = job};
    sys_random(&seed, sizeof(seed));
    map_init(&import->places[0], UINT32_MAX, seed);
    map_init(&import->places[1], UINT32_MAX, seed);
    rv = backup_reader_open(&import->reader, &job->repository, summary);
    if (rv != 0) {
        return rv;
    }
    import->progress = mem_alloc(manifest->entry_count);
    rv = import->progress == NULL ? ERR_NOMEM : 0;
    for (size_t i = 0; rv == 0 && i < manifest->entry_count; i++) {
        struct backup_record record;
        struct bytes bytes = import_entry(import, i, &record).record;
        bool is_copy = record.kind == BACKUP_COPY;

        /* The number of a copy follows its kind. */
        rv = map_put(&import->places[is_copy],
                     is_copy ? bytes_of(bytes.data + 1, 8) : record.id,
                     &manifest->places[i]);
    }
    return rv;
}

void import_close(struct import *import)
{
    map_close(&import->places[0]);
    map_close(&import->places[1]);
    mem_free(import->progress);
    listing_close(&import->erasures);
    backup_reader_close(&import->reader);
}

/* --- Selecting entries ---------------------------------------------------- */

int import_find_id(struct import *import, struct bytes id, size_t *ret_index)
{
    const struct manifest *manifest = &import->reader.manifest;
    struct backup_job *job = import->job;
    struct backup_record record = {.kind = BACKUP_SANDBOX, .id = id};
    const struct manifest_place *place = import_find(import, &record);

    if (place == NULL ||
        manifest_entry(manifest, place, &record).is_unreadable) {
        return backup_fail(
            job, ERR_NOT_FOUND,
            "backup %s has no %s %s; --backup names another backup, and "
            "`quorate backup find` lists those that have it",
            import->reader.summary.name.text,
            place == NULL ? "sandbox" : "readable state of",
            backup_label(id).text);
    }
    *ret_index = (size_t)(place - manifest->places);
    return notes_is_erased(&job->repository, &import->erasures, &record)
               ? backup_fail(job, ERR_REFUSED,
                             "%s was erased after this backup",
                             backup_label(id).text)
               : 0;
}

int import_select(struct import *import)
{
    struct backup_job *job = import->job;
    const struct options_local *local = &job->options->local;
    bool lacks_prefix = local->prefix != NULL;
    size_t index;
    int rv =
        repository_list(&job->repository, NOTES_ERASURES, &import->erasures);

    for (size_t i = 0; rv == 0 && i < local->sandbox_count; i++) {
        rv = import_find_id(import, bytes_of_string(local->sandbox_ids[i]),
                            &index);
    }
    import->sandboxes = import->copies = import->erased = 0;
    for (size_t i = 0; rv == 0 && i < import->reader.manifest.entry_count;
         i++) {
        struct backup_record record;
        const struct manifest_entry entry = import_entry(import, i, &record);
        bool is_copy = record.kind == BACKUP_COPY;

        import->progress[i] = IMPORT_LEFT_OUT;
        if (!backup_selects(job, record.id)) {
            continue;
        }
        if (notes_is_erased(&job->repository, &import->erasures, &record)) {
            import->erased++;
        } else if (!is_copy || !entry.is_unreadable) {
            import->progress[i] = IMPORT_DUE;
            import->sandboxes += !is_copy;
            import->copies += is_copy;
            lacks_prefix &= is_copy || !backup_has_prefix(job, record.id);
        }
    }
    return rv == 0 && lacks_prefix
               ? backup_fail(job, ERR_NOT_FOUND,
                             "backup %s has no sandbox whose id begins with %s",
                             import->reader.summary.name.text,
                             backup_label(bytes_of_string(local->prefix)).text)
               : rv;
}

void import_skip(struct import *import, size_t index, const char *why)
{
    struct backup_record record;

    (void)import_entry(import, index, &record);
    backup_tell(import->job, "%s is left out: %s", backup_label(record.id).text,
                why);
    import->job->has_warning = true;
    import->progress[index] = IMPORT_LEFT_OUT;
    import->sandboxes--;
    import->skipped++;
}

int import_select_states(struct import *import)
{
    int rv = import_select(import);

    for (size_t i = 0; rv == 0 && i < import->reader.manifest.entry_count;
         i++) {
        struct backup_record record;
        const struct manifest_entry entry = import_entry(import, i, &record);

        if (record.kind == BACKUP_COPY) {
            import->progress[i] = IMPORT_LEFT_OUT;
        } else if (import->progress[i] == IMPORT_DUE && entry.is_unreadable) {
            import_skip(import, i, "this partial backup lacks its state");
        }
    }
    import->copies = 0;
    return rv;
}

/* The server wakes to report its work, and to project its state again. */
int import_hold_work(const struct import *import, bool is_copy,
                     struct backup_record *record, struct buf *options)
{
    int rv;

    buf_init(options, REGISTRY_OPTIONS_SIZE_MAX);
    if (import->is_lossless || record->kind != BACKUP_SANDBOX ||
        !options_have_outbox(record->sandbox.options)) {
        return 0;
    }
    rv = outbox_mark_restored(record->sandbox.options,
                              is_copy ? OUTBOX_COPY : OUTBOX_BACKUP,
                              sys_wall_ms(), options);
    record->sandbox.options = buf_bytes(options);
    if (!is_copy && record->sandbox.status == BACKUP_SLEEPING) {
        record->sandbox.status = BACKUP_ACTIVE;
    }
    return rv;
}

int import_drop_timers(struct import *import, struct bytes id,
                       struct buf *value)
{
    int rv =
        import->job->options->local.no_timers != 0 ? timers_remove(value) : 0;

    return rv == 0 ? 0
                   : backup_fail(import->job, rv,
                                 "cannot remove the timers of %s: %s",
                                 backup_label(id).text, err_text(rv));
}

/* --- A whole cluster ------------------------------------------------------ */

struct comparison {
    struct import *import;
    struct member_session *session;
    uint64_t since;
};

/* Keeps what an interrupted restore of this backup has completed, and removes
 * what doesn't belong here. Nothing tells whether a copy has its state, so
 * copies are imported again. Nor does anything tell whether a sandbox was
 * imported with its timers, so --no-timers begins again. */
static int compare(void *arg, const struct listed_record *listed)
{
    const struct comparison *comparison = (const struct comparison *)arg;
    struct import *import = comparison->import;
    const struct backup_record *record = &listed->record;
    const struct manifest_place *place = import_find(import, record);
    uint8_t *progress =
        place == NULL
            ? NULL
            : &import->progress[place - import->reader.manifest.places];
    bool is_copy = record->kind == BACKUP_COPY;
    struct session_answer answer;
    struct buf *call;
    int rv;

    if (progress != NULL && *progress != IMPORT_LEFT_OUT &&
        (is_copy || (record->created_epoch >= comparison->since &&
                     import->job->options->local.no_timers == 0))) {
        if (!is_copy && record->sandbox.status != BACKUP_IMPORTING) {
            *progress = IMPORT_DONE;
            import->earlier++;
        }
        return 0;
    }
    call = is_copy ? session_begin(comparison->session, "conflict_resolver",
                                   "discard_copy", 2)
                   : session_begin(comparison->session, "quorate",
                                   "stop_sandbox", 1);
    etf_put_binary(call, record->id);
    if (is_copy) {
        etf_put_u64(call, record->created_epoch);
    }
    rv = session_send(comparison->session, 0);
    /* If a removal fails, the cluster refuses the end of the restore. */
    return rv == 0 &&
                   session_pending(comparison->session) == SESSION_CALLS_MAX - 1
               ? session_take(comparison->session, &answer)
               : rv;
}

static int begin_restore(struct import *import, struct member_session *session,
                         uint64_t epoch, struct bytes ancestors)
{
    struct term_map *call = session_begin_backup(session, "begin_restore", 1);
    struct session_answer answer;
    int rv;

    sys_random(&import->run, sizeof(import->run));
    import->run |= 1;
    pair_u64(call, "run", import->run);
    pair_u64(call, "epoch", epoch);
    pair_string(call, "name", import->reader.summary.name.text);
    pair_binary(call, "ancestors", ancestors);
    rv = session_call_allowing(session, "already_exists", &answer);
    if (bytes_is(answer.error, "already_exists")) {
        return backup_fail(import->job, ERR_REFUSED,
                           "the cluster is not empty any more; start its "
                           "members with `await_restore`");
    }
    return rv;
}

static int end_restore(struct import *import, struct member_session *session)
{
    struct term_map *call = session_begin_backup(session, "end_restore", 1);
    struct session_answer answer;
    int rv;

    pair_u64(call, "run", import->run);
    pair_u64(call, "sandboxes", import->sandboxes);
    pair_u64(call, "copies", import->copies);
    rv = session_call(session, &answer);
    if (rv == 0 && (bytes_is(answer.error, "not_found") ||
                    bytes_is(answer.error, "in_use"))) {
        return backup_fail(import->job, ERR_TIMEOUT,
                           "another command has changed the cluster during "
                           "the restore");
    }
    return rv == 0 && answer.error.size > 0
               ? session_unexpected(session, &answer)
               : rv;
}

/* The erasures are read once the cluster refuses new ones. */
int import_cluster(struct import *import, struct member_session *session,
                   uint64_t epoch, struct bytes ancestors)
{
    struct comparison comparison = {.import = import, .session = session};
    struct cluster_view view;
    const struct manifest *manifest = &import->reader.manifest;
    int rv = backup_tables_restore(session, manifest, TABLE_BEFORE_RESTORE,
                                   import->run);

    rv = rv != 0 ? rv : begin_restore(import, session, epoch, ancestors);
    rv = rv != 0 ? rv
                 : backup_tables_restore(session, manifest,
                                         TABLE_BEFORE_SANDBOXES, import->run);
    rv = rv != 0 ? rv : cluster_view_ask(session, &view);
    rv = rv != 0 ? rv : import_select(import);
    if (rv != 0) {
        return rv;
    }
    comparison.since = view.since;
    rv = backup_list_records(session, compare, &comparison);
    rv = rv != 0 ? rv : transfer_entries(import, session);
    rv = rv != 0 ? rv
                 : cluster_restore_labels(session, manifest,
                                          &import->labels_skipped);
    rv = rv != 0 ? rv
                 : backup_tables_restore(session, manifest,
                                         TABLE_AFTER_SANDBOXES, import->run);
    return rv != 0 ? rv : end_restore(import, session);
}
