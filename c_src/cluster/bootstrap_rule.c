/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/bootstrap_rule.h"

#ifdef RAFT_MUTATIONS
bool bootstrap_rule_is_mutated;
#endif

static uint32_t count_heard(const struct bootstrap_rule *rule,
                            const uint64_t *ids, uint32_t count)
{
    uint32_t heard = 0;

    for (uint32_t i = 0; i < count; i++) {
        heard += rule->is_heard(rule->arg, ids[i]) ? 1 : 0;
    }
    return heard;
}

uint32_t bootstrap_rule_count(const struct bootstrap_rule *rule)
{
    const struct membership *now = rule->now;

#ifdef RAFT_MUTATIONS
    if (bootstrap_rule_is_mutated) {
        return now->voter_count + now->learner_count;
    }
#endif
    return count_heard(rule, now->voters, now->voter_count) +
           count_heard(rule, now->learners, now->learner_count);
}

bool bootstrap_rule_is_met(const struct bootstrap_rule *rule)
{
    uint32_t odd = rule->awaited - (rule->awaited % 2 == 0 ? 1 : 0);
    uint32_t voters = odd < rule->voters ? odd : rule->voters;

    return bootstrap_rule_count(rule) >= rule->awaited &&
           rule->now->voter_count >= voters && !membership_is_joint(rule->now);
}
