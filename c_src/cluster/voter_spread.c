/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/voter_spread.h"

#include "base/numbers.h"

static_assert((int)VOTER_PLAN_MEMBERS_MAX <= (int)SPREAD_MEMBERS_MAX,
              "a spread has all members");
static_assert(MEMBERSHIP_VOTERS_MAX + MEMBERSHIP_LEARNERS_MAX <= SPREAD_SET_MAX,
              "a set has all voters and learners");

enum { WAITING = 0 }; /* in place of a role */

static struct spread spread_of(const struct voter_plan_input *input)
{
    struct spread spread = {.count = 0};

    for (uint32_t i = 0; i < input->count; i++) {
        spread_add(&spread, input->members[i].id, input->members[i].domains);
    }
    return spread;
}

/* Returns the members that stay, and have one of these roles. */
static struct spread_set staying(const struct voter_plan_input *input,
                                 const struct membership *membership,
                                 uint32_t roles)
{
    struct spread_set set = {.count = 0};

    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];

        if ((membership_roles(membership, member->id) & roles) != 0 &&
            voter_plan_stays(member)) {
            spread_set_add(&set, member->id);
        }
    }
    return set;
}

static bool is_candidate(const struct membership *membership,
                         const struct voter_plan_member *member, uint32_t role)
{
    return membership_roles(membership, member->id) == role &&
           voter_plan_stays(member) && !member->is_unfit;
}

/* --- The next vote -------------------------------------------------------- */

/* A vote that is to be given: that of `replaced`, or with 0 a further vote. */
struct vacancy {
    const struct membership *membership;
    uint64_t replaced;
    struct spread spread;
    struct spread_set others; /* the voters that stay */
    uint32_t size;            /* of the voters in the end */
};

static struct vacancy vacancy_of(const struct voter_plan_input *input,
                                 const struct membership *membership,
                                 uint64_t replaced)
{
    const struct spread_set voters = staying(input, membership, ROLE_VOTER);
    struct vacancy vacancy = {.membership = membership,
                              .replaced = replaced,
                              .spread = spread_of(input),
                              .size = input->settings.voters >
                                              membership->voter_count
                                          ? input->settings.voters
                                          : membership->voter_count};

    for (size_t i = 0; i < voters.count; i++) {
        if (voters.ids[i] != replaced) {
            spread_set_add(&vacancy.others, voters.ids[i]);
        }
    }
    return vacancy;
}

/* What a member would do to the spread with that vote. */
struct choice {
    const struct voter_plan_member *member; /* NULL: none */
    uint32_t excess;                        /* of the votes */
    uint32_t intrusion; /* for the replicas that it takes over */
    uint32_t crowding;
};

static struct choice choice_of(const struct vacancy *vacancy,
                               const struct voter_plan_member *member)
{
    const struct spread *spread = &vacancy->spread;
    const struct spread_set all = spread_set_of(
        vacancy->membership->voters, vacancy->membership->voter_count);
    struct spread_set next = vacancy->others;

    spread_set_add(&next, member->id);
    return (struct choice){
        .member = member,
        .excess = spread_excess(spread, &next, vacancy->size),
        .intrusion =
            vacancy->replaced == 0
                ? 0
                : spread_intrusion(spread, &all, vacancy->replaced, member->id),
        .crowding = spread_crowding(spread, &vacancy->others, member->id)};
}

static bool spreads_better(const struct choice *own, const struct choice *other)
{
    return own->excess != other->excess ? own->excess < other->excess
                                        : own->intrusion < other->intrusion;
}

static bool is_better(const struct choice *own, const struct choice *other)
{
    if (spreads_better(own, other) || spreads_better(other, own)) {
        return spreads_better(own, other);
    }
    if (own->member->cannot_copy != other->member->cannot_copy) {
        return other->member->cannot_copy;
    }
    if (own->member->copy_rank != other->member->copy_rank) {
        return own->member->copy_rank > other->member->copy_rank;
    }
    if (own->crowding != other->crowding) {
        return own->crowding < other->crowding;
    }
    return own->member->since_ms > other->member->since_ms;
}

/* Returns the best member with this role, even if it lacks the log or the copy.
 * `takes_failing`: also one that cannot copy. */
static struct choice find_best(const struct voter_plan_input *input,
                               const struct vacancy *vacancy, uint32_t role,
                               bool takes_failing)
{
    struct choice best = {.member = NULL};

    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];

        if (is_candidate(vacancy->membership, member, role) &&
            !member->has_left && (takes_failing || !member->cannot_copy)) {
            const struct choice choice = choice_of(vacancy, member);

            if (best.member == NULL || is_better(&choice, &best)) {
                best = choice;
            }
        }
    }
    return best;
}

static bool has_leaver(const struct voter_plan_input *input,
                       const struct membership *membership)
{
    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];

        if (member->is_leaving && member->is_heard &&
            (membership_roles(membership, member->id) & ROLE_VOTER) != 0) {
            return true;
        }
    }
    return false;
}

bool voter_spread_is_better(const struct voter_plan_input *input,
                            const struct membership *membership,
                            uint64_t replaced,
                            const struct voter_plan_member *member,
                            const struct voter_plan_member *best)
{
    const struct vacancy vacancy = vacancy_of(input, membership, replaced);
    const struct choice own = choice_of(&vacancy, member);
    const struct choice other = choice_of(&vacancy, best);

    if (member->cannot_copy != best->cannot_copy) {
        return best->cannot_copy;
    }
    if (member->copy_rank != best->copy_rank && has_leaver(input, membership)) {
        return member->copy_rank > best->copy_rank;
    }
    return is_better(&own, &other);
}

bool voter_spread_has_better(const struct voter_plan_input *input,
                             const struct membership *membership,
                             uint64_t replaced,
                             const struct voter_plan_member *next)
{
    const struct vacancy vacancy = vacancy_of(input, membership, replaced);
    const struct choice best = find_best(input, &vacancy, ROLE_LEARNER, false);
    const struct choice given = choice_of(&vacancy, next);

    return best.member != NULL && spreads_better(&best, &given);
}

static void add_once(struct spread_set *set,
                     const struct voter_plan_member *member)
{
    if (member != NULL && !u64_is_among(member->id, set->ids, set->count)) {
        spread_set_add(set, member->id);
    }
}

struct spread_set voter_plan_successors(const struct voter_plan_input *input)
{
    struct spread_set successors = {.count = 0};

    for (uint32_t i = 0; i < input->now->voter_count; i++) {
        const struct vacancy vacancy =
            vacancy_of(input, input->now, input->now->voters[i]);
        const struct choice best =
            find_best(input, &vacancy, ROLE_LEARNER, true);

        add_once(&successors, best.member);
        if (best.member != NULL && best.member->cannot_copy) {
            add_once(&successors,
                     find_best(input, &vacancy, ROLE_LEARNER, false).member);
        }
    }
    return successors;
}

/* --- Swaps, and places for learners --------------------------------------- */

/* The standby with the copy comes first. The leader keeps its vote, which
 * avoids an election: a domain with an excess has another voter. */
static struct spread_swap find_swap(const struct voter_plan_input *input,
                                    uint32_t role)
{
    const struct spread spread = spread_of(input);
    const struct spread_set voters = staying(input, input->now, ROLE_VOTER);
    uint64_t candidates[VOTER_PLAN_MEMBERS_MAX] = {0};
    size_t count = 0;

    if (voters.count < input->now->voter_count || voters.count < 3) {
        return (struct spread_swap){.gains = 0};
    }
    for (int rank = VOTER_PLAN_HAS_COPY; rank >= 0; rank--) {
        for (uint32_t i = 0; i < input->count; i++) {
            const struct voter_plan_member *member = &input->members[i];

            if (is_candidate(input->now, member, role) && !member->has_left &&
                !member->cannot_copy && member->copy_rank == rank) {
                candidates[count++] = member->id;
            }
        }
    }
    return spread_find_swap(&spread, &voters, input->leader, candidates, count);
}

struct spread_swap voter_spread_find_swap(const struct voter_plan_input *input)
{
    return find_swap(input, ROLE_LEARNER);
}

uint64_t voter_plan_next_voter(const struct voter_plan_input *input)
{
    return input->is_calm ? find_swap(input, ROLE_LEARNER).gains : 0;
}

/* Returns a waiting member that improves the spread, or else one that would
 * keep it better than all learners if a voter left; 0: none. */
static uint64_t find_needed(const struct voter_plan_input *input)
{
    uint64_t needed = find_swap(input, WAITING).gains;

    for (uint32_t i = 0; needed == 0 && i < input->now->voter_count; i++) {
        const struct vacancy vacancy =
            vacancy_of(input, input->now, input->now->voters[i]);
        const struct choice waiting =
            find_best(input, &vacancy, WAITING, false);
        const struct choice learner =
            find_best(input, &vacancy, ROLE_LEARNER, false);

        if (waiting.member != NULL && waiting.intrusion == 0 &&
            learner.member != NULL && spreads_better(&waiting, &learner)) {
            needed = waiting.member->id;
        }
    }
    return needed;
}

uint64_t voter_spread_find_newcomer(const struct voter_plan_input *input)
{
    const struct spread spread = spread_of(input);
    const struct spread_set members =
        staying(input, input->now, ROLE_VOTER | ROLE_LEARNER);
    const struct voter_plan_member *best = NULL;
    uint64_t needed = find_needed(input);
    uint32_t least = UINT32_MAX;

    if (needed != 0) {
        return needed;
    }
    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];
        uint32_t crowding = spread_crowding(&spread, &members, member->id);

        if (is_candidate(input->now, member, WAITING) &&
            (best == NULL || crowding < least ||
             (crowding == least && member->since_ms > best->since_ms))) {
            best = member;
            least = crowding;
        }
    }
    return best == NULL ? 0 : best->id;
}

uint64_t voter_spread_find_surplus(const struct voter_plan_input *input)
{
    const struct spread spread = spread_of(input);
    const struct spread_set members =
        staying(input, input->now, ROLE_VOTER | ROLE_LEARNER);
    const struct spread_set successors = voter_plan_successors(input);
    uint64_t surplus = 0;
    uint32_t most = 0;

    if (input->now->learner_count < MEMBERSHIP_LEARNERS_MAX ||
        find_swap(input, ROLE_LEARNER).gains != 0 || find_needed(input) == 0) {
        return 0;
    }
    for (uint32_t i = 0; i < input->count; i++) {
        const struct voter_plan_member *member = &input->members[i];
        uint32_t crowding = spread_crowding(&spread, &members, member->id);

        /* A member that cannot copy would return as a new candidate. */
        if (membership_roles(input->now, member->id) == ROLE_LEARNER &&
            voter_plan_stays(member) && !member->is_named &&
            !member->cannot_copy &&
            !u64_is_among(member->id, successors.ids, successors.count) &&
            member->copy_rank == 0 && crowding >= most) {
            surplus = member->id;
            most = crowding;
        }
    }
    return surplus;
}
