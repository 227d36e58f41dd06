/* SPDX-License-Identifier: Apache-2.0 */
#include "node/consensus/member_clocks.h"

#include "base/numbers.h"
#include "io/sys.h"
#include "node/consensus/consensus.h"

void member_clocks_note(struct member *member, uint64_t wall_ms)
{
    member->wall_ms = u64_min(wall_ms, INT64_MAX / 2);
    member->wall_heard_ms = loop_clock_us() / 1000;
}

struct majority_time member_clocks_majority(const struct node *node)
{
    uint64_t now_ms = loop_clock_us() / 1000;
    uint64_t clocks_ms[MEMBERS_MAX];
    uint32_t count = 0;
    uint32_t voters = 0;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        voters += (membership_roles(consensus_membership(node), member->id) &
                   ROLE_VOTER) != 0;
        if (member == node->self) {
            clocks_ms[count++] = sys_wall_ms();
        } else if (member->is_up && member->wall_ms != 0) {
            clocks_ms[count++] =
                member->wall_ms + u64_minus(now_ms, member->wall_heard_ms);
        }
    }
    return clocks_majority(clocks_ms, count, voters);
}
