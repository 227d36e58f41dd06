/* SPDX-License-Identifier: Apache-2.0
 * Releases and deployments (registry/releases.h).
 *
 *   DEPLOY ──> open ──finish, at 100 %──> finished
 *               └──roll back──> rolled back, or reverted ──discard
 *
 * Steps name their deployment, and count only while it is open. So a late
 * proposal of a former leader, or of a second operator, changes nothing. */
#include "base/ascii.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "command/apply.h"
#include "command/modes.h"
#include "command/releases_record.h"
#include "etf/match.h"
#include "registry/iterator.h"
#include "registry/relocations.h"
#include "registry/tables.h"

/* --- Offers --------------------------------------------------------------- */

/* The first release that is offered becomes the current release. */
static void add_apps(struct registry *registry, struct bytes offer)
{
    struct releases *releases = registry->releases;
    struct cursor cursor = cursor_of(offer);
    struct release release = {.server_count = 0};
    struct bytes name;

    while (releases->app_count < RELEASE_APPS_MAX &&
           release_offer_next(&cursor, &name, &release)) {
        if (release_is_complete(&release.id) &&
            releases_app(registry, name) == NULL) {
            struct app *app = &releases->apps[releases->app_count++];

            ascii_copy(app->name, sizeof(app->name), name);
            app->current = release;
            app->next = release;
            releases->revision++;
        }
    }
}

/* It names the run instead of the lease, so that it can be in the entry that
 * grants the lease. */
int apply_offer(struct apply *apply)
{
    const struct command_deployment *offer = &apply->command->deployment;
    struct registry *registry = &apply->machine->registry;
    struct worker *worker = registry_worker(registry, apply->command->worker);
    int rv;

    if (worker == NULL || worker->lease == 0 ||
        !bytes_equal(
            offer->incarnation,
            bytes_of(worker->incarnation, sizeof(worker->incarnation)))) {
        return ERR_CLOSED;
    }
    if (!release_offer_is_valid(offer->releases)) {
        return ERR_BADARG;
    }
    if (registry->releases == NULL) {
        registry->releases = mem_alloc(sizeof(*registry->releases));
    }
    rv = registry->releases == NULL
             ? ERR_NOMEM
             : registry_put_releases(worker, offer->releases);
    if (rv == 0) {
        add_apps(registry, offer->releases);
    }
    return rv;
}

/* --- The start ------------------------------------------------------------ */

/* Forgets the oldest deployment that nothing depends on. Reverted deployments
 * go last, since a backup may still have their writes. */
static bool make_room(const struct registry *registry)
{
    struct releases *releases = registry->releases;
    struct deployment *all = releases->deployments;
    uint32_t count = releases->deployment_count;
    uint32_t found = count;

    if (count < RELEASE_DEPLOYMENTS_MAX) {
        return true;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (!deployment_is_active(&all[i]) &&
            !deployment_keeps_dropped(&all[i]) &&
            !releases_revert_evicted(registry, &all[i]) &&
            (found == count || (all[found].phase == DEPLOYMENT_REVERTED &&
                                all[i].phase != DEPLOYMENT_REVERTED))) {
            found = i;
        }
    }
    if (found == count) {
        return false;
    }
    memmove(&all[found], &all[found + 1], (count - found - 1) * sizeof(*all));
    releases->deployment_count--;
    return true;
}

/* ERR_NOT_FOUND: the application; ERR_IN_USE: it has an active deployment;
 * ERR_EXISTS: this is its current release; ERR_STALE_VERSION: the schema would
 * go down; ERR_REFUSED: an automatic rollback would drop writes, unconfirmed;
 * ERR_LIMIT. */
int apply_deploy(struct apply *apply)
{
    const struct command_deployment *given = &apply->command->deployment;
    struct registry *registry = &apply->machine->registry;
    struct releases *releases = registry->releases;
    struct cursor cursor = cursor_of(given->releases);
    struct release to = {.server_count = 0};
    const struct deployment *latest;
    struct deployment *deployment;
    enum schema_change change;
    struct bytes name;
    struct app *app;

    if (!release_offer_next(&cursor, &name, &to) ||
        !release_is_complete(&to.id)) {
        return ERR_BADARG;
    }
    app = releases_app(registry, name);
    if (app == NULL) {
        return ERR_NOT_FOUND;
    }
    latest = releases_latest(registry, name);
    if (latest != NULL && deployment_is_active(latest)) {
        return ERR_IN_USE;
    }
    if (release_is(&to.id, &app->current.id)) {
        return ERR_EXISTS;
    }
    change = release_compare(&app->current, &to);
    if (change == SCHEMA_LOWERED) {
        return ERR_STALE_VERSION;
    }
    if (change == SCHEMA_RAISED && given->rules.auto_revert != 0 &&
        given->rules.may_drop_writes == 0) {
        return ERR_REFUSED;
    }
    if (!make_room(registry)) {
        return ERR_LIMIT;
    }
    releases->number_last = releases->number_last < apply->index
                                ? apply->index
                                : releases->number_last + 1;
    deployment = &releases->deployments[releases->deployment_count++];
    *deployment = (struct deployment){.number = releases->number_last,
                                      .from = app->current.id,
                                      .to = to.id,
                                      .rules = given->rules,
                                      .share = given->share,
                                      .changes_schema = change != SCHEMA_SAME,
                                      .started_ms = given->time_ms,
                                      .changed_ms = given->time_ms,
                                      .widened_ms = given->time_ms};
    ascii_copy(deployment->app, sizeof(deployment->app), name);
    app->next = to;
    releases->revision++;
    apply->result->epoch = deployment->number;
    return 0;
}

/* --- Steps ---------------------------------------------------------------- */

static int promote(const struct command_deployment *step,
                   struct deployment *deployment)
{
    if (step->share < deployment->share) {
        return ERR_BADARG;
    }
    if (step->share > deployment->share) {
        deployment->widened_ms = step->time_ms;
    }
    deployment->share = step->share;
    deployment->is_paused = false;
    return 0;
}

static int roll_back(struct command_machine *machine,
                     const struct command_deployment *step,
                     struct deployment *deployment)
{
    bool reverts = deployment->changes_schema || step->step == STEP_REVERT;

    /* After a verdict that has only paused it, an operator decides. */
    if (step->is_automatic != 0 &&
        (deployment->has_failed || deployment->overruled > 0)) {
        return ERR_CLOSED;
    }
    if (reverts && step->is_automatic != 0 &&
        deployment->rules.may_drop_writes == 0) {
        return ERR_REFUSED;
    }
    deployment->phase = reverts ? DEPLOYMENT_REVERTED : DEPLOYMENT_ROLLED_BACK;
    deployment->is_discarded =
        reverts && !mode_may_have_writes(machine, deployment);
    deployment->is_paused = false;
    deployment->writes = step->writes;
    machine->registry.releases->rolled_back_count++;
    return 0;
}

/* The leader has checked that no old owner is left. At 100 % no grant adds one,
 * and one that was missed would only keep running until its worker stops. */
static int finish(struct registry *registry, struct deployment *deployment)
{
    struct app *app = releases_app(registry, bytes_of_string(deployment->app));

    ensure(app != NULL);
    if (deployment->share < RELEASE_SHARE_ALL) {
        return ERR_BUSY;
    }
    deployment->phase = DEPLOYMENT_FINISHED;
    deployment->is_paused = false;
    app->current = app->next;
    registry->releases->finished_count++;
    return 0;
}

static int step_open(struct command_machine *machine,
                     const struct command_deployment *step,
                     struct deployment *deployment)
{
    bool goes_forward = step->step == STEP_PROMOTE || step->step == STEP_FINISH;
    int rv = 0;

    /* The leader may have proposed it before an operator's pause. */
    if (deployment->phase != DEPLOYMENT_OPEN ||
        (goes_forward && step->is_automatic != 0 && deployment->is_paused)) {
        return ERR_CLOSED;
    }
    if (step->step == STEP_PROMOTE) {
        rv = promote(step, deployment);
    } else if (step->step == STEP_PAUSE) {
        deployment->is_paused = true;
    } else if (step->step == STEP_FINISH) {
        rv = finish(&machine->registry, deployment);
    } else {
        rv = roll_back(machine, step, deployment);
    }
    if (rv == 0) {
        deployment->overruled +=
            deployment->has_failed && step->is_automatic == 0;
        deployment->has_failed = step->is_automatic != 0 && !goes_forward;
        deployment->changed_ms = step->time_ms;
        ascii_copy(deployment->reason, sizeof(deployment->reason), step->text);
    }
    return rv;
}

static int discard(struct deployment *deployment)
{
    if (deployment->phase != DEPLOYMENT_REVERTED) {
        return ERR_CLOSED;
    }
    if (deployment->owners > 0) {
        return ERR_IN_USE;
    }
    deployment->is_discarded = true;
    return 0;
}

/* Its deployments stay, since records of states have their numbers. */
static int forget(struct registry *registry, struct bytes name)
{
    const struct deployment *latest = releases_latest(registry, name);
    struct app *app = releases_app(registry, name);
    struct releases *releases = registry->releases;

    if (app == NULL) {
        return ERR_NOT_FOUND;
    }
    if (latest != NULL && deployment_is_active(latest)) {
        return ERR_IN_USE;
    }
    releases->app_count--;
    memmove(app, app + 1,
            (size_t)(&releases->apps[releases->app_count] - app) *
                sizeof(*app));
    return 0;
}

/* ERR_NOT_FOUND; ERR_CLOSED: the phase doesn't allow the step; ERR_BADARG: the
 * share would shrink; ERR_BUSY: it is below 100 %; ERR_IN_USE: a rollback or a
 * deployment is under way; ERR_REFUSED. */
int apply_deploy_step(struct apply *apply)
{
    const struct command_deployment *step = &apply->command->deployment;
    struct registry *registry = &apply->machine->registry;
    struct deployment *deployment =
        releases_deployment(registry, apply->command->epoch);
    int rv;

    apply->result->epoch = apply->command->epoch;
    if (step->step == STEP_FORGET) {
        rv = forget(registry, step->text);
    } else if (deployment == NULL) {
        rv = ERR_NOT_FOUND;
    } else if (step->step == STEP_DISCARD) {
        rv = discard(deployment);
    } else {
        rv = step_open(apply->machine, step, deployment);
    }
    if (rv == 0) {
        registry->releases->revision++;
    }
    return rv;
}

/* --- Sandboxes ------------------------------------------------------------ */

/* A server that removes itself has checked that it has no state to go back to
 * (quorate_server_process). */
static bool is_removed_server(struct bytes reason)
{
    return TERM_MATCH_TUPLE(reason, IS_ATOM("shutdown"),
                            IS_ATOM("quorate_delete")) == 0;
}

/* A sandbox that was created under the deployment has nothing to go back to. A
 * restore gives all sandboxes new births. */
bool apply_keeps_ended(const struct apply *apply, const struct sandbox *sandbox)
{
    const struct deployment *deployment =
        releases_deployment(&apply->machine->registry, sandbox->deployment);

    return deployment != NULL && deployment->phase != DEPLOYMENT_FINISHED &&
           (sandbox->created_epoch <= deployment->number ||
            deployment->number < apply->machine->backups.since) &&
           !is_removed_server(apply->command->report.reason);
}

int apply_keep_ended(struct apply *apply, struct sandbox *sandbox)
{
    struct registry *registry = &apply->machine->registry;
    struct worker *owner = sandbox->worker;
    int rv =
        registry_put_failures(registry, sandbox, 1, releases_ended_reason());

    if (rv == 0) {
        apply_forget_restore(apply, sandbox);
        registry_fail_sandbox(registry, sandbox);
        apply->result->worker = owner;
        apply_emit_sandbox(apply, EVENT_START_FAILED, sandbox, owner);
    }
    return rv;
}

/* A move without a target: the owner has to stop, and the sandbox then waits
 * for a worker with the old release. */
static int evict(struct apply *apply, struct sandbox *sandbox)
{
    int rv = sandbox->is_moving || sandbox->status == SANDBOX_STOPPING
                 ? ERR_IN_USE
                 : registry_relocate(&apply->machine->registry, sandbox, NULL);

    if (rv == 0) {
        apply_emit_sandbox(apply, EVENT_YIELDING, sandbox, sandbox->worker);
    }
    return rv;
}

/* After a rollback a sandbox starts without delay. One that sleeps wakes if its
 * state goes back, since its timers go back, too. */
int apply_deploy_settle(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, apply->command->id);
    const struct deployment *deployment;

    if (sandbox == NULL || sandbox->epoch != apply->command->epoch) {
        return ERR_STALE_EPOCH;
    }
    if (sandbox->worker != NULL &&
        releases_is_reverted(registry, sandbox->deployment)) {
        return evict(apply, sandbox);
    }
    deployment = releases_to_settle(registry, sandbox);
    if (deployment == NULL) {
        return ERR_STALE_EPOCH;
    }
    if (deployment->phase == DEPLOYMENT_FINISHED) {
        return apply_stop(apply);
    }
    registry_iterator_before_change(registry, &sandbox->item);
    sandbox->deployment = 0;
    if (sandbox->status != SANDBOX_SLEEPING ||
        deployment->phase == DEPLOYMENT_REVERTED) {
        apply_try_again(apply, sandbox);
    }
    return 0;
}

/* A running sandbox must be on the current release: its owner doesn't know of
 * an open deployment, and would keep no state to go back to. */
int apply_check_app(const struct apply *apply, const struct sandbox *sandbox,
                    struct bytes options)
{
    const struct registry *registry = &apply->machine->registry;
    struct bytes name = releases_app_of(options);
    const struct app *app = releases_app(registry, name);

    if (sandbox->has_app) {
        return bytes_equal(name, releases_app_of(sandbox->options))
                   ? 0
                   : ERR_BADARG;
    }
    return app == NULL || sandbox->worker == NULL ||
                   worker_has_release(sandbox->worker, name, &app->current.id)
               ? 0
               : ERR_REFUSED;
}

/* --- Other clusters ------------------------------------------------------- */

bool apply_releases_allow_merge(const struct apply *apply)
{
    const struct releases *releases = apply->machine->registry.releases;

    for (uint32_t i = 0; releases != NULL && i < releases->deployment_count;
         i++) {
        if (deployment_is_active(&releases->deployments[i]) ||
            deployment_keeps_dropped(&releases->deployments[i])) {
            return false;
        }
    }
    return true;
}

static void add_offered_apps(struct registry *registry)
{
    const struct worker *worker = NULL;

    while ((worker = apply_next_leased(registry, worker)) != NULL) {
        add_apps(registry, worker->releases);
    }
}

/* No sandbox has an owner during a restore, so no count is lost. */
int apply_deploy_import(struct apply *apply)
{
    const struct command_deployment *import = &apply->command->deployment;
    const struct backups *backups = &apply->machine->backups;
    struct registry *registry = &apply->machine->registry;
    const struct worker *worker;
    struct releases *releases;
    size_t position = 0;
    int rv;

    if (backups->phase != BACKUPS_RESTORING || backups->run != import->run) {
        return ERR_IN_USE;
    }
    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        if (worker->sandbox_count > 0) {
            return ERR_IN_USE;
        }
    }
    rv = releases_decode(import->table, &releases);
    if (rv != 0) {
        return rv == ERR_NOMEM ? rv : ERR_BADARG;
    }
    releases->revision =
        registry->releases == NULL ? 1 : registry->releases->revision + 1;
    mem_free(registry->releases);
    registry->releases = releases;
    add_offered_apps(registry);
    return 0;
}
