/* SPDX-License-Identifier: Apache-2.0
 * When members come and go, the leader makes the voters the holders, and gives
 * each set of evicted states other replicas. Loading millions of sandboxes for
 * that would take too long, so a set moves as a whole, with two commands:
 *
 *   BEGIN ──> the next replicas do a round, and report it ──> FINISH
 *
 * Nothing is added to a set that moves, and no call waits for a move. A set
 * that has lost its majority moves in the same way once an operator has
 * accepted its survivors, which all stay its replicas.
 *
 * The holders are set 0, and move like any set. During a move, a set's `next`
 * has its next replicas, and `next_number` the epoch of BEGIN; otherwise that
 * is 0. A move that can't succeed ends with CANCEL. For a single member,
 * replica_sets_has_majority() tells whether it is connected. */
#include "base/ensure.h"
#include "node/membership/membership.h"
#include "node/states/entries/entries.h"
#include "node/states/evicted/evicted.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

enum {
    FAILED_MS = 15000, /* longer than the removal of a member waits */
    PROMOTION_MS = 3000,
};

static void proposed(struct node *node, void *arg,
                     const struct command_result *result)
{
    (void)arg;
    (void)result;
    ensure(node->states->holder.proposals > 0);
    node->states->holder.proposals--;
}

static void propose(struct node *node, const struct evicted_set *set,
                    uint8_t step, struct command command)
{
    command.type = COMMAND_MOVE_EVICTED;
    command.epoch =
        step == EVICTED_MOVE_BEGIN ? command.epoch : set->next_number;
    command.eviction = (struct command_eviction){.set = set->id, .step = step};
    if (consensus_propose(node, &command, proposed, NULL) == 0) {
        node->states->holder.proposals++;
    }
}

/* Returns the wanted number of replicas. The holders are as many as
 * possible. */
static uint8_t wanted_of(const struct evicted_set *set)
{
    return set->id == 0 ? REPLICA_SET_SIZE_MAX : set->wanted;
}

static bool is_complete(const struct node *node, const struct evicted_set *set)
{
    return replica_sets_is_complete(
        node, &(struct replica_set){.replicas = set->replicas,
                                    .count = set->count,
                                    .wanted = wanted_of(set)});
}

/* --- Beginning ------------------------------------------------------------ */

/* How good a member is as a next replica, by what it has to copy: unusable, all
 * states, only what its copy as a standby lacks, or nothing. */
enum rank { RANK_NONE, RANK_EMPTY, RANK_STANDBY, RANK_REPLICA };

static enum rank rank_of(const struct node *node, const struct evicted_set *set,
                         uint64_t id, bool takes_leavers)
{
    const struct member *member = members_by_id(&node->members, id);

    if (evicted_set_has(set, id)) {
        return takes_leavers || !member_leaves(member) ? RANK_REPLICA
                                                       : RANK_NONE;
    }
    if (!member_stays(member)) {
        return RANK_NONE;
    }
    return member_copy_rank(member) > 0 ? RANK_STANDBY : RANK_EMPTY;
}

/* Puts the next replicas into the command, the best ranks first. The set's id
 * rotates the order, which spreads the sets over the members. `takes_leavers`:
 * a leaver may stay a replica. Returns how many replicas there could be. */
static size_t choose(const struct node *node, const struct evicted_set *set,
                     bool takes_leavers, struct command *command)
{
    uint64_t members[MEMBERSHIP_VOTERS_MAX];
    uint32_t count = replica_sets_members(node, wanted_of(set), members);
    const struct replica_set present = {.replicas = set->replicas,
                                        .count = set->count,
                                        .wanted = wanted_of(set)};
    uint64_t ordered[MEMBERSHIP_VOTERS_MAX] = {0};
    size_t usable = 0;

    for (enum rank rank = RANK_REPLICA; rank > RANK_NONE; rank--) {
        for (uint32_t i = 0; i < count; i++) {
            uint64_t id = members[(set->id + i) % count];

            if (rank_of(node, set, id, takes_leavers) == rank) {
                ordered[usable++] = id;
            }
        }
    }
    command->replica_count = (uint8_t)replica_spread_choose(
        node, &present, ordered, usable, command->replicas);
    return size_min(count, wanted_of(set));
}

/* Returns whether the standby, which has the states, is about to get the vote
 * of one of these replicas. */
static bool awaits_standby(const struct node *node,
                           const struct evicted_set *set)
{
    for (uint8_t i = 0; i < set->count; i++) {
        const struct member *member =
            members_by_id(&node->members, set->replicas[i]);

        if (member_leaves(member) &&
            node->now_ms < member->stopping_ms + PROMOTION_MS &&
            (membership_roles(consensus_membership(node), member->id) &
             ROLE_VOTER) != 0) {
            return standbys_chosen(node).count > 0;
        }
    }
    return false;
}

/* Returns whether a set without a majority can move as a whole: an operator has
 * accepted its survivors, and exactly its connected replicas would stay. */
bool evicted_moves_take_survivors(const struct node *node,
                                  const struct evicted_set *set)
{
    struct command next = {0};

    if (set->id == 0 || !survivors_suffice(node, set->replicas, set->count) ||
        set->is_lost) {
        return false;
    }
    (void)choose(node, set, false, &next);
    for (uint8_t i = 0; i < set->count; i++) {
        if (replica_sets_has_majority(node, &set->replicas[i], 1) !=
            u64_is_among(set->replicas[i], next.replicas, next.replica_count)) {
            return false;
        }
    }
    return true;
}

/* Begins a move if a leaver waits for it (`is_urgent`), or if the set lacks
 * replicas or is badly spread. Only an urgent move may end with fewer replicas
 * than there could be. */
static void begin(struct node *node, const struct evicted_set *set)
{
    bool is_urgent = replica_sets_is_urgent(node, set->replicas, set->count);
    struct command command = {0};
    size_t least;

    if (is_urgent ? awaits_standby(node, set)
                  : is_complete(node, set) &&
                        !replica_spread_is_to_repair(node, set->replicas,
                                                     set->count)) {
        return;
    }
    least = choose(node, set, true, &command);
    /* An epoch in BEGIN makes the rounds copy from all survivors. */
    if (evicted_moves_take_survivors(node, set)) {
        command.epoch = eviction_epoch(node);
    }
    if (command.epoch != 0 ||
        replica_sets_is_urgent(node, command.replicas, command.replica_count)) {
        (void)choose(node, set, false, &command);
    }
    /* Wait if the last move failed at one of the new replicas. */
    for (size_t i = 0; i < command.replica_count; i++) {
        if (command.replicas[i] == node->states->holder.failed &&
            !evicted_set_has(set, command.replicas[i]) &&
            node->now_ms < node->states->holder.failed_ms + FAILED_MS) {
            return;
        }
    }
    if ((is_urgent || command.replica_count >= least) &&
        replica_sets_has_majority(node, command.replicas,
                                  command.replica_count)) {
        propose(node, set, EVICTED_MOVE_BEGIN, command);
    }
}

/* --- Ending --------------------------------------------------------------- */

/* Returns 0 if a member has all of a set, ERR_BUSY if it may get there, and
 * ERR_CLOSED if it is down or no voter. Its report must be of a round that
 * began after BEGIN: `applied` is that round's epoch for the entries, and
 * `compared` for the states, except for those of `failed_sets`. */
static int judge_member(const struct node *node, const struct evicted_set *set,
                        uint64_t id)
{
    const struct holder_report *report = entry_report_of(node, id);
    bool has_tried = report->compared >= set->next_number;

    if (!replica_sets_has_majority(node, &id, 1) ||
        (membership_roles(consensus_membership(node), id) & ROLE_VOTER) == 0) {
        return ERR_CLOSED;
    }
    if (set->id == 0 ? report->applied >= set->next_number
                     : has_tried && (report->failed_sets &
                                     entry_set_bit(set->id)) == 0) {
        return 0;
    }
    return has_tried && report->rv != 0 ? report->rv : ERR_BUSY;
}

/* Returns 0 to finish a move, ERR_BUSY to wait, or the reason to cancel it. A
 * move needs all new replicas, and a majority of the next replicas. */
static int judge(struct node *node, const struct evicted_set *set)
{
    uint32_t done = 0;
    uint32_t working = 0;
    bool awaits_new = false;

    for (uint8_t i = 0; i < set->next_count; i++) {
        int rv = judge_member(node, set, set->next[i]);
        bool is_new = !evicted_set_has(set, set->next[i]);

        if (is_new && rv != 0 && rv != ERR_BUSY) {
            node->states->holder.failed = rv == ERR_CLOSED ? 0 : set->next[i];
            node->states->holder.failed_ms = node->now_ms;
            return rv;
        }
        if (rv == 0) {
            done++;
        }
        if (rv == ERR_BUSY) {
            working++;
        }
        if (is_new && rv != 0) {
            awaits_new = true;
        }
    }
    if (!awaits_new && done > set->next_count / 2U) {
        return 0;
    }
    return done + working > set->next_count / 2U &&
                   evicted_sources_of(node, set).are_reachable
               ? ERR_BUSY
               : ERR_NO_QUORUM;
}

/* Begins, finishes or cancels the move of a set. Rounds find the states by
 * their entries, so a move needs a majority of the holders. */
static void look_at(struct node *node, const struct evicted_set *set)
{
    const struct evicted_set *holders = entry_holders(node);
    bool has_entries =
        replica_sets_has_majority(node, holders->replicas, holders->count);
    int rv;

    if (set->next_number == 0) {
        if (has_entries &&
            (set->id == 0 || (set->states > 0 && !set->is_lost)) &&
            !database_is_among(set->replicas, set->count) &&
            (replica_sets_has_majority(node, set->replicas, set->count) ||
             evicted_moves_take_survivors(node, set)) &&
            membership_has_staying_majority(node)) {
            begin(node, set);
        }
        return;
    }
    rv = judge(node, set);
    rv = rv == ERR_BUSY && !has_entries ? ERR_NO_QUORUM : rv;
    if (rv == 0) {
        log_line(LOG_INFO, "evicted_moved", "set=%llu states=%u",
                 (unsigned long long)set->id, (unsigned)set->states);
        node->states->rereplication.done += set->states;
        propose(node, set, EVICTED_MOVE_FINISH, (struct command){0});
    } else if (rv != ERR_BUSY) {
        log_line(LOG_WARN, "evicted_not_moved", "set=%llu cause=%s",
                 (unsigned long long)set->id, err_atom(rv));
        propose(node, set, EVICTED_MOVE_CANCEL, (struct command){0});
    }
}

/* Makes the connected holders, or else this member, the only holders, without a
 * round. Entries may get lost. */
void evicted_moves_force(struct node *node)
{
    const struct evicted_set *holders = entry_holders(node);
    struct command command = {0};

    for (uint8_t i = 0; i < holders->count; i++) {
        if (replica_sets_has_majority(node, &holders->replicas[i], 1)) {
            command.replicas[command.replica_count++] = holders->replicas[i];
        }
    }
    if (command.replica_count == 0) {
        command.replicas[command.replica_count++] = node->self->id;
    }
    propose(node, holders, EVICTED_MOVE_FORCE, command);
}

void evicted_moves_tick(struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    const struct evicted_set *holders = &evicted->holders;

    if (node->states->holder.proposals > 0 || !consensus_is_leader(node) ||
        !consensus_is_caught_up(node) ||
        membership_is_joint(consensus_membership(node))) {
        return;
    }
    /* Without evicted sandboxes no entry can be lost, so holders that lack a
     * majority are replaced at once. No leaver has waited for such holders.
     * An EVICT that isn't applied yet would come before that command. */
    if (evicted->counts[ENTRIES_MEMBERS] == 0 &&
        !eviction_is_proposed(node, ENTRIES_MEMBERS) &&
        evicted->unsound[ENTRIES_MEMBERS] == 0 && !is_complete(node, holders) &&
        !replica_sets_has_majority(node, holders->replicas, holders->count)) {
        evicted_moves_force(node);
        return;
    }
    look_at(node, holders);
    for (uint32_t i = 0; i < evicted->set_count; i++) {
        look_at(node, &evicted->sets[i]);
    }
}

/* Returns the number of evicted sandboxes on the members while their entries
 * still have to move to other holders; otherwise 0. */
uint64_t evicted_moves_awaiting_holders(const struct node *node)
{
    const struct evicted_set *holders = entry_holders(node);

    return holders->count == 0 || is_complete(node, holders)
               ? 0
               : node->machine.registry.evicted->counts[ENTRIES_MEMBERS];
}
