/* SPDX-License-Identifier: Apache-2.0 */
#include "command/snapshot_load_replicas.h"

#include "registry/replica_sets.h"

void take_replica_set(struct fields *fields, uint64_t created_epoch,
                      uint64_t last_epoch, struct loaded_set *ret_set)
{
    struct loaded_set replica_set = {.number = take_u64(fields)};

    replica_set.next_count = take_u8(fields);
    if (replica_set.next_count > REGISTRY_REPLICAS_MAX ||
        replica_set.number > last_epoch ||
        (replica_set.number != 0 && replica_set.number <= created_epoch)) {
        fields->rv = ERR_MALFORMED;
        return;
    }
    if (replica_set.next_count > 0) {
        replica_set.next_number = take_u64(fields);
        for (uint8_t i = 0; i < replica_set.next_count; i++) {
            replica_set.next[i] = take_u64(fields);
        }
        if (replica_set.next_number <= created_epoch ||
            replica_set.next_number <= replica_set.number ||
            replica_set.next_number > last_epoch ||
            !registry_replicas_are_valid(replica_set.next,
                                         replica_set.next_count)) {
            fields->rv = ERR_MALFORMED;
            return;
        }
    }
    *ret_set = replica_set;
}

int load_next_set(struct registry *registry, struct bytes key,
                  const struct loaded_set *replica_set)
{
    return replica_set->next_count == 0
               ? 0
               : registry_begin_move(registry, key, replica_set->next_number,
                                     replica_set->next,
                                     replica_set->next_count);
}
