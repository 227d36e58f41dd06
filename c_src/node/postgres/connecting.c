/* SPDX-License-Identifier: Apache-2.0
 * Tries now and then whether this member can open a new connection. Open
 * connections outlast a changed password and a full server, but a member that
 * gets the sandboxes of another node may need a further one, and a takeover
 * needs new ones.
 *
 * The result serves only health and `quorate wait`. It changes neither the
 * status, nor what trouble.c tells the deployments. */
#include "base/err.h"
#include "node/postgres/internal.h"

enum {
    TRIES_A_WINDOW = 12, /* of `health_window_ms` */
    REPEAT_MS = 1000,    /* after a refusal that is not reported yet */
    REFUSALS_MIN = 3,
};

void connecting_tick(struct node *node, bool is_spare)
{
    struct connecting *own = &node->postgres->connecting;
    struct pg_job *job;

    if (own->is_trying || node->now_ms < own->due_ms ||
        node->postgres->watch.status != POSTGRES_READY) {
        return;
    }
    own->due_ms =
        node->now_ms +
        u64_max(node->settings->health_window_ms / TRIES_A_WINDOW, REPEAT_MS);
    if (is_spare || (postgres_count(node) == 0 && !rule_applies(node))) {
        own->refusals = 0;
        return;
    }
    job = pg_job_new(PG_TRY_CONNECTION, bytes_of(NULL, 0), NULL);
    if (job != NULL) {
        own->is_trying = true;
        own->tried_ms = node->now_ms;
        watch_submit(node, job);
    }
}

void connecting_done(struct node *node, const struct pg_job *job)
{
    struct connecting *own = &node->postgres->connecting;

    own->is_trying = false;
    if (job->rv == 0 || job->rv == ERR_BUSY) {
        own->refusals = 0;
        return;
    }
    pg_store_why(node->postgres->store, job->type, own->why);
    own->refusals = job->rv == ERR_AUTH
                        ? REFUSALS_MIN
                        : own->refusals + (own->refusals < REFUSALS_MIN);
    if (own->refusals < REFUSALS_MIN) {
        own->due_ms = node->now_ms + REPEAT_MS;
    }
}

const char *postgres_connect_error(const struct node *node)
{
    const struct connecting *own = &node->postgres->connecting;

    return own->refusals == REFUSALS_MIN &&
                   node->postgres->watch.status == POSTGRES_READY
               ? own->why
               : NULL;
}

/* --- A gate's request ----------------------------------------------------- */

static void try_soon(struct node *node)
{
    struct connecting *own = &node->postgres->connecting;

    if (postgres_connect_error(node) != NULL) {
        pg_store_end_login_pause(node->postgres->store);
        own->due_ms = u64_min(own->due_ms, own->tried_ms + REPEAT_MS);
    }
}

int connecting_receive(struct node *node, struct link *link,
                       struct bytes message, struct blob *shared)
{
    (void)link;
    (void)message;
    (void)shared;
    try_soon(node);
    return 0;
}

static void retry_logins(struct node *node, const struct api_request *api,
                         struct buf *result)
{
    (void)api;
    try_soon(node);
    others_tell_all(node, "postgres_retry_login");
    etf_put_atom(result, "ok");
}

const struct handler connecting_handlers[] = {
    {.type = API_RETRY_LOGINS, .answer = retry_logins},
    {0},
};
