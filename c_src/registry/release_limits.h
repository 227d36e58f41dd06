/* SPDX-License-Identifier: Apache-2.0
 * What the commands of the log and the table of releases.h have in common. */
#ifndef QUORATE_REGISTRY_RELEASE_LIMITS_H
#define QUORATE_REGISTRY_RELEASE_LIMITS_H

#include <stdint.h>

enum {
    RELEASE_APP_SIZE_MAX = 63,
    RELEASE_VSN_SIZE_MAX = 63,
    RELEASE_DIGEST_SIZE = 16,
    RELEASE_SERVERS_MAX = 64,
    RELEASE_REASON_SIZE_MAX = 127,
    RELEASE_APPS_MAX = 16,
    RELEASE_DEPLOYMENTS_MAX = 64,
    RELEASE_OFFER_SIZE_MAX = 12 * 1024,
    RELEASE_TABLE_SIZE_MAX = 56 * 1024, /* encoded */
    RELEASE_SHARE_ALL = 10000,
    RELEASE_PARALLEL_MAX = 512,
    RELEASE_TIME_MS_MAX = 7 * 24 * 3600 * 1000,
};

/* The options of a deployment. */
struct deployment_rules {
    uint32_t max_parallel;
    uint32_t min_healthy_ms;
    uint32_t healthy_deadline_ms;
    uint32_t progress_deadline_ms;
    uint32_t tolerance; /* of RELEASE_SHARE_ALL */
    uint8_t auto_revert;
    uint8_t auto_promote;
    uint8_t may_drop_writes; /* confirmed for an automatic rollback */
};

enum deployment_step : uint8_t {
    STEP_PROMOTE, /* also ends a pause */
    STEP_PAUSE,
    STEP_ROLL_BACK, /* reverts the states if the schemas differ */
    STEP_REVERT,    /* reverts them in any case */
    STEP_FINISH,
    STEP_DISCARD,
    STEP_FORGET, /* the application */
};

#endif
