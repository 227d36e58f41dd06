/* SPDX-License-Identifier: Apache-2.0
 *   revision:64 number_last:64 finished:64 rolled_back:64 apps:8 deployments:8
 *   for each application: its current and its next release, as in offers
 *   for each deployment: the fields in the order of put_deployment() */
#include "command/releases_record.h"

#include "base/mem.h"
#include "command/snapshot_fields.h"

enum {
    ID_SIZE_MAX = 4 + RELEASE_VSN_SIZE_MAX + RELEASE_DIGEST_SIZE + 4,
    ONE_OFFER_SIZE_MAX =
        4 + RELEASE_APP_SIZE_MAX + ID_SIZE_MAX + 4 + 8 * RELEASE_SERVERS_MAX,
    DEPLOYMENT_SIZE_MAX = 4 + RELEASE_APP_SIZE_MAX + 2 * ID_SIZE_MAX + 4 +
                          RELEASE_REASON_SIZE_MAX + 6 * 8 + 7 * 4 + 8,
};

_Static_assert(4 * 8 + 2 + RELEASE_APPS_MAX * 2 * ONE_OFFER_SIZE_MAX +
                       RELEASE_DEPLOYMENTS_MAX * DEPLOYMENT_SIZE_MAX <=
                   RELEASE_TABLE_SIZE_MAX,
               "the largest table fits");
_Static_assert(RELEASE_APPS_MAX *ONE_OFFER_SIZE_MAX <= RELEASE_OFFER_SIZE_MAX,
               "a worker may offer all applications");

static void put_id(struct buf *out, const struct release_id *id)
{
    buf_put_block(out, bytes_of_string(id->vsn));
    buf_put(out, id->digest, sizeof(id->digest));
    buf_put_u32(out, id->schema);
}

void release_encode(struct buf *out, const char *app,
                    const struct release *release)
{
    buf_put_block(out, bytes_of_string(app));
    put_id(out, &release->id);
    buf_put_u32(out, 8 * release->server_count);
    for (uint32_t i = 0; i < release->server_count; i++) {
        buf_put_u32(out, release->servers[i].name);
        buf_put_u32(out, release->servers[i].vsn);
    }
}

static void put_deployment(struct buf *out, const struct deployment *deployment)
{
    const struct deployment_rules *rules = &deployment->rules;

    buf_put_u64(out, deployment->number);
    buf_put_block(out, bytes_of_string(deployment->app));
    put_id(out, &deployment->from);
    put_id(out, &deployment->to);
    buf_put_u32(out, rules->max_parallel);
    buf_put_u32(out, rules->min_healthy_ms);
    buf_put_u32(out, rules->healthy_deadline_ms);
    buf_put_u32(out, rules->progress_deadline_ms);
    buf_put_u32(out, rules->tolerance);
    buf_put_u8(out, rules->auto_revert);
    buf_put_u8(out, rules->auto_promote);
    buf_put_u8(out, rules->may_drop_writes);
    buf_put_u8(out, (uint8_t)deployment->phase);
    buf_put_u32(out, deployment->share);
    buf_put_u8(out, deployment->is_paused);
    buf_put_u8(out, deployment->changes_schema);
    buf_put_u8(out, deployment->has_failed);
    buf_put_u8(out, deployment->is_discarded);
    buf_put_block(out, bytes_of_string(deployment->reason));
    buf_put_u64(out, deployment->started_ms);
    buf_put_u64(out, deployment->changed_ms);
    buf_put_u64(out, deployment->sandboxes);
    buf_put_u64(out, deployment->writes);
    buf_put_u64(out, deployment->widened_ms);
    buf_put_u32(out, deployment->overruled);
}

void releases_encode(struct buf *out, const struct releases *releases)
{
    if (releases == NULL) {
        return;
    }
    buf_put_u64(out, releases->revision);
    buf_put_u64(out, releases->number_last);
    buf_put_u64(out, releases->finished_count);
    buf_put_u64(out, releases->rolled_back_count);
    buf_put_u8(out, (uint8_t)releases->app_count);
    buf_put_u8(out, (uint8_t)releases->deployment_count);
    for (uint32_t i = 0; i < releases->app_count; i++) {
        const struct app *app = &releases->apps[i];

        release_encode(out, app->name, &app->current);
        release_encode(out, app->name, &app->next);
    }
    for (uint32_t i = 0; i < releases->deployment_count; i++) {
        put_deployment(out, &releases->deployments[i]);
    }
}

/* `ret_text` has zeros, and room for one more byte. */
static void take_text(struct fields *fields, size_t size_max, char *ret_text)
{
    struct bytes text = take_block(fields, 0, size_max);

    if (fields->rv == 0 && text.size > 0) {
        memcpy(ret_text, text.data, text.size);
    }
}

static void take_id(struct fields *fields, struct release_id *id)
{
    take_text(fields, RELEASE_VSN_SIZE_MAX, id->vsn);
    for (size_t i = 0; i < sizeof(id->digest); i++) {
        id->digest[i] = take_u8(fields);
    }
    id->schema = take_u32(fields);
}

static bool take_app(struct fields *fields, struct app *app)
{
    struct bytes name;

    if (!release_offer_next(&fields->cursor, &name, &app->current) ||
        !release_offer_next(&fields->cursor, &name, &app->next)) {
        return false;
    }
    memcpy(app->name, name.data, name.size);
    return true;
}

static bool take_deployment(struct fields *fields,
                            struct deployment *deployment)
{
    struct deployment_rules *rules = &deployment->rules;
    uint8_t phase;

    deployment->number = take_u64(fields);
    take_text(fields, RELEASE_APP_SIZE_MAX, deployment->app);
    take_id(fields, &deployment->from);
    take_id(fields, &deployment->to);
    rules->max_parallel = take_u32(fields);
    rules->min_healthy_ms = take_u32(fields);
    rules->healthy_deadline_ms = take_u32(fields);
    rules->progress_deadline_ms = take_u32(fields);
    rules->tolerance = take_u32(fields);
    rules->auto_revert = take_u8(fields);
    rules->auto_promote = take_u8(fields);
    rules->may_drop_writes = take_u8(fields);
    phase = take_u8(fields);
    deployment->phase = (enum deployment_phase)phase;
    deployment->share = take_u32(fields);
    deployment->is_paused = take_u8(fields) != 0;
    deployment->changes_schema = take_u8(fields) != 0;
    deployment->has_failed = take_u8(fields) != 0;
    deployment->is_discarded = take_u8(fields) != 0;
    take_text(fields, RELEASE_REASON_SIZE_MAX, deployment->reason);
    deployment->started_ms = take_u64(fields);
    deployment->changed_ms = take_u64(fields);
    deployment->sandboxes = take_u64(fields);
    deployment->writes = take_u64(fields);
    deployment->widened_ms = take_u64(fields);
    deployment->overruled = take_u32(fields);
    return phase <= DEPLOYMENT_REVERTED &&
           deployment->share <= RELEASE_SHARE_ALL &&
           rules->tolerance <= RELEASE_SHARE_ALL && rules->max_parallel >= 1 &&
           rules->max_parallel <= RELEASE_PARALLEL_MAX;
}

/* Numbers grow, and an open deployment is the latest of a known application. */
static bool is_consistent(struct releases *releases)
{
    const struct registry registry = {.releases = releases};
    uint64_t before = 0;

    for (uint32_t i = 0; i < releases->deployment_count; i++) {
        const struct deployment *deployment = &releases->deployments[i];
        struct bytes app = bytes_of_string(deployment->app);

        if (deployment->number <= before ||
            (deployment->phase == DEPLOYMENT_OPEN &&
             (releases_app(&registry, app) == NULL ||
              releases_latest(&registry, app) != deployment))) {
            return false;
        }
        before = deployment->number;
    }
    return before <= releases->number_last &&
           releases->number_last <= INT64_MAX;
}

int releases_decode(struct bytes bytes, struct releases **ret_releases)
{
    struct fields fields = {.cursor = cursor_of(bytes)};
    struct releases *releases = mem_alloc(sizeof(*releases));
    bool is_valid;

    if (releases == NULL) {
        return ERR_NOMEM;
    }
    releases->revision = take_u64(&fields);
    releases->number_last = take_u64(&fields);
    releases->finished_count = take_u64(&fields);
    releases->rolled_back_count = take_u64(&fields);
    releases->app_count = take_u8(&fields);
    releases->deployment_count = take_u8(&fields);
    is_valid = releases->app_count <= RELEASE_APPS_MAX &&
               releases->deployment_count <= RELEASE_DEPLOYMENTS_MAX;
    for (uint32_t i = 0; is_valid && i < releases->app_count; i++) {
        is_valid = take_app(&fields, &releases->apps[i]);
    }
    for (uint32_t i = 0; is_valid && i < releases->deployment_count; i++) {
        is_valid = take_deployment(&fields, &releases->deployments[i]);
    }
    if (!is_valid || !fields_end(&fields) || !is_consistent(releases)) {
        mem_free(releases);
        return ERR_MALFORMED;
    }
    *ret_releases = releases;
    return 0;
}
