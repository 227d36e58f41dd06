/* SPDX-License-Identifier: Apache-2.0
 * The head; for each application its current and its next release, as in
 * offers; the deployments. */
#include "command/releases_record.h"

#include "base/fields.h"
#include "base/mem.h"

enum {
    ID_SIZE_MAX = 4 + RELEASE_VSN_SIZE_MAX + RELEASE_DIGEST_SIZE + 4,
    ONE_OFFER_SIZE_MAX =
        4 + RELEASE_APP_SIZE_MAX + ID_SIZE_MAX + 4 + 8 * RELEASE_SERVERS_MAX,
    DEPLOYMENT_SIZE_MAX = 4 + RELEASE_APP_SIZE_MAX + 2 * ID_SIZE_MAX + 4 +
                          RELEASE_REASON_SIZE_MAX + 6 * 8 + 7 * 4 + 8,
};

static_assert(4 * 8 + 2 + RELEASE_APPS_MAX * 2 * ONE_OFFER_SIZE_MAX +
                      RELEASE_DEPLOYMENTS_MAX * DEPLOYMENT_SIZE_MAX <=
                  RELEASE_TABLE_SIZE_MAX,
              "the largest table fits");
static_assert(RELEASE_APPS_MAX * ONE_OFFER_SIZE_MAX <= RELEASE_OFFER_SIZE_MAX,
              "a worker may offer all applications");

static const struct field head_fields[] = {
    FIELD_U64(releases, revision),
    FIELD_U64_IN(releases, number_last, 0, INT64_MAX),
    FIELD_U64(releases, finished_count),
    FIELD_U64(releases, rolled_back_count),
    FIELD_U8_IN(releases, app_count, 0, RELEASE_APPS_MAX),
    FIELD_U8_IN(releases, deployment_count, 0, RELEASE_DEPLOYMENTS_MAX),
    {0},
};

static const struct field deployment_fields[] = {
    FIELD_U64(deployment, number),
    FIELD_TEXT(deployment, app),
    FIELD_TEXT(deployment, from.vsn),
    FIELD_RAW(deployment, from.digest),
    FIELD_U32(deployment, from.schema),
    FIELD_TEXT(deployment, to.vsn),
    FIELD_RAW(deployment, to.digest),
    FIELD_U32(deployment, to.schema),
    FIELD_U32_IN(deployment, rules.max_parallel, 1, RELEASE_PARALLEL_MAX),
    FIELD_U32(deployment, rules.min_healthy_ms),
    FIELD_U32(deployment, rules.healthy_deadline_ms),
    FIELD_U32(deployment, rules.progress_deadline_ms),
    FIELD_U32_IN(deployment, rules.tolerance, 0, RELEASE_SHARE_ALL),
    FIELD_U8(deployment, rules.auto_revert),
    FIELD_U8(deployment, rules.auto_promote),
    FIELD_U8(deployment, rules.may_drop_writes),
    FIELD_U8_IN(deployment, phase, 0, DEPLOYMENT_REVERTED),
    FIELD_U32_IN(deployment, share, 0, RELEASE_SHARE_ALL),
    FIELD_BOOL(deployment, is_paused),
    FIELD_BOOL(deployment, changes_schema),
    FIELD_BOOL(deployment, has_failed),
    FIELD_BOOL(deployment, is_discarded),
    FIELD_TEXT(deployment, reason),
    FIELD_U64(deployment, started_ms),
    FIELD_U64(deployment, changed_ms),
    FIELD_U64(deployment, sandboxes),
    FIELD_U64(deployment, writes),
    FIELD_U64(deployment, widened_ms),
    FIELD_U32(deployment, overruled),
    {0},
};

void release_encode(struct buf *out, const char *app,
                    const struct release *release)
{
    buf_put_block(out, bytes_of_string(app));
    buf_put_block(out, bytes_of_string(release->id.vsn));
    buf_put(out, release->id.digest, sizeof(release->id.digest));
    buf_put_u32(out, release->id.schema);
    buf_put_u32(out, 8 * release->server_count);
    for (uint32_t i = 0; i < release->server_count; i++) {
        buf_put_u32(out, release->servers[i].name);
        buf_put_u32(out, release->servers[i].vsn);
    }
}

void releases_encode(struct buf *out, const struct releases *releases)
{
    if (releases == NULL) {
        return;
    }
    fields_put(out, head_fields, releases);
    for (uint32_t i = 0; i < releases->app_count; i++) {
        const struct app *app = &releases->apps[i];

        release_encode(out, app->name, &app->current);
        release_encode(out, app->name, &app->next);
    }
    for (uint32_t i = 0; i < releases->deployment_count; i++) {
        fields_put(out, deployment_fields, &releases->deployments[i]);
    }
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
    return before <= releases->number_last;
}

int releases_decode(struct bytes bytes, struct releases **ret_releases)
{
    struct fields fields = fields_of(bytes);
    struct releases *releases = mem_alloc(sizeof(*releases));
    bool is_valid;

    if (releases == NULL) {
        return ERR_NOMEM;
    }
    is_valid = fields_take(&fields, head_fields, releases);
    for (uint32_t i = 0; is_valid && i < releases->app_count; i++) {
        is_valid = take_app(&fields, &releases->apps[i]);
    }
    for (uint32_t i = 0; is_valid && i < releases->deployment_count; i++) {
        is_valid =
            fields_take(&fields, deployment_fields, &releases->deployments[i]);
    }
    if (!is_valid || !fields_end(&fields) || !is_consistent(releases)) {
        mem_free(releases);
        return ERR_MALFORMED;
    }
    *ret_releases = releases;
    return 0;
}
