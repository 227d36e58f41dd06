/* SPDX-License-Identifier: Apache-2.0
 * Tries now and then whether this member can open a new connection. Open
 * connections outlast a changed password and a full server, but a member that
 * gets the sandboxes of another node may need a further one.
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
    if (is_spare || (postgres_count(node) == 0 && !rule_applies(node)) ||
        pg_store_is_connected(node->postgres->store)) {
        own->refusals = 0;
        return;
    }
    job = pg_job_new(PG_TRY_CONNECTION, bytes_of(NULL, 0), NULL);
    if (job != NULL) {
        own->is_trying = true;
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
    own->refusals += own->refusals < REFUSALS_MIN;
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
