/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/replica_set.h"

#include "base/ensure.h"
#include "base/numbers.h"
#include "placement/placement.h"

size_t placement_choose_replica_set(const struct placement_replica_set *state,
                                    uint64_t *ret_chosen)
{
    uint64_t kept[PLACEMENT_REPLICA_SET_MEMBERS_MAX] = {0};
    uint64_t others[PLACEMENT_REPLICA_SET_MEMBERS_MAX] = {0};
    size_t kept_count = 0;
    size_t other_count = 0;
    size_t count = state->wanted < state->member_count ? state->wanted
                                                       : state->member_count;
    size_t first;

    ensure(state->member_count <= PLACEMENT_REPLICA_SET_MEMBERS_MAX);
    for (size_t i = 0; i < state->member_count; i++) {
        uint64_t member = state->members[i];

        if (u64_is_among(member, state->replicas, state->replica_count)) {
            kept[kept_count++] = member;
        } else {
            others[other_count++] = member;
        }
    }
    first = kept_count < count ? kept_count : count;
    placement_replicas(state->id.data, state->id.size, kept, kept_count, first,
                       ret_chosen);
    placement_replicas(state->id.data, state->id.size, others, other_count,
                       count - first, ret_chosen + first);
    return count;
}
