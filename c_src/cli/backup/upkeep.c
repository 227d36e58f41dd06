/* SPDX-License-Identifier: Apache-2.0
 * `quorate backup list`, `verify` and `prune`, which need no cluster. */
#include "backup/upkeep.h"

#include "backup/notes.h"
#include "base/err.h"
#include "cli/backup/cluster.h"
#include "cli/client/job.h"

#include <inttypes.h>

enum { KEEP_DEFAULT = 4 };

/* --- list ----------------------------------------------------------------- */

/* `backup` has only its names unless it is readable. */
static void put_row(struct buf *rows, const struct backup_summary *backup,
                    bool is_readable)
{
    const char *status = !is_readable              ? "damaged"
                         : backup->unreadable > 0  ? "partial"
                         : backup->stop_epoch != 0 ? "final"
                                                   : "complete";
    struct term_map row = term_map_begin(term_cons(rows));

    pair_string(&row, "name", backup->name.text);
    pair_string(&row, "series", backup->series.text);
    pair_string(&row, "kind",
                strcmp(backup->name.text, backup->series.text) == 0
                    ? "full"
                    : "incremental");
    pair_string(&row, "status", status);
    if (is_readable) {
        pair_string(&row, "cluster", cluster_text(backup->cluster.id).text);
        pair_bool(&row, "one_moment", backup->is_moment);
        pair_u64(&row, "began_ms", backup->began_ms);
        pair_u64(&row, "duration_ms", backup->duration_ms);
        pair_u64(&row, "sandboxes", backup->sandboxes);
        pair_u64(&row, "copies", backup->copies);
        pair_u64(&row, "unreadable", backup->unreadable);
        pair_u64(&row, "states_bytes", backup->states_size);
        pair_u64(&row, "written_bytes", backup->written_size);
    }
}

static int list(struct backup_job *job)
{
    struct repository *repository = &job->repository;
    struct backup_summary backup = {.epoch = 0};
    const struct backup_name *before = NULL;
    uint64_t damaged = 0;
    int rv = backup_job_open(job, job->options->local.words[0], false);

    for (; rv == 0 && repository_find_before(repository, before, &backup);
         before = &backup.name) {
        rv = repository_read_summary(repository, &backup);
        put_row(&job->rows, &backup, rv == 0);
        if (rv == ERR_CORRUPT) {
            backup_tell_error(job, "");
            damaged++;
            rv = 0;
        }
    }
    rv = rv != 0 ? rv : backup_print_rows(job);
    return rv == 0 && damaged > 0
               ? backup_fail(job, ERR_CORRUPT,
                             "%" PRIu64 " backups can't be read", damaged)
               : rv;
}

static const struct column columns[] = {
    {"NAME", "name", cell_value},
    {"KIND", "kind", cell_value},
    {"STATUS", "status", cell_value},
    {"CLUSTER", "cluster", cell_value},
    {"SANDBOXES", "sandboxes", cell_value},
    {"ONE MOMENT", "one_moment", cell_value},
    {0},
};

const struct question backup_list_question = {
    .work = list, .name = "backups", .is_slow = true, .columns = columns};

/* --- verify --------------------------------------------------------------- */

static void tell_problem(void *arg, struct bytes sentence)
{
    backup_tell((struct backup_job *)arg, "%.*s", (int)sentence.size,
                sentence.data);
}

static void tell_progress(void *arg, uint64_t done, uint64_t total)
{
    backup_progress((struct backup_job *)arg, "MiB verified", done >> 20,
                    total >> 20);
}

static int verify(struct backup_job *job)
{
    struct verification found = {
        .problem = tell_problem, .progress = tell_progress, .arg = job};
    int rv = backup_job_open(job, job->options->local.words[0], false);

    rv = rv != 0 ? rv
                 : upkeep_verify(&job->repository, job->options->local.backup,
                                 &found);
    if (rv != 0) {
        return rv;
    }
    pair_u64(&job->result, "backups", found.backups);
    pair_u64(&job->result, "damaged", found.damaged);
    pair_u64(&job->result, "partial", found.partial);
    pair_u64(&job->result, "states", found.states);
    pair_u64(&job->result, "bytes", found.size);
    pair_u64(&job->result, "unfinished_objects", found.unfinished);
    if (found.problems > 0) {
        return backup_fail(job, ERR_CORRUPT,
                           "the repository is damaged; `quorate backup create "
                           "--full` makes a backup that needs no earlier one");
    }
    job->has_warning = found.partial > 0;
    return found.backups > 0
               ? 0
               : backup_fail(job, ERR_NOT_FOUND, "%s has no backup",
                             job->repository.url);
}

const struct question backup_verify_question = {
    .work = verify, .name = "verification", .is_slow = true};

/* --- prune ---------------------------------------------------------------- */

/* Afterwards, since a full disk is a reason to prune. Credentials may allow
 * only deletions, so a missing record doesn't fail the command. */
static void record_pruning(struct backup_job *job,
                           const struct pruning *pruning)
{
    size_t error_size = job->error.size;

    if (notes_put_pruning(&job->repository, pruning->backups,
                          pruning->objects) != 0) {
        buf_truncate(&job->error, error_size);
        backup_tell(job, "warning: this deletion is not recorded; allow "
                         "writes to " NOTES_MARKS " in the repository");
    }
}

static int prune(struct backup_job *job)
{
    uint32_t keep = job->options->local.keep;
    struct pruning pruning = {0};
    int rv;

    if (keep != 0 && keep < UPKEEP_SERIES_MIN) {
        return backup_fail(job, ERR_BADARG,
                           "--keep: give %d or more; the newest two series "
                           "always stay",
                           (int)UPKEEP_SERIES_MIN);
    }
    rv = backup_job_open(job, job->options->local.words[0], false);
    rv = rv != 0 ? rv
                 : upkeep_prune(&job->repository,
                                keep != 0 ? keep : KEEP_DEFAULT, &pruning);
    if (pruning.objects > 0) {
        record_pruning(job, &pruning);
    }
    if (rv != 0 && pruning.objects > 0) {
        backup_tell(job, "deleted backups: %" PRIu64 "; objects: %" PRIu64,
                    pruning.backups, pruning.objects);
    }
    if (rv == 0) {
        uint64_t retained =
            job->repository.storage->keeps_removed ? pruning.size : 0;

        pair_u64(&job->result, "series_kept", pruning.series_kept);
        pair_u64(&job->result, "backups_deleted", pruning.backups);
        pair_u64(&job->result, "objects_deleted", pruning.objects);
        pair_u64(&job->result, "bytes_deleted", pruning.size - retained);
        pair_u64(&job->result, "bytes_retained", retained);
        if (retained > 0) {
            backup_tell(job, "warning: the bucket has versioning, so it keeps "
                             "the deleted objects until a lifecycle rule "
                             "expires their noncurrent versions");
        }
    }
    return rv;
}

const struct question backup_prune_question = {
    .work = prune, .name = "pruning", .is_slow = true};
