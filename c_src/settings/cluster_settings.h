/* SPDX-License-Identifier: Apache-2.0
 * The settings that the cluster's configuration overrides on all members. Their
 * types and bounds are those of setting_table.h. */
#ifndef QUORATE_SETTINGS_CLUSTER_SETTINGS_H
#define QUORATE_SETTINGS_CLUSTER_SETTINGS_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

/* Each is a word, or a duration in milliseconds. */
#define CLUSTER_SETTINGS(SETTING) \
    SETTING(log_level)            \
    SETTING(rebalance)            \
    SETTING(replace_after_ms)     \
    SETTING(replace_well_ms)

struct cluster_setting {
    bool is_set;
    uint32_t value; /* as in struct settings */
};

#define CLUSTER_SETTING_FIELD(name) struct cluster_setting name;
struct cluster_settings {
    CLUSTER_SETTINGS(CLUSTER_SETTING_FIELD)
};

bool cluster_setting_exists(struct bytes key);

/* Returns whether a key names a lease time, which only a restart changes. */
bool cluster_setting_is_lease_time(struct bytes key);

/* Parses the raw term of a setting that exists: an integer, or a text as in a
 * file. ERR_BADARG, with a sentence appended to `error`. */
[[nodiscard]] int cluster_setting_parse(struct bytes key, struct bytes raw,
                                        uint32_t *ret_value, struct buf *error);

/* Appends a value as a raw term: an atom or an integer. */
void cluster_setting_put(struct buf *term, struct bytes key, uint32_t value);

#endif
