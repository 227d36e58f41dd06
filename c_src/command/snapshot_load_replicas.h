/* SPDX-License-Identifier: Apache-2.0
 * Reads replica sets of states from a snapshot. Private to command/. */
#ifndef QUORATE_COMMAND_SNAPSHOT_LOAD_REPLICAS_H
#define QUORATE_COMMAND_SNAPSHOT_LOAD_REPLICAS_H

#include "base/fields.h"
#include "registry/registry.h"

struct loaded_set {
    uint64_t number;      /* of the replica set in force */
    uint64_t next_number; /* 0: the state doesn't move */
    uint8_t next_count;
    uint64_t next[REGISTRY_REPLICAS_MAX];
};

/* Reads the fields that version 3 has added to a record. A replica set is named
 * after `created_epoch`, and up to `last_epoch`. */
void take_replica_set(struct fields *fields, uint64_t created_epoch,
                      uint64_t last_epoch, struct loaded_set *ret_set);

/* Adds the next replica set to a restored state. ERR_NOMEM. */
[[nodiscard]] int load_next_set(struct registry *registry, struct bytes key,
                                const struct loaded_set *replica_set);

#endif
