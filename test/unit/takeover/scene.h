/* SPDX-License-Identifier: Apache-2.0
 * A follower of a healthy cluster with `postgres_failover`, and its row. */
#ifndef QUORATE_UNIT_TAKEOVER_SCENE_H
#define QUORATE_UNIT_TAKEOVER_SCENE_H

#include "takeover/standing.h"

enum { WAIT_MS = 10000, TERM_MS = 4000 };

struct scene {
    struct settings settings;
    struct database log;
    struct standing me;
    struct row_sighting seen;
};

/* Each call resets the same scene. */
static inline struct scene *scene_begin(void)
{
    static struct scene scene;
    const struct database_server server = {.system = 7, .timeline = 2};

    scene.settings = (struct settings){.postgres_failover = true,
                                       .postgres_hold = true,
                                       .vote = true,
                                       .adopt_after_ms = 5000,
                                       .ttl_leader_ms = TERM_MS,
                                       .election_timeout_ms = 500};
    scene.log = (struct database){.key = 1,
                                  .owner = 2,
                                  .generation = 3,
                                  .server = server,
                                  .beat = 10,
                                  .rule = LEASE_RULE_ON};
    scene.me = (struct standing){.settings = &scene.settings,
                                 .cluster = 4,
                                 .log = &scene.log,
                                 .stored = &scene.log,
                                 .epoch = 60,
                                 .epoch_before_term = 50,
                                 .is_ready = true,
                                 .trusts_log = true,
                                 .has_quorum = true,
                                 .has_voters = true,
                                 .has_used_database = true,
                                 .has_terms = true};
    scene.seen = (struct row_sighting){.server = server, .sent_ms = 1000};
    scene.seen.row = (struct pg_cluster){.key = 1,
                                         .owner = 2,
                                         .generation = 3,
                                         .cluster = 4,
                                         .beat = 20,
                                         .server = server,
                                         .terms = {.epoch = 55,
                                                   .obstacle = PG_OBSTACLE_NONE,
                                                   .wait_ms = WAIT_MS}};
    return &scene;
}

static inline struct scene *scene_begin_as_leader(void)
{
    struct scene *scene = scene_begin();

    scene->me.is_leader = true;
    scene->me.leads = true;
    return scene;
}

#endif
