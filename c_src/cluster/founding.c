/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/founding.h"

#ifdef RAFT_MUTATIONS
bool founding_is_mutated;
#endif

static uint32_t count_heard(const struct founding *founding,
                            const uint64_t *ids, uint32_t count)
{
    uint32_t heard = 0;

    for (uint32_t i = 0; i < count; i++) {
        heard += founding->is_heard(founding->arg, ids[i]) ? 1 : 0;
    }
    return heard;
}

uint32_t founding_count(const struct founding *founding)
{
    const struct membership *now = founding->now;

#ifdef RAFT_MUTATIONS
    if (founding_is_mutated) {
        return now->voter_count + now->learner_count;
    }
#endif
    return count_heard(founding, now->voters, now->voter_count) +
           count_heard(founding, now->learners, now->learner_count);
}

bool founding_is_complete(const struct founding *founding)
{
    uint32_t odd = founding->awaited - (founding->awaited % 2 == 0 ? 1 : 0);
    uint32_t voters = odd < founding->voters ? odd : founding->voters;

    return founding_count(founding) >= founding->awaited &&
           founding->now->voter_count >= voters &&
           !membership_is_joint(founding->now);
}
