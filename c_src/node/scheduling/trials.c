/* SPDX-License-Identifier: Apache-2.0
 * Starts a quarantined sandbox once more, since unrelated losses of nodes can
 * convict a harmless one. command/command_troubles.c has the verdict.
 *
 * A trial may cost a node. So it waits until the voters, all states and the
 * other sandboxes have been able to survive that for a while, and only one runs
 * at a time. The log has the trial before the sandbox gets a worker, so a new
 * leader continues it, and never grants a second one. Leader only. */
#include "node/scheduling/internal.h"
#include "registry/evicted.h"
#include "registry/replica_sets.h"
#include "registry/troubles.h"
#include "settings/text.h"

enum { TURN_MS = 100 };

/* --- What a trial may cost ------------------------------------------------ */

/* Returns whether these members keep a majority after the loss of any one. */
static bool survives_a_loss(const struct node *node, const uint64_t *ids,
                            uint32_t count)
{
    uint32_t staying = 0;

    for (uint32_t i = 0; i < count; i++) {
        staying += member_stays(members_by_id(&node->members, ids[i])) &&
                   parts_are_hearing(node, ids[i]);
    }
    return staying > count / 2 + 1;
}

static bool is_at_risk(const struct node *node, const struct replica_group *set)
{
    return set->states > 0 && set->count > 0 &&
           !database_is_among(set->members, set->count) &&
           !survives_a_loss(node, set->members, set->count);
}

/* Counts the workers that could start the sandboxes of a lost worker. */
static uint32_t count_open_workers(const struct registry *registry)
{
    const struct worker *worker;
    size_t position = 0;
    uint32_t count = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        count += worker->lease != 0 && worker->serves == SERVES_ALL &&
                 worker->standing == WORKER_OPEN;
    }
    return count;
}

const char *trials_find_obstacle(const struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    const struct replica_group holders = evicted_holders_group(registry);
    const struct membership *now = consensus_membership(node);

    if (membership_is_joint(now)) {
        return "the voters are changing";
    }
    if (!survives_a_loss(node, now->voters, now->voter_count)) {
        return "the voters don't survive another loss";
    }
    for (uint32_t i = 0; i < registry->replica_sets.count; i++) {
        if (is_at_risk(node, &registry->replica_sets.sets[i])) {
            return "some states don't survive another loss";
        }
    }
    if (is_at_risk(node, &holders)) {
        return "evicted sandboxes don't survive another loss";
    }
    return count_open_workers(registry) < 2
               ? "fewer than two workers accept sandboxes"
               : NULL;
}

static struct bytes host_of(struct bytes name)
{
    return text_from(name, text_find(name, "@"));
}

uint32_t trials_risk_of(const struct node *node, const struct worker *worker)
{
    enum { NO_VOTE, BESIDE_VOTER, VOTER, LEADER };
    const struct membership *now = consensus_membership(node);
    uint32_t risk = NO_VOTE;

    for (uint32_t i = 0; i < now->voter_count; i++) {
        const struct member *voter =
            members_by_id(&node->members, now->voters[i]);

        if (voter == NULL) {
            continue;
        }
        if (member_is_embedded_in(voter, worker->name)) {
            return voter == node->self ? LEADER : VOTER;
        }
        /* A sandbox can also exhaust the memory of its host. */
        if (bytes_equal(host_of(voter->name), host_of(worker->name))) {
            risk = BESIDE_VOTER;
        }
    }
    return risk;
}

/* --- The turn ------------------------------------------------------------- */

static bool is_proposed(const struct node *node, const struct sandbox *sandbox)
{
    return sandbox->user_data != NULL &&
           scheduler_is_proposed(node, sandbox->user_data);
}

struct survey {
    const struct sandbox *next; /* the longest quarantined that is due */
    bool has_unplaced;          /* a sandbox on trial needs a worker */
    bool is_busy;               /* a trial or a suspect has a worker */
};

static struct survey survey_of(const struct node *node)
{
    struct survey survey = {.next = NULL};

    LIST_FOREACH (item, &node->machine.registry.troubled) {
        const struct trouble *trouble = LIST_ENTRY(item, struct trouble, link);
        const struct sandbox *sandbox = trouble->sandbox;
        bool is_on_trial = trouble->facts.trial == TRIAL_RUNNING;

        if (trouble->facts.trial == TRIAL_DUE) {
            if (!scheduler_lacks_store(node, sandbox) &&
                (survey.next == NULL || sandbox->epoch < survey.next->epoch)) {
                survey.next = sandbox;
            }
        } else if (sandbox->worker != NULL || is_proposed(node, sandbox)) {
            survey.is_busy |= is_on_trial || trouble->facts.is_on_probation;
        } else {
            survey.has_unplaced |=
                is_on_trial && sandbox->status == SANDBOX_UNPLACED;
        }
    }
    return survey;
}

/* Gives at most one sandbox on trial a worker. If that isn't safe any more, the
 * sandbox returns to its quarantine: callers get an answer, and the trial is
 * still due. Returns whether a worker was proposed. */
static bool place(struct node *node, bool is_safe)
{
    LIST_FOREACH (item, &node->machine.registry.troubled) {
        const struct trouble *trouble = LIST_ENTRY(item, struct trouble, link);
        struct sandbox *sandbox = trouble->sandbox;
        struct sandbox_local *local;

        if (trouble->facts.trial != TRIAL_RUNNING ||
            sandbox->status != SANDBOX_UNPLACED || is_proposed(node, sandbox)) {
            continue;
        }
        if (!is_safe) {
            consensus_submit(node, &(struct command){.type = COMMAND_QUARANTINE,
                                                     .id = sandbox->id,
                                                     .epoch = sandbox->epoch});
            continue;
        }
        local = sandbox_local(sandbox);
        if (local != NULL && local->place_after_ms <= node->now_ms &&
            scheduler_place(node, local) == 0 && is_proposed(node, sandbox)) {
            return true;
        }
    }
    return false;
}

static bool is_calm(const struct node *node)
{
    const struct scheduling *scheduling = node->scheduling;
    uint64_t after_ms = node->settings->quarantine_trial_after_ms;
    uint64_t since_ms =
        u64_max(u64_max(scheduling->trials.calm_ms, scheduling->node_lost_ms),
                consensus_leader_since_ms(node));

    return after_ms > 0 && node->now_ms >= since_ms + after_ms;
}

void trials_turn(struct node *node)
{
    struct trials *trials = &node->scheduling->trials;
    struct survey survey;
    bool is_safe;

    if (!node->settings->quarantine || node->now_ms < trials->due_ms ||
        node->machine.ending != NULL) {
        return;
    }
    trials->due_ms =
        node->now_ms + TURN_MS + node->machine.registry.troubles.count / 1000;
    survey = survey_of(node);
    is_safe = (survey.next != NULL || survey.has_unplaced) &&
              trials_find_obstacle(node) == NULL;
    if (!is_safe || survey.next == NULL) {
        trials->calm_ms = node->now_ms;
    }
    if (survey.has_unplaced && place(node, is_safe && !survey.is_busy)) {
        return;
    }
    if (survey.next != NULL && !survey.is_busy && is_calm(node)) {
        consensus_submit(node, &(struct command){.type = COMMAND_TRIAL,
                                                 .id = survey.next->id,
                                                 .epoch = survey.next->epoch});
    }
}
