/* SPDX-License-Identifier: Apache-2.0 */
#include "command/snapshot_load_replicas.h"

#include "registry/replica_sets.h"

void take_replica_set(struct fields *fields, uint64_t created_epoch,
                      uint64_t last_epoch, struct loaded_set *ret_set)
{
    struct loaded_set set = {.number = take_u64(fields)};

    set.next_count = take_u8(fields);
    if (fields_require(fields,
                       set.next_count <= REGISTRY_REPLICAS_MAX &&
                           set.number <= last_epoch &&
                           (set.number == 0 || set.number > created_epoch)) &&
        set.next_count > 0) {
        set.next_number = take_u64(fields);
        for (uint8_t i = 0; i < set.next_count; i++) {
            set.next[i] = take_u64(fields);
        }
        fields_require(
            fields, set.next_number > created_epoch &&
                        set.next_number > set.number &&
                        set.next_number <= last_epoch &&
                        registry_replicas_are_valid(set.next, set.next_count));
    }
    *ret_set = set;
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
