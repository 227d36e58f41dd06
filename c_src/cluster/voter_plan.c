/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/voter_plan.h"

#include "base/ensure.h"
#include "cluster/voter_spread.h"

enum { FIRST_GROWTH_MS = 1000 };

static const struct voter_plan none = {.type = VOTER_PLAN_NONE};

static const struct voter_plan_member *
find(const struct voter_plan_input *input, uint64_t id)
{
    for (uint32_t i = 0; i < input->count; i++) {
        if (input->members[i].id == id) {
            return &input->members[i];
        }
    }
    return NULL;
}

static bool is_heard(const struct voter_plan_input *input, uint64_t id)
{
    const struct voter_plan_member *member = find(input, id);

    return member != NULL && member->is_heard;
}

/* Returns whether a majority of these voters is reachable. */
static bool has_majority(const struct voter_plan_input *input,
                         const struct membership *membership)
{
    uint32_t heard = 0;

    for (uint32_t i = 0; i < membership->voter_count; i++) {
        heard += is_heard(input, membership->voters[i]);
    }
    return heard > membership->voter_count / 2;
}

static uint32_t count_staying(const struct voter_plan_input *input,
                              const struct membership *membership)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < membership->voter_count; i++) {
        count += voter_plan_stays(find(input, membership->voters[i]));
    }
    return count;
}

static bool votes(const struct membership *membership,
                  const struct voter_plan_member *member)
{
    return (membership_roles(membership, member->id) & ROLE_VOTER) != 0;
}

bool voter_plan_is_lost(const struct voter_plan_settings *settings,
                        const struct voter_plan_member *member)
{
    if (member->is_heard) {
        return false;
    }
    if (member->is_outdated) {
        return true;
    }
    return settings->replace_after_ms != VOTER_PLAN_NEVER &&
           (member->is_leaving ||
            member->since_ms >= settings->replace_after_ms);
}

bool voter_plan_is_gone(bool may_shrink, const struct voter_plan_member *member)
{
    return may_shrink && member->is_leaving && !member->is_heard &&
           !member->keeps_size;
}

/* --- Memberships ---------------------------------------------------------- */

static void put(uint64_t *ids, uint32_t *count, uint32_t max, uint64_t id)
{
    ensure(*count < max);
    ids[(*count)++] = id;
}

static void take(uint64_t *ids, uint32_t *count, uint64_t id)
{
    uint32_t i = 0;

    while (i < *count && ids[i] != id) {
        i++;
    }
    ensure(i < *count);
    (*count)--;
    for (; i < *count; i++) {
        ids[i] = ids[i + 1];
    }
}

static void give_vote(struct membership *membership, uint64_t id)
{
    take(membership->learners, &membership->learner_count, id);
    put(membership->voters, &membership->voter_count, MEMBERSHIP_VOTERS_MAX,
        id);
}

static void take_vote(struct membership *membership, uint64_t id)
{
    take(membership->voters, &membership->voter_count, id);
    put(membership->learners, &membership->learner_count,
        MEMBERSHIP_LEARNERS_MAX, id);
}

/* --- New voters ----------------------------------------------------------- */

/* Returns the best learner for the vote of `replaced`, or with 0 for a further
 * vote, that has been reachable for at least `well_ms`. NULL: none. */
static const struct voter_plan_member *
successor(const struct voter_plan_input *input,
          const struct membership *membership, uint64_t replaced,
          uint32_t well_ms)
{
    const struct voter_plan_member *best = NULL;

    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];

        if (membership_roles(membership, member->id) == ROLE_LEARNER &&
            voter_plan_stays(member) && member->since_ms >= well_ms &&
            member->has_log && !member->is_unfit &&
            (best == NULL || voter_spread_is_better(input, membership, replaced,
                                                    member, best))) {
            best = member;
        }
    }
    return best;
}

/* Returns whether a learner or a waiting member can get a vote, now or soon. */
static bool has_candidate(const struct voter_plan_input *input)
{
    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];

        if (!votes(input->now, member) && voter_plan_stays(member) &&
            !member->is_unfit) {
            return true;
        }
    }
    return false;
}

static void move_vote(struct voter_plan *plan, uint64_t loses, uint64_t gains)
{
    plan->loses = loses;
    plan->gains = gains;
    /* Both lists may be full. */
    take(plan->target.voters, &plan->target.voter_count, loses);
    give_vote(&plan->target, gains);
    put(plan->target.learners, &plan->target.learner_count,
        MEMBERSHIP_LEARNERS_MAX, loses);
}

/* Returns how long new voters must have been reachable. A cluster with one
 * voter has one copy of everything, so it waits no longer than needed to see
 * that they stay. */
static uint32_t growth_ms(const struct voter_plan_input *input)
{
    uint32_t well_ms = input->settings.well_ms;

    return input->now->voter_count == 1 && well_ms > FIRST_GROWTH_MS
               ? FIRST_GROWTH_MS
               : well_ms;
}

static struct voter_plan plan_growth(const struct voter_plan_input *input)
{
    struct voter_plan plan = {.type = VOTER_PLAN_GROW, .target = *input->now};
    struct membership target = *input->now;
    const struct voter_plan_member *member;

    while (target.voter_count < input->settings.voters &&
           (member = successor(input, &target, 0, growth_ms(input))) != NULL) {
        give_vote(&target, member->id);
        if (target.voter_count % 2 == 1) {
            plan.target = target;
            plan.gains = member->id;
        }
    }
    return plan.gains != 0 ? plan : none;
}

/* --- Voters that leave or are lost ---------------------------------------- */

/* Returns the voter that has been silent for the longest time; NULL: all are
 * reachable. */
static const struct voter_plan_member *
silent_voter(const struct voter_plan_input *input,
             const struct membership *membership)
{
    const struct voter_plan_member *worst = NULL;

    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];

        if (!member->is_heard && votes(membership, member) &&
            (worst == NULL || member->since_ms > worst->since_ms)) {
            worst = member;
        }
    }
    return worst;
}

/* Returns the voter that has been leaving for the longest time, and still runs
 * or not; NULL: none. */
static const struct voter_plan_member *
leaver(const struct voter_plan_input *input,
       const struct membership *membership, bool is_heard)
{
    const struct voter_plan_member *first = NULL;

    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];

        if (member->is_leaving && member->is_heard == is_heard &&
            (is_heard || voter_plan_is_lost(&input->settings, member)) &&
            votes(membership, member) &&
            (first == NULL || member->stopping_ms > first->stopping_ms)) {
            first = member;
        }
    }
    return first;
}

/* Returns whether a voter that has no successor must not take its vote along:
 * those that stay are no majority; or it never returns, and another voter is
 * missing already. */
static bool needs_fewer(const struct voter_plan_input *input,
                        const struct voter_plan_member *member)
{
    uint32_t staying = count_staying(input, input->now);

    return member->is_leaving && member->is_heard && !member->keeps_size &&
           votes(input->now, member) && staying > 0 &&
           (staying <= input->now->voter_count / 2 ||
            (!member->may_return && silent_voter(input, input->now) != NULL));
}

/* Returns the voter to lose its vote next: a leaver, a silent one, or one that
 * is stopping. */
static uint64_t most_absent(const struct voter_plan_input *input,
                            const struct membership *membership)
{
    const struct voter_plan_member *member = leaver(input, membership, true);
    uint32_t i = 0;

    member = member != NULL ? member : silent_voter(input, membership);
    if (member != NULL) {
        return member->id;
    }
    while (voter_plan_stays(find(input, membership->voters[i]))) {
        i++;
        ensure(i < membership->voter_count);
    }
    return membership->voters[i];
}

/* Takes votes away until those that stay are a majority of an odd number: the
 * last two of three make the one that stays the only voter. */
static struct voter_plan plan_fewer(const struct voter_plan_input *input,
                                    uint64_t id)
{
    uint32_t staying = count_staying(input, input->now);
    struct voter_plan plan = {
        .type = VOTER_PLAN_LEAVE, .loses = id, .target = *input->now};
    struct membership *target = &plan.target;

    while (target->learner_count < MEMBERSHIP_LEARNERS_MAX) {
        take_vote(target, id);
        if (target->voter_count % 2 == 1 && staying > target->voter_count / 2) {
            return plan;
        }
        id = most_absent(input, target);
    }
    return none;
}

/* Returns whether the standby that has the copy for a leaver is behind with the
 * log. */
static bool is_copy_behind(const struct voter_plan_input *input, uint64_t id)
{
    const struct voter_plan_member *next = successor(input, input->now, id, 0);

    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];

        if (member->copy_rank > 0 && !member->has_log &&
            voter_plan_stays(member) && !votes(input->now, member) &&
            (next == NULL ||
             voter_spread_is_better(input, input->now, id, member, next))) {
            return true;
        }
    }
    return false;
}

static struct voter_plan plan_leaving(const struct voter_plan_input *input)
{
    const struct voter_plan_member *first = leaver(input, input->now, true);
    struct voter_plan plan = {.type = VOTER_PLAN_LEAVE, .target = *input->now};

    if (first != NULL &&
        first->stopping_ms < (is_copy_behind(input, first->id)
                                  ? input->settings.patience_ms
                                  : input->settings.settle_ms)) {
        return none;
    }
    for (;;) {
        const struct voter_plan_member *member =
            leaver(input, &plan.target, true);
        const struct voter_plan_member *next;

        member = member != NULL ? member : leaver(input, &plan.target, false);
        /* A leaver can't wait until its successor has been well for long. */
        next = member == NULL ? NULL
                              : successor(input, &plan.target, member->id, 0);
        if (next == NULL) {
            break;
        }
        if (first != NULL && first->stopping_ms < input->settings.spread_ms &&
            voter_spread_has_better(input, &plan.target, member->id, next)) {
            return none;
        }
        move_vote(&plan, member->id, next->id);
    }
    if (plan.gains != 0) {
        return plan;
    }
    if (first == NULL || (has_candidate(input) &&
                          first->stopping_ms < input->settings.patience_ms)) {
        return none;
    }
    for (uint32_t i = 0; i < input->count; i++) {
        if (needs_fewer(input, &input->members[i])) {
            return plan_fewer(input, input->members[i].id);
        }
    }
    return none;
}

static struct voter_plan plan_replacement(const struct voter_plan_input *input)
{
    const struct voter_plan_member *lost = silent_voter(input, input->now);
    const struct voter_plan_member *next =
        lost == NULL
            ? NULL
            : successor(input, input->now, lost->id, input->settings.well_ms);
    struct voter_plan plan = {.type = VOTER_PLAN_REPLACE,
                              .target = *input->now};

    if (next == NULL || !voter_plan_is_lost(&input->settings, lost)) {
        return none;
    }
    move_vote(&plan, lost->id, next->id);
    return plan;
}

/* Two voters of three tolerate no failure either, and need both nodes. */
static struct voter_plan plan_shrinking(const struct voter_plan_input *input)
{
    const struct voter_plan_member *gone = leaver(input, input->now, false);
    struct voter_plan plan = {.type = VOTER_PLAN_LEAVE, .target = *input->now};

    if (gone == NULL || !voter_plan_is_gone(input->may_shrink, gone) ||
        gone->since_ms < input->settings.replace_after_ms ||
        input->now->voter_count != 3 || count_staying(input, input->now) != 2 ||
        input->now->learner_count > 0 || has_candidate(input)) {
        return none;
    }
    plan.loses = gone->id;
    for (uint32_t i = 0; i < input->now->voter_count; i++) {
        if (input->now->voters[i] != input->leader) {
            take_vote(&plan.target, input->now->voters[i]);
        }
    }
    return plan.target.voter_count == 1 ? plan : none;
}

/* --- Learners ------------------------------------------------------------- */

/* Returns whether a learner goes. While a voter leaves, its successor or the
 * voter itself may need the place of any learner that doesn't stay. */
static bool is_to_drop(const struct voter_plan_input *input,
                       const struct voter_plan_member *member)
{
    bool is_place_needed =
        input->now->learner_count + input->now->voter_count - 1 >
            MEMBERSHIP_LEARNERS_MAX ||
        input->now->learner_count == MEMBERSHIP_LEARNERS_MAX;

    return !member->is_named &&
           (voter_plan_is_lost(&input->settings, member) ||
            (member->is_leaving && !member->is_heard) ||
            (is_place_needed && !voter_plan_stays(member) &&
             leaver(input, input->now, true) != NULL &&
             successor(input, input->now, 0, 0) == NULL));
}

/* A leaver that is back before it was dropped may never copy the states again,
 * so it can't take over or improve the spread. It rejoins as a new member, but
 * not while a voter leaves, which may have no other successor. */
static bool is_to_renew(const struct voter_plan_input *input,
                        const struct voter_plan_member *member)
{
    return member->has_left && !member->is_named && voter_plan_stays(member) &&
           member->since_ms >= input->settings.well_ms &&
           leaver(input, input->now, true) == NULL;
}

static struct voter_plan plan_learners(const struct voter_plan_input *input)
{
    struct voter_plan plan = {.target = *input->now};

    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];
        uint32_t roles = membership_roles(input->now, member->id);

        if (roles == ROLE_LEARNER &&
            (is_to_drop(input, member) || is_to_renew(input, member))) {
            plan.type = is_to_drop(input, member) ? VOTER_PLAN_DROP
                                                  : VOTER_PLAN_MAKE_ROOM;
            plan.loses = member->id;
            take(plan.target.learners, &plan.target.learner_count, member->id);
            return plan;
        }
    }
    plan.gains = voter_spread_find_newcomer(input);
    if (plan.gains == 0 ||
        plan.target.learner_count == MEMBERSHIP_LEARNERS_MAX) {
        return none;
    }
    plan.type = VOTER_PLAN_TAKE_IN;
    put(plan.target.learners, &plan.target.learner_count,
        MEMBERSHIP_LEARNERS_MAX, plan.gains);
    return plan;
}

/* --- Zones and hosts ------------------------------------------------------ */

static struct voter_plan plan_spread(const struct voter_plan_input *input)
{
    struct voter_plan plan = {.type = VOTER_PLAN_SPREAD, .target = *input->now};
    struct spread_swap swap;
    const struct voter_plan_member *next;

    if (!input->is_calm || !input->is_complete) {
        return none;
    }
    swap = voter_spread_find_swap(input);
    next = find(input, swap.gains);
    if (next != NULL && next->has_log &&
        (!input->needs_copy || next->copy_rank == VOTER_PLAN_HAS_COPY)) {
        move_vote(&plan, swap.loses, swap.gains);
        return plan;
    }
    plan.type = VOTER_PLAN_MAKE_ROOM;
    plan.loses = voter_spread_find_surplus(input);
    if (plan.loses == 0) {
        return none;
    }
    take(plan.target.learners, &plan.target.learner_count, plan.loses);
    return plan;
}

bool voter_plan_can_continue(const struct voter_plan_input *input)
{
    return has_majority(input, input->now) &&
           (count_staying(input, input->now) > 0 || has_candidate(input));
}

struct voter_plan voter_plan_next(const struct voter_plan_input *input)
{
    struct voter_plan plan;

    if (membership_is_joint(input->now) || !voter_plan_can_continue(input)) {
        return none;
    }
    plan = plan_leaving(input);
    plan = plan.type == VOTER_PLAN_NONE ? plan_replacement(input) : plan;
    plan = plan.type == VOTER_PLAN_NONE ? plan_shrinking(input) : plan;
    plan = plan.type == VOTER_PLAN_NONE ? plan_growth(input) : plan;
    plan = plan.type == VOTER_PLAN_NONE ? plan_learners(input) : plan;
    return plan.type == VOTER_PLAN_NONE ? plan_spread(input) : plan;
}

bool voter_plan_may_end(const struct voter_plan_input *input, uint64_t id)
{
    const struct voter_plan_member *member = find(input, id);

    if (member == NULL || !voter_plan_can_continue(input)) {
        return true;
    }
    if (membership_is_joint(input->now)) {
        return (membership_roles(input->now, id) & ROLES_VOTING) == 0;
    }
    /* The leader's wait for a successor is long over, so none is coming. */
    if (member->keeps_size &&
        member->stopping_ms / 2 >= input->settings.patience_ms) {
        return true;
    }
    return !votes(input->now, member) ||
           (!has_candidate(input) && !needs_fewer(input, member));
}
