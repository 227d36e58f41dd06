/* SPDX-License-Identifier: Apache-2.0
 * The answers of the module `deployment` (erl/quorate_deployment.erl). */
#include "api/deployment.h"
#include "base/hex.h"
#include "etf/build.h"
#include "node/releases/internal.h"

#include <stdio.h>

#define OWN_MEMBER "quorate-" /* then the name of the node that starts it */

enum {
    DIGEST_SHOWN = 6, /* bytes */
    OFFERED_MAX = 32,
};

static void put_percent(struct term_map *map, const char *key, uint32_t share)
{
    pair_key(map, key);
    if (share % 100 == 0) {
        etf_put_u64(map->buf, share / 100);
    } else {
        etf_put_double(map->buf, share / 100.0);
    }
}

static void put_release(const struct node *node, const char *app,
                        const struct release_id *release, struct buf *result)
{
    char digest[2 * DIGEST_SHOWN + 1] = "";
    struct term_map map;

    if (release_is_complete(release)) {
        hex_format(digest, sizeof(digest),
                   bytes_of(release->digest, DIGEST_SHOWN));
    }
    map = term_map_begin(result);
    pair_optional_string(&map, "vsn", release->vsn);
    pair_optional_string(&map, "digest", digest);
    pair_u64(&map, "schema", release->schema);
    pair_u64(&map, "workers",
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
                        const struct deployment *deployment,
                        struct term_map *map)
{
    pair_optional_string(map, "app", deployment->app);
    put_release(node, deployment->app, &deployment->from,
                pair_key(map, "from"));
    put_release(node, deployment->app, &deployment->to, pair_key(map, "to"));
    put_percent(map, "canary", deployment->share);
    pair_atom(map, "rollback",
              deployment->changes_schema ||
                      deployment->phase == DEPLOYMENT_REVERTED
                  ? "drops_writes"
                  : "keeps_state");
    pair_u64(map, "old_voters", count_old_voters(node, deployment));
}

static void put_census(const struct census *census, struct term_map *map)
{
    struct term_map inner = pair_map(map, "sandboxes");

    pair_u64(&inner, "total", census->total);
    pair_u64(&inner, "chosen", census->chosen);
    pair_u64(&inner, "running", census->running);
    pair_u64(&inner, "left", census->left);
    pair_u64(&inner, "waiting", census->waiting);
    pair_u64(&inner, "sleeping", census->sleeping);
    pair_u64(&inner, "without_checkpoint", census->unsaved);
    if (census->is_estimated) {
        pair_bool(map, "estimated", true);
    }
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

static void put_dropped(const struct deployment *deployment,
                        struct term_map *map)
{
    struct term_map inner;

    pair_key(map, "dropped");
    if (deployment->phase != DEPLOYMENT_REVERTED) {
        etf_put_atom(map->buf, "undefined");
        return;
    }
    inner = term_map_begin(map->buf);
    pair_u64(&inner, "sandboxes", deployment->sandboxes);
    pair_u64(&inner, "writes", deployment->writes);
    pair_bool(&inner, "kept", !deployment->is_discarded);
}

/* The log stores the warning of the last step as its reason. */
static bool has_warning(const struct deployment *deployment)
{
    return strcmp(deployment->reason, RELEASE_UNTESTED) == 0 ||
           strcmp(deployment->reason, RELEASE_STRANDS) == 0;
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
    if (has_warning(deployment)) {
        return deployment->reason;
    }
    return deployment->phase == DEPLOYMENT_ROLLED_BACK
               ? rollout_rollback_caveat(rollout)
               : "";
}

/* Appends what every member knows. */
static struct term_map put_summary(const struct node *node,
                                   const struct deployment *deployment,
                                   struct buf *result)
{
    struct term_map map = term_map_begin(result);

    put_subject(node, deployment, &map);
    pair_u64(&map, "deployment", deployment->number);
    pair_atom(&map, "status", report_status_name(node, deployment));
    pair_optional_string(&map, "reason",
                         has_warning(deployment) ? "" : deployment->reason);
    pair_optional_string(&map, "warning", warning_of(node, deployment));
    pair_u64(&map, "started_ms", deployment->started_ms);
    pair_u64(&map, "changed_ms", deployment->changed_ms);
    pair_u64(&map, "moved", deployment->sandboxes);
    put_dropped(deployment, &map);
    return map;
}

static void put_rules(const struct deployment_rules *rules,
                      struct term_map *map)
{
    struct term_map inner = pair_map(map, "options");

    pair_u64(&inner, "max_parallel", rules->max_parallel);
    pair_u64(&inner, "min_healthy_time", rules->min_healthy_ms);
    pair_u64(&inner, "healthy_deadline", rules->healthy_deadline_ms);
    pair_u64(&inner, "progress_deadline", rules->progress_deadline_ms);
    put_percent(&inner, "tolerance", rules->tolerance);
    pair_bool(&inner, "auto_revert", rules->auto_revert != 0);
    pair_bool(&inner, "auto_promote", rules->auto_promote != 0);
}

static void put_sides(struct term_map *map, const char *key, uint64_t on_new,
                      uint64_t on_old)
{
    struct term_map inner = pair_map(map, key);

    pair_u64(&inner, "new", on_new);
    pair_u64(&inner, "old", on_old);
}

static void put_evidence(const struct evidence *evidence, struct term_map *map)
{
    struct term_map inner;

    pair_u64(map, "writes", evidence->writes);
    inner = pair_map(map, "failures");
    for (int kind = 0; kind < FAILURE_KINDS; kind++) {
        put_sides(&inner, failure_name((enum failure_kind)kind),
                  evidence->failed[kind][SIDE_NEW],
                  evidence->failed[kind][SIDE_OLD]);
    }
    put_sides(&inner, "failed_checks", evidence->failed_checks[SIDE_NEW],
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
    struct term_map map = put_summary(node, deployment, result);

    put_rules(&deployment->rules, &map);
    if (deployment->phase == DEPLOYMENT_OPEN) {
        put_census(census, &map);
        put_evidence(rollout == NULL ? &none : &rollout->evidence, &map);
    }
}

void report_plan(const struct node *node, const struct tally *tally,
                 struct buf *result)
{
    struct term_map map;

    if (buf_error(&tally->ids) != 0) {
        result->error = buf_error(&tally->ids);
        return;
    }
    map = term_map_begin(result);
    put_subject(node, &tally->deployment, &map);
    put_census(&tally->census, &map);
    buf_put_bytes(pair_key(&map, "ids"), buf_bytes(&tally->ids));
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
            put_release(node, app, &release.id, term_cons(result));
        }
    }
    etf_put_nil(result);
}

void report_list(struct node *node, const struct api_request *api,
                 struct buf *result)
{
    const struct releases *releases = node->machine.registry.releases;
    struct term_map map;
    struct term_map inner;

    (void)api;
    map = term_map_begin(result);
    pair_key(&map, "apps");
    for (uint32_t i = 0; releases != NULL && i < releases->app_count; i++) {
        const struct app *app = &releases->apps[i];

        inner = term_map_begin(term_cons(result));
        pair_optional_string(&inner, "app", app->name);
        put_release(node, app->name, &app->current.id,
                    pair_key(&inner, "current"));
        report_offered(node, app->name, pair_key(&inner, "offered"));
    }
    etf_put_nil(result);
    pair_key(&map, "deployments");
    for (uint32_t i = releases == NULL ? 0 : releases->deployment_count; i > 0;
         i--) {
        put_summary(node, &releases->deployments[i - 1], term_cons(result));
    }
    etf_put_nil(result);
}
