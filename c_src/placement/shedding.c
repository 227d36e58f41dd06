/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/shedding.h"

#include "base/ensure.h"
#include "base/numbers.h"
#include "placement/judge.h"

#include <stdlib.h>

enum {
    CLEARLY = 10 * PLACEMENT_POINT,
    RELIEF_MIN = PLANNER_GAIN * PLACEMENT_POINT, /* of a round */
    WEIGHT_MIN = PLACEMENT_POINT / 100,          /* a lighter sandbox is idle */
    WEIGHT_RATIO = 8,    /* between the sandboxes that move in one round */
    REFUSALS_MAX = 1024, /* by `allows`, for each source */
    CROWDED_PERCENT = 120,
    SAMPLE_MS = 60000, /* after that, a sample is too old */
};

struct search {
    struct shedding *round;
    size_t source;
    uint32_t refusals;
    bool is_evacuating; /* the sandboxes are not the cause */
};

uint32_t shedding_load_of(uint64_t usage, uint64_t total)
{
    return total == 0 ? 0
                      : (uint32_t)(u64_min(usage, total) * PLACEMENT_SCORE_MAX /
                                   total);
}

/* Containers can have the same kernel but their own view of it, so the readings
 * must agree too. */
static bool share(const struct shedding_worker *a,
                  const struct shedding_worker *b, size_t resource)
{
    return a->host[resource] != 0 && a->host[resource] == b->host[resource] &&
           a->load[resource] <= b->load[resource] + CLEARLY &&
           b->load[resource] <= a->load[resource] + CLEARLY;
}

static uint32_t load_on(const struct shedding_worker *worker,
                        const struct shedding_offer *offer, size_t resource)
{
    return shedding_load_of(offer->usage[resource], worker->total[resource]);
}

static uint32_t lead_over(const struct shedding_worker *from,
                          const struct shedding_worker *to)
{
    return u32_minus(heat_sum(from->load), heat_sum(to->load));
}

/* --- Sources -------------------------------------------------------------- */

bool shedding_has_settled(uint64_t changed_ms, uint64_t now_ms)
{
    return changed_ms == 0 || now_ms >= changed_ms + HEAT_SETTLE_MS;
}

bool shedding_takes_part(const struct shedding_evidence *evidence,
                         uint64_t now_ms)
{
    return heat_is_known(evidence->heat) && evidence->sample_ms != 0 &&
           shedding_has_settled(evidence->moved_ms, now_ms);
}

bool shedding_is_source(const struct shedding_evidence *evidence,
                        uint32_t coolest_cpu, bool is_requested,
                        uint64_t now_ms)
{
    const struct heat *heat = evidence->heat;

    if (!shedding_takes_part(evidence, now_ms) || heat->hot_ms == 0 ||
        evidence->sample_ms < heat->hot_ms ||
        evidence->sample_ms + SAMPLE_MS < now_ms) {
        return false;
    }
    /* A sample that began before the CPU load underestimates each sandbox, so
     * too many of them would move. */
    if (heat->load[HEAT_CPU] > coolest_cpu + HEAT_MARGIN &&
        evidence->sample_from_ms < heat->hot_ms) {
        return false;
    }
    return is_requested || shedding_has_settled(heat->hot_ms, now_ms);
}

/* --- Targets -------------------------------------------------------------- */

/* Returns the target's load after a move, or UINT64_MAX if it doesn't help. */
static uint64_t load_after(const struct shedding_worker *from,
                           const struct shedding_worker *to,
                           const struct shedding_offer *offer)
{
    uint32_t after = heat_sum(to->load);
    uint32_t relief = 0;

    for (size_t i = 0; i < HEAT_RESOURCES; i++) {
        uint32_t added = load_on(to, offer, i);

        if (share(from, to, i)) {
            continue;
        }
        if (to->total[i] == 0 ||
            (added >= WEIGHT_MIN && to->load[i] + added > HEAT_CEILING)) {
            return UINT64_MAX;
        }
        after += added;
        relief += load_on(from, offer, i);
    }
    /* The larger a sandbox, the more a low sample can hide. */
    return lead_over(from, to) > HEAT_MARGIN && 2 * relief > offer->weight &&
                   after + u64_max(CLEARLY, relief / 2) <= heat_sum(from->load)
               ? after
               : UINT64_MAX;
}

/* Returns the number of sandboxes in relation to the free CPU and memory. */
static uint64_t crowding(const struct shedding_worker *worker, uint32_t added)
{
    uint32_t unused =
        u32_minus(HEAT_RESOURCES * PLACEMENT_SCORE_MAX, heat_sum(worker->load));

    return ((uint64_t)worker->row.sandboxes + added) * UINT32_MAX /
           (unused + 1);
}

/* Returns a rank that is lower for a better target, or UINT64_MAX. */
static uint64_t rank_of(const struct search *search, size_t target,
                        const struct shedding_offer *offer)
{
    const struct shedding_worker *from =
        &search->round->workers[search->source];
    const struct shedding_worker *to = &search->round->workers[target];
    const struct placement_request need = {.cpu = offer->cpu,
                                           .memory = offer->memory};

    if (!to->is_target || judge_resources(&to->row, &need) != PLACEMENT_FITS ||
        heat_forbids_move(&from->row, &to->row)) {
        return UINT64_MAX;
    }
    if (!search->is_evacuating) {
        return load_after(from, to, offer);
    }
    return lead_over(from, to) > HEAT_THRESHOLD &&
                   crowding(to, 1) < crowding(from, 0)
               ? crowding(to, 1)
               : UINT64_MAX;
}

/* Returns the best target that the sandbox may run on, or SIZE_MAX. */
static size_t find_target(struct search *search,
                          const struct shedding_offer *offer)
{
    const struct shedding *round = search->round;
    uint64_t best_rank = UINT64_MAX;
    size_t best = SIZE_MAX;

    if (!offer->may_move) {
        return SIZE_MAX;
    }
    for (size_t i = 0;
         i < round->worker_count && search->refusals < REFUSALS_MAX; i++) {
        uint64_t rank = rank_of(search, i, offer);

        if (rank >= best_rank) {
            continue;
        }
        if (round->allows == NULL || round->allows(round->arg, offer->id, i)) {
            best_rank = rank;
            best = i;
        } else {
            search->refusals++;
        }
    }
    return best;
}

/* --- Moves ---------------------------------------------------------------- */

static void shift_load(struct shedding *round, const struct planner_move *move,
                       const struct shedding_offer *offer, size_t resource)
{
    const struct shedding_worker from = round->workers[move->from];
    const struct shedding_worker to = round->workers[move->to];

    for (size_t i = 0; i < round->worker_count; i++) {
        struct shedding_worker *worker = &round->workers[i];
        uint32_t load = worker->load[resource];

        if (i == move->to || share(worker, &to, resource)) {
            load += load_on(&to, offer, resource);
        }
        if (i == move->from || share(worker, &from, resource)) {
            load = u32_minus(load, load_on(&from, offer, resource));
        }
        worker->load[resource] = load;
    }
}

static enum planner_reason reason_of(const struct search *search,
                                     const struct shedding_offer *offer)
{
    uint32_t cpu =
        load_on(&search->round->workers[search->source], offer, HEAT_CPU);

    if (search->is_evacuating) {
        return PLANNER_FOR_HOT_WORKER;
    }
    return 2 * cpu >= offer->weight ? PLANNER_FOR_CPU : PLANNER_FOR_MEMORY;
}

static bool try_move(struct search *search, const struct shedding_offer *offer)
{
    struct shedding *round = search->round;
    const struct planner_move move = {
        .sandbox = offer->id,
        .from = search->source,
        .to = round->moves_left == 0 ? SIZE_MAX : find_target(search, offer),
        .cpu = offer->cpu,
        .memory = offer->memory,
        .reason = reason_of(search, offer)};

    if (move.to == SIZE_MAX) {
        return false;
    }
    shift_load(round, &move, offer, HEAT_CPU);
    shift_load(round, &move, offer, HEAT_MEMORY);
    planner_apply(&move, &round->workers[move.from].row,
                  &round->workers[move.to].row);
    round->moves_left--;
    round->chosen(round->arg, &move);
    return true;
}

static bool is_worth_a_round(struct search search,
                             const struct shedding_offer *offers, size_t count)
{
    uint32_t relief = 0;

    for (size_t i = 0;
         i < count && offers[i].weight >= WEIGHT_MIN && relief < RELIEF_MIN;
         i++) {
        if (find_target(&search, &offers[i]) != SIZE_MAX) {
            relief += offers[i].weight;
        }
    }
    return relief >= RELIEF_MIN;
}

/* Much lighter sandboxes wait until a measurement shows that they must go. */
static void move_heaviest(struct search *search,
                          const struct shedding_offer *offers, size_t count)
{
    uint64_t least = WEIGHT_MIN;

    for (size_t i = 0; i < count && offers[i].weight >= least; i++) {
        if (try_move(search, &offers[i])) {
            least = u64_max(least, offers[i].weight / WEIGHT_RATIO);
        }
    }
}

/* No measurement will show the effect of these moves, so they end when each
 * worker has sandboxes in proportion to its free CPU and memory. */
static void evacuate(struct search *search, const struct shedding_offer *offers,
                     size_t count)
{
    const struct shedding *round = search->round;
    const struct shedding_worker *from = &round->workers[search->source];

    for (size_t i = 0; i < round->worker_count; i++) {
        const struct shedding_worker *to = &round->workers[i];

        if (to->is_target && lead_over(from, to) > HEAT_THRESHOLD &&
            crowding(from, 0) / CROWDED_PERCENT > crowding(to, 0) / 100) {
            search->is_evacuating = true;
        }
    }
    for (size_t i = 0; search->is_evacuating && i < count; i++) {
        if (offers[i].weight < RELIEF_MIN) {
            (void)try_move(search, &offers[i]);
        }
    }
}

/* A sample is older than the worker's load. If one sandbox uses most of the
 * sampled CPU time, the rest of that load may be its own burst, which would
 * follow it to any target. So it counts with up to twice its sample. */
static void allow_for_burst(const struct shedding_worker *from,
                            struct shedding_offer *offers, size_t count)
{
    uint64_t whole =
        from->total[HEAT_CPU] * from->load[HEAT_CPU] / PLACEMENT_SCORE_MAX;
    uint64_t sampled = 0;

    for (size_t i = 0; i < count; i++) {
        sampled += load_on(from, &offers[i], HEAT_CPU);
    }
    for (size_t i = 0; i < count; i++) {
        uint64_t load = load_on(from, &offers[i], HEAT_CPU);
        uint64_t *usage = &offers[i].usage[HEAT_CPU];

        if (load >= HEAT_MARGIN && 4 * load >= 3 * sampled && *usage < whole) {
            *usage = u64_min(2 * *usage, whole);
        }
    }
}

static int heaviest_first(const void *left, const void *right)
{
    const struct shedding_offer *a = left;
    const struct shedding_offer *b = right;

    return a->weight != b->weight ? u64_compare(b->weight, a->weight)
                                  : u64_compare(a->position, b->position);
}

void shedding_choose(struct shedding *round, size_t source,
                     struct shedding_offer *offers, size_t count)
{
    const struct shedding_worker *from = &round->workers[source];
    struct search search = {.round = round, .source = source};
    uint64_t explained = 0;
    uint64_t lead = 0;

    ensure(source < round->worker_count);
    for (size_t i = 0; i < round->worker_count; i++) {
        if (round->workers[i].is_target) {
            lead = u64_max(lead, lead_over(from, &round->workers[i]));
        }
    }
    if (lead <= HEAT_THRESHOLD || count == 0) {
        return;
    }
    allow_for_burst(from, offers, count);
    for (size_t i = 0; i < count; i++) {
        offers[i].weight = load_on(from, &offers[i], HEAT_CPU) +
                           load_on(from, &offers[i], HEAT_MEMORY);
        offers[i].position = i;
        explained += offers[i].weight;
    }
    qsort(offers, count, sizeof(*offers), heaviest_first);
    if (is_worth_a_round(search, offers, count)) {
        move_heaviest(&search, offers, count);
    } else if (round->is_requested && 2 * explained < lead) {
        evacuate(&search, offers, count);
    }
}
