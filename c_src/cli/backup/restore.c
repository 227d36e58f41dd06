/* SPDX-License-Identifier: Apache-2.0
 * `quorate backup restore`: decides whether a restore is safe, and chooses its
 * epochs (test/sim/models/backup.py). Nothing can end the owners of the old
 * cluster, so it must be stopped or gone, unless the new cluster is only a
 * copy. */
#include "backup/notes.h"
#include "base/err.h"
#include "cli/backup/cluster.h"
#include "cli/backup/copy.h"
#include "cli/backup/import.h"
#include "cli/backup/lineage.h"
#include "cli/backup/location.h"
#include "cli/backup/sandboxes.h"
#include "command/command.h"
#include "io/sys.h"
#include "settings/value.h"

#include <inttypes.h>
#include <strings.h>

enum { PROBE_TIMEOUT_MS = 1000, WHY_SIZE_MAX = 4096 };

/* The old cluster may have been recovered a few times since its last backup. */
#define EPOCH_MARGIN (4 * COMMAND_EPOCH_JUMP)

struct restoration {
    struct backup_job *job;
    struct import import;
    const struct backup_summary *summary;
    struct cluster_view target;
    struct descriptor old; /* a member of the old cluster, and its directory */
    struct listing marks;
};

/* --- The old cluster ------------------------------------------------------ */

/* A member that has just started may not know its cluster's first epoch yet.
 * A recovery changes the id of a cluster, but not its first epoch. */
static bool is_old(const struct restoration *restoration,
                   const struct cluster_view *view)
{
    const struct descriptor *old = &restoration->old;
    const struct backup_cluster *cluster = &restoration->summary->cluster;
    const struct directory_entry *entry =
        directory_find(&old->directory, view->member.id);

    if (backup_cluster_is(&view->cluster, &restoration->target.cluster)) {
        return false;
    }
    return cluster_view_contains(view, cluster) ||
           (cluster->born != 0 && view->cluster.born == cluster->born) ||
           (view->cluster.id == cluster->id &&
            (view->member.instance == old->instance ||
             (entry != NULL && entry->instance == view->member.instance)));
}

/* The cluster of a final backup may answer, as long as it is stopped. */
static bool has_resumed(const struct restoration *restoration,
                        const struct cluster_view *view)
{
    uint64_t stop_epoch = restoration->summary->stop_epoch;

    return view->epoch > stop_epoch &&
           (view->phase != BACKUPS_STOPPED || view->since != stop_epoch);
}

static int probe(struct restoration *restoration,
                 const struct options_target *target, bool is_final)
{
    struct member_session *session = NULL;
    struct cluster_view view;
    struct buf why;
    int rv;

    buf_init(&why, WHY_SIZE_MAX);
    rv = session_new(restoration->job->options, target, PROBE_TIMEOUT_MS, &why,
                     &session);
    rv = rv != 0 ? rv : cluster_view_ask_local(session, &view);
    session_free(session);
    buf_close(&why);
    if (rv != 0 || !is_old(restoration, &view) ||
        (is_final && !has_resumed(restoration, &view))) {
        return 0;
    }
    return backup_fail(restoration->job, ERR_REFUSED,
                       "%s still answers as the cluster of this backup, %s; "
                       "stop all its members and workers first, or take a "
                       "backup with --final",
                       target->name,
                       cluster_text(restoration->summary->cluster.id).text);
}

/* An embedded member gets another port at each start, which epmd knows. */
static int probe_member(struct restoration *restoration, const char *name,
                        const char *address, bool is_final)
{
    struct options_target target = {.has_address = false};
    struct buf nowhere;
    int rv = 0;

    buf_init(&nowhere, 0);
    if (directory_is_freed(bytes_of_string(name)) ||
        value_name(bytes_of_string(name), target.name, &nowhere) != 0) {
        return 0;
    }
    if (value_address(bytes_of_string(address), 1, &target.address, &nowhere) ==
        0) {
        target.has_address = true;
        rv = probe(restoration, &target, is_final);
    }
    target.has_address = false;
    return rv != 0 ? rv : probe(restoration, &target, is_final);
}

static int probe_members(struct restoration *restoration, bool is_final)
{
    const struct descriptor *old = &restoration->old;
    struct bytes text;
    size_t position = 0;
    int rv = 0;

    if (!manifest_next(&restoration->import.reader.manifest, MANIFEST_MEMBERS,
                       &position, &text) ||
        descriptor_parse(text, &restoration->old) != 0) {
        return backup_fail(restoration->job, ERR_CORRUPT,
                           "the manifest names no members");
    }
    if (directory_find(&old->directory, old->id) == NULL) {
        rv = probe_member(restoration, old->name, old->address, is_final);
    }
    for (uint32_t i = 0; rv == 0 && i < old->directory.count; i++) {
        const struct directory_entry *entry = &old->directory.entries[i];

        backup_progress(restoration->job, "old members asked", i,
                        old->directory.count);
        rv = probe_member(restoration, entry->name, entry->address, is_final);
    }
    return rv;
}

static int list_marks(struct restoration *restoration, bool *ret_is_final)
{
    const struct backup_summary *summary = restoration->summary;
    const struct object_name resumed =
        mark_name(&(struct mark){.kind = MARK_RESUMED,
                                 .cluster = summary->cluster.id,
                                 .epoch = summary->stop_epoch});
    int rv = repository_list(&restoration->job->repository, NOTES_MARKS,
                             &restoration->marks);

    *ret_is_final = summary->stop_epoch != 0 &&
                    listing_find(&restoration->marks, resumed.text) == NULL;
    return rv;
}

static int check_confirmed(struct restoration *restoration, bool is_needed)
{
    const char *given = restoration->job->options->local.cluster;
    const struct cluster_text old =
        cluster_text(restoration->summary->cluster.id);

    if (given != NULL && strcasecmp(given, old.text) != 0) {
        return backup_fail(restoration->job, ERR_REFUSED,
                           "backup %s is of cluster %s, not of %s",
                           restoration->summary->name.text, old.text,
                           backup_label(bytes_of_string(given)).text);
    }
    if (given == NULL && is_needed) {
        return backup_fail(restoration->job, ERR_REFUSED,
                           "no member of the old cluster answers, but it may "
                           "still run where this host can't reach it. Make "
                           "sure that all its members and workers are gone, "
                           "and confirm that with --cluster %s",
                           old.text);
    }
    return 0;
}

/* The cluster of an earlier restore may be running, too. Its members are known
 * only once it has a backup of its own, which is then the newest. */
static size_t count_restores(const struct restoration *restoration)
{
    size_t count = 0;
    struct mark mark;

    for (size_t i = 0; i < restoration->marks.count; i++) {
        if (mark_read(restoration->marks.objects[i].name.text, &mark) &&
            mark.kind == MARK_RESTORED &&
            mark.cluster == restoration->summary->cluster.id &&
            mark.epoch > restoration->summary->epoch) {
            count++;
        }
    }
    return count;
}

/* This restore has its own mark by now. */
static int find_lossless(struct restoration *restoration)
{
    bool is_final = false;
    int rv = list_marks(restoration, &is_final);

    if (is_final && count_restores(restoration) <= 1) {
        restoration->import.is_lossless = true;
        restoration->import.cutoff_ms = 0;
    }
    return rv;
}

/* --- The restore of a cluster --------------------------------------------- */

static int choose_epoch(struct restoration *restoration, uint64_t *ret_epoch)
{
    uint64_t clock = sys_wall_s() << 20;
    uint64_t greatest = 0;
    struct mark mark;
    int rv =
        repository_greatest_epoch(&restoration->job->repository, &greatest);

    for (size_t i = 0; i < restoration->marks.count; i++) {
        if (mark_read(restoration->marks.objects[i].name.text, &mark) &&
            mark.epoch > greatest) {
            greatest = mark.epoch;
        }
    }
    greatest += EPOCH_MARGIN;
    *ret_epoch = greatest > clock ? greatest : clock;
    return rv;
}

/* Writes the epoch into the repository before the cluster grants any. See
 * mark_resumed() for the second look at the marks. */
static int mark_restored(struct restoration *restoration, bool relies_on_final,
                         uint64_t *ret_epoch)
{
    struct mark mark = {.kind = MARK_RESTORED,
                        .cluster = restoration->summary->cluster.id};
    struct object_name name;
    bool is_final = true;
    int rv = choose_epoch(restoration, &mark.epoch);

    name = mark_name(&mark);
    *ret_epoch = mark.epoch;
    rv = rv != 0 ? rv
                 : repository_put(&restoration->job->repository, name.text,
                                  bytes_of(NULL, 0), NULL);
    if (rv == 0 && relies_on_final) {
        rv = list_marks(restoration, &is_final);
    }
    return rv == 0 && !is_final
               ? backup_fail(restoration->job, ERR_REFUSED,
                             "the old cluster is being resumed")
               : rv;
}

static int prepare(struct restoration *restoration, uint64_t *ret_epoch)
{
    bool is_same = cluster_view_contains(&restoration->target,
                                         &restoration->summary->cluster);
    bool is_final = false;
    int rv = list_marks(restoration, &is_final);

    rv = rv != 0 ? rv : check_confirmed(restoration, false);
    if (rv == 0 && !is_same) {
        rv = probe_members(restoration, is_final);
    }
    if (rv == 0 && is_final && count_restores(restoration) > 0 &&
        restoration->job->options->local.cluster == NULL) {
        return backup_fail(restoration->job, ERR_REFUSED,
                           "this backup was restored before. Make sure that "
                           "that cluster is gone, and confirm it with "
                           "--cluster %s",
                           cluster_text(restoration->summary->cluster.id).text);
    }
    rv = rv != 0 ? rv : check_confirmed(restoration, !is_same && !is_final);
    return rv != 0 ? rv : mark_restored(restoration, is_final, ret_epoch);
}

/* The epochs of a copy stay below those of a later restore of its source. */
static int prepare_copy(struct restoration *restoration, uint64_t *ret_epoch)
{
    int rv = check_confirmed(restoration, false);

    *ret_epoch = restoration->summary->epoch + COMMAND_EPOCH_JUMP;
    return rv != 0 ? rv
                   : copy_check_target(restoration->job, &restoration->target,
                                       &restoration->summary->cluster);
}

static bool is_continued(const struct restoration *restoration)
{
    return restoration->target.phase == BACKUPS_RESTORING &&
           strcmp(restoration->target.restored_name,
                  restoration->summary->name.text) == 0;
}

/* A copy has skipped the checks of the old cluster, so it stays a copy. */
static int check_continuation(struct restoration *restoration)
{
    const struct backup_cluster *target = &restoration->target.cluster;
    bool was_copy = target->ancestor_count > 0 &&
                    target->ancestors[0] == ~restoration->summary->cluster.id;

    if (!is_continued(restoration) ||
        was_copy == (restoration->job->options->local.copy != 0)) {
        return 0;
    }
    return backup_fail(restoration->job, ERR_REFUSED,
                       "the restore of this backup began %s --copy; continue "
                       "it that way, or restore into a new cluster",
                       was_copy ? "with" : "without");
}

static int check_empty(struct restoration *restoration)
{
    const struct cluster_view *target = &restoration->target;

    if (target->phase == BACKUPS_STOPPED) {
        return backup_fail(restoration->job, ERR_REFUSED,
                           "the cluster is stopped for a final backup; restore "
                           "into a new cluster");
    }
    if (target->phase == BACKUPS_RESTORING ||
        target->sandboxes + target->copies == 0) {
        return 0;
    }
    return backup_fail(
        restoration->job, ERR_REFUSED,
        "the cluster is not empty: it has %" PRIu64 " sandboxes and %" PRIu64
        " conflict copies%s. Restore into a new cluster, whose members have "
        "the setting `await_restore`, or single sandboxes with --sandbox or "
        "--prefix, and without --copy",
        target->sandboxes, target->copies,
        strcmp(target->restored_name, restoration->summary->name.text) == 0
            ? ", and its restore of this backup was complete"
            : "");
}

/* A recovery changes the id of a cluster, but not its first epoch. So members
 * that were lost in a recovery before the backup are known by that epoch. */
static void put_ancestors(const struct restoration *restoration,
                          struct buf *ids)
{
    const struct backup_cluster *old = &restoration->summary->cluster;

    buf_init(ids, BACKUPS_ANCESTORS_MAX * sizeof(uint64_t));
    if (restoration->job->options->local.copy != 0) {
        buf_put_u64(ids, ~old->id); /* see backups_count_replaced() */
    }
    if (!cluster_view_contains(&restoration->target, old)) {
        buf_put_u64(ids, old->id);
        if (old->born != 0) {
            buf_put_u64(ids, old->born);
        }
        if (old->lineage.key != 0) {
            buf_put_u64(ids, old->lineage.id);
        }
    }
    for (uint8_t i = 0; i < old->ancestor_count && ids->size < ids->size_max;
         i++) {
        buf_put_u64(ids, old->ancestors[i]);
    }
}

static int check_backup(struct restoration *restoration)
{
    struct backup_job *job = restoration->job;
    const struct backup_summary *summary = restoration->summary;

    if (summary->unreadable > 0 && job->options->local.force == 0) {
        return backup_fail(job, ERR_CORRUPT,
                           "backup %s is partial: it lacks %" PRIu64
                           " states. Choose another backup with --backup, or "
                           "give --force to restore their sandboxes as failed",
                           summary->name.text, summary->unreadable);
    }
    return backup_reader_find_packs(&restoration->import.reader,
                                    &job->repository.backups);
}

static void put_result(struct restoration *restoration, uint64_t epoch)
{
    struct backup_job *job = restoration->job;
    const struct import *import = &restoration->import;

    pair_string(&job->result, "backup", restoration->summary->name.text);
    pair_u64(&job->result, "sandboxes", import->sandboxes);
    pair_u64(&job->result, "copies", import->copies);
    pair_u64(&job->result, "erased", import->erased);
    pair_u64(&job->result, "states_lost", restoration->summary->unreadable);
    pair_u64(&job->result, "restored_earlier", import->earlier);
    pair_u64(&job->result, "epochs_above", epoch);
    pair_u64(&job->result, "duration_ms", backup_job_ms(job));
    if (import->labels_skipped > 0) {
        backup_tell(job,
                    "the labels of %" PRIu64 " workers were not restored, "
                    "because this cluster has no workers of their names",
                    import->labels_skipped);
    }
}

static int restore_cluster(struct restoration *restoration)
{
    struct backup_job *job = restoration->job;
    const struct cluster_view *target = &restoration->target;
    uint64_t epoch = target->since - 1;
    bool is_copy = job->options->local.copy != 0;
    struct buf ancestors;
    int rv = check_empty(restoration);

    rv = rv != 0 ? rv : check_backup(restoration);
    rv = rv == 0 && is_copy ? import_select(&restoration->import) : rv;
    rv = rv != 0 ? rv : check_continuation(restoration);
    /* An interrupted restore has passed the checks, and has its epochs. */
    if (rv == 0 && !is_continued(restoration)) {
        rv = is_copy ? prepare_copy(restoration, &epoch)
                     : prepare(restoration, &epoch);
    }
    rv = rv == 0 && !is_copy ? find_lossless(restoration) : rv;
    if (rv != 0) {
        return rv;
    }
    put_ancestors(restoration, &ancestors);
    rv = buf_error(&ancestors);
    rv = rv != 0 ? rv
                 : import_cluster(&restoration->import, job->session, epoch,
                                  buf_bytes(&ancestors));
    buf_close(&ancestors);
    if (rv == 0 && !is_copy) {
        location_note(job, &restoration->summary->name);
        backup_dismiss_old(job, &restoration->summary->cluster);
    }
    if (rv == 0) {
        put_result(restoration, epoch);
        return 0;
    }
    job->holds_work = false;
    return backup_fail(job, rv,
                       "%sThe restore is incomplete, and no sandbox runs; "
                       "repeat the command%s",
                       job->error.size > 0 ? ". " : "",
                       rv == ERR_CORRUPT ? " with an earlier --backup" : "");
}

/* --- The command ---------------------------------------------------------- */

static int check_options(struct options *options, struct buf *error)
{
    const struct options_local *local = &options->local;

    if (local->no_timers != 0 && local->copy == 0 &&
        local->sandbox_count == 0 && local->prefix == NULL) {
        buf_printf(error, "--no-timers needs --copy, --sandbox or --prefix");
        return ERR_BADARG;
    }
    return question_check(
        local->with_timers == 0 || local->copy != 0, error,
        "--with-timers needs --copy; other restores always keep the timers");
}

static int restore(struct backup_job *job)
{
    const struct options_local *local = &job->options->local;
    struct backup_summary summary;
    struct restoration restoration = {.job = job, .summary = &summary};
    int rv = backup_job_open(job, local->words[0], false);

    rv = rv != 0 ? rv
                 : repository_choose(&job->repository, local->backup, &summary);
    rv = rv != 0 ? rv : import_open(&restoration.import, job, &summary);
    rv = rv != 0 ? rv : backup_job_connect(job);
    rv = rv != 0 ? rv
                 : cluster_view_await(job->session, job->options->timeout_ms,
                                      &restoration.target);
    if (rv == 0) {
        import_choose_work(&restoration.import, local->copy != 0);
        rv = backup_has_selection(job) && local->copy == 0
                 ? sandboxes_restore(&restoration.import, &restoration.target)
                 : restore_cluster(&restoration);
    }
    import_close(&restoration.import);
    listing_close(&restoration.marks);
    return rv;
}

const struct question backup_restore_question = {.work = restore,
                                                 .name = "restore",
                                                 .read_words = check_options,
                                                 .is_slow = true};
