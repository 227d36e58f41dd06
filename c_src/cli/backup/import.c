/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/import.h"

#include "backup/notes.h"
#include "base/err.h"
#include "base/mem.h"
#include "cli/backup/cluster.h"
#include "cli/backup/export.h"
#include "cli/backup/import_pages.h"
#include "cli/backup/tables.h"
#include "cli/backup/transfer.h"
#include "io/sys.h"
#include "registry/outbox.h"
#include "registry/tree_spec.h"
#include "state/timers.h"

/* --- The manifest --------------------------------------------------------- */

struct manifest_entry import_entry(const struct import *import, size_t index,
                                   struct backup_record *ret_record)
{
    return backup_reader_entry(&import->reader, index, ret_record);
}

static void forget_part(struct import *import)
{
    map_close(&import->places[0]);
    map_close(&import->places[1]);
    mem_free(import->progress);
    import->progress = NULL;
    import->part = SIZE_MAX;
}

static bool is_erased(const struct import *import,
                      const struct backup_record *record)
{
    return notes_is_erased(&import->job->repository, &import->erasures, record);
}

static int index_entry(struct import *import, size_t index)
{
    struct backup_record record;
    const struct manifest_entry entry = import_entry(import, index, &record);
    bool is_copy = record.kind == BACKUP_COPY;
    bool is_useless = import->is_of_states ? is_copy || entry.is_unreadable
                                           : is_copy && entry.is_unreadable;

    import->progress[index] = is_useless ||
                                      !backup_selects(import->job, record.id) ||
                                      is_erased(import, &record)
                                  ? IMPORT_LEFT_OUT
                                  : IMPORT_DUE;
    /* The number of a copy follows its kind. */
    return map_put(&import->places[is_copy],
                   is_copy ? bytes_of(entry.record.data + 1, 8) : record.id,
                   &import->reader.part->places[index]);
}

static int turn_to(struct import *import, size_t part)
{
    struct backup_reader *reader = &import->reader;
    uint64_t seed;
    int rv;

    if (part == import->part) {
        return 0;
    }
    forget_part(import);
    sys_random(&seed, sizeof(seed));
    map_init(&import->places[0], UINT32_MAX, seed);
    map_init(&import->places[1], UINT32_MAX, seed);
    rv = backup_reader_seek(reader, part);
    rv = rv != 0 ? rv
                 : map_reserve(&import->places[0], reader->part->entry_count);
    import->progress = mem_alloc(reader->part->entry_count);
    rv = rv == 0 && import->progress == NULL ? ERR_NOMEM : rv;
    for (size_t i = 0; rv == 0 && i < reader->part->entry_count; i++) {
        rv = index_entry(import, i);
    }
    import->part = rv == 0 ? part : SIZE_MAX;
    return rv;
}

int import_find(struct import *import, const struct backup_record *record,
                size_t *ret_index)
{
    const struct manifest_place *place;
    uint8_t number[8];
    int rv =
        turn_to(import, manifest_part_of(&import->reader.manifest, record));

    if (rv != 0) {
        return rv;
    }
    big_endian_put(number, record->created_epoch, sizeof(number));
    place = record->kind == BACKUP_COPY
                ? map_get(&import->places[1], bytes_of(number, sizeof(number)))
                : map_get(&import->places[0], record->id);
    if (place == NULL) {
        return ERR_NOT_FOUND;
    }
    *ret_index = (size_t)(place - import->reader.part->places);
    return 0;
}

int import_open(struct import *import, struct backup_job *job,
                const struct backup_summary *summary)
{
    *import = (struct import){.job = job, .part = SIZE_MAX};
    return backup_reader_open(&import->reader, &job->repository, summary);
}

void import_close(struct import *import)
{
    forget_part(import);
    listing_close(&import->erasures);
    backup_reader_close(&import->reader);
}

/* --- Selecting entries ---------------------------------------------------- */

/* The last part has the conflict copies of all ids. */
static bool may_select(const struct backup_job *job, struct id_range range)
{
    const struct options_local *local = &job->options->local;
    bool may = !backup_has_selection(job) || range.last.size == 0 ||
               backup_has_prefix(job, range.after) ||
               (local->prefix != NULL &&
                id_range_has(range, bytes_of_string(local->prefix)));

    for (size_t i = 0; !may && i < local->sandbox_count; i++) {
        may = id_range_has(range, bytes_of_string(local->sandbox_ids[i]));
    }
    return may;
}

int import_each_part(struct import *import, import_visit_cb *visit, void *arg)
{
    const struct manifest *manifest = &import->reader.manifest;
    int rv = 0;

    for (size_t i = 0; rv == 0 && i <= manifest->part_count; i++) {
        if (may_select(import->job, manifest_range(manifest, i))) {
            rv = turn_to(import, i);
            rv = rv != 0 ? rv : visit(arg, i);
        }
    }
    return rv;
}

struct visitor {
    struct import *import;
    import_visit_cb *visit;
    void *arg;
};

static int visit_due(void *arg, size_t part)
{
    const struct visitor *visitor = (const struct visitor *)arg;
    const struct import *import = visitor->import;
    int rv = 0;

    (void)part;
    for (size_t i = 0; rv == 0 && i < import->reader.part->entry_count; i++) {
        rv = import->progress[i] == IMPORT_DUE ? visitor->visit(visitor->arg, i)
                                               : 0;
    }
    return rv;
}

int import_each_due(struct import *import, import_visit_cb *visit, void *arg)
{
    return import_each_part(import, visit_due,
                            &(struct visitor){import, visit, arg});
}

int import_find_id(struct import *import, struct bytes id, size_t *ret_index)
{
    struct backup_job *job = import->job;
    struct backup_record record = {.kind = BACKUP_SANDBOX, .id = id};
    int rv = import_find(import, &record, ret_index);

    if (rv == ERR_NOT_FOUND ||
        (rv == 0 && import_entry(import, *ret_index, &record).is_unreadable)) {
        return backup_fail(
            job, ERR_NOT_FOUND,
            "backup %s has no %s %s; --backup names another backup, and "
            "`quorate backup find` lists those that have it",
            import->reader.summary.name.text,
            rv != 0 ? "sandbox" : "readable state of", backup_label(id).text);
    }
    return rv == 0 && is_erased(import, &record)
               ? backup_fail(job, ERR_REFUSED,
                             "%s was erased after this backup",
                             backup_label(id).text)
               : rv;
}

int import_read_erasures(struct import *import)
{
    forget_part(import);
    return repository_list(&import->job->repository, NOTES_ERASURES,
                           &import->erasures);
}

struct selection {
    struct import *import;
    bool lacks_prefix;
};

static int count_part(void *arg, size_t part)
{
    struct selection *selection = (struct selection *)arg;
    struct import *import = selection->import;

    backup_progress(import->job, "parts read", part,
                    import->reader.manifest.part_count + 1);
    for (size_t i = 0; i < import->reader.part->entry_count; i++) {
        bool is_due = import->progress[i] == IMPORT_DUE;
        struct backup_record record;

        (void)import_entry(import, i, &record);
        if (!backup_selects(import->job, record.id)) {
            continue;
        }
        if (!is_due && is_erased(import, &record)) {
            import->erased++;
        } else if (record.kind == BACKUP_COPY) {
            import->copies += is_due;
        } else {
            import->sandboxes++;
            import->ephemeral_locks += is_due && backup_is_ephemeral(&record);
            selection->lacks_prefix &=
                !backup_has_prefix(import->job, record.id);
            if (!is_due) {
                import_skip(import, i, "this partial backup lacks its state");
            }
        }
    }
    return 0;
}

int import_select(struct import *import)
{
    struct backup_job *job = import->job;
    const struct options_local *local = &job->options->local;
    struct selection selection = {import, true};
    size_t index = 0;
    int rv = import_read_erasures(import);

    for (size_t i = 0; rv == 0 && i < local->sandbox_count; i++) {
        rv = import_find_id(import, bytes_of_string(local->sandbox_ids[i]),
                            &index);
    }
    import->sandboxes = import->copies = import->erased = 0;
    import->ephemeral_locks = 0;
    rv = rv != 0 ? rv : import_each_part(import, count_part, &selection);
    return rv == 0 && local->prefix != NULL && selection.lacks_prefix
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
    import->is_of_states = true;
    return import_select(import);
}

#define NEVER_MS (UINT64_C(1) << 52)

/* Its timers count from the time in `restored` (quorate_tree_origin.erl). */
static bool is_tree_with_timers(const struct backup_record *record)
{
    return tree_spec_is(record->sandbox.spec) &&
           term_has(record->sandbox.options, "timers");
}

void import_choose_work(struct import *import, bool is_copy)
{
    const struct options_local *local = &import->job->options->local;

    import->runs_work = local->run_work != 0;
    import->cutoff_ms = import->runs_work ? 0 : sys_wall_ms();
    import->drops_timers =
        local->no_timers != 0 || (is_copy && local->with_timers == 0);
}

/* The server wakes to report its work, and to project its state again. */
int import_hold_work(const struct import *import, bool is_copy,
                     struct backup_record *record, struct buf *options)
{
    struct outbox_hold hold = {.kind = import->runs_work ? OUTBOX_RUN
                                       : is_copy         ? OUTBOX_COPY
                                                         : OUTBOX_BACKUP};
    uint64_t cutoff_ms = import->cutoff_ms;
    bool has_work;
    int rv;

    buf_init(options, REGISTRY_OPTIONS_SIZE_MAX);
    if (import->is_lossless || record->kind != BACKUP_SANDBOX) {
        return 0;
    }
    has_work = options_have_outbox(record->sandbox.options);
    if (has_work || is_tree_with_timers(record)) {
        hold.number = sys_wall_ms();
    }
    /* A tree has its timers in its state, so it sets them all aside itself. */
    if (is_copy && import->drops_timers && tree_spec_is(record->sandbox.spec)) {
        cutoff_ms = NEVER_MS;
    }
    if (outbox_lacks_cutoff(record->sandbox.spec, record->sandbox.options,
                            cutoff_ms)) {
        hold.cutoff_ms = cutoff_ms;
    }
    if (outbox_hold_is_empty(hold)) {
        return 0;
    }
    import->job->holds_work |= !is_copy;
    rv = outbox_add_hold(record->sandbox.options, hold, options);
    record->sandbox.options = buf_bytes(options);
    if (has_work && !is_copy && record->sandbox.status == BACKUP_SLEEPING) {
        record->sandbox.status = BACKUP_ACTIVE;
    }
    return rv;
}

int import_copy_state(struct import *import, struct bytes id,
                      struct bytes state, struct buf *value)
{
    int rv;

    buf_clear(value);
    buf_put_bytes(value, state);
    rv = buf_error(value);
    if (rv != 0 || !import->drops_timers) {
        return rv;
    }
    rv = timers_remove(value);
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
    struct bytes after; /* the ids up to it are restored */
};

/* A restore that began with a hold continues with it. Returns false if it holds
 * the work now, but imported this server with --run-work. */
static bool follow_cutoff(struct import *import, size_t index,
                          const struct backup_record *record)
{
    uint64_t found_ms = term_get_u64(record->sandbox.options, "timers_held");
    struct backup_record saved;

    (void)import_entry(import, index, &saved);
    if (found_ms > term_get_u64(saved.sandbox.options, "timers_held")) {
        import->cutoff_ms =
            u64_max(import->cutoff_ms, u64_min(found_ms, sys_wall_ms()));
        import->is_lossless = import->runs_work = false;
        return true;
    }
    return !outbox_lacks_cutoff(saved.sandbox.spec, saved.sandbox.options,
                                import->cutoff_ms);
}

/* Keeps what an interrupted restore of this backup has completed, and removes
 * what doesn't belong here. Nothing tells whether a copy has its state, so
 * copies are imported again. Nor does anything tell whether a sandbox was
 * imported with its timers, so a restore that drops them begins again. */
static int compare(void *arg, const struct listed_record *listed)
{
    const struct comparison *comparison = (const struct comparison *)arg;
    struct import *import = comparison->import;
    const struct backup_record *record = &listed->record;
    bool is_copy = record->kind == BACKUP_COPY;
    struct session_answer answer;
    struct buf *call;
    size_t index = 0;
    int rv;

    /* The ids before the part's range are not selected. */
    if (manifest_part_of(&import->reader.manifest, record) == import->part &&
        import_find(import, record, &index) == 0 &&
        import->progress[index] != IMPORT_LEFT_OUT &&
        (is_copy ||
         (record->created_epoch >= comparison->since &&
          follow_cutoff(import, index, record) && !import->drops_timers))) {
        if (!is_copy && record->sandbox.status != BACKUP_IMPORTING) {
            import->progress[index] = IMPORT_DONE;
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

static int restore_part(void *arg, size_t part)
{
    struct comparison *comparison = (struct comparison *)arg;
    struct import *import = comparison->import;
    struct id_range range = manifest_range(&import->reader.manifest, part);
    int rv;

    range.after = comparison->after;
    comparison->after = range.last;
    rv = backup_list_records(comparison->session, range, compare, comparison);
    rv = rv != 0 ? rv : import_pages(import, comparison->session);
    return rv != 0 ? rv : transfer_entries(import, comparison->session);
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
    rv = import_each_part(import, restore_part, &comparison);
    rv = rv != 0 ? rv
                 : cluster_restore_labels(session, manifest,
                                          &import->labels_skipped);
    rv = rv != 0 ? rv
                 : backup_tables_restore(session, manifest,
                                         TABLE_AFTER_SANDBOXES, import->run);
    return rv != 0 ? rv : end_restore(import, session);
}
