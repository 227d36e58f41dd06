/* SPDX-License-Identifier: Apache-2.0
 * Checks of users' releases and their deployments. */
#include "node/monitoring/internal.h"
#include "registry/releases.h"

enum { FAILED_MS = 3600 * 1000 }; /* for which a rollback is reported */

/* The subject of a finding is the application. */
static void add_if_missing(const struct node *node, struct findings *findings,
                           const struct app *app,
                           const struct release_id *release)
{
    struct bytes name = bytes_of_string(app->name);

    if (releases_count_workers(&node->machine.registry, name, release) == 0) {
        findings_add(findings, name, "no worker has version %s (%02x%02x%02x)",
                     release->vsn, release->digest[0], release->digest[1],
                     release->digest[2]);
    }
}

static bool is_offered(const struct registry *registry, const struct app *app)
{
    const struct worker *worker;
    struct release release;
    size_t position = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        if (worker_release(worker, bytes_of_string(app->name), &release)) {
            return true;
        }
    }
    return false;
}

void check_release_missing(const struct node *node, struct findings *findings)
{
    const struct registry *registry = &node->machine.registry;
    const struct releases *releases = registry->releases;

    for (uint32_t i = 0; releases != NULL && i < releases->app_count; i++) {
        const struct app *app = &releases->apps[i];
        const struct deployment *open =
            releases_open(registry, bytes_of_string(app->name));
        size_t before = findings->count;

        if (!mode_may_place(&node->machine) ||
            (registry->unplaced_count == 0 && !is_offered(registry, app))) {
            continue;
        }
        if (open == NULL || open->share < RELEASE_SHARE_ALL) {
            add_if_missing(node, findings, app, &app->current.id);
        }
        if (open != NULL && findings->count == before) {
            add_if_missing(node, findings, app, &open->to);
        }
    }
}

void check_release_incomplete(const struct node *node,
                              struct findings *findings)
{
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        struct cursor offer = cursor_of(worker->releases);
        struct release release;
        struct bytes app;

        while (worker->lease != 0 &&
               release_offer_next(&offer, &app, &release)) {
            if (!release_is_complete(&release.id)) {
                findings_add(findings, worker->name, "%.*s %s", (int)app.size,
                             (const char *)app.data, release.id.vsn);
                break;
            }
        }
    }
}

/* Calls `check` with the latest deployment of each application. */
static void each_latest(const struct node *node, struct findings *findings,
                        void (*check)(const struct deployment *deployment,
                                      struct findings *findings))
{
    const struct registry *registry = &node->machine.registry;
    const struct releases *releases = registry->releases;

    for (uint32_t i = 0; releases != NULL && i < releases->app_count; i++) {
        const struct deployment *latest =
            releases_latest(registry, bytes_of_string(releases->apps[i].name));

        if (latest != NULL) {
            check(latest, findings);
        }
    }
}

static void add_failed(const struct deployment *deployment,
                       struct findings *findings)
{
    bool is_open = deployment->phase == DEPLOYMENT_OPEN;

    if (deployment->has_failed &&
        (is_open || sys_wall_ms() < deployment->changed_ms + FAILED_MS)) {
        findings_add(findings, bytes_of_string(deployment->app), "%s: %s",
                     is_open ? "paused" : "rolled back", deployment->reason);
    }
}

void check_deployment_failed(const struct node *node, struct findings *findings)
{
    each_latest(node, findings, add_failed);
}

static void add_stuck(const struct deployment *deployment,
                      struct findings *findings)
{
    if (deployment_is_rolled_back(deployment) && deployment->owners > 0) {
        findings_add(findings, bytes_of_string(deployment->app),
                     "%u sandboxes still run version %s",
                     (unsigned)deployment->owners, deployment->to.vsn);
    }
}

void check_rollback_stuck(const struct node *node, struct findings *findings)
{
    each_latest(node, findings, add_stuck);
}

void check_dropped_states_kept(const struct node *node,
                               struct findings *findings)
{
    const struct releases *releases = node->machine.registry.releases;

    for (uint32_t i = 0; releases != NULL && i < releases->deployment_count;
         i++) {
        const struct deployment *deployment = &releases->deployments[i];

        if (deployment_keeps_dropped(deployment)) {
            findings_add(findings, bytes_of(NULL, 0),
                         "deployment %llu of %s: %llu sandboxes",
                         (unsigned long long)deployment->number,
                         deployment->app,
                         (unsigned long long)deployment->sandboxes);
            return;
        }
    }
}
