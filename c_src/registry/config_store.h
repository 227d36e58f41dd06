/* SPDX-License-Identifier: Apache-2.0
 * The cluster's configuration: the present table, and the patches that lead
 * back to its last revisions. A revision is the epoch of its log entry. */
#ifndef QUORATE_REGISTRY_CONFIG_STORE_H
#define QUORATE_REGISTRY_CONFIG_STORE_H

#include "registry/config_items.h"

enum {
    CONFIG_HISTORY_MAX = 100, /* changes */
    CONFIG_HISTORY_SIZE_MAX = 4 * 1024 * 1024,
};

/* The numbers are in the log. */
enum config_action : uint8_t {
    CONFIG_SET = 1,     /* the items are a patch */
    CONFIG_REVERT = 2,  /* they replace the table */
    CONFIG_MERGE = 3,   /* they are added where the table has no value */
    CONFIG_RESTORE = 4, /* they replace the table */
};

struct config_change {
    uint64_t revision;
    uint64_t previous; /* the revision before it; 0: none */
    uint64_t time_ms;  /* Unix time, by the leader's clock */
    enum config_action action;
    struct buf undo; /* the patch from `revision` to `previous` */
};

struct config_store {
    uint64_t revision; /* 0: never changed */
    struct buf table;
    uint32_t change_count;
    struct config_change changes[CONFIG_HISTORY_MAX]; /* the oldest first */
};

void config_store_init(struct config_store *store);
void config_store_close(struct config_store *store);

/* Appends the differences that an action makes to the empty buffer `patch`.
 * ERR_BADARG: invalid items; ERR_LIMIT: the table would be too large;
 * ERR_NOMEM. */
[[nodiscard]] int config_store_plan(const struct config_store *store,
                                    enum config_action action,
                                    struct bytes items, struct buf *patch);

/* Applies a planned patch as a new revision. `change` gives the revision, the
 * time and the action. ERR_NOMEM. */
[[nodiscard]] int config_store_change(struct config_store *store,
                                      struct bytes patch,
                                      struct config_change change);

/* Sets `ret_table`, which the caller closes, to the table of a revision.
 * ERR_NOT_FOUND: the history doesn't have that revision; ERR_NOMEM. */
[[nodiscard]] int config_store_at(const struct config_store *store,
                                  uint64_t revision, struct buf *ret_table);

/* Checks a store that was read from a snapshot. */
bool config_store_is_valid(const struct config_store *store,
                           uint64_t last_epoch);

#endif
