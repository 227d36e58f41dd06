/* SPDX-License-Identifier: Apache-2.0
 * `quorate backup list`, `verify` and `prune`, which need no cluster. */
#include "backup/upkeep.h"

#include "base/err.h"
#include "cli/backup/cluster.h"
#include "cli/job.h"
#include "etf/writer.h"

#include <inttypes.h>

enum { KEEP_DEFAULT = 4, LIST_SIZE_MAX = 256 * 1024 * 1024 };

/* --- list ----------------------------------------------------------------- */

static void put_text(struct buf *row, const char *key, const char *text)
{
    session_put_binary(row, key, bytes_of_string(text));
}

/* `backup` has only its names unless it is readable. */
static void put_row(struct buf *rows, const struct backup_summary *backup,
                    bool is_readable)
{
    const char *status = !is_readable              ? "damaged"
                         : backup->unreadable > 0  ? "partial"
                         : backup->stop_epoch != 0 ? "final"
                                                   : "complete";

    etf_put_list(rows, 1);
    etf_put_map(rows, is_readable ? 12 : 4);
    put_text(rows, "name", backup->name.text);
    put_text(rows, "series", backup->series.text);
    put_text(rows, "kind",
             strcmp(backup->name.text, backup->series.text) == 0
                 ? "full"
                 : "incremental");
    put_text(rows, "status", status);
    if (is_readable) {
        put_text(rows, "cluster", cluster_text(backup->cluster.id).text);
        session_put_number(rows, "began_ms", backup->began_ms);
        session_put_number(rows, "duration_ms", backup->duration_ms);
        session_put_number(rows, "sandboxes", backup->sandboxes);
        session_put_number(rows, "copies", backup->copies);
        session_put_number(rows, "unreadable", backup->unreadable);
        session_put_number(rows, "states_bytes", backup->states_size);
        session_put_number(rows, "written_bytes", backup->written_size);
    }
}

static int list(struct backup_job *job)
{
    struct repository *repository = &job->repository;
    struct backup_summary backup = {.epoch = 0};
    const struct backup_name *before = NULL;
    uint64_t damaged = 0;
    struct buf rows;
    int rv = backup_job_open(job, job->options->local.words[0], false);

    buf_init(&rows, LIST_SIZE_MAX);
    for (; rv == 0 && repository_find_before(repository, before, &backup);
         before = &backup.name) {
        rv = repository_read_summary(repository, &backup);
        put_row(&rows, &backup, rv == 0);
        if (rv == ERR_CORRUPT) {
            backup_tell_error(job, "");
            damaged++;
            rv = 0;
        }
    }
    etf_put_nil(&rows);
    rv = rv != 0 ? rv : buf_error(&rows);
    rv = rv != 0 ? rv : backup_print(job, buf_bytes(&rows));
    buf_close(&rows);
    return rv == 0 && damaged > 0
               ? backup_fail(job, ERR_CORRUPT,
                             "%" PRIu64 " backups can't be read", damaged)
               : rv;
}

int backup_list_run(const struct options *options)
{
    return backup_job_run(options, list);
}

static const struct ask_column columns[] = {
    {.title = "NAME", .key = "name"},
    {.title = "KIND", .key = "kind"},
    {.title = "STATUS", .key = "status"},
    {.title = "CLUSTER", .key = "cluster"},
    {.title = "SANDBOXES", .key = "sandboxes"},
};

const struct question backup_list_question = {
    .name = "backups",
    .is_slow = true,
    .columns = columns,
    .column_count = sizeof(columns) / sizeof(columns[0])};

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
    backup_put_number(job, "backups", found.backups);
    backup_put_number(job, "damaged", found.damaged);
    backup_put_number(job, "partial", found.partial);
    backup_put_number(job, "states", found.states);
    backup_put_number(job, "bytes", found.size);
    backup_put_number(job, "unfinished_objects", found.unfinished);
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

int backup_verify_run(const struct options *options)
{
    return backup_job_run(options, verify);
}

const struct question backup_verify_question = {.name = "verification",
                                                .is_slow = true};

/* --- prune ---------------------------------------------------------------- */

static int prune(struct backup_job *job)
{
    uint32_t keep = job->options->local.keep;
    struct pruning pruning;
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
    if (rv == 0) {
        uint64_t retained =
            job->repository.storage->keeps_removed ? pruning.size : 0;

        backup_put_number(job, "series_kept", pruning.series_kept);
        backup_put_number(job, "backups_deleted", pruning.backups);
        backup_put_number(job, "objects_deleted", pruning.objects);
        backup_put_number(job, "bytes_deleted", pruning.size - retained);
        backup_put_number(job, "bytes_retained", retained);
        if (retained > 0) {
            backup_tell(job, "warning: the bucket has versioning, so it keeps "
                             "the deleted objects until a lifecycle rule "
                             "expires their noncurrent versions");
        }
    }
    return rv;
}

int backup_prune_run(const struct options *options)
{
    return backup_job_run(options, prune);
}

const struct question backup_prune_question = {.name = "pruning",
                                               .is_slow = true};
