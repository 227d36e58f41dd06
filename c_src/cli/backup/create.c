/* SPDX-License-Identifier: Apache-2.0
 * `quorate backup create`. */
#include "backup/writer.h"
#include "base/err.h"
#include "cli/backup/cluster.h"
#include "cli/backup/export.h"
#include "cli/backup/lineage.h"
#include "cli/backup/location.h"
#include "cli/backup/moment.h"
#include "cli/backup/tables.h"
#include "cli/client/job.h"
#include "command/command.h"
#include "io/sys.h"

#include <inttypes.h>

enum {
    SERIES_AGE_MAX_S = 7 * 24 * 3600, /* then the next backup is a full one */
    LEASES_POLL_MS = 100,
    COPIES_MAX = 4, /* for one moment; all but the first only compare */
    UNREADABLE_TOLD_MAX = 100,
    UNREADABLE_LISTED_MAX = REGISTRY_SANDBOXES_MAX,
};

struct creation {
    struct backup_job *job;
    struct cluster_view view; /* at the beginning */
    struct backup_writer writer;
    struct moment moment;
    struct buf unreadable; /* their ids, as elements of a list */
    uint64_t done;
    bool is_final;
    bool has_stopped;
    /* The base is a predecessor's. A takeover renews all epochs and stamps, and
     * the database may have gone back. So all states are read, and only their
     * digests tell which of them the series has. */
    bool reads_all;
};

/* --- Before the backup ---------------------------------------------------- */

static int choose_base(struct creation *creation)
{
    struct backup_job *job = creation->job;
    struct backup_summary newest;
    int rv = repository_read_before(&job->repository, NULL, &newest);

    if (rv != 0) {
        return rv == ERR_NOT_FOUND ? 0 : rv;
    }
    rv = backup_check_lineage(job, &creation->view, &newest);
    if (rv != 0 || job->options->local.full != 0 ||
        !backup_continues_series(&creation->view, &newest) ||
        backup_name_time_s(&newest.series) + SERIES_AGE_MAX_S <= sys_wall_s()) {
        return rv;
    }
    creation->reads_all =
        !backup_cluster_is(&newest.cluster, &creation->view.cluster);
    rv = backup_writer_follow(&creation->writer, &newest);
    if (rv == ERR_CORRUPT) {
        backup_tell_error(job, "; this backup is a full backup");
        return 0;
    }
    return rv;
}

static int await_no_leases(struct creation *creation)
{
    struct backup_job *job = creation->job;
    struct cluster_view *view = &creation->view;
    uint64_t most = view->leases;
    uint64_t least = UINT64_MAX;
    uint64_t since_ms = 0;
    int rv = cluster_view_ask(job->session, view);

    while (rv == 0 && view->leases > 0 && view->phase == BACKUPS_STOPPED) {
        most = view->leases > most ? view->leases : most;
        if (view->leases < least) {
            least = view->leases;
            since_ms = backup_job_ms(job);
        } else if (backup_job_ms(job) - since_ms > job->options->timeout_ms) {
            return backup_fail(job, ERR_TIMEOUT,
                               "%" PRIu64 " workers have not stopped their "
                               "sandboxes; `quorate workers` shows them",
                               view->leases);
        }
        backup_progress(job, "workers stopped", most - view->leases, most);
        rv = session_pause(job->session, LEASES_POLL_MS);
        rv = rv != 0 ? rv : cluster_view_ask(job->session, view);
    }
    return rv;
}

static int stop_cluster(struct creation *creation)
{
    struct backup_job *job = creation->job;
    struct session_answer answer;
    int rv;

    pair_u64(session_begin_backup(job->session, "stop_cluster", 1), "run",
             job->repository.id);
    creation->has_stopped = true;
    rv = session_call_allowing(job->session, "in_use", &answer);
    if (bytes_is(answer.error, "in_use")) {
        creation->has_stopped = false;
        return backup_fail(job, ERR_REFUSED,
                           "the cluster is stopped for a final backup in "
                           "another repository; leave out --final");
    }
    return rv != 0 ? rv : await_no_leases(creation);
}

/* --- The states ----------------------------------------------------------- */

static bool find_known(void *arg, struct bytes record,
                       struct manifest_entry *ret_entry)
{
    return backup_writer_previous(&((struct creation *)arg)->writer, record,
                                  ret_entry);
}

static int reach(void *arg, struct bytes id)
{
    return backup_writer_reach(&((struct creation *)arg)->writer, id);
}

static int add_unreadable(struct creation *creation,
                          const struct exported *exported)
{
    const struct backup_record *record = &exported->listed.record;

    if (creation->writer.summary.unreadable < UNREADABLE_TOLD_MAX) {
        backup_tell(creation->job, "cannot read %s %s: %.*s",
                    record->kind == BACKUP_COPY ? "a conflict copy of"
                                                : "the state of",
                    backup_label(record->id).text, (int)exported->error.size,
                    exported->error.data);
    }
    if (creation->writer.summary.unreadable < UNREADABLE_LISTED_MAX) {
        etf_put_binary(term_cons(&creation->unreadable), record->id);
    }
    return backup_writer_add_entry(
        &creation->writer,
        &(struct manifest_entry){.record = exported->listed.bytes,
                                 .is_unreadable = true});
}

static int take(void *arg, const struct exported *exported)
{
    struct creation *creation = (struct creation *)arg;
    struct manifest_entry entry = exported->known;

    entry.record = exported->listed.bytes;
    entry.stamp = exported->stamp;
    backup_progress(creation->job, "backed up", ++creation->done,
                    creation->view.sandboxes + creation->view.copies);
    switch (exported->outcome) {
    case EXPORT_READ:
        entry.version = exported->version;
        return exported_is_present(exported)
                   ? backup_writer_add(&creation->writer, &entry,
                                       exported->state)
                   : 0;
    case EXPORT_UNCHANGED:
        return backup_writer_add_entry(&creation->writer, &entry);
    case EXPORT_UNREADABLE:
        return add_unreadable(creation, exported);
    case EXPORT_REMOVED:
        break;
    }
    return 0;
}

static int export_part(struct creation *creation, size_t index)
{
    struct backup_writer *writer = &creation->writer;
    const struct manifest *base = &writer->base.manifest;
    struct exporter exporter = {.known = find_known,
                                .take = take,
                                .reach = reach,
                                .arg = creation,
                                .known_epoch = base->basis.epoch,
                                .seals = creation->is_final};
    int rv = backup_writer_enter_part(writer, index);

    if (creation->reads_all) {
        exporter.known = NULL;
        exporter.known_epoch = 0;
    }
    if (rv == ERR_CORRUPT) {
        backup_tell_error(creation->job, "; this backup does not use it");
        exporter.known_epoch = 0;
        rv = 0;
    }
    return rv != 0 ? rv
                   : backup_export(creation->job->session,
                                   manifest_range(base, index), &exporter);
}

/* A final backup has to seal unchanged states, too. */
static int export_parts(struct creation *creation)
{
    const struct manifest *base = &creation->writer.base.manifest;
    enum export_change change = CHANGED_PART;
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < base->part_count; i++) {
        if (change != CHANGED_EVICTED && !creation->is_final &&
            !creation->reads_all) {
            rv = backup_compare_part(creation->job->session, base, i, &change);
        }
        if (rv == 0 && change == CHANGED_NOTHING) {
            backup_writer_keep_part(&creation->writer, i);
            creation->done += base->parts[i].sandboxes;
        } else if (rv == 0) {
            rv = export_part(creation, i);
        }
    }
    return rv != 0 ? rv : export_part(creation, base->part_count);
}

static int copy_all(struct creation *creation)
{
    int rv = export_parts(creation);

    return rv != 0 ? rv
                   : backup_verify_evicted(creation->job->session,
                                           creation->writer.basis.stamps);
}

/* Changes that no watch has seen are found as by an incremental backup. */
static int copy_again(struct creation *creation)
{
    int rv = backup_writer_begin_again(&creation->writer);

    backup_writer_drop(&creation->writer, bytes_of(NULL, 0));
    creation->reads_all = false;
    creation->done = 0;
    buf_clear(&creation->unreadable);
    return rv != 0 ? rv : copy_all(creation);
}

static int copy_one_moment(struct creation *creation)
{
    struct moment *moment = &creation->moment;
    int rv = moment_watch(moment);

    rv = rv != 0 ? rv : copy_all(creation);
    rv = rv != 0 ? rv : moment_settle(moment, &creation->writer);
    for (int i = 1; rv == 0 && i < COPIES_MAX && moment_may_come(moment); i++) {
        rv = moment_watch(moment);
        if (rv != 0 || moment->obstacle != NULL) {
            break;
        }
        rv = copy_again(creation);
        rv = rv != 0 ? rv : moment_settle(moment, &creation->writer);
    }
    return rv;
}

/* A member that has merged into another cluster, or has lost its disk, would
 * have answered that the sandboxes are gone. */
static int commit(struct creation *creation)
{
    struct backup_job *job = creation->job;
    struct backup_summary *summary = &creation->writer.summary;
    struct cluster_view view;
    int rv = cluster_view_ask(job->session, &view);

    if (rv != 0) {
        return rv;
    }
    if (!backup_cluster_is(&view.cluster, &creation->view.cluster) ||
        view.is_merging || view.phase == BACKUPS_RESTORING ||
        (creation->is_final && (view.phase != BACKUPS_STOPPED ||
                                view.since != creation->view.since))) {
        return backup_fail(
            job, ERR_TIMEOUT,
            "the cluster was taken over, merged, restored or resumed during "
            "the backup; try again");
    }
    summary->cluster = view.cluster;
    if (!view.has_failover) {
        summary->cluster.lineage = (struct backups_lineage){.key = 0};
    }
    summary->epoch = view.epoch;
    summary->stop_epoch = creation->is_final ? view.since : 0;
    summary->duration_ms = backup_job_ms(job);
    summary->began_ms = sys_wall_ms() - summary->duration_ms;
    summary->is_moment = creation->is_final || creation->moment.is_reached;
    rv = cluster_save(job->session, &view, &creation->writer.manifest);
    if (creation->moment.is_reached) {
        buf_put_bytes(&creation->writer.manifest,
                      buf_bytes(&creation->moment.tables));
    } else if (rv == 0) {
        rv = backup_tables_save(job->session, &creation->writer.manifest);
    }
    return rv != 0 ? rv : backup_writer_commit(&creation->writer);
}

static void put_result(struct creation *creation)
{
    struct backup_job *job = creation->job;
    const struct backup_summary *summary = &creation->writer.summary;

    pair_string(&job->result, "backup", summary->name.text);
    pair_string(&job->result, "cluster",
                cluster_text(summary->cluster.id).text);
    pair_string(&job->result, "kind",
                strcmp(summary->name.text, summary->series.text) == 0
                    ? "full"
                    : "incremental");
    pair_bool(&job->result, "final", creation->is_final);
    pair_bool(&job->result, "one_moment", summary->is_moment);
    pair_bool(&job->result, "encrypted", job->repository.key.is_set);
    pair_u64(&job->result, "sandboxes", summary->sandboxes);
    pair_u64(&job->result, "copies", summary->copies);
    pair_u64(&job->result, "changed", creation->writer.changed);
    pair_u64(&job->result, "states_bytes", summary->states_size);
    pair_u64(&job->result, "written_bytes", summary->written_size);
    pair_u64(&job->result, "duration_ms", backup_job_ms(job));
    if (!summary->is_moment) {
        moment_tell_lack(job, summary, &creation->moment);
    }
    if (summary->unreadable > 0) {
        etf_put_nil(&creation->unreadable);
        pair_raw(&job->result, "unreadable", buf_bytes(&creation->unreadable));
        backup_tell(job,
                    "the backup is partial: %" PRIu64 " states could not be "
                    "read; see `quorate health`",
                    summary->unreadable);
        job->has_warning = true;
    }
}

static int write_backup(struct creation *creation)
{
    struct backup_job *job = creation->job;
    int rv = location_open(job, &creation->view);

    if (rv != 0) {
        return rv;
    }
    backup_writer_init(&creation->writer, &job->repository);
    creation->writer.basis.epoch = creation->view.epoch;
    rv = choose_base(creation);
    if (rv == 0 && creation->is_final) {
        rv = stop_cluster(creation);
        rv = rv != 0 ? rv : copy_all(creation);
    } else if (rv == 0) {
        rv = copy_one_moment(creation);
    }
    return rv != 0 ? rv : commit(creation);
}

static int check_cluster(struct backup_job *job,
                         const struct cluster_view *view)
{
    if (view->version < COMMAND_VERSION_FLOOR) {
        return backup_fail(job, ERR_REFUSED,
                           "the cluster is too old for this command; take the "
                           "backup with the release that its members run");
    }
    if (view->phase == BACKUPS_RESTORING || view->awaits_restore) {
        return backup_fail(
            job, ERR_REFUSED,
            "the cluster waits for the end of a restore or an adoption");
    }
    return view->is_merging
               ? backup_fail(job, ERR_TIMEOUT,
                             "the cluster is merging into another cluster; "
                             "try again")
               : 0;
}

/* A backup has only the marks that servers have received. The restore of any
 * but a final backup holds their work anyway, but not that of their timers. */
static int await_marks(struct creation *creation)
{
    struct backup_job *job = creation->job;
    struct cluster_view *view = &creation->view;
    int rv = 0;

    while (rv == 0 && (creation->is_final ? view->is_hold_pending
                                          : view->is_cutoff_pending)) {
        if (backup_job_ms(job) > job->options->timeout_ms) {
            return backup_fail(job, ERR_TIMEOUT,
                               "the cluster is busy holding the work of a "
                               "restored database; try again once `quorate "
                               "store status` shows no `hold_pending`");
        }
        rv = session_pause(job->session, LEASES_POLL_MS);
        rv = rv != 0 ? rv : cluster_view_ask(job->session, view);
    }
    return rv;
}

static int create(struct backup_job *job)
{
    struct creation creation = {.job = job,
                                .is_final = job->options->local.final != 0};
    int rv = backup_job_connect(job);

    rv = rv != 0 ? rv
                 : cluster_view_await(job->session, job->options->timeout_ms,
                                      &creation.view);
    rv = rv != 0 ? rv : check_cluster(job, &creation.view);
    rv = rv != 0 ? rv : await_marks(&creation);
    if (rv != 0) {
        return rv;
    }
    session_catch_signals();
    buf_init(&creation.unreadable, OBJECT_SIZE_MAX);
    moment_init(&creation.moment, job);
    rv = write_backup(&creation);
    if (rv == 0) {
        put_result(&creation);
        location_note(job, &creation.writer.summary.name);
    }
    if (rv != ERR_BADARG) {
        backup_note(job, false,
                    rv == 0 && !job->has_warning ? &creation.writer.summary
                                                 : NULL);
    }
    if (creation.has_stopped) {
        backup_tell(job, rv == 0 ? "the cluster stays stopped, until `quorate "
                                   "backup resume`"
                                 : "the cluster stays stopped; repeat this "
                                   "command, or run `quorate backup resume`");
    }
    backup_writer_close(&creation.writer);
    moment_close(&creation.moment);
    buf_close(&creation.unreadable);
    return rv;
}

const struct question backup_create_question = {
    .work = create, .name = "backup", .is_slow = true};
