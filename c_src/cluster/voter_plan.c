/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/voter_plan.h"

#include "base/ensure.h"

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

/* Returns whether a majority of these voters is heard. */
static bool has_majority(const struct voter_plan_input *input,
                         const struct membership *membership)
{
    uint32_t heard = 0;

    for (uint32_t i = 0; i < membership->voter_count; i++) {
        heard += is_heard(input, membership->voters[i]);
    }
    return heard > membership->voter_count / 2;
}

bool voter_plan_is_lost(const struct voter_plan_settings *settings,
                        const struct voter_plan_member *member)
{
    return settings->replace_after_ms != VOTER_PLAN_NEVER &&
           !member->is_heard && member->since_ms >= settings->replace_after_ms;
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

/* Returns the learner that may get a vote and has been heard for the longest
 * time, at least `well_ms`; NULL: none. */
static const struct voter_plan_member *
successor(const struct voter_plan_input *input,
          const struct membership *membership, uint32_t well_ms)
{
    const struct voter_plan_member *best = NULL;

    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];
        bool is_well = member->is_heard && member->since_ms >= well_ms;

        if (membership_roles(membership, member->id) == ROLE_LEARNER &&
            is_well && member->has_log && !member->is_leaving &&
            !member->is_unfit &&
            (best == NULL || member->since_ms > best->since_ms)) {
            best = member;
        }
    }
    return best;
}

static struct voter_plan move_vote(const struct voter_plan_input *input,
                                   enum voter_plan_type type, uint64_t loses,
                                   uint64_t gains)
{
    struct voter_plan plan = {
        .type = type, .loses = loses, .gains = gains, .target = *input->now};

    /* Both lists may be full. */
    take(plan.target.voters, &plan.target.voter_count, loses);
    give_vote(&plan.target, gains);
    put(plan.target.learners, &plan.target.learner_count,
        MEMBERSHIP_LEARNERS_MAX, loses);
    return has_majority(input, &plan.target) ? plan : none;
}

/* Returns how long new voters must have been heard. A cluster with one voter
 * has one copy of everything, so it waits no longer than needed to see that
 * they stay. */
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
           (member = successor(input, &target, growth_ms(input))) != NULL) {
        give_vote(&target, member->id);
        if (target.voter_count % 2 == 1) {
            plan.target = target;
            plan.gains = member->id;
        }
    }
    return plan.gains != 0 && has_majority(input, &plan.target) ? plan : none;
}

/* --- Voters that leave or are lost ---------------------------------------- */

/* Returns the voter, other than this one, that has been silent for the longest
 * time; NULL: all are heard. */
static const struct voter_plan_member *
silent_voter(const struct voter_plan_input *input, uint64_t id)
{
    const struct voter_plan_member *worst = NULL;

    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];

        if (member->id != id && !member->is_heard &&
            (membership_roles(input->now, member->id) & ROLE_VOTER) != 0 &&
            (worst == NULL || member->since_ms > worst->since_ms)) {
            worst = member;
        }
    }
    return worst;
}

/* Nobody can take the vote of a voter that is about to end. While all others
 * are there, it ends like any other. Else the rest could lose its majority, so
 * it gives up its vote together with a silent one: the last two of three make
 * the one that stays the only voter. */
static struct voter_plan plan_fewer(const struct voter_plan_input *input,
                                    uint64_t id)
{
    const struct voter_plan_member *silent = silent_voter(input, id);
    struct voter_plan plan = {
        .type = VOTER_PLAN_LEAVE, .loses = id, .target = *input->now};

    if (silent == NULL || input->now->voter_count < 2 ||
        input->now->learner_count + 2 > MEMBERSHIP_LEARNERS_MAX) {
        return none;
    }
    take_vote(&plan.target, id);
    if (plan.target.voter_count % 2 == 0) {
        take_vote(&plan.target, silent->id);
    }
    return has_majority(input, &plan.target) ? plan : none;
}

static struct voter_plan plan_leaving(const struct voter_plan_input *input)
{
    /* A voter that is about to end can't wait for long. */
    const struct voter_plan_member *next = successor(input, input->now, 0);
    struct voter_plan plan = none;

    for (uint32_t i = 0; plan.type == VOTER_PLAN_NONE && i < input->count;
         i++) {
        const struct voter_plan_member *member = &input->members[i];

        if (!member->is_leaving || !member->is_heard ||
            (membership_roles(input->now, member->id) & ROLE_VOTER) == 0) {
            continue;
        }
        plan = next == NULL
                   ? plan_fewer(input, member->id)
                   : move_vote(input, VOTER_PLAN_LEAVE, member->id, next->id);
    }
    return plan;
}

static struct voter_plan plan_replacement(const struct voter_plan_input *input)
{
    const struct voter_plan_member *lost = silent_voter(input, 0);
    const struct voter_plan_member *next =
        successor(input, input->now, input->settings.well_ms);

    return lost == NULL || next == NULL ||
                   !voter_plan_is_lost(&input->settings, lost)
               ? none
               : move_vote(input, VOTER_PLAN_REPLACE, lost->id, next->id);
}

/* --- Learners ------------------------------------------------------------- */

static struct voter_plan plan_learners(const struct voter_plan_input *input)
{
    const struct voter_plan_member *new = NULL;
    struct voter_plan plan = {.target = *input->now};

    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];
        uint32_t roles = membership_roles(input->now, member->id);

        if (roles == ROLE_LEARNER && !member->is_named &&
            voter_plan_is_lost(&input->settings, member)) {
            plan.type = VOTER_PLAN_DROP;
            plan.loses = member->id;
            take(plan.target.learners, &plan.target.learner_count, member->id);
            return plan;
        }
        if (roles == 0 && member->is_heard && !member->is_leaving &&
            !member->is_unfit &&
            (new == NULL || member->since_ms > new->since_ms)) {
            new = member;
        }
    }
    if (new == NULL || plan.target.learner_count == MEMBERSHIP_LEARNERS_MAX) {
        return none;
    }
    plan.type = VOTER_PLAN_TAKE_IN;
    plan.gains = new->id;
    put(plan.target.learners, &plan.target.learner_count,
        MEMBERSHIP_LEARNERS_MAX, new->id);
    return plan;
}

struct voter_plan voter_plan_next(const struct voter_plan_input *input)
{
    struct voter_plan plan;

    if (membership_is_joint(input->now) || !has_majority(input, input->now)) {
        return none;
    }
    plan = plan_leaving(input);
    plan = plan.type == VOTER_PLAN_NONE ? plan_replacement(input) : plan;
    plan = plan.type == VOTER_PLAN_NONE ? plan_growth(input) : plan;
    return plan.type == VOTER_PLAN_NONE ? plan_learners(input) : plan;
}

bool voter_plan_may_end(const struct voter_plan_input *input, uint64_t id)
{
    return !membership_is_joint(input->now) &&
           ((membership_roles(input->now, id) & ROLE_VOTER) == 0 ||
            silent_voter(input, id) == NULL);
}
