/* SPDX-License-Identifier: Apache-2.0
 * The releases of users' applications, and their deployments
 * (node/releases/README.md). Since cluster version 4.
 *
 * The release that a sandbox needs is a function of this table and of its id:
 * the new release if its application has an open deployment that has chosen it,
 * otherwise the current release. command/command_releases.c decides what may
 * change, and test/sim/models/rollback.py checks the rules. */
#ifndef QUORATE_REGISTRY_RELEASES_H
#define QUORATE_REGISTRY_RELEASES_H

#include "registry/registry.h"
#include "registry/release_limits.h"

/* Identifies a release. Texts end with a zero byte, here and below. */
struct release_id {
    char vsn[RELEASE_VSN_SIZE_MAX + 1];
    uint8_t digest[RELEASE_DIGEST_SIZE]; /* zeros: some modules are missing */
    uint32_t schema;
};

struct release {
    struct release_id id;
    uint32_t server_count;
    struct {
        uint32_t name; /* a hash */
        uint32_t vsn;
    } servers[RELEASE_SERVERS_MAX];
};

struct app {
    char name[RELEASE_APP_SIZE_MAX + 1];
    struct release current;
    struct release next; /* of the open deployment */
};

enum deployment_phase {
    DEPLOYMENT_OPEN,
    DEPLOYMENT_FINISHED,
    DEPLOYMENT_ROLLED_BACK, /* its writes stay */
    DEPLOYMENT_REVERTED,    /* rolled back, and its writes are dropped */
};

struct deployment {
    uint64_t number; /* unique and growing; at least the epoch of its start */
    char app[RELEASE_APP_SIZE_MAX + 1];
    struct release_id from;
    struct release_id to;
    struct deployment_rules rules;
    enum deployment_phase phase;
    uint32_t share; /* of RELEASE_SHARE_ALL; it never shrinks */
    /* How often an operator has accepted its failures after a verdict. The
     * workers then begin new counts, and only an operator rolls it back. */
    uint32_t overruled;
    bool is_paused;
    bool changes_schema;
    bool has_failed;   /* the leader has paused it or rolled it back */
    bool is_discarded; /* REVERTED: the dropped states may be deleted */
    char reason[RELEASE_REASON_SIZE_MAX + 1]; /* of the last step */
    uint64_t started_ms;                      /* Unix time */
    uint64_t changed_ms;                      /* idem, of the last step */
    uint64_t widened_ms;                      /* idem, of this share */
    uint64_t sandboxes;                       /* that it has started so far */
    uint64_t writes; /* that workers had reported at its rollback */
    uint32_t owners; /* sandboxes that run under it; not in snapshots */
};

struct releases {
    uint64_t revision; /* grows with each change, except of the counts */
    uint64_t number_last;
    uint64_t finished_count;
    uint64_t rolled_back_count;
    uint32_t app_count;
    uint32_t deployment_count;
    struct app apps[RELEASE_APPS_MAX];
    struct deployment deployments[RELEASE_DEPLOYMENTS_MAX]; /* oldest first */
};

/* --- Looking up ----------------------------------------------------------- */

/* These return NULL if there is none. */
struct app *releases_app(const struct registry *registry, struct bytes name);
struct deployment *releases_deployment(const struct registry *registry,
                                       uint64_t number);
struct deployment *releases_latest(const struct registry *registry,
                                   struct bytes app);
struct deployment *releases_open(const struct registry *registry,
                                 struct bytes app);

/* Returns the value of the option `app`; empty: none. */
struct bytes releases_app_of(struct bytes options);

/* Returns whether a share includes an id. The hash is fixed, so a greater share
 * includes the same ids, in every deployment and cluster. */
bool releases_choose(uint32_t share, struct bytes id);

/* Returns the release that a sandbox needs. NULL: any worker may run it, since
 * it has no `app`, or no worker has offered a release of that. */
const struct release_id *releases_needed(const struct registry *registry,
                                         struct bytes app, struct bytes id);

bool releases_is_reverted(const struct registry *registry, uint64_t number);

static inline bool deployment_is_rolled_back(const struct deployment *of)
{
    return of->phase >= DEPLOYMENT_ROLLED_BACK;
}

/* Returns whether a deployment is open, or is being rolled back. */
static inline bool deployment_is_active(const struct deployment *of)
{
    return of->phase == DEPLOYMENT_OPEN ||
           (deployment_is_rolled_back(of) && of->owners > 0);
}

static inline bool deployment_keeps_dropped(const struct deployment *of)
{
    return of->phase == DEPLOYMENT_REVERTED && !of->is_discarded;
}

/* Returns whether evicted sandboxes have yet to follow its revert. */
bool releases_revert_evicted(const struct registry *registry,
                             const struct deployment *deployment);

bool releases_have_active(const struct registry *registry);

/* --- Releases and workers ------------------------------------------------- */

bool release_is(const struct release_id *a, const struct release_id *b);
bool release_is_complete(const struct release_id *release);

/* Compares the schemas, and the versions of the servers. */
enum schema_change { SCHEMA_SAME, SCHEMA_RAISED, SCHEMA_LOWERED };
enum schema_change release_compare(const struct release *from,
                                   const struct release *to);

/* An offer is a sequence of applications, each with its release:
 *
 *   app, vsn: blocks | digest | schema:32 | a block of name:32 vsn:32 ...
 *
 * Reads the next one. False: there is none, or it is malformed. */
bool release_offer_next(struct cursor *offer, struct bytes *ret_app,
                        struct release *ret_release);
bool release_offer_is_valid(struct bytes offer);

/* Returns false if the worker has no lease, or doesn't offer the application.
 */
bool worker_release(const struct worker *worker, struct bytes app,
                    struct release *ret_release);
bool worker_has_release(const struct worker *worker, struct bytes app,
                        const struct release_id *release);
uint32_t releases_count_workers(const struct registry *registry,
                                struct bytes app,
                                const struct release_id *release);

/* --- Sandboxes ------------------------------------------------------------ */

/* Returns whether a worker has the release that a sandbox needs now. */
bool releases_allow(const struct registry *registry,
                    const struct worker *worker, const struct sandbox *sandbox);

/* Returns whether a sandbox moves away from a release that was rolled back. Its
 * owner can't refuse that. */
bool releases_evict(const struct registry *registry,
                    const struct sandbox *sandbox);

/* A sandbox that exits normally under a deployment is kept as failed, with this
 * reason, since a rollback would need its state. */
struct bytes releases_ended_reason(void);
bool releases_has_ended(const struct sandbox *sandbox);

/* Returns the deployment whose end a sandbox without an owner has yet to
 * follow, or NULL. */
const struct deployment *releases_to_settle(const struct registry *registry,
                                            const struct sandbox *sandbox);

/* Private to registry/: a sandbox gets an owner; counts that. */
void releases_note_grant(const struct registry *registry,
                         struct sandbox *sandbox);
void releases_count_owner(const struct registry *registry,
                          const struct sandbox *sandbox, bool is_added);

#endif
