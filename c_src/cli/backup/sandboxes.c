/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/sandboxes.h"

#include "base/err.h"
#include "cli/backup/export.h"
#include "cli/backup/policies.h"
#include "cli/backup/transfer.h"
#include "registry/outbox.h"

#include <inttypes.h>

enum { ABOUT_SIZE_MAX = 128 };

/* --- The limits of conflict copies ---------------------------------------- */

/* The copies that the cluster would have after the restore. */
struct forecast {
    struct import *import;
    uint64_t replaced;
    uint64_t count;
    uint64_t size; /* if the states are as large as in the backup */
};

static int add_to_forecast(void *arg, const struct listed_record *listed)
{
    struct forecast *forecast = (struct forecast *)arg;
    struct import *import = forecast->import;
    const struct backup_record *record = &listed->record;
    size_t index = 0;

    if (record->kind == BACKUP_COPY && !record->copy.lasts) {
        forecast->count++;
        forecast->size += record->copy.size;
    } else if (import_find(import, record, &index) == 0 &&
               import->progress[index] == IMPORT_DUE) {
        forecast->replaced++;
        forecast->count++;
        forecast->size += import_entry(import, index, NULL).size;
    }
    return 0;
}

static int forecast_part(void *arg, size_t part)
{
    const struct import *import = ((struct forecast *)arg)->import;

    return backup_list_records(import->job->session,
                               manifest_range(&import->reader.manifest, part),
                               add_to_forecast, arg);
}

/* Each new copy beyond the limits deletes the oldest copy. */
static int check_limits(struct import *import,
                        const struct cluster_view *target)
{
    struct backup_job *job = import->job;
    struct forecast forecast = {.import = import};
    int rv;

    if (job->options->local.force != 0 || import->sandboxes == 1 ||
        import->sandboxes + target->copies <
            REGISTRY_COPIES_SIZE_MAX / REGISTRY_COPY_SIZE_MAX) {
        return 0;
    }
    rv = import_each_part(import, forecast_part, &forecast);
    if (rv != 0 || forecast.replaced == 0 ||
        (forecast.count < REGISTRY_COPIES_MAX &&
         forecast.size < REGISTRY_COPIES_SIZE_MAX)) {
        return rv;
    }
    return backup_fail(job, ERR_REFUSED,
                       "%" PRIu64 " of these sandboxes exist, and the cluster "
                       "can't keep all their present "
                       "states as conflict copies. Take a backup, and then "
                       "give --force --backup %s",
                       forecast.replaced, import->reader.summary.name.text);
}

/* --- Replacing a state ---------------------------------------------------- */

struct replacement {
    struct backup_job *job;
    struct bytes id;
    uint64_t copy;
};

/* The arguments are the first `arity` of the id, the copy and the options. */
static int call(const struct replacement *replacement, const char *function,
                uint32_t arity, struct bytes *ret_term)
{
    struct backup_job *job = replacement->job;
    struct buf *out =
        session_begin(job->session, "conflict_resolver", function, arity);
    struct session_answer answer;
    int rv;

    etf_put_binary(out, replacement->id);
    if (arity > 1) {
        etf_put_u64(out, replacement->copy);
    }
    if (arity > 2) {
        struct term_map options = term_map_begin(out);

        pair_u64(&options, "timeout", job->options->timeout_ms);
    }
    rv = session_call(job->session, &answer);
    if (rv != 0) {
        return rv;
    }
    *ret_term = answer.term;
    if (answer.error.size == 0) {
        return 0;
    }
    (void)backup_fail(job, 0, "%s: ", backup_label(replacement->id).text);
    return session_unexpected(job->session, &answer);
}

/* An owner keeps its state if its release can't read the state of the copy. */
static int check_outcome(const struct replacement *replacement,
                         struct bytes copies)
{
    struct term_iterator rows = term_elements(copies);
    struct bytes why = {0};

    while (term_next(&rows)) {
        if (term_get_u64(rows.value, "copy") == replacement->copy) {
            why = term_binary(cell_get(rows.value, "outcome.why"));
        }
    }
    if (why.size == 0) {
        return rows.error == 0 ? 0 : ERR_MALFORMED;
    }
    return backup_fail(
        replacement->job, ERR_REFUSED,
        "%s has kept its state, because of %s; deploy the release that wrote "
        "the backup, or choose another backup",
        backup_label(replacement->id).text, backup_label(why).text);
}

/* Restarts the sandbox with the state, by way of a conflict copy. Its next
 * owner keeps the state that it replaces as another copy. */
static int replace_state(struct import *import, size_t index)
{
    struct backup_job *job = import->job;
    struct backup_record record;
    const struct manifest_entry entry = import_entry(import, index, &record);
    struct backup_record copy = {
        .kind = BACKUP_COPY, .id = record.id, .copy.size = entry.size};
    struct replacement replacement = {.job = job, .id = record.id};
    struct bytes answer = {0};
    struct bytes state;
    struct term_map map;
    struct buf about;
    int rv;

    if (entry.size == 0) {
        return backup_fail(job, ERR_REFUSED,
                           "%s exists, and had saved no state in this backup",
                           backup_label(record.id).text);
    }
    buf_init(&about, ABOUT_SIZE_MAX);
    map = term_map_begin(&about);
    pair_string(&map, "backup", import->reader.summary.name.text);
    pair_bool(&map, import->runs_work ? "run_work" : "hold_timers", true);
    job->holds_work |= outbox_lacks_cutoff(
        record.sandbox.spec, bytes_of(NULL, 0), import->cutoff_ms);
    copy.copy.about = buf_bytes(&about);
    rv = buf_error(&about);
    rv = rv != 0 ? rv : backup_reader_state(&import->reader, &entry, &state);
    rv = rv != 0 ? rv : transfer_copy(import, &copy, state, &replacement.copy);
    buf_close(&about);
    rv = rv != 0 ? rv : call(&replacement, "restore_copy", 3, &answer);
    rv = rv != 0 ? rv : call(&replacement, "copies", 1, &answer);
    rv = rv != 0 ? rv : check_outcome(&replacement, answer);
    if (rv == 0 && call(&replacement, "discard_copy", 2, &answer) != 0) {
        backup_tell_error(job, "; the restored state stays as a conflict copy");
    }
    return rv;
}

/* --- The command ---------------------------------------------------------- */

struct outcome {
    struct import *import;
    bool is_single;
    uint64_t selected;
    uint64_t created;
    uint64_t replaced;
};

/* Among several sandboxes, a refusal for one doesn't stop the others. */
static int restore_part(void *arg, size_t part)
{
    struct outcome *outcome = (struct outcome *)arg;
    struct import *import = outcome->import;
    struct backup_job *job = import->job;
    int rv = transfer_entries(import, job->session);

    (void)part;
    for (size_t i = 0; i < import->reader.part->entry_count; i++) {
        outcome->created += import->progress[i] == IMPORT_DONE;
        if (rv != 0 || import->progress[i] != IMPORT_DUE) {
            continue;
        }
        backup_progress(job, "restored", outcome->created + outcome->replaced,
                        outcome->selected);
        rv = replace_state(import, i);
        outcome->replaced += rv == 0;
        if (rv == ERR_REFUSED && !outcome->is_single) {
            backup_tell_error(job, "");
            job->has_warning = true;
            rv = 0;
        }
    }
    return rv;
}

static int restore_selected(struct import *import)
{
    struct backup_job *job = import->job;
    const struct options_local *local = &job->options->local;
    bool is_single = local->sandbox_count == 1 && local->prefix == NULL;
    struct outcome outcome = {.import = import,
                              .is_single = is_single,
                              .selected = import->sandboxes + import->skipped};
    int rv = import_each_part(import, restore_part, &outcome);

    if (rv != 0 && is_single) {
        return rv;
    }
    pair_string(&job->result, "backup", import->reader.summary.name.text);
    if (is_single) {
        pair_string(&job->result, "sandbox", local->sandbox_ids[0]);
        pair_string(&job->result, "outcome",
                    outcome.replaced > 0 ? "replaced" : "created");
    }
    pair_u64(&job->result, "created", outcome.created);
    pair_u64(&job->result, "replaced", outcome.replaced);
    pair_u64(&job->result, "erased", import->erased);
    pair_u64(&job->result, "not_restored",
             outcome.selected - outcome.created - outcome.replaced);
    return rv;
}

int sandboxes_restore(struct import *import, const struct cluster_view *target)
{
    struct backup_job *job = import->job;
    int rv;

    if (target->phase != BACKUPS_RUNNING) {
        return backup_fail(
            job, ERR_REFUSED,
            "the cluster is stopped for a final backup or a restore");
    }
    rv = import_select_states(import);
    rv = rv != 0 ? rv : check_limits(import, target);
    rv = rv != 0
             ? rv
             : policies_restore(job->session, &import->reader.manifest, job);
    return rv != 0 ? rv : restore_selected(import);
}
