/* SPDX-License-Identifier: Apache-2.0
 * Tracks how long each voter and learner has been reachable or unreachable, as
 * judged by all voters, not only by the leader. Every member does that, so that
 * frequently changing leaders still replace a failed voter. */
#include "base/ensure.h"
#include "node/membership/internal.h"
#include "node/shared/parts.h"

/* After a longer gap between two checks, this member was paused. */
enum { ABSENT_MS = 1000 };

struct sight *sights_find(struct voters *voters, uint64_t id)
{
    struct sight *free = NULL;

    for (uint32_t i = 0; i < DIRECTORY_MAX; i++) {
        if (voters->sights[i].id == id) {
            return &voters->sights[i];
        }
        if (voters->sights[i].id == 0) {
            free = &voters->sights[i];
        }
    }
    ensure(free != NULL); /* there are fewer voters and learners */
    return free;
}

void sights_forget_others(struct voters *voters, const struct membership *now)
{
    for (uint32_t i = 0; i < DIRECTORY_MAX; i++) {
        if (membership_roles(now, voters->sights[i].id) == 0) {
            voters->sights[i] = (struct sight){.id = 0};
        }
    }
}

/* The voters' reports still have a member for a moment after it has exited, so
 * for a stopping member the link decides. */
static bool is_reachable(const struct node *node, uint64_t id)
{
    const struct member *member = members_by_id(&node->members, id);

    return member != NULL && (member->flags & MEMBER_STOPPING) != 0
               ? member->is_up
               : parts_are_hearing(node, id);
}

struct sight *sights_look_at(struct node *node, uint64_t id)
{
    struct sight *sight = sights_find(&node->membership->voters, id);
    bool is_heard = is_reachable(node, id);

    if (sight->id != id || sight->is_heard != is_heard) {
        *sight = (struct sight){
            .id = id, .since_ms = node->now_ms, .is_heard = is_heard};
    }
    return sight;
}

/* Unreachability counts only while this member is in a majority. Otherwise this
 * member may be cut off itself. */
void sights_watch(struct node *node)
{
    const struct membership *now = consensus_membership(node);
    struct voters *voters = &node->membership->voters;
    uint64_t passed_ms = node->now_ms - voters->looked_ms;

    voters->looked_ms = node->now_ms;
    if (!consensus_has_quorum(node) || passed_ms > ABSENT_MS) {
        for (uint32_t i = 0; i < DIRECTORY_MAX; i++) {
            voters->sights[i].since_ms += passed_ms;
        }
        return;
    }
    sights_forget_others(voters, now);
    for (uint32_t i = 0; i < now->voter_count; i++) {
        (void)sights_look_at(node, now->voters[i]);
    }
    for (uint32_t i = 0; i < now->learner_count; i++) {
        (void)sights_look_at(node, now->learners[i]);
    }
}
