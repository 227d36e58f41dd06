/* SPDX-License-Identifier: Apache-2.0
 * Tries a new connection. It has a lane of its own, so it delays no job, closes
 * no working connection, and adds nothing to the counts of trouble. */
#include "base/err.h"
#include "store/clock.h"
#include "store/postgres/internal.h"
#include "store/postgres/pg_url.h"

static uint64_t hash_of_url(const char *file)
{
    static const uint64_t seed[2] = {0};
    struct buf error;
    struct buf url;
    uint64_t hash;

    buf_init(&error, PG_WHY_SIZE_MAX);
    hash = pg_url_read(file, &url, &error) == 0
               ? map_hash(seed, buf_bytes(&url))
               : 0;
    buf_wipe(&url);
    buf_close(&error);
    return hash;
}

/* Some providers ban an address that keeps sending a wrong password. */
static bool is_paused(const struct pg_store *store, uint64_t url)
{
    return url == store->rejected_url && clock_now_ms() < store->paused_ms;
}

/* The lanes drop what the server has closed. If that takes them longer than
 * this trial, the next one sees it. */
static void have_connections_checked(struct pg_store *store)
{
    for (int i = 0; i < PG_LANE_TRIAL; i++) {
        store->lanes[i].must_check = true;
        (void)pthread_cond_signal(&store->lanes[i].wake);
    }
}

static bool has_all_connections(const struct pg_store *store)
{
    for (int i = 0; i < PG_LANE_TRIAL; i++) {
        if (!store->lanes[i].is_connected) {
            return false;
        }
    }
    return true;
}

/* A full server doesn't hurt a member that needs no further connection. */
static void judge(struct pg_lane *lane, struct pg_job *job, uint64_t url)
{
    struct pg_store *store = lane->store;

    memcpy(store->why[job->type], lane->link.why, PG_WHY_SIZE_MAX);
    store->paused_ms = 0;
    if (lane->link.login == PG_LOGIN_REJECTED) {
        job->rv = ERR_AUTH;
        store->rejected_url = url;
        store->paused_ms = clock_now_ms() + store->config.login_pause_ms;
    } else if (lane->link.login == PG_LOGIN_OVER_LIMIT &&
               has_all_connections(store)) {
        job->rv = 0;
    }
}

void pg_trial_run(struct pg_lane *lane)
{
    struct pg_store *store = lane->store;
    struct pg_job *job = lane->slots[0].job;
    const uint64_t url = hash_of_url(lane->link.url_file);

    (void)pthread_mutex_lock(&store->lock);
    have_connections_checked(store);
    if (is_paused(store, url)) {
        job->rv = ERR_AUTH;
    } else {
        (void)pthread_mutex_unlock(&store->lock);
        lane->link.login = PG_LOGIN_NONE;
        job->rv = pg_control_run(&lane->link, job);
        pg_disconnect(&lane->link);
        (void)pthread_mutex_lock(&store->lock);
        judge(lane, job, url);
    }
    list_append(&store->done, &job->link);
    (void)pthread_mutex_unlock(&store->lock);
    store->config.ready(store->config.ready_arg);
}

void pg_trial_note_login(struct pg_lane *lane)
{
    if (lane->link.login == PG_LOGIN_ACCEPTED) {
        lane->store->paused_ms = 0;
    }
    lane->link.login = PG_LOGIN_NONE;
}

void pg_store_end_login_pause(struct pg_store *store)
{
    (void)pthread_mutex_lock(&store->lock);
    store->paused_ms = 0;
    (void)pthread_mutex_unlock(&store->lock);
}
