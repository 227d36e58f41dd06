/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/releases.h"

#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/fields.h"
#include "etf/term.h"
#include "registry/evicted.h"

enum { SERVER_SIZE = 4 + 4, SERVER_VSN_DEFAULT = 1 };

/* --- Looking up ----------------------------------------------------------- */

struct app *releases_app(const struct registry *registry, struct bytes name)
{
    struct releases *releases = registry->releases;

    for (uint32_t i = 0; releases != NULL && i < releases->app_count; i++) {
        if (bytes_is(name, releases->apps[i].name)) {
            return &releases->apps[i];
        }
    }
    return NULL;
}

static uint32_t count_deployments(const struct registry *registry)
{
    return registry->releases == NULL ? 0
                                      : registry->releases->deployment_count;
}

struct deployment *releases_deployment(const struct registry *registry,
                                       uint64_t number)
{
    for (uint32_t i = count_deployments(registry); number != 0 && i > 0; i--) {
        if (registry->releases->deployments[i - 1].number == number) {
            return &registry->releases->deployments[i - 1];
        }
    }
    return NULL;
}

struct deployment *releases_latest(const struct registry *registry,
                                   struct bytes app)
{
    for (uint32_t i = count_deployments(registry); i > 0; i--) {
        if (bytes_is(app, registry->releases->deployments[i - 1].app)) {
            return &registry->releases->deployments[i - 1];
        }
    }
    return NULL;
}

struct deployment *releases_open(const struct registry *registry,
                                 struct bytes app)
{
    struct deployment *latest = releases_latest(registry, app);

    return latest != NULL && latest->phase == DEPLOYMENT_OPEN ? latest : NULL;
}

struct bytes releases_app_of(struct bytes options)
{
    struct bytes value;

    return term_find(options, "app", &value) ? term_atom(value)
                                             : bytes_of(NULL, 0);
}

/* A CRC is linear, so the multiplications mix similar ids. */
bool releases_choose(uint32_t share, struct bytes id)
{
    uint64_t hash = crc32c(0, id);

    hash = (hash ^ hash >> 16) * UINT64_C(0x85ebca6b) & UINT32_MAX;
    hash = (hash ^ hash >> 13) * UINT64_C(0xc2b2ae35) & UINT32_MAX;
    return (hash ^ hash >> 16) % RELEASE_SHARE_ALL < share;
}

/* Returns the open deployment that has chosen an id, or NULL. */
static struct deployment *chosen_by(const struct registry *registry,
                                    struct bytes app, struct bytes id)
{
    struct deployment *open = releases_open(registry, app);

    return open != NULL && releases_choose(open->share, id) ? open : NULL;
}

const struct release_id *releases_needed(const struct registry *registry,
                                         struct bytes app, struct bytes id)
{
    const struct app *known = releases_app(registry, app);

    if (known == NULL) {
        return NULL;
    }
    return chosen_by(registry, app, id) != NULL ? &known->next.id
                                                : &known->current.id;
}

bool releases_is_reverted(const struct registry *registry, uint64_t number)
{
    const struct deployment *deployment = releases_deployment(registry, number);

    return deployment != NULL && deployment->phase == DEPLOYMENT_REVERTED;
}

bool releases_revert_evicted(const struct registry *registry,
                             const struct deployment *deployment)
{
    return deployment->phase == DEPLOYMENT_REVERTED &&
           evicted_tally_of(registry, TALLY_DEPLOYMENT, deployment->number) > 0;
}

bool releases_have_active(const struct registry *registry)
{
    for (uint32_t i = 0; i < count_deployments(registry); i++) {
        if (deployment_is_active(&registry->releases->deployments[i])) {
            return true;
        }
    }
    return false;
}

/* --- Releases and workers ------------------------------------------------- */

bool release_is(const struct release_id *a, const struct release_id *b)
{
    return memcmp(a->digest, b->digest, RELEASE_DIGEST_SIZE) == 0;
}

bool release_is_complete(const struct release_id *release)
{
    static const struct release_id incomplete = {.schema = 0};

    return !release_is(release, &incomplete);
}

static uint32_t server_vsn(const struct release *release, uint32_t name,
                           uint32_t otherwise)
{
    for (uint32_t i = 0; i < release->server_count; i++) {
        if (release->servers[i].name == name) {
            return release->servers[i].vsn;
        }
    }
    return otherwise;
}

/* A server that `from` doesn't list is new, or has the default version. */
enum schema_change release_compare(const struct release *from,
                                   const struct release *to)
{
    bool is_raised = to->id.schema > from->id.schema;
    bool is_lowered = to->id.schema < from->id.schema;

    for (uint32_t i = 0; i < to->server_count; i++) {
        uint32_t name = to->servers[i].name;
        uint32_t vsn = to->servers[i].vsn;

        is_raised |= vsn > server_vsn(from, name, SERVER_VSN_DEFAULT);
        is_lowered |= vsn < server_vsn(from, name, 0);
    }
    if (is_lowered) {
        return SCHEMA_LOWERED;
    }
    return is_raised ? SCHEMA_RAISED : SCHEMA_SAME;
}

/* Names appear in log lines, findings and labels. */
static struct bytes take_text(struct fields *fields, size_t size_max)
{
    struct bytes text = take_block(fields, 1, size_max);

    for (size_t i = 0; i < text.size; i++) {
        fields_require(fields, text.data[i] > ' ' && text.data[i] <= '~');
    }
    return text;
}

bool release_offer_next(struct cursor *offer, struct bytes *ret_app,
                        struct release *ret_release)
{
    struct fields fields = {.cursor = *offer};
    struct bytes app = take_text(&fields, RELEASE_APP_SIZE_MAX);
    struct bytes vsn = take_text(&fields, RELEASE_VSN_SIZE_MAX);
    struct bytes digest = take_bytes(&fields, RELEASE_DIGEST_SIZE);
    uint32_t size;

    ret_release->id = (struct release_id){.schema = take_u32(&fields)};
    size = take_u32(&fields);
    if (fields.rv != 0 || size % SERVER_SIZE != 0 ||
        size / SERVER_SIZE > RELEASE_SERVERS_MAX) {
        return false;
    }
    memcpy(ret_release->id.vsn, vsn.data, vsn.size);
    memcpy(ret_release->id.digest, digest.data, digest.size);
    ret_release->server_count = size / SERVER_SIZE;
    for (uint32_t i = 0; i < ret_release->server_count; i++) {
        ret_release->servers[i].name = take_u32(&fields);
        ret_release->servers[i].vsn = take_u32(&fields);
    }
    *ret_app = app;
    *offer = fields.cursor;
    return fields.rv == 0;
}

bool release_offer_is_valid(struct bytes offer)
{
    struct cursor cursor = cursor_of(offer);
    bool is_valid = offer.size <= RELEASE_OFFER_SIZE_MAX;
    struct release release;
    struct bytes app;

    while (is_valid && cursor_left(&cursor) > 0) {
        is_valid = release_offer_next(&cursor, &app, &release);
    }
    return is_valid;
}

bool worker_release(const struct worker *worker, struct bytes app,
                    struct release *ret_release)
{
    struct cursor offer = cursor_of(worker->releases);
    struct bytes name;

    while (worker->lease != 0 &&
           release_offer_next(&offer, &name, ret_release)) {
        if (bytes_equal(name, app)) {
            return true;
        }
    }
    return false;
}

bool worker_has_release(const struct worker *worker, struct bytes app,
                        const struct release_id *release)
{
    struct release offered;

    return worker_release(worker, app, &offered) &&
           release_is(&offered.id, release);
}

uint32_t releases_count_workers(const struct registry *registry,
                                struct bytes app,
                                const struct release_id *release)
{
    const struct worker *worker;
    size_t position = 0;
    uint32_t count = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        count += worker_has_release(worker, app, release);
    }
    return count;
}

/* --- Sandboxes ------------------------------------------------------------ */

bool releases_allow(const struct registry *registry,
                    const struct worker *worker, const struct sandbox *sandbox)
{
    const struct release_id *needed;
    struct bytes app;

    if (registry->releases == NULL) {
        return true;
    }
    app = releases_app_of(sandbox->options);
    needed = releases_needed(registry, app, sandbox->id);
    return needed == NULL || worker_has_release(worker, app, needed);
}

bool releases_evict(const struct registry *registry,
                    const struct sandbox *sandbox)
{
    const struct deployment *deployment =
        releases_deployment(registry, sandbox->deployment);

    return deployment != NULL && deployment_is_rolled_back(deployment) &&
           sandbox->is_moving && !sandbox->falls_asleep;
}

struct bytes releases_ended_reason(void)
{
    static const char atom[] = "w\023ended_in_deployment";

    return bytes_of(atom, sizeof(atom) - 1);
}

bool releases_has_ended(const struct sandbox *sandbox)
{
    return sandbox->has_app && sandbox->status == SANDBOX_FAILED &&
           bytes_equal(sandbox->reason, releases_ended_reason());
}

/* Backups don't have the deployment of a sandbox. */
const struct deployment *releases_to_settle(const struct registry *registry,
                                            const struct sandbox *sandbox)
{
    bool has_ended = releases_has_ended(sandbox);
    const struct deployment *deployment =
        has_ended && sandbox->deployment == 0
            ? releases_latest(registry, releases_app_of(sandbox->options))
            : releases_deployment(registry, sandbox->deployment);

    if (deployment == NULL || sandbox->worker != NULL ||
        deployment->phase == DEPLOYMENT_OPEN) {
        return NULL;
    }
    return has_ended || deployment_is_rolled_back(deployment) ? deployment
                                                              : NULL;
}

void releases_note_grant(const struct registry *registry,
                         struct sandbox *sandbox)
{
    struct deployment *deployment =
        sandbox->has_app
            ? chosen_by(registry, releases_app_of(sandbox->options),
                        sandbox->id)
            : NULL;

    if (deployment != NULL && sandbox->deployment != deployment->number) {
        deployment->sandboxes++;
    }
    sandbox->deployment = deployment == NULL ? 0 : deployment->number;
}

void releases_count_owner(const struct registry *registry,
                          const struct sandbox *sandbox, bool is_added)
{
    struct deployment *deployment =
        releases_deployment(registry, sandbox->deployment);

    if (deployment != NULL) {
        ensure(is_added || deployment->owners > 0);
        deployment->owners =
            is_added ? deployment->owners + 1 : deployment->owners - 1;
    }
}
