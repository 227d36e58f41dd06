/* SPDX-License-Identifier: Apache-2.0
 * Reads homes of states from a snapshot. Private to command/. */
#ifndef QUORATE_COMMAND_RESTORE_HOME_H
#define QUORATE_COMMAND_RESTORE_HOME_H

#include "base/attr.h"
#include "command/snapshot_fields.h"
#include "registry/registry.h"

struct restored_home {
    uint64_t number;      /* of the home in force */
    uint64_t next_number; /* 0: the state doesn't move */
    uint8_t next_count;
    uint64_t next[REGISTRY_REPLICAS_MAX];
};

/* Reads the fields that version 3 has added to a record. A home is named after
 * `birth`, and up to `last_epoch`. */
void take_home(struct fields *fields, uint64_t birth, uint64_t last_epoch,
               struct restored_home *ret_home);

/* Adds the next home to a restored state. ERR_NOMEM. */
int restore_next_home(struct registry *registry, struct bytes key,
                      const struct restored_home *home) MUST_USE;

#endif
