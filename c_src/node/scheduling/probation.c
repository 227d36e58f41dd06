/* SPDX-License-Identifier: Apache-2.0
 * Starts the sandboxes that are suspected of taking nodes down, a few on each
 * worker at a time, so that the next loss tells them apart; and quarantines
 * the culprit. command/command_troubles.c keeps the evidence. Leader only. */
#include "base/err.h"
#include "node/scheduling/internal.h"
#include "registry/troubles.h"

enum {
    TURN_MS = 50,
    PLACED_MAX = 512,   /* in a turn */
    ROUNDS_MIN = 4,     /* of batches after the first quick loss */
    ROUNDS_MAX = 16,    /* the same; and of single starts, if it can be done */
    SINGLE_ROUNDS = 64, /* after further losses */
    /* Single starts wait this long after any node has died, so that the next
     * victim of a wave of failures doesn't convict an innocent sandbox. */
    CALM_MS = 2000,
    SILENT_MS = 1500, /* three keep-alives */
};

static struct trouble_facts facts_of(const struct node *node,
                                     const struct sandbox *sandbox)
{
    return node->settings->quarantine
               ? registry_facts(&node->machine.registry, sandbox)
               : (struct trouble_facts){0};
}

bool probation_holds(const struct node *node, const struct sandbox *sandbox)
{
    struct trouble_facts facts = facts_of(node, sandbox);

    return facts.is_on_probation || trouble_is_poison(&facts) ||
           facts.trial == TRIAL_RUNNING;
}

static uint32_t *peak_of(struct node *node, const struct trouble_facts *facts)
{
    return &node->scheduling->probation.peaks[facts->quick > 1];
}

/* Returns how many such suspects may be on probation on one worker. */
static uint32_t batch_of(struct node *node, const struct trouble_facts *facts)
{
    uint32_t workers = node->scheduling->probation.workers > 0
                           ? node->scheduling->probation.workers
                           : 1;
    uint32_t peak = *peak_of(node, facts);
    uint32_t rounds = peak / (ROUNDS_MAX * workers * workers) + 1;
    uint32_t batches;

    rounds = rounds < ROUNDS_MIN ? ROUNDS_MIN : rounds;
    rounds = rounds > ROUNDS_MAX ? ROUNDS_MAX : rounds;
    batches = (facts->quick > 1 ? SINGLE_ROUNDS : rounds) * workers;
    return peak > batches ? (peak + batches - 1) / batches : 1;
}

static void occupy(struct node *node, struct worker *worker,
                   const struct trouble_facts *facts)
{
    struct worker_local *local = worker_local(node, worker);
    uint32_t batch = batch_of(node, facts);

    if (local != NULL) {
        local->suspects++;
        local->suspects_max =
            batch < local->suspects_max ? batch : local->suspects_max;
    }
}

/* --- The choice of a worker ----------------------------------------------- */

static bool is_silent(const struct node *node, const struct worker *worker)
{
    uint64_t limit = node->settings->ttl_leader_ms / 2;

    return worker_silence(node, worker) >
           (limit < SILENT_MS ? limit : SILENT_MS);
}

static bool has_room(const struct worker *worker, uint32_t batch)
{
    const struct worker_local *local = worker->user_data;

    return local->suspects < batch && local->suspects < local->suspects_max;
}

static uint32_t load_of(const struct worker *worker)
{
    const struct worker_local *local = worker->user_data;

    return worker->sandbox_count + local->reserved_count;
}

/* A suspect goes to the newest worker, which has few neighbours to lose, and
 * which a rolling restart has already passed. A trial goes where the cluster
 * has least to lose. */
static bool is_better(const struct node *node, const struct worker *a,
                      const struct worker *b, const struct trouble_facts *facts)
{
    if (facts->trial == TRIAL_RUNNING) {
        uint32_t risk_a = trials_risk_of(node, a);
        uint32_t risk_b = trials_risk_of(node, b);

        return risk_a != risk_b ? risk_a < risk_b : load_of(a) < load_of(b);
    }
    return facts->is_on_probation || facts->alone > 0 ? a->lease > b->lease
                                                      : load_of(a) < load_of(b);
}

struct worker *probation_choose(struct node *node,
                                const struct sandbox *sandbox,
                                struct worker *chosen)
{
    const struct worker_table *table = &node->scheduling->table;
    struct trouble_facts facts = facts_of(node, sandbox);
    bool can_wait = facts.is_on_probation || facts.trial == TRIAL_RUNNING;
    bool is_suspect = can_wait || facts.alone > 0;
    const struct placement_candidate *rows;
    struct worker *best = NULL;

    /* A silent worker may have died together with the previous owner. */
    if (!is_suspect && !(sandbox->was_lost && is_silent(node, chosen))) {
        return chosen;
    }
    rows = selector_explain(node);
    for (size_t i = 0; i < table->figures.count; i++) {
        struct worker *worker = table->workers[i];

        if ((rows[i].verdict == PLACEMENT_FITS ||
             rows[i].verdict == PLACEMENT_CHOSEN) &&
            !is_silent(node, worker) &&
            (worker == chosen || !worker_is_unreachable(worker)) &&
            (!facts.is_on_probation ||
             has_room(worker, batch_of(node, &facts))) &&
            (best == NULL || is_better(node, worker, best, &facts))) {
            best = worker;
        }
    }
    if (best == NULL) {
        return can_wait ? NULL : chosen;
    }
    node->scheduling->selection.chosen = worker_table_row(table, best);
    if (facts.is_on_probation) {
        occupy(node, best, &facts);
    }
    return best;
}

/* --- The turn ------------------------------------------------------------- */

static bool is_proposed(const struct node *node, const struct sandbox *sandbox)
{
    return sandbox->user_data != NULL &&
           scheduler_is_proposed(node, sandbox->user_data);
}

/* Counts the suspects that wait, and quarantines culprits. Returns whether some
 * wait, and all earlier placements are in the log. */
static bool survey(struct node *node)
{
    uint32_t *peaks = node->scheduling->probation.peaks;
    uint32_t waiting[2] = {0};
    bool is_settled = true;

    LIST_FOREACH (item, &node->machine.registry.troubled) {
        const struct trouble *trouble = LIST_ENTRY(item, struct trouble, link);
        const struct sandbox *sandbox = trouble->sandbox;

        if (sandbox->status != SANDBOX_UNPLACED) {
            continue;
        }
        if (trouble_is_poison(&trouble->facts)) {
            consensus_submit(node, &(struct command){.type = COMMAND_QUARANTINE,
                                                     .id = sandbox->id,
                                                     .epoch = sandbox->epoch});
        } else if (trouble->facts.is_on_probation) {
            waiting[trouble->facts.quick > 1]++;
            is_settled = is_settled && !is_proposed(node, sandbox);
        }
    }
    for (size_t i = 0; i < 2; i++) {
        if (peaks[i] == 0 && waiting[i] > 0) {
            log_line(LOG_WARN, "sandboxes_suspected", "count=%u nodes_lost=%u",
                     waiting[i], (unsigned)i + 2);
        }
        peaks[i] =
            waiting[i] == 0 || waiting[i] > peaks[i] ? waiting[i] : peaks[i];
    }
    return is_settled && waiting[0] + waiting[1] > 0;
}

/* Counts the suspects on each worker. Returns how many more may begin. */
static uint32_t count_room(struct node *node)
{
    const struct map *workers = &node->machine.registry.workers;
    uint64_t room = 0;
    struct worker *worker;
    size_t position = 0;

    node->scheduling->probation.workers = 0;
    while ((worker = map_next(workers, &position)) != NULL) {
        node->scheduling->probation.workers +=
            worker->lease != 0 && worker->serves == SERVES_ALL;
    }
    position = 0;
    while ((worker = map_next(workers, &position)) != NULL) {
        struct worker_local *local = worker_local(node, worker);

        if (local == NULL) {
            return 0;
        }
        local->suspects = 0;
        local->suspects_max = UINT32_MAX;
        LIST_FOREACH (item, &worker->troubles) {
            const struct trouble *trouble =
                LIST_ENTRY(item, struct trouble, worker_link);

            if (trouble->facts.is_on_probation) {
                occupy(node, worker, &trouble->facts);
            }
        }
        room += worker->lease != 0 && local->suspects < local->suspects_max;
    }
    return room > 0 ? PLACED_MAX : 0;
}

/* Suspects that callers wait for go first, then batches, then single starts. */
enum rank { RANK_AWAITED, RANK_BATCH, RANK_SINGLE, RANKS };

static enum rank rank_of(const struct node *node,
                         const struct sandbox_local *local)
{
    if (!list_is_empty(&local->waiters)) {
        return RANK_AWAITED;
    }
    return facts_of(node, local->sandbox).quick > 1 ? RANK_SINGLE : RANK_BATCH;
}

static bool is_due(const struct node *node, const struct sandbox_local *local)
{
    return local->place_after_ms <= node->now_ms &&
           !scheduler_is_proposed(node, local) &&
           (facts_of(node, local->sandbox).quick <= 1 ||
            node->now_ms >= node->scheduling->node_lost_ms + CALM_MS);
}

/* Tries to place at most `*budget` suspects of one rank. A suspect that was
 * tried goes to the end of the line. */
static void place(struct node *node, enum rank rank, uint32_t *budget)
{
    struct list *troubled = &node->machine.registry.troubled;
    struct list *item = troubled->next;

    for (size_t left = node->machine.registry.troubles.count;
         left > 0 && *budget > 0; left--) {
        struct trouble *trouble = LIST_ENTRY(item, struct trouble, link);
        struct sandbox_local *local =
            trouble->sandbox->status == SANDBOX_UNPLACED &&
                    trouble->facts.is_on_probation &&
                    !trouble_is_poison(&trouble->facts)
                ? sandbox_local(trouble->sandbox)
                : NULL;

        item = item->next;
        if (local != NULL && rank_of(node, local) == rank &&
            is_due(node, local)) {
            *budget = scheduler_place(node, local) == ERR_NOT_LEADER
                          ? 0
                          : *budget - 1;
            list_remove(&trouble->link);
            list_append(troubled, &trouble->link);
        }
    }
}

void probation_turn(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct probation *probation = &node->scheduling->probation;
    uint32_t budget;

    if (!node->settings->quarantine || node->now_ms < probation->due_ms ||
        node->machine.ending != NULL) {
        return;
    }
    if (registry->unplaced_count == 0) {
        *probation = (struct probation){0};
        return;
    }
    probation->due_ms =
        node->now_ms + TURN_MS + registry->troubles.count / 1000;
    budget = survey(node) ? count_room(node) : 0;
    for (int rank = 0; rank < RANKS; rank++) {
        place(node, (enum rank)rank, &budget);
    }
}
