/* SPDX-License-Identifier: Apache-2.0
 * Which standbys copy the states, to replace the next voter that leaves, and
 * whether such a takeover is under way. Other work on replicas asks here, so
 * that it doesn't move what the takeover is about to move at once. */
#include "base/ensure.h"
#include "cluster/descriptor.h"
#include "node/membership/membership.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

enum {
    /* A round of copying may take this fraction of stop_timeout: a takeover
     * needs two such transfers, while the leaver's sandboxes move. */
    STOP_TIMEOUT_SHARE = 4,
    ROUND_MIN_MS = 250,
};

/* Prefers the learner that is about to get a vote for a better spread, and then
 * the learner whose copy of the states is further. */
static bool is_better(const struct member *member, const struct member *best)
{
    if (member->is_next_voter != best->is_next_voter) {
        return member->is_next_voter;
    }
    return member_copy_rank(member) > member_copy_rank(best);
}

/* Returns the best learner that is connected, not stopping, and may get a vote;
 * or NULL. Excluded are a member whose data directory must not be used any more
 * (a void instance), and one whose replicas were taken over. */
static const struct member *find_best(const struct node *node)
{
    const struct membership *now = consensus_membership(node);
    const struct member *best = NULL;

    for (uint32_t i = 0; i < now->learner_count; i++) {
        const struct member *member =
            members_by_id(&node->members, now->learners[i]);

        if (member_stays(member) && (member->flags & MEMBER_NO_VOTE) == 0 &&
            !members_is_void(member->instance) &&
            !takeover_has_left(&node->machine.takeover, member->id) &&
            (best == NULL || is_better(member, best))) {
            best = member;
        }
    }
    return best;
}

static bool has_any_copy(const struct node *node, const struct spread_set *set)
{
    for (size_t i = 0; i < set->count; i++) {
        const struct member *member =
            members_by_id(&node->members, set->ids[i]);

        ensure(member != NULL);
        if ((member->flags & MEMBER_HAS_COPY) != 0) {
            return true;
        }
    }
    return false;
}

/* The last copy is kept until a better successor has a copy too. */
struct spread_set standbys_chosen(const struct node *node)
{
    const struct member *best = find_best(node);
    struct spread_set chosen = {.count = 0};

    if (best == NULL) {
        return chosen;
    }
    chosen = membership_successors(node);
    if ((chosen.count == 0 || best->is_next_voter ||
         ((best->flags & MEMBER_HAS_COPY) != 0 &&
          !has_any_copy(node, &chosen))) &&
        !u64_is_among(best->id, chosen.ids, chosen.count)) {
        spread_set_add(&chosen, best->id);
    }
    return chosen;
}

bool standby_is_chosen(const struct node *node)
{
    struct spread_set chosen;

    if ((membership_roles(consensus_membership(node), node->self->id) &
         ROLE_VOTER) != 0) {
        return false;
    }
    chosen = standbys_chosen(node);
    return u64_is_among(node->self->id, chosen.ids, chosen.count);
}

/* Nobody waits for a standby that cannot copy, if another standby has a copy.
 */
const struct member *standby_awaited(const struct node *node)
{
    const struct spread_set chosen = standbys_chosen(node);
    const struct member *found = NULL;

    for (size_t i = 0; i < chosen.count; i++) {
        const struct member *member =
            members_by_id(&node->members, chosen.ids[i]);

        ensure(member != NULL);
        if ((member->flags & (MEMBER_HAS_COPY | MEMBER_CANNOT_COPY)) == 0) {
            return member;
        }
        if (found == NULL || (member->flags & MEMBER_HAS_COPY) != 0) {
            found = member;
        }
    }
    return found;
}

/* Returns how long a standby may need to refresh its copy, and still count as
 * ready. */
uint64_t standby_round_max_ms(const struct node *node)
{
    uint64_t ms = node->settings->stop_timeout_ms / STOP_TIMEOUT_SHARE;

    return ms > ROUND_MIN_MS ? ms : ROUND_MIN_MS;
}

bool states_are_taken_over(const struct node *node)
{
    return node->states->succession.to != 0;
}
