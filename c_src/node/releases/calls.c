/* SPDX-License-Identifier: Apache-2.0
 * The module `deployment`, on the leader. The first argument of each function
 * is an application, or the number of a deployment. A step is proposed for the
 * deployment that this means when the leader gets the call. */
#include "api/deployment.h"
#include "api/results.h"
#include "base/err.h"
#include "base/hex.h"
#include "command/releases_record.h"
#include "etf/build.h"
#include "node/releases/internal.h"
#include "settings/value.h"

#include <stdio.h>

enum { DIGEST_PREFIX_MIN = 4 };

/* Begins {error, {Atom, ...}}. */
static struct buf *begin_refusal(struct node *node, const char *atom)
{
    return results_begin_error(result_begin(node), atom);
}

static void refuse_active(struct node *node, struct request *request,
                          const struct deployment *active)
{
    etf_put_u64(begin_refusal(node, "in_progress"),
                active == NULL ? 0 : active->number);
    request_finish(node, request);
}

static void answer_counted(struct node *node, struct request *request,
                           const struct deployment *deployment,
                           const struct census *census)
{
    report_status(node, deployment, census,
                  term_tagged(result_begin(node), "ok"));
    request_finish(node, request);
}

static void status_counted(struct node *node, struct request *request,
                           const struct tally *tally)
{
    answer_counted(node, request, &tally->deployment, &tally->census);
}

static void answer_status(struct node *node, struct request *request,
                          const struct deployment *deployment)
{
    const struct census *census = report_census(node, deployment);

    if (deployment->phase == DEPLOYMENT_OPEN &&
        (census == NULL || (census->is_estimated && tallies_are_exact(node)))) {
        tallies_begin(node, request, deployment, 0, status_counted);
    } else {
        answer_counted(node, request, deployment, census);
    }
}

/* For `discard` an application means its latest deployment that keeps dropped
 * states, if it has one. */
static const struct deployment *latest_for(const struct registry *registry,
                                           const struct api_request *api)
{
    const struct releases *releases = registry->releases;
    uint32_t count = releases != NULL && api->type == API_DEPLOY_DISCARD
                         ? releases->deployment_count
                         : 0;

    for (uint32_t i = count; i > 0; i--) {
        const struct deployment *deployment = &releases->deployments[i - 1];

        if (deployment_keeps_dropped(deployment) &&
            bytes_is(api->id, deployment->app)) {
            return deployment;
        }
    }
    return releases_latest(registry, api->id);
}

/* Returns NULL after it has answered. */
static const struct deployment *find(struct node *node, struct request *request)
{
    const struct registry *registry = &node->machine.registry;
    const struct deployment *found;
    uint64_t number = 0;
    struct buf no_text;

    buf_init(&no_text, 0);
    found = value_number(request->api.id, 1, INT64_MAX, &number, &no_text) == 0
                ? releases_deployment(registry, number)
                : latest_for(registry, &request->api);
    if (found == NULL) {
        request_refuse(node, request,
                       number == 0 &&
                               releases_app(registry, request->api.id) == NULL
                           ? "unknown_app"
                           : "not_found");
    }
    return found;
}

/* --- plan and start ------------------------------------------------------- */

static bool is_named(const struct release_id *release, struct bytes name)
{
    char digest[2 * RELEASE_DIGEST_SIZE + 1];

    hex_format(digest, sizeof(digest),
               bytes_of(release->digest, RELEASE_DIGEST_SIZE));
    return name.size == 0 || bytes_is(name, release->vsn) ||
           (name.size >= DIGEST_PREFIX_MIN && name.size < sizeof(digest) &&
            memcmp(name.data, digest, name.size) == 0);
}

/* Finds the release to deploy. Returns why there is none, or NULL. */
static const char *find_release(const struct node *node, const struct app *app,
                                struct bytes name, struct release *ret_release)
{
    const struct worker *worker;
    struct release release = {.server_count = 0};
    size_t position = 0;
    bool is_found = false;

    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        if (!worker_release(worker, bytes_of_string(app->name), &release) ||
            !release_is_complete(&release.id) ||
            release_is(&release.id, &app->current.id) ||
            !is_named(&release.id, name)) {
            continue;
        }
        if (is_found && !release_is(&release.id, &ret_release->id)) {
            return "ambiguous_release";
        }
        *ret_release = release;
        is_found = true;
    }
    return is_found ? NULL : "no_new_release";
}

/* Returns the application, or NULL after it has answered. */
static const struct app *prepare(struct node *node, struct request *request,
                                 struct bytes name, struct release *ret_to)
{
    const struct registry *registry = &node->machine.registry;
    const struct app *app = releases_app(registry, request->api.id);
    const struct deployment *latest =
        releases_latest(registry, request->api.id);
    const char *problem;

    if (app == NULL) {
        request_refuse(node, request, "unknown_app");
        return NULL;
    }
    if (latest != NULL && deployment_is_active(latest)) {
        refuse_active(node, request, latest);
        return NULL;
    }
    problem = find_release(node, app, name, ret_to);
    if (problem != NULL) {
        report_offered(node, app->name, begin_refusal(node, problem));
        request_finish(node, request);
        return NULL;
    }
    if (release_compare(&app->current, ret_to) == SCHEMA_LOWERED) {
        request_refuse(node, request, "schema_goes_down");
        return NULL;
    }
    return app;
}

static void plan_counted(struct node *node, struct request *request,
                         const struct tally *tally)
{
    report_plan(node, tally, term_tagged(result_begin(node), "ok"));
    request_finish(node, request);
}

static void plan(struct node *node, struct request *request)
{
    const struct deployment_options *options = &request->api.deployment;
    struct deployment planned = {.number = 0};
    struct release to = {.server_count = 0};
    const struct app *app = prepare(node, request, options->to, &to);

    if (app == NULL) {
        return;
    }
    memcpy(planned.app, app->name, sizeof(planned.app));
    planned.from = app->current.id;
    planned.to = to.id;
    planned.share = options->share;
    planned.changes_schema = release_compare(&app->current, &to) != SCHEMA_SAME;
    tallies_begin(node, request, &planned, options->limit, plan_counted);
}

static void started(struct node *node, struct request *request,
                    const struct command_result *result)
{
    const struct registry *registry = &node->machine.registry;
    const struct deployment *deployment =
        releases_deployment(registry, result->epoch);

    if (result->rv == ERR_IN_USE) {
        refuse_active(node, request,
                      releases_latest(registry, request->api.id));
    } else if (result->rv == ERR_NOT_FOUND) {
        request_refuse(node, request, "unknown_app");
    } else if (result->rv == ERR_EXISTS || result->rv == ERR_BUSY) {
        /* Another deployment of it may have just finished. */
        request_fail(node, request, ERR_BUSY);
    } else if (result->rv == ERR_STALE_VERSION) {
        request_refuse(node, request, "schema_goes_down");
    } else if (result->rv == ERR_REFUSED) {
        request_refuse(node, request, "drop_writes_not_confirmed");
    } else if (result->rv == ERR_LIMIT) {
        request_refuse(node, request, "too_many_deployments");
    } else if (result->rv == 0 && deployment != NULL) {
        answer_status(node, request, deployment);
    } else {
        request_fail(node, request, ERR_TIMEOUT);
    }
}

static void start(struct node *node, struct request *request)
{
    struct command command = {.type = COMMAND_DEPLOY, .request = request->id};
    const struct deployment_options *options = &request->api.deployment;
    struct release to = {.server_count = 0};
    const struct app *app;
    struct buf release;

    app = prepare(node, request, options->to, &to);
    if (app == NULL) {
        return;
    }
    buf_init(&release, RELEASE_OFFER_SIZE_MAX);
    release_encode(&release, app->name, &to);
    command.deployment =
        (struct command_deployment){.releases = buf_bytes(&release),
                                    .share = options->share,
                                    .rules = options->rules,
                                    .time_ms = sys_wall_ms()};
    if (buf_error(&release) != 0) {
        request_fail(node, request, ERR_NOMEM);
    } else {
        request_propose(node, request, &command, started);
    }
    buf_close(&release);
}

/* --- Steps ---------------------------------------------------------------- */

static void status(struct node *node, struct request *request)
{
    const struct deployment *deployment = find(node, request);

    if (deployment != NULL) {
        answer_status(node, request, deployment);
    }
}

/* An operator who stops the new workers and then rolls back may be slower than
 * the leader, and still gets what was asked for. */
static bool is_rollback_done(const struct api_request *api,
                             const struct deployment *deployment)
{
    if (api->type != API_DEPLOY_ROLLBACK || deployment == NULL ||
        strcmp(deployment->reason, ROLLOUT_NO_WORKER) != 0) {
        return false;
    }
    return api->deployment.reverts_state == 0 ||
           deployment->phase == DEPLOYMENT_REVERTED;
}

static void stepped(struct node *node, struct request *request,
                    const struct command_result *result)
{
    const struct registry *registry = &node->machine.registry;
    const struct deployment *deployment =
        releases_deployment(registry, result->epoch);

    if (result->rv == ERR_IN_USE) {
        refuse_active(node, request,
                      deployment != NULL
                          ? deployment
                          : releases_latest(registry, request->api.id));
    } else if (result->rv == ERR_BADARG) {
        request_refuse(node, request, "share_shrinks");
    } else if ((result->rv == 0 && deployment != NULL) ||
               (result->rv == ERR_CLOSED &&
                is_rollback_done(&request->api, deployment))) {
        answer_status(node, request, deployment);
    } else if (result->rv == ERR_CLOSED && deployment != NULL) {
        etf_put_atom(begin_refusal(node, request->api.type == API_DEPLOY_DISCARD
                                             ? "nothing_dropped"
                                             : "not_open"),
                     report_status_name(node, deployment));
        request_finish(node, request);
    } else {
        request_acknowledge(node, request, result);
    }
}

static enum deployment_step step_of(enum api_type type, bool reverts_state)
{
    if (type == API_DEPLOY_ROLLBACK) {
        return reverts_state ? STEP_REVERT : STEP_ROLL_BACK;
    }
    if (type == API_DEPLOY_PROMOTE || type == API_DEPLOY_PAUSE) {
        return type == API_DEPLOY_PAUSE ? STEP_PAUSE : STEP_PROMOTE;
    }
    return type == API_DEPLOY_FINISH ? STEP_FINISH : STEP_DISCARD;
}

/* Returns why a step of an open deployment is refused, or NULL. */
static const char *check_step(const struct node *node, enum api_type type,
                              const struct deployment *deployment,
                              bool is_forced)
{
    if (type == API_DEPLOY_FINISH && deployment->share < RELEASE_SHARE_ALL) {
        return "not_complete";
    }
    return type == API_DEPLOY_ROLLBACK && !is_forced &&
                   releases_count_workers(&node->machine.registry,
                                          bytes_of_string(deployment->app),
                                          &deployment->from) == 0
               ? "no_old_worker"
               : NULL;
}

static void step(struct node *node, struct request *request)
{
    const struct deployment *deployment = find(node, request);
    struct command command = {.type = COMMAND_DEPLOY_STEP};
    const struct deployment_options *options = &request->api.deployment;
    const struct rollout *rollout;
    const char *problem = NULL;

    if (deployment == NULL) {
        return;
    }
    if (deployment->phase == DEPLOYMENT_OPEN) {
        problem = check_step(node, request->api.type, deployment,
                             options->is_forced != 0);
    }
    if (problem != NULL) {
        request_refuse(node, request, problem);
        return;
    }
    rollout = rollout_of(node, deployment->number);
    command.request = request->id;
    command.epoch = deployment->number;
    command.deployment = (struct command_deployment){
        .step =
            (uint8_t)step_of(request->api.type, options->reverts_state != 0),
        .share = options->share,
        .time_ms = sys_wall_ms(),
        .writes = rollout == NULL ? 0 : rollout->evidence.writes};
    if (request->api.type == API_DEPLOY_PROMOTE ||
        request->api.type == API_DEPLOY_FINISH) {
        command.deployment.text = bytes_of_string(rollout_caveat(rollout));
    } else if (command.deployment.step == STEP_ROLL_BACK &&
               !deployment->changes_schema) {
        command.deployment.text =
            bytes_of_string(rollout_rollback_caveat(rollout));
    }
    request_propose(node, request, &command, stepped);
}

static void finish_counted(struct node *node, struct request *request,
                           const struct tally *tally)
{
    const struct deployment *deployment = find(node, request);

    if (deployment == NULL) {
        return;
    }
    if (tally->census.left > 0 ||
        deployment->number != tally->deployment.number) {
        request_refuse(node, request, "not_complete");
    } else {
        step(node, request);
    }
}

static void finish(struct node *node, struct request *request)
{
    const struct deployment *deployment = find(node, request);

    if (deployment == NULL) {
        return;
    }
    if (deployment->phase == DEPLOYMENT_OPEN &&
        deployment->share >= RELEASE_SHARE_ALL) {
        tallies_begin(node, request, deployment, 0, finish_counted);
    } else {
        step(node, request);
    }
}

static void forget(struct node *node, struct request *request)
{
    const struct command command = {.type = COMMAND_DEPLOY_STEP,
                                    .request = request->id,
                                    .deployment = {.step = STEP_FORGET,
                                                   .share = RELEASE_SHARE_ALL,
                                                   .text = request->api.id}};

    if (releases_app(&node->machine.registry, request->api.id) == NULL) {
        request_refuse(node, request, "unknown_app");
    } else {
        request_propose(node, request, &command, stepped);
    }
}

#define STEP(name, function)         \
    {.type = API_DEPLOY_##name,      \
     .repeat = HANDLER_BY_COMMAND,   \
     .command = COMMAND_DEPLOY_STEP, \
     .lead = request_read,           \
     .at_read = (function),          \
     .applied = stepped}

const struct handler releases_handlers[] = {
    {.type = API_DEPLOY_LIST, .answer = report_list},
    {.type = API_DEPLOY_PLAN,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = plan},
    {.type = API_DEPLOY_STATUS,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = status},
    {.type = API_DEPLOY_START,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_DEPLOY,
     .lead = request_read,
     .at_read = start,
     .applied = started},
    STEP(PROMOTE, step),
    STEP(PAUSE, step),
    STEP(ROLLBACK, step),
    STEP(FINISH, finish),
    STEP(DISCARD, step),
    STEP(FORGET, forget),
    {0},
};
