/* SPDX-License-Identifier: Apache-2.0
 * `quorate backup resume`, which undoes the stop of a final backup. */
#include "backup/notes.h"
#include "base/err.h"
#include "cli/backup/cluster.h"
#include "cli/backup/copy.h"
#include "cli/client/job.h"

/* Restores raise the epochs far above those of the cluster that they restore. A
 * mark below the epoch of its stop is of the restore that made this cluster.
 * After a recovery the cluster has another id, but knows its repository. */
static int check_not_restored(struct backup_job *job,
                              const struct cluster_view *view)
{
    struct listing marks = {0};
    struct mark mark;
    int rv = repository_list(&job->repository, NOTES_MARKS, &marks);

    for (size_t i = 0; rv == 0 && i < marks.count; i++) {
        if (mark_read(marks.objects[i].name.text, &mark) &&
            mark.kind == MARK_RESTORED && mark.epoch > view->since &&
            (mark.cluster == view->cluster.id ||
             job->repository.id == view->repository)) {
            rv = backup_fail(job, ERR_EXISTS,
                             "a backup of this cluster was restored into "
                             "another cluster, which may run the same "
                             "sandboxes; this cluster stays stopped");
        }
    }
    listing_close(&marks);
    return rv;
}

/* `restore` and `resume` each write their mark, and then look for the mark of
 * the other command. So at most one of them relies on the final backup. */
static int mark_resumed(struct backup_job *job, const struct cluster_view *view)
{
    const struct object_name name =
        mark_name(&(struct mark){.kind = MARK_RESUMED,
                                 .cluster = view->cluster.id,
                                 .epoch = view->since});
    int rv = backup_job_open(job, job->options->local.words[0], false);

    if (rv == 0 && job->repository.id != view->repository &&
        job->options->local.force == 0) {
        return backup_fail(job, ERR_REFUSED,
                           "the cluster was stopped for a backup in another "
                           "repository; name that, or give --force if it is "
                           "lost and was never restored");
    }
    rv = rv != 0 ? rv : copy_check_repository(job, view);
    rv = rv != 0 ? rv : check_not_restored(job, view);
    rv = rv != 0 ? rv
                 : repository_put(&job->repository, name.text,
                                  bytes_of(NULL, 0), NULL);
    return rv != 0 ? rv : check_not_restored(job, view);
}

static int resume(struct backup_job *job)
{
    struct cluster_view view;
    int rv = backup_job_connect(job);

    rv = rv != 0 ? rv : cluster_view_ask(job->session, &view);
    if (rv != 0) {
        return rv;
    }
    if (view.phase != BACKUPS_STOPPED && view.awaits_restore) {
        backup_tell(job,
                    "the cluster is not stopped for a final backup: it is a "
                    "new cluster. If the stopped cluster is gone, restore its "
                    "final backup, or run `quorate store adopt`");
        return 0;
    }
    if (view.phase != BACKUPS_STOPPED) {
        backup_tell(job, "the cluster is not stopped for a final backup");
        return 0;
    }
    rv = mark_resumed(job, &view);
    if (rv == ERR_EXISTS) {
        return ERR_REFUSED; /* --force is only for a lost repository */
    }
    if (rv != 0 && job->options->local.force != 0) {
        backup_tell_error(job, "; --force resumes it nevertheless");
        rv = 0;
    }
    if (rv != 0) {
        return rv;
    }
    pair_u64(session_begin_backup(job->session, "resume_cluster", 1), "epoch",
             view.since);
    return session_call_ok(job->session);
}

const struct question backup_resume_question = {
    .work = resume, .name = "resume", .is_slow = true};
