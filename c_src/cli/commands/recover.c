/* SPDX-License-Identifier: Apache-2.0
 * `quorate recover`: makes a remaining voter a new cluster after most voters
 * were lost permanently. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "cli/client/held_work.h"
#include "cli/commands/local.h"
#include "cli/output/recover_show.h"
#include "node/audit_log/audit_log.h"
#include "settings/value.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static int plan(struct recover *recover, const struct options *options,
                struct buf *error)
{
    return recover_show(recover, options->output, error);
}

/* The recovery is done, so a failure here is only a warning. */
static void audit(const struct recover *recover, const char *old_cluster)
{
    const struct survivor *target = &recover->survivors[0];
    char arguments[160];
    const struct audit_command command = {.member = target->next.name,
                                          .name = "recover apply",
                                          .arguments = arguments};
    int error;

    (void)snprintf(arguments, sizeof(arguments),
                   "cluster=%s new_cluster=%016" PRIx64 " lacking=%" PRIu64
                   " maybe_older=%" PRIu64,
                   old_cluster, target->next.cluster, recover->lacking,
                   recover->maybe_older);
    error = audit_record_command(target->dir, &command);
    if (error != 0) {
        (void)fprintf(stderr,
                      "quorate: warning: the audit log in %s lacks this "
                      "recovery: %s\n",
                      target->dir, strerror(error));
    }
}

static int apply(struct recover *recover, const struct options *options,
                 struct buf *error)
{
    const struct survivor *target = &recover->survivors[0];
    struct recover_request request = {.cluster = options->local.cluster,
                                      .position = options->local.position,
                                      .behind = options->local.behind,
                                      .runs_work =
                                          options->local.run_work != 0};
    char name[SETTINGS_NAME_SIZE_MAX + 1];
    int rv = 0;

    if (options->local.rename != NULL) {
        rv = value_name(bytes_of_string(options->local.rename), name, error);
        request.name = name;
    }
    rv = rv != 0 ? rv : recover_apply(recover, &request, error);
    if (rv != 0) {
        return rv;
    }
    audit(recover, request.cluster);
    (void)printf("%s is now cluster %016" PRIx64
                 ", with %s as its only member; the replaced files are in "
                 "%s/before-%016" PRIx64 "\n",
                 target->dir, target->next.cluster, target->next.name,
                 target->dir, target->next.cluster);
    if (recover->lacking > 0 || recover->maybe_older > 0) {
        (void)printf("it lacks %" PRIu64 " states, and %" PRIu64
                     " may be older than those of members whose directories "
                     "were not given\n",
                     recover->lacking, recover->maybe_older);
    }
    (void)printf("start it, then add other members, each started with a new "
                 "data directory and --join; embedded members join "
                 "automatically\n"
                 "keep their old directories, which may have the only copies "
                 "of states\n");
    if (!request.runs_work) {
        (void)printf("work that may have run before is held; once the workers "
                     "are back, " HELD_WORK_COMMANDS "\n");
    }
    return 0;
}

typedef int work_cb(struct recover *recover, const struct options *options,
                    struct buf *error);

/* Members whose names have changed can't start, even if they are a majority. */
static bool is_renamed(const struct recover *recover,
                       const struct options *options)
{
    return options->local.rename != NULL &&
           strcmp(options->local.rename,
                  recover->survivors[0].descriptor.name) != 0;
}

static int open_and(struct recover *recover, const struct options *options,
                    work_cb *work, struct buf *error)
{
    int rv = recover_open(recover, options->local.words,
                          options->local.word_count, error);

    if (rv != 0) {
        return rv;
    }
    /* A recovery that has begun must be completed. A log that is older than
     * its database needs a recovery, whatever its majority. */
    if (recover->survivors[0].next.id == 0 && recover_has_quorum(recover) &&
        !is_renamed(recover, options) &&
        recover->survivors[recover->newest].machine.database.beat !=
            DATABASE_BEAT_OUTDATED) {
        buf_printf(
            error,
            "these %" PRIu32 " of %" PRIu32
            " voters are a majority, so no recovery is needed; start them, or "
            "if their hosts have other names now, give `recover apply` "
            "--rename",
            recover->left,
            recover->survivors[recover->newest].membership.voter_count);
        return ERR_FORBIDDEN;
    }
    return work(recover, options, error);
}

static int run(const struct options *options, work_cb *work)
{
    struct recover *recover = mem_alloc(sizeof(*recover));
    struct buf error;
    int rv;

    if (recover == NULL) {
        return CLI_EXIT_SOFTWARE;
    }
    ensure(options->local.word_count <= RECOVER_DIRS_MAX);
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    recover->takes_any_copy = options->local.any_copy != 0;
    rv = open_and(recover, options, work, &error);
    recover_close(recover);
    mem_free(recover);
    return local_end(rv, &error);
}

int recover_plan_run(const struct options *options)
{
    return run(options, plan);
}

int recover_apply_run(const struct options *options)
{
    return run(options, apply);
}
