/* SPDX-License-Identifier: Apache-2.0
 * Moves sandboxes away from hot workers. placement/shedding.h chooses a whole
 * round of moves, which are then carried out a few at a time. The rebalancer
 * starts a round only when it has no moves of its own. */
#include "base/ensure.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/match.h"
#include "etf/term.h"
#include "node/scheduling/internal.h"
#include "placement/shedding.h"

enum {
    ROUND_MOVES_MAX = 1000,
    ROUND_MS = 60000, /* after that, its measurements are too old */
};

/* --- Choosing ------------------------------------------------------------- */

enum purpose {
    TO_MOVE,
    TO_SHOW,
    TO_TELL_NEED, /* leaves out the sandboxes that have declined a move */
};

struct choice {
    struct node *node;
    struct shedding round;
    struct worker **workers;       /* owned array; one for each row */
    struct shedding_offer *offers; /* owned */
    size_t offer_count;
    shedder_move_cb *chosen;
    enum purpose purpose;
};

static struct shedding_evidence evidence_of(const struct worker_heat *record)
{
    return (struct shedding_evidence){.heat = &record->heat,
                                      .moved_ms = record->moved_ms,
                                      .sample_ms = record->sample.asked_ms,
                                      .sample_from_ms = record->sample.from_ms};
}

static void describe(struct node *node, struct worker *worker,
                     struct shedding_worker *ret)
{
    const struct worker_heat *record = hot_workers_find(node, worker);
    struct shedding_evidence evidence;

    hot_workers_describe(node, worker, &ret->row);
    ret->row.has_shed = false; /* which only keeps the planner away */
    if (record == NULL || !planner_is_open(&ret->row)) {
        return;
    }
    evidence = evidence_of(record);
    if (!shedding_takes_part(&evidence, node->now_ms)) {
        return;
    }
    ret->is_target = record->heat.hot_ms == 0;
    memcpy(ret->load, record->heat.load, sizeof(ret->load));
    memcpy(ret->total, record->sample.total, sizeof(ret->total));
    memcpy(ret->host, record->sample.host, sizeof(ret->host));
    if (ret->total[HEAT_CPU] == 0) { /* it has not answered */
        ret->total[HEAT_CPU] = (uint64_t)worker->capacity.cpu * 1000;
        ret->total[HEAT_MEMORY] = (uint64_t)worker->capacity.memory * 1024;
    }
    if (!ret->is_target) {
        ret->load[HEAT_MEMORY] = u32_minus(
            ret->load[HEAT_MEMORY],
            shedding_load_of(record->sample.freed, ret->total[HEAT_MEMORY]));
    }
}

static void offer(struct choice *choice, const struct heat *heat,
                  struct sandbox *sandbox, const uint64_t usage[HEAT_RESOURCES])
{
    const struct node *node = choice->node;
    const struct planner_sandbox facts =
        rebalancer_describe(node, sandbox, true);
    struct sandbox_local *local = sandbox_local(sandbox);

    if (local == NULL ||
        local->offered_in == node->scheduling->shedder.choices) {
        return;
    }
    local->offered_in = node->scheduling->shedder.choices;
    choice->offers[choice->offer_count++] = (struct shedding_offer){
        .id = facts.id,
        .usage = {usage[HEAT_CPU], usage[HEAT_MEMORY]},
        .cpu = facts.cpu,
        .memory = facts.memory,
        .may_move = planner_may_move(&facts, node->now_ms) &&
                    !(facts.has_stayed && choice->purpose == TO_TELL_NEED) &&
                    term_has(sandbox->options, "checkpoint") &&
                    heat_may_shed_again(heat, local->shed_ms)};
}

/* Offers the sampled sandboxes, and others as idle if there is room. */
static void offer_all(struct choice *choice, const struct worker *worker)
{
    static const uint64_t idle[HEAT_RESOURCES];
    const struct worker_heat *record = hot_workers_find(choice->node, worker);
    struct term_iterator rows;
    uint32_t max = hot_workers_sample_size(choice->node);
    uint64_t usage[HEAT_RESOURCES];
    struct sandbox *sandbox;

    ensure(record != NULL);
    rows = term_elements(record->sample.sandboxes);
    choice->offer_count = 0;
    while (choice->offer_count < max &&
           (sandbox = hot_workers_next_sandbox(choice->node, worker, &rows,
                                               usage)) != NULL) {
        offer(choice, &record->heat, sandbox, usage);
    }
    LIST_FOREACH (link, &worker->sandboxes) {
        if (choice->offer_count == max) {
            break;
        }
        offer(choice, &record->heat,
              LIST_ENTRY(link, struct sandbox, worker_link), idle);
    }
}

static bool may_go(struct node *node, const struct sandbox *sandbox,
                   const struct worker *target)
{
    (void)rebalancer_knows_tasks(node); /* also asks for failed starts */
    return rebalancer_allows_move(node, sandbox, target) &&
           selector_takes_move(node, sandbox, target);
}

static bool allows(void *arg, uint64_t sandbox, size_t to)
{
    const struct choice *choice = arg;

    return may_go(choice->node, (struct sandbox *)(uintptr_t)sandbox,
                  choice->workers[to]);
}

static void pass_on(void *arg, const struct planner_move *move)
{
    const struct choice *choice = arg;

    if (choice->chosen != NULL) {
        choice->chosen(choice->node, move, choice->workers[move->to]);
    }
}

static void choose_from(struct choice *choice, size_t source,
                        const struct worker_heat *record)
{
    const struct hot_workers *hot = &choice->node->scheduling->hot_workers;
    const struct shedding_evidence evidence = evidence_of(record);
    const struct heat_percents load = heat_percents(&record->heat);
    struct shedding *round = &choice->round;
    size_t before = round->moves_left;

    if (!shedding_is_source(&evidence, hot->coolest[HEAT_CPU],
                            round->is_requested, choice->node->now_ms)) {
        return;
    }
    offer_all(choice, choice->workers[source]);
    shedding_choose(round, source, choice->offers, choice->offer_count);
    if (choice->purpose == TO_MOVE && round->moves_left < before) {
        log_line(LOG_INFO, "shedding_load",
                 "moves=%zu hot_workers=%u worker=%.*s cpu=%u memory=%u",
                 before - round->moves_left, (unsigned)hot->hot_count,
                 (int)record->name.size, (const char *)record->name.data,
                 (unsigned)load.cpu, (unsigned)load.memory);
    }
}

static void choose(struct choice *choice)
{
    struct shedding *round = &choice->round;
    struct node *node = choice->node;
    size_t position = 0;

    node->scheduling->shedder.choices++;
    for (size_t i = 0; i < round->worker_count; i++) {
        choice->workers[i] =
            map_next(&node->machine.registry.workers, &position);
        describe(node, choice->workers[i], &round->workers[i]);
    }
    for (size_t i = 0; i < round->worker_count && round->moves_left > 0; i++) {
        const struct worker_heat *record =
            hot_workers_find(node, choice->workers[i]);

        if (record != NULL && planner_is_open(&round->workers[i].row)) {
            choose_from(choice, i, record);
        }
    }
}

static size_t choose_round(struct node *node, bool is_requested, size_t max,
                           shedder_move_cb *chosen, enum purpose purpose)
{
    size_t count = node->machine.registry.workers.count;
    struct choice choice = {.node = node,
                            .round = {.worker_count = count,
                                      .is_requested = is_requested,
                                      .moves_left = max,
                                      .allows = allows,
                                      .chosen = pass_on,
                                      .arg = &choice},
                            .chosen = chosen,
                            .purpose = purpose};

    if (count == 0 || !hot_workers_exist(node) || shedder_is_settling(node)) {
        return 0;
    }
    choice.round.workers =
        mem_alloc_array(count, sizeof(*choice.round.workers));
    choice.workers = mem_alloc_array(count, sizeof(struct worker *));
    choice.offers =
        mem_alloc_array(SAMPLE_SANDBOXES_MAX, sizeof(*choice.offers));
    if (choice.round.workers != NULL && choice.workers != NULL &&
        choice.offers != NULL) {
        choose(&choice);
    }
    mem_free(choice.round.workers);
    mem_free(choice.workers);
    mem_free(choice.offers);
    return max - choice.round.moves_left;
}

size_t shedder_choose(struct node *node, bool is_requested, size_t max,
                      shedder_move_cb *chosen)
{
    return choose_round(node, is_requested, max, chosen, TO_SHOW);
}

bool shedder_can_help(struct node *node)
{
    return choose_round(node, true, 1, NULL, TO_TELL_NEED) > 0;
}

/* --- Moving --------------------------------------------------------------- */

struct shed_move {
    struct list link; /* in shedder.moves */
    struct bytes id;  /* both follow this structure */
    struct bytes to;
    uint64_t epoch;
    bool has_begun;
};

static void enqueue(struct node *node, const struct planner_move *chosen,
                    const struct worker *to)
{
    const struct sandbox *sandbox =
        (const struct sandbox *)(uintptr_t)chosen->sandbox;
    struct shed_move *move =
        mem_alloc(sizeof(*move) + sandbox->id.size + to->name.size);

    if (move != NULL) {
        uint8_t *room = (uint8_t *)(move + 1);

        move->id = bytes_copy_to(&room, sandbox->id);
        move->to = bytes_copy_to(&room, to->name);
        move->epoch = sandbox->epoch;
        list_append(&node->scheduling->shedder.moves, &move->link);
    }
}

bool shedder_begin(struct node *node, bool is_requested)
{
    size_t count =
        choose_round(node, is_requested, ROUND_MOVES_MAX, enqueue, TO_MOVE);

    if (count > 0) {
        node->scheduling->shedder.began_ms = node->now_ms;
    }
    return count > 0;
}

static bool begin_move(struct node *node, struct sandbox *sandbox,
                       const struct shed_move *move)
{
    struct worker *target = registry_worker(&node->machine.registry, move->to);
    const struct planner_sandbox facts =
        rebalancer_describe(node, sandbox, true);

    return node->now_ms < node->scheduling->shedder.began_ms + ROUND_MS &&
           target != NULL && sandbox->epoch == move->epoch &&
           planner_may_move(&facts, node->now_ms) &&
           may_go(node, sandbox, target) &&
           scheduler_propose(node, sandbox, target, COMMAND_RELOCATE) == 0;
}

/* Returns whether the move is under way. */
static bool advance(struct node *node, struct shed_move *move, bool may_begin)
{
    struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, move->id);
    struct sandbox_local *local =
        sandbox == NULL ? NULL : sandbox_local(sandbox);

    if (local == NULL) {
        return false;
    }
    if (!move->has_begun) {
        move->has_begun = may_begin && begin_move(node, sandbox, move);
        return move->has_begun;
    }
    if (scheduler_is_moving(node, sandbox)) {
        return true;
    }
    /* It also rests after a veto, so that the next round tries others. */
    local->balanced_ms = node->now_ms;
    if (sandbox->epoch != move->epoch) {
        local->shed_ms = node->now_ms;
    }
    return false;
}

bool shedder_turn(struct node *node, bool may_begin)
{
    struct shedder *shedder = &node->scheduling->shedder;
    uint32_t under_way = 0;
    struct list *next;

    for (struct list *item = shedder->moves.next;
         item != &shedder->moves && under_way < PLANNER_OUT_MAX; item = next) {
        struct shed_move *move = LIST_ENTRY(item, struct shed_move, link);

        next = item->next;
        shedder->moved_ms = node->now_ms;
        if (advance(node, move, may_begin)) {
            under_way++;
        } else {
            list_remove(item);
            mem_free(move);
        }
    }
    return under_way > 0;
}

bool shedder_is_settling(const struct node *node)
{
    const struct shedder *shedder = &node->scheduling->shedder;

    return !list_is_empty(&shedder->moves) ||
           !shedding_has_settled(shedder->moved_ms, node->now_ms);
}

void shedder_reset(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->scheduling->shedder.moves)) !=
           NULL) {
        mem_free(LIST_ENTRY(first, struct shed_move, link));
    }
}
