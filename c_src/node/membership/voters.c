/* SPDX-License-Identifier: Apache-2.0
 * Executes the decisions of cluster/voter_plan.h: the leader admits waiting
 * members, gives the cluster the target number of voters, and replaces failed
 * voters. member_change.c does each change, one at a time.
 *
 * sights.c says how long each member has been reachable or not. A new leader
 * restarts the count of how long a successor has been healthy. */
#include "base/ensure.h"
#include "command/without_entry.h"
#include "node/membership/internal.h"
#include "registry/evicted.h"
#include "registry/replica_sets.h"

#include <string.h>

enum {
    LOOK_MS = 250,
    RETRY_MS = 2000,          /* pause after a change that failed */
    REFUSED_MS = 30000,       /* the same for a member that was not admitted */
    REPLACE_AFTER_MS = 60000, /* default */
    PATIENCE_MS = 5000,       /* for a leaving member whose successor lags */
    SPREAD_SHARE =
        4, /* divides stop_timeout, for a leaver's wait for the spread */
};

/* --- Settings ------------------------------------------------------------- */

bool voters_are_chosen(const struct node *node)
{
    return node->settings->voters > 0 ||
           NODE_SETTING(node, replace_after_ms) > 0;
}

bool voters_admit_this_member(const struct node *node)
{
    return voters_are_chosen(node) ||
           (node->membership->has_rejoined && membership_is_waiting(node));
}

/* Even a fixed set of voters replaces an outdated member by its successor. */
static bool has_plans(const struct node *node)
{
    return voters_are_chosen(node) || membership_count_outdated(node) > 0;
}

/* Returns whether the cluster was bootstrapped from a list of members. Only
 * then do several members have an id that comes from the name alone. */
static bool has_member_list(const struct node *node)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        count += member->id == members_id_of(member->name);
    }
    return count > 1 || node->membership->descriptor.voter_count > 1;
}

static struct voter_plan_settings settings_of(const struct node *node)
{
    const struct settings *settings = node->settings;
    struct voter_plan_settings result = {
        .voters = settings->voters,
        .replace_after_ms = NODE_SETTING(node, replace_after_ms),
        .well_ms = NODE_SETTING(node, replace_well_ms),
        .settle_ms = MEMBERSHIP_SETTLE_MS,
        .patience_ms = PATIENCE_MS,
        .spread_ms = (uint32_t)u64_min(PATIENCE_MS, settings->stop_timeout_ms /
                                                        SPREAD_SHARE)};

    if (voters_are_chosen(node) &&
        settings_is_default(settings, "replace_after_ms") &&
        !node->cluster_settings.replace_after_ms.is_set &&
        !has_member_list(node)) {
        result.replace_after_ms = REPLACE_AFTER_MS;
    }
    return result;
}

bool membership_has_standbys(const struct node *node)
{
    return voters_are_chosen(node);
}

uint64_t membership_replaces_after_ms(const struct node *node)
{
    return voters_are_chosen(node) ? settings_of(node).replace_after_ms : 0;
}

uint32_t membership_missing_voters(const struct node *node)
{
    uint32_t count = consensus_membership(node)->voter_count;

    return count < node->settings->voters ? node->settings->voters - count : 0;
}

/* --- What is known of the members ----------------------------------------- */

/* Returns the target number of voters. A new cluster that waits for its first
 * members has one voter until they have joined, because only then can it still
 * be merged automatically. */
static uint32_t wanted_voters(const struct node *node)
{
    const struct membership *now = consensus_membership(node);

    return now->voter_count + now->learner_count < membership_awaited(node)
               ? now->voter_count
               : node->settings->voters;
}

static const char *name_of(const struct node *node, uint64_t id)
{
    const struct member *member = members_by_id(&node->members, id);

    return member == NULL ? "-" : (const char *)member->name.data;
}

static void begin_term(struct node *node)
{
    struct voters *voters = &node->membership->voters;

    voters->term = consensus_term(node);
    voters->intended_ms = 0;
    voters->committed = UINT64_MAX; /* nobody has the log yet */
    for (uint32_t i = 0; i < DIRECTORY_MAX; i++) {
        if (voters->sights[i].is_heard) {
            voters->sights[i].since_ms = node->now_ms;
        }
    }
}

/* Returns what any member knows of a voter or learner, by its own links. */
static struct voter_plan_member describe(const struct node *node, uint64_t id)
{
    const struct member *member = members_by_id(&node->members, id);

    if (member == NULL) {
        return (struct voter_plan_member){.id = id, .is_unfit = true};
    }
    return (struct voter_plan_member){
        .id = id,
        .is_heard = member->is_up,
        .copy_rank = member_copy_rank(member),
        .cannot_copy = (member->flags & MEMBER_CANNOT_COPY) != 0,
        .is_unfit = (member->flags & MEMBER_NO_VOTE) != 0 ||
                    members_is_void(member->instance),
        .is_outdated = members_is_void(member->instance),
        .is_stopping = (member->flags & MEMBER_STOPPING) != 0,
        .is_leaving = (member->flags & MEMBER_LEAVING) != 0,
        .may_return = (member->flags & MEMBER_MAY_RETURN) != 0,
        .keeps_size = (member->flags & MEMBER_KEEPS_SIZE) != 0,
        .stopping_ms = (uint32_t)(node->now_ms - member->stopping_ms),
        .has_left = takeover_has_left(&node->machine.takeover, id),
        .domains = member->location.domains};
}

bool membership_has_left(const struct node *node, uint64_t id)
{
    const struct voter_plan_member member = describe(node, id);

    return voter_plan_is_gone(leaving_may_shrink(node), &member);
}

/* Describes the voters and the learners. Returns their number. */
static uint32_t
describe_all(const struct node *node,
             struct voter_plan_member members[VOTER_PLAN_MEMBERS_MAX])
{
    const struct membership *now = consensus_membership(node);
    uint32_t count = 0;

    for (uint32_t i = 0; i < now->voter_count; i++) {
        members[count++] = describe(node, now->voters[i]);
    }
    for (uint32_t i = 0; i < now->learner_count; i++) {
        members[count++] = describe(node, now->learners[i]);
    }
    return count;
}

struct spread_set membership_successors(const struct node *node)
{
    struct voter_plan_member members[VOTER_PLAN_MEMBERS_MAX];
    const struct voter_plan_input input = {.now = consensus_membership(node),
                                           .members = members,
                                           .count =
                                               describe_all(node, members)};

    return voter_plan_successors(&input);
}

/* Adds what the leader knows. */
static void judge(struct node *node, const struct voter_plan_settings *settings,
                  struct voter_plan_member *member)
{
    const struct replica_group holders =
        evicted_holders_group(&node->machine.registry);
    struct voters *voters = &node->membership->voters;
    struct sight *sight = sights_look_at(node, member->id);
    uint64_t id = member->id;
    bool is_voter =
        (membership_roles(consensus_membership(node), id) & ROLE_VOTER) != 0;

    member->is_heard = sight->is_heard;
    member->since_ms = (uint32_t)(node->now_ms - sight->since_ms);
    member->has_log = consensus_has_log(node, id, voters->committed);
    member->is_named = registry_states_at(&node->machine.registry, id) > 0 ||
                       replica_group_has(&holders, id) ||
                       without_entry_count(&node->machine, id) > 0;
    if (voter_plan_is_lost(settings, member) && is_voter && !sight->is_lost &&
        !member->is_leaving) {
        log_line(LOG_WARN, "voter_lost", "member=%s silent_ms=%u",
                 name_of(node, id), (unsigned)member->since_ms);
    }
    sight->is_lost = voter_plan_is_lost(settings, member);
}

/* --- The next change ------------------------------------------------------ */

/* Returns whether another member has the name: then the directory has no place
 * for this one. */
static bool is_name_taken(const struct node *node,
                          const struct directory_entry *entry)
{
    const struct member *member =
        members_by_name(&node->members, bytes_of_string(entry->name));

    return member != NULL && member->id != entry->id;
}

/* Frees the name of a lost member if a newcomer has it, since a member with an
 * empty disk is a new member. Returns whether a change is proposed. */
static bool free_name(struct node *node)
{
    for (uint32_t i = 0; i < NEWCOMERS_MAX; i++) {
        const struct newcomer *newcomer = newcomers_at(node, i);
        const struct member *member;
        struct directory_entry entry;

        if (newcomer == NULL || !is_name_taken(node, &newcomer->entry)) {
            continue;
        }
        member = members_by_name(&node->members,
                                 bytes_of_string(newcomer->entry.name));
        if (member != node->self &&
            sights_find(&node->membership->voters, member->id)->is_lost) {
            members_entry(member, &entry);
            directory_free_name(&entry);
            return directory_propose(node, &entry, false, NULL);
        }
    }
    return false;
}

/* Describes the voters, the learners, and the members that wait. */
static struct voter_plan_input
gather(const struct node *node,
       struct voter_plan_member members[VOTER_PLAN_MEMBERS_MAX])
{
    const struct membership *now = consensus_membership(node);
    struct voter_plan_input input = {
        .now = now,
        .members = members,
        .settings = settings_of(node),
        .may_shrink = leaving_may_shrink(node),
        .leader = consensus_leader(node),
        .is_calm = calm_allows_swaps(node),
        .is_complete = (node->self->flags & MEMBER_COVERED) != 0,
        .needs_copy =
            replica_sets_have_members(&node->machine.registry.replica_sets)};

    input.settings.voters = wanted_voters(node);
    input.count = describe_all(node, members);
    for (uint32_t i = 0; i < NEWCOMERS_MAX; i++) {
        const struct newcomer *newcomer = newcomers_at(node, i);

        if (newcomer != NULL &&
            membership_roles(now, newcomer->entry.id) == 0) {
            members[input.count++] = (struct voter_plan_member){
                .id = newcomer->entry.id,
                .is_heard = true,
                .since_ms = (uint32_t)(node->now_ms - newcomer->since_ms),
                .is_unfit = node->now_ms < newcomer->due_ms ||
                            is_name_taken(node, &newcomer->entry),
                .domains = locations_of_newcomer(node, newcomer)};
        }
    }
    return input;
}

struct membership_outlook membership_outlook(struct node *node)
{
    struct voter_plan_member members[VOTER_PLAN_MEMBERS_MAX];
    struct voter_plan_input input = gather(node, members);
    bool can_continue;

    /* Such a member enters the table with its next message. */
    if (newcomers_overflow(node)) {
        /* cppcheck-suppress unreadVariable ; `input` points to the array */
        members[input.count++] =
            (struct voter_plan_member){.id = UINT64_MAX, .is_heard = true};
    }
    can_continue = voter_plan_can_continue(&input);
    return (struct membership_outlook){
        .is_removed = node->membership->dropped.is_expelled,
        .can_continue = can_continue,
        .needs_vote =
            can_continue && (!voter_plan_may_end(&input, node->self->id) ||
                             (consensus_is_leader(node) &&
                              !consensus_is_membership_committed(node)))};
}

/* Every member marks the same learner, which then copies the states. */
static void mark_next_voter(struct node *node)
{
    struct voter_plan_member members[VOTER_PLAN_MEMBERS_MAX];
    const struct voter_plan_input input = gather(node, members);
    uint64_t next = voter_plan_next_voter(&input);

    for (uint32_t i = 0; i < node->members.count; i++) {
        struct member *member = members_at(&node->members, i);

        member->is_next_voter = member->id == next;
    }
}

static struct voter_plan find_plan(struct node *node)
{
    struct voter_plan_member members[VOTER_PLAN_MEMBERS_MAX];
    struct voter_plan_input input = gather(node, members);
    struct voters *voters = &node->membership->voters;

    voters->is_due = false;
    for (uint32_t i = 0; i < input.now->voter_count + input.now->learner_count;
         i++) {
        judge(node, &input.settings, &members[i]);
        voters->is_due |= members[i].is_leaving && members[i].is_heard;
    }
    return voter_plan_next(&input);
}

/* Returns whether a majority of the next voters, with all that get a vote, has
 * answered since the plan was made. A member that has just died still counts as
 * reachable for a moment, and a change can't be taken back: one that needs the
 * dead member would stop the cluster permanently. */
static bool is_confirmed(struct node *node, const struct voter_plan *plan)
{
    const struct membership *now = consensus_membership(node);
    const struct membership *target = &plan->target;
    struct voters *voters = &node->membership->voters;
    uint32_t answered = 0;

    if (voters->intended_ms == 0 ||
        !membership_equal(&voters->intended, target)) {
        voters->intended = *target;
        voters->intended_ms = node->now_ms;
    }
    for (uint32_t i = 0; i < target->voter_count; i++) {
        uint64_t id = target->voters[i];

        if (consensus_has_answered(node, id, voters->intended_ms)) {
            answered++;
        } else if ((membership_roles(now, id) & ROLE_VOTER) == 0) {
            return false;
        }
    }
    return answered > target->voter_count / 2;
}

static bool changes_voters(const struct voter_plan *plan)
{
    return plan->type == VOTER_PLAN_GROW || plan->type == VOTER_PLAN_REPLACE ||
           plan->type == VOTER_PLAN_LEAVE || plan->type == VOTER_PLAN_SPREAD;
}

static void carry_out(struct node *node, const struct voter_plan *plan)
{
    const struct member *member = members_by_id(
        &node->members, plan->gains == 0 ? plan->loses : plan->gains);
    struct directory_entry entry;

    node->membership->voters.plan = *plan;
    if (plan->type == VOTER_PLAN_TAKE_IN) {
        member_change_learner(node, &newcomers_find(node, plan->gains)->entry,
                              false);
        return;
    }
    ensure(member != NULL); /* an unknown one is unfit */
    members_entry(member, &entry);
    if (plan->type == VOTER_PLAN_MAKE_ROOM) {
        links_send_member(node, member->id, "make_room", bytes_of(NULL, 0));
    }
    if (plan->type == VOTER_PLAN_DROP || plan->type == VOTER_PLAN_MAKE_ROOM) {
        member_change_learner(node, &entry, true);
    } else {
        member_change_voters(node, &entry, &plan->target);
    }
}

void voters_changed(struct node *node, bool is_done)
{
    struct voters *voters = &node->membership->voters;
    const struct voter_plan *plan = &voters->plan;

    voters->is_due = true;
    if (!is_done && plan->type == VOTER_PLAN_TAKE_IN) {
        /* Other newcomers don't wait for an unreachable newcomer. */
        newcomers_put_off(node, plan->gains, REFUSED_MS);
        return;
    }
    if (!is_done) {
        voters->due_ms = node->now_ms + RETRY_MS;
        return;
    }
    switch (plan->type) {
    case VOTER_PLAN_GROW:
        log_line(LOG_INFO, "voters_grown", "voters=%u",
                 (unsigned)plan->target.voter_count);
        break;
    case VOTER_PLAN_REPLACE:
        log_line(LOG_INFO, "voter_replaced", "member=%s successor=%s",
                 name_of(node, plan->loses), name_of(node, plan->gains));
        break;
    case VOTER_PLAN_LEAVE:
        log_line(LOG_INFO, "voter_left", "member=%s successor=%s voters=%u",
                 name_of(node, plan->loses), name_of(node, plan->gains),
                 (unsigned)plan->target.voter_count);
        break;
    case VOTER_PLAN_SPREAD:
        log_line(LOG_INFO, "voter_swapped", "member=%s successor=%s",
                 name_of(node, plan->loses), name_of(node, plan->gains));
        break;
    case VOTER_PLAN_MAKE_ROOM:
    case VOTER_PLAN_NONE:
    case VOTER_PLAN_TAKE_IN:
    case VOTER_PLAN_DROP:
        break;
    }
}

/* Returns whether this member may change the voters. A new leader first applies
 * the changes of earlier leaders. */
static bool may_decide(const struct node *node)
{
    return has_plans(node) && consensus_is_leader(node) &&
           !mode_is_merging(&node->machine) && consensus_is_caught_up(node) &&
           consensus_is_membership_committed(node);
}

void voters_tick(struct node *node)
{
    struct voters *voters = &node->membership->voters;
    bool decides = may_decide(node);
    bool is_new = decides && voters->term != consensus_term(node);
    struct voter_plan plan;

    if (!decides) {
        voters->term = 0;
    }
    if (!has_plans(node) || (!is_new && !(decides && voters->is_due) &&
                             node->now_ms - voters->looked_ms < LOOK_MS)) {
        return;
    }
    sights_watch(node);
    mark_next_voter(node);
    if (!decides) {
        return;
    }
    if (is_new) {
        begin_term(node);
    }
    sights_forget_others(voters, consensus_membership(node));
    plan = find_plan(node);
    voters->committed = consensus_commit_index(node);
    if (node->now_ms < voters->due_ms ||
        node->membership->change.phase != MEMBER_CHANGE_IDLE ||
        free_name(node)) {
        plan.type = VOTER_PLAN_NONE;
    }
    if (changes_voters(&plan) && !is_confirmed(node, &plan)) {
        voters->is_due = true;
        return;
    }
    voters->intended_ms = 0;
    if (plan.type != VOTER_PLAN_NONE) {
        carry_out(node, &plan);
    }
}
