/* SPDX-License-Identifier: Apache-2.0
 * The answers of the module `deployment` (docs/reference/deployments.md). */
#include "api/deployment.h"
#include "etf/writer.h"
#include "node/releases/internal.h"

#include <stdio.h>

#define OWN_MEMBER "quorate-" /* then the name of the node that starts it */

enum {
    DIGEST_SHOWN = 6, /* bytes */
    SUBJECT_KEYS = 6,
    SUMMARY_KEYS = SUBJECT_KEYS + 8,
    OFFERED_MAX = 32,
};

static void put_number(struct buf *result, const char *key, uint64_t number)
{
    etf_put_atom(result, key);
    etf_put_u64(result, number);
}

static void put_text(struct buf *result, const char *key, const char *text)
{
    etf_put_atom(result, key);
    if (text[0] == '\0') {
        etf_put_atom(result, "undefined");
    } else {
        etf_put_string_binary(result, text);
    }
}

static void put_percent(struct buf *result, const char *key, uint32_t share)
{
    etf_put_atom(result, key);
    if (share % 100 == 0) {
        etf_put_u64(result, share / 100);
    } else {
        etf_put_double(result, share / 100.0);
    }
}

static void put_release(const struct node *node, const char *app,
                        const struct release_id *release, struct buf *result)
{
    char digest[2 * DIGEST_SHOWN + 1] = "";

    for (size_t i = 0; release_is_complete(release) && i < DIGEST_SHOWN; i++) {
        (void)snprintf(digest + 2 * i, 3, "%02x", release->digest[i]);
    }
    etf_put_map(result, 4);
    put_text(result, "vsn", release->vsn);
    put_text(result, "digest", digest);
    put_number(result, "schema", release->schema);
    put_number(result, "workers",
               releases_count_workers(&node->machine.registry,
                                      bytes_of_string(app), release));
}

/* Returns how many voters are embedded in workers of the old release. */
static uint32_t count_old_voters(const struct node *node,
                                 const struct deployment *deployment)
{
    const struct membership *membership = consensus_membership(node);
    size_t skipped = sizeof(OWN_MEMBER) - 1;
    uint32_t count = 0;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = node->members.members[i];
        struct bytes name = member->name;
        const struct worker *worker =
            name.size > skipped && memcmp(name.data, OWN_MEMBER, skipped) == 0
                ? registry_worker(
                      &node->machine.registry,
                      bytes_of(name.data + skipped, name.size - skipped))
                : NULL;

        count +=
            worker != NULL &&
            (membership_roles(membership, member->id) & ROLES_VOTING) != 0 &&
            worker_has_release(worker, bytes_of_string(deployment->app),
                               &deployment->from);
    }
    return count;
}

static void put_subject(const struct node *node,
                        const struct deployment *deployment, struct buf *result)
{
    put_text(result, "app", deployment->app);
    etf_put_atom(result, "from");
    put_release(node, deployment->app, &deployment->from, result);
    etf_put_atom(result, "to");
    put_release(node, deployment->app, &deployment->to, result);
    put_percent(result, "canary", deployment->share);
    etf_put_atom(result, "rollback");
    etf_put_atom(result, deployment->changes_schema ||
                                 deployment->phase == DEPLOYMENT_REVERTED
                             ? "drops_writes"
                             : "keeps_state");
    put_number(result, "old_voters", count_old_voters(node, deployment));
}

static void put_census(const struct census *census, struct buf *result)
{
    etf_put_atom(result, "sandboxes");
    etf_put_map(result, 7);
    put_number(result, "total", census->total);
    put_number(result, "chosen", census->chosen);
    put_number(result, "running", census->running);
    put_number(result, "left", census->left);
    put_number(result, "waiting", census->waiting);
    put_number(result, "sleeping", census->sleeping);
    put_number(result, "without_checkpoint", census->unsaved);
}

/* Returns the rollout if its census is of the present stage. */
static const struct rollout *counted(const struct node *node,
                                     const struct deployment *deployment)
{
    const struct rollout *rollout = rollout_of(node, deployment->number);

    return rollout != NULL && rollout->stage.has_census &&
                   rollout->stage.share == deployment->share &&
                   rollout->stage.changed_ms == deployment->changed_ms
               ? rollout
               : NULL;
}

const char *report_status_name(const struct node *node,
                               const struct deployment *deployment)
{
    const struct rollout *rollout = counted(node, deployment);

    if (deployment->phase == DEPLOYMENT_FINISHED) {
        return "finished";
    }
    if (deployment_is_rolled_back(deployment)) {
        return deployment->owners > 0 ? "rolling_back" : "rolled_back";
    }
    if (deployment->is_paused) {
        return "paused";
    }
    if (!consensus_is_leader(node)) {
        return "open";
    }
    if (rollout == NULL || rollout->census.left > 0) {
        return "moving";
    }
    return rollout->stage.is_healthy ? "healthy" : "observing";
}

static void put_dropped(const struct deployment *deployment, struct buf *result)
{
    etf_put_atom(result, "dropped");
    if (deployment->phase != DEPLOYMENT_REVERTED) {
        etf_put_atom(result, "undefined");
        return;
    }
    etf_put_map(result, 3);
    put_number(result, "sandboxes", deployment->sandboxes);
    put_number(result, "writes", deployment->writes);
    etf_put_atom(result, "kept");
    etf_put_bool(result, !deployment->is_discarded);
}

/* The log stores the warning of the last step as its reason. */
static bool has_warning(const struct deployment *deployment)
{
    return strcmp(deployment->reason, RELEASE_UNTESTED) == 0;
}

/* The warning of the last step holds only until a sandbox writes. */
static const char *warning_of(const struct node *node,
                              const struct deployment *deployment)
{
    const struct rollout *rollout = rollout_of(node, deployment->number);

    if (deployment->phase == DEPLOYMENT_OPEN && rollout != NULL &&
        (has_warning(deployment) || rollout->stage.is_healthy)) {
        return rollout_caveat(rollout);
    }
    return has_warning(deployment) ? RELEASE_UNTESTED : "";
}

/* Appends what every member knows. */
static void put_summary(const struct node *node,
                        const struct deployment *deployment, uint32_t further,
                        struct buf *result)
{
    etf_put_map(result, SUMMARY_KEYS + further);
    put_subject(node, deployment, result);
    put_number(result, "deployment", deployment->number);
    etf_put_atom(result, "status");
    etf_put_atom(result, report_status_name(node, deployment));
    put_text(result, "reason",
             has_warning(deployment) ? "" : deployment->reason);
    put_text(result, "warning", warning_of(node, deployment));
    put_number(result, "started_ms", deployment->started_ms);
    put_number(result, "changed_ms", deployment->changed_ms);
    put_number(result, "moved", deployment->sandboxes);
    put_dropped(deployment, result);
}

static void put_rules(const struct deployment_rules *rules, struct buf *result)
{
    etf_put_atom(result, "options");
    etf_put_map(result, 7);
    put_number(result, "max_parallel", rules->max_parallel);
    put_number(result, "min_healthy_time", rules->min_healthy_ms);
    put_number(result, "healthy_deadline", rules->healthy_deadline_ms);
    put_number(result, "progress_deadline", rules->progress_deadline_ms);
    put_percent(result, "tolerance", rules->tolerance);
    etf_put_atom(result, "auto_revert");
    etf_put_bool(result, rules->auto_revert != 0);
    etf_put_atom(result, "auto_promote");
    etf_put_bool(result, rules->auto_promote != 0);
}

static void put_sides(struct buf *result, const char *key, uint64_t on_new,
                      uint64_t on_old)
{
    etf_put_atom(result, key);
    etf_put_map(result, 2);
    put_number(result, "new", on_new);
    put_number(result, "old", on_old);
}

static void put_evidence(const struct evidence *evidence, struct buf *result)
{
    put_number(result, "writes", evidence->writes);
    etf_put_atom(result, "failures");
    etf_put_map(result, FAILURE_KINDS + 1);
    for (int kind = 0; kind < FAILURE_KINDS; kind++) {
        put_sides(result, failure_name((enum failure_kind)kind),
                  evidence->failed[kind][SIDE_NEW],
                  evidence->failed[kind][SIDE_OLD]);
    }
    put_sides(result, "failed_checks", evidence->failed_checks[SIDE_NEW],
              evidence->failed_checks[SIDE_OLD]);
}

const struct census *report_census(const struct node *node,
                                   const struct deployment *deployment)
{
    const struct rollout *rollout = counted(node, deployment);

    return rollout == NULL ? NULL : &rollout->census;
}

void report_status(const struct node *node, const struct deployment *deployment,
                   const struct census *census, struct buf *result)
{
    static const struct evidence none = {.writes = 0};
    const struct rollout *rollout = rollout_of(node, deployment->number);
    bool is_open = deployment->phase == DEPLOYMENT_OPEN;

    put_summary(node, deployment, is_open ? 4 : 1, result);
    put_rules(&deployment->rules, result);
    if (is_open) {
        put_census(census, result);
        put_evidence(rollout == NULL ? &none : &rollout->evidence, result);
    }
}

void report_plan(const struct node *node, const struct tally *tally,
                 struct buf *result)
{
    if (buf_error(&tally->ids) != 0) {
        result->error = buf_error(&tally->ids);
        return;
    }
    etf_put_map(result, SUBJECT_KEYS + 2);
    put_subject(node, &tally->deployment, result);
    put_census(&tally->census, result);
    etf_put_atom(result, "ids");
    buf_put_bytes(result, buf_bytes(&tally->ids));
    etf_put_nil(result);
}

void report_offered(const struct node *node, const char *app,
                    struct buf *result)
{
    struct release_id seen[OFFERED_MAX];
    const struct worker *worker;
    struct release release;
    size_t position = 0;
    size_t count = 0;

    while (count < OFFERED_MAX &&
           (worker = map_next(&node->machine.registry.workers, &position)) !=
               NULL) {
        size_t i = 0;

        if (!worker_release(worker, bytes_of_string(app), &release)) {
            continue;
        }
        while (i < count && !release_is(&seen[i], &release.id)) {
            i++;
        }
        if (i == count) {
            seen[count++] = release.id;
            etf_put_list(result, 1);
            put_release(node, app, &release.id, result);
        }
    }
    etf_put_nil(result);
}

void report_list(struct node *node, const struct api_request *api,
                 struct buf *result)
{
    const struct releases *releases = node->machine.registry.releases;

    (void)api;
    etf_put_map(result, 2);
    etf_put_atom(result, "apps");
    for (uint32_t i = 0; releases != NULL && i < releases->app_count; i++) {
        const struct app *app = &releases->apps[i];

        etf_put_list(result, 1);
        etf_put_map(result, 3);
        put_text(result, "app", app->name);
        etf_put_atom(result, "current");
        put_release(node, app->name, &app->current.id, result);
        etf_put_atom(result, "offered");
        report_offered(node, app->name, result);
    }
    etf_put_nil(result);
    etf_put_atom(result, "deployments");
    for (uint32_t i = releases == NULL ? 0 : releases->deployment_count; i > 0;
         i--) {
        etf_put_list(result, 1);
        put_summary(node, &releases->deployments[i - 1], 0, result);
    }
    etf_put_nil(result);
}
