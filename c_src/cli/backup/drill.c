/* SPDX-License-Identifier: Apache-2.0
 * `quorate backup drill`: restores a backup into a scratch member, as `restore`
 * would, and reads everything back. It writes nothing to the repository. */
#include "base/err.h"
#include "cli/arguments/variables.h"
#include "cli/backup/cluster.h"
#include "cli/backup/export.h"
#include "cli/backup/import.h"
#include "cli/backup/scratch.h"
#include "command/command.h"
#include "registry/locks.h"
#include "registry/options.h"

#include <inttypes.h>
#include <unistd.h>

struct drill {
    struct backup_job *job;
    struct backup_summary summary;
    struct import import;
    uint64_t restore_ms;
    uint64_t compared;
};

/* A timer may have woken the sandbox. */
static bool may_have_status(const struct backup_record *record,
                            enum backup_status status)
{
    return status == record->sandbox.status ||
           (status == BACKUP_ACTIVE &&
            record->sandbox.status == BACKUP_SLEEPING &&
            term_has(record->sandbox.options, "timers"));
}

/* A held lock is restored for nobody, and may have expired since. */
static bool is_same_lock(const struct backup_record *a,
                         const struct backup_record *b)
{
    const struct lock_option saved = lock_option_of(a->sandbox.options);
    const struct lock_option found = lock_option_of(b->sandbox.options);

    return options_are_of_lock(b->sandbox.options) &&
           saved.ttl_ms == found.ttl_ms &&
           saved.was_acquired == found.was_acquired &&
           b->sandbox.status <= BACKUP_SLEEPING;
}

static bool is_same_record(const struct backup_record *a,
                           const struct backup_record *b)
{
    if (a->kind == BACKUP_COPY) {
        return bytes_equal(a->id, b->id) && a->copy.epoch == b->copy.epoch &&
               bytes_equal(a->copy.about, b->copy.about);
    }
    if (a->sandbox.status == BACKUP_ACTIVE &&
        options_are_of_lock(a->sandbox.options)) {
        return is_same_lock(a, b);
    }
    return bytes_equal(a->sandbox.spec, b->sandbox.spec) &&
           bytes_equal(a->sandbox.options, b->sandbox.options) &&
           may_have_status(a, b->sandbox.status) &&
           a->sandbox.is_pinned == b->sandbox.is_pinned;
}

/* An ephemeral lock has no state, and vanishes when it expires. */
static uint64_t count_lasting(const struct import *import)
{
    return import->sandboxes - import->ephemeral_locks + import->copies;
}

static int compare(void *arg, const struct exported *exported)
{
    struct drill *drill = (struct drill *)arg;
    const struct backup_record *found = &exported->listed.record;
    size_t index = 0;
    int rv = import_find(&drill->import, found, &index);

    if (rv != 0 && rv != ERR_NOT_FOUND) {
        return rv;
    }
    if (rv == 0 && backup_is_ephemeral(found)) {
        return 0;
    }
    backup_progress(drill->job, "compared", ++drill->compared,
                    count_lasting(&drill->import));
    if (rv == 0 && exported->outcome == EXPORT_READ) {
        const struct digest digest =
            crypto_sha256(exported->state, bytes_of(NULL, 0));
        struct backup_record record;
        const struct manifest_entry entry =
            import_entry(&drill->import, index, &record);

        if (entry.size == exported->state.size &&
            is_same_record(&record, found) &&
            (entry.size == 0 ||
             bytes_equal(digest_bytes(&digest), digest_bytes(&entry.digest)))) {
            return 0;
        }
    }
    return backup_fail(drill->job, ERR_CORRUPT,
                       "after the restore %s differs from backup %s",
                       backup_label(found->id).text, drill->summary.name.text);
}

static int restore_and_compare(struct drill *drill,
                               struct member_session *session)
{
    struct exporter exporter = {.take = compare, .arg = drill};
    struct import *import = &drill->import;
    struct cluster_view view;
    int rv =
        cluster_view_await(session, drill->job->options->timeout_ms, &view);

    import->is_lossless = true; /* nothing runs, and the records are compared */
    rv = rv != 0 ? rv
                 : import_cluster(import, session,
                                  drill->summary.epoch + COMMAND_EPOCH_JUMP,
                                  bytes_of("", 0));
    drill->restore_ms = backup_job_ms(drill->job);
    for (size_t i = 0; rv == 0 && i <= import->reader.manifest.part_count;
         i++) {
        rv = backup_export(session, manifest_range(&import->reader.manifest, i),
                           &exporter);
    }
    if (rv == 0 && drill->compared != count_lasting(import)) {
        return backup_fail(drill->job, ERR_CORRUPT,
                           "only %" PRIu64 " of %" PRIu64 " states came back",
                           drill->compared, count_lasting(import));
    }
    return rv;
}

static const char *parent_dir(const struct options *options)
{
    const char *temporary =
        variables_find((const char *const *)environ, "TMPDIR");

    if (options->local.dir != NULL) {
        return options->local.dir;
    }
    return temporary != NULL ? temporary : "/var/tmp"; /* /tmp may be memory */
}

/* Evicted sandboxes have their records in the store, too. */
static uint64_t stored_size(const struct backup_reader *reader)
{
    uint64_t size = reader->summary.states_size;

    for (size_t i = 0; i < reader->manifest.part_count; i++) {
        size += reader->manifest.parts[i].size;
    }
    return size;
}

static int run(struct drill *drill)
{
    struct backup_job *job = drill->job;
    const struct options_local *local = &job->options->local;
    struct scratch scratch;
    int rv = backup_job_open(job, local->words[0], false);

    rv = rv != 0 ? rv
                 : repository_choose(&job->repository, local->backup,
                                     &drill->summary);
    if (rv == 0 && drill->summary.unreadable > 0) {
        return backup_fail(job, ERR_CORRUPT,
                           "backup %s is partial: it lacks %" PRIu64 " states",
                           drill->summary.name.text, drill->summary.unreadable);
    }
    rv = rv != 0 ? rv : import_open(&drill->import, job, &drill->summary);
    if (rv != 0) {
        return rv;
    }
    session_catch_signals();
    rv = scratch_open(&scratch, job, parent_dir(job->options),
                      stored_size(&drill->import.reader));
    rv = rv != 0 ? rv : restore_and_compare(drill, scratch.session);
    scratch_close(&scratch);
    return rv;
}

static int run_drill(struct backup_job *job)
{
    struct drill drill = {.job = job};
    int rv = run(&drill);

    if (rv == 0) {
        pair_string(&job->result, "backup", drill.summary.name.text);
        pair_u64(&job->result, "sandboxes", drill.import.sandboxes);
        pair_u64(&job->result, "copies", drill.import.copies);
        pair_u64(&job->result, "erased", drill.import.erased);
        pair_u64(&job->result, "states_bytes", drill.summary.states_size);
        pair_u64(&job->result, "restore_ms", drill.restore_ms);
        pair_u64(&job->result, "duration_ms", backup_job_ms(job));
    }
    if (job->options->target.name[0] != '\0' && rv != ERR_BADARG &&
        job->options->local.backup == NULL) {
        backup_note(job, true, rv == 0 ? &drill.summary : NULL);
    }
    import_close(&drill.import);
    return rv;
}

const struct question backup_drill_question = {.work = run_drill,
                                               .name = "drill",
                                               .is_slow = true,
                                               .may_lack_target = true};
