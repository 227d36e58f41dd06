/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/planner.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "placement/heat.h"
#include "placement/planner_loads.h"

#include <string.h>

enum {
    TARGETS_MAX = 8,   /* that are tried for a move */
    REFUSALS_MAX = 16, /* by `allows`, for a target */
};

struct planner_offered {
    uint64_t id;
    uint32_t cpu;
    uint32_t memory;
    uint64_t load; /* at the source */
    bool has_tasks;
    bool is_taken; /* by a move, or it must not go to this target */
};

void planner_close(struct planner *planner)
{
    mem_free(planner->workers);
    mem_free(planner->offers);
    *planner = (struct planner){0};
}

void planner_joined(struct planner *planner)
{
    planner->has_joined = true;
}

/* --- Plans ---------------------------------------------------------------- */

int planner_begin(struct planner *planner,
                  const struct placement_workers *workers, uint64_t now_ms)
{
    if (workers->count > planner->worker_count) {
        struct planner_worker *longer = mem_realloc(
            planner->workers, workers->count * sizeof(*planner->workers));

        if (longer == NULL) {
            return ERR_NOMEM;
        }
        memset(longer + planner->worker_count, 0,
               (workers->count - planner->worker_count) * sizeof(*longer));
        planner->workers = longer;
        planner->worker_count = workers->count;
    }
    planner->now_ms = now_ms;
    planner->chosen = 0;
    planner->was_uneven = false;
    planner->skipped = (struct planner_skipped){0};
    for (size_t i = 0; i < workers->count; i++) {
        struct planner_worker *worker = &planner->workers[i];

        worker->is_done = false;
        worker->was_source = false;
        if (worker->is_deferred &&
            (worker->deferred_from >= workers->count ||
             !heat_forbids_move(&workers->rows[worker->deferred_from],
                                &workers->rows[i]))) {
            worker->is_deferred = false;
            planner->has_joined = true;
        }
    }
    planner_weigh(planner, workers);
    return 0;
}

/* Returns the least loaded worker that is below the mean, was not tried, and
 * can take a sandbox from the source. SIZE_MAX: none. */
static size_t next_target(struct planner *planner,
                          const struct placement_workers *workers)
{
    size_t best = SIZE_MAX;

    for (size_t i = 0; i < workers->count; i++) {
        const struct placement_candidate *row = &workers->rows[i];
        struct planner_worker *worker = &planner->workers[i];

        if (!planner_is_open(row) || worker->is_tried ||
            worker->in >= PLANNER_IN_MAX || worker->load >= planner->mean) {
            continue;
        }
        if (heat_forbids_move(&workers->rows[planner->source], row)) {
            /* It may only be busy with booting. */
            if (planner->has_joined && !row->has_shed) {
                worker->is_deferred = true;
                worker->deferred_from = planner->source;
            }
        } else if (best == SIZE_MAX ||
                   worker->load < planner->workers[best].load) {
            best = i;
        }
    }
    return best;
}

static void forget_tried(struct planner *planner)
{
    for (size_t i = 0; i < planner->worker_count; i++) {
        planner->workers[i].is_tried = false;
    }
}

uint64_t planner_join_limit(const struct planner *planner)
{
    return (uint64_t)planner->mean * (100 + PLANNER_ABOVE_MEAN) / 100;
}

/* Returns the greatest load that is left alone. `from`: only the workers that
 * it may give to are compared; NULL: all. */
static uint64_t limit_of(const struct planner *planner,
                         const struct placement_workers *workers,
                         const struct placement_candidate *from)
{
    uint64_t least = UINT64_MAX;

    if (planner->has_joined) {
        return planner_join_limit(planner);
    }
    for (size_t i = 0; i < workers->count; i++) {
        if (planner_is_open(&workers->rows[i]) &&
            planner->workers[i].load < least &&
            (from == NULL || !heat_forbids_move(from, &workers->rows[i]))) {
            least = planner->workers[i].load;
        }
    }
    return least == UINT64_MAX
               ? least
               : least + (uint64_t)PLANNER_THRESHOLD * PLACEMENT_POINT;
}

static bool is_source_above_limit(const struct planner *planner,
                                  const struct placement_workers *workers)
{
    return planner->workers[planner->source].load >
           limit_of(planner, workers, &workers->rows[planner->source]);
}

/* Returns the most loaded worker that this pass has yet to visit, or SIZE_MAX.
 */
static size_t next_source(struct planner *planner,
                          const struct placement_workers *workers)
{
    uint64_t limit = limit_of(planner, workers, NULL);
    size_t best = SIZE_MAX;

    for (size_t i = 0; i < workers->count; i++) {
        const struct planner_worker *worker = &planner->workers[i];

        if (worker->load <= limit || !planner_is_open(&workers->rows[i])) {
            continue;
        }
        planner->was_uneven = planner->was_uneven || !planner->is_second_pass;
        if (!worker->is_done && worker->out < PLANNER_OUT_MAX &&
            (best == SIZE_MAX || worker->load > planner->workers[best].load)) {
            best = i;
        }
    }
    return best;
}

static bool has_free_target(const struct planner *planner,
                            const struct placement_workers *workers)
{
    for (size_t i = 0; i < workers->count; i++) {
        if (planner_is_open(&workers->rows[i]) &&
            planner->workers[i].in < PLANNER_IN_MAX &&
            planner->workers[i].load < planner->mean) {
            return true;
        }
    }
    return false;
}

/* Sets `source` to the next worker that has too much, and a target for it. */
static bool find_source(struct planner *planner,
                        const struct placement_workers *workers)
{
    size_t source;

    forget_tried(planner);
    while ((source = next_source(planner, workers)) != SIZE_MAX &&
           has_free_target(planner, workers)) {
        planner->source = source;
        planner->workers[source].is_done = true;
        if (is_source_above_limit(planner, workers) &&
            next_target(planner, workers) != SIZE_MAX) {
            return true;
        }
    }
    return false;
}

bool planner_source(struct planner *planner,
                    const struct placement_workers *workers, size_t *ret_worker)
{
    while (!find_source(planner, workers)) {
        if (planner->is_by_number) {
            /* A join ends when no further move is possible. */
            planner->has_joined = planner->has_joined && planner->under_way > 0;
            return false;
        }
        planner->is_second_pass = true;
        for (size_t i = 0; i < workers->count; i++) {
            planner->workers[i].was_source = planner->workers[i].is_done;
            planner->workers[i].is_done = false;
        }
        planner_weigh_by_number(planner, workers);
    }
    planner->offer_count = 0;
    *ret_worker = planner->source;
    return true;
}

/* A clock that went back makes it rest, too. */
static bool rests(const struct planner_sandbox *sandbox, uint64_t now_ms)
{
    return sandbox->moved_ms != 0 &&
           now_ms < sandbox->moved_ms + PLANNER_PAUSE_MS;
}

bool planner_may_move(const struct planner_sandbox *sandbox, uint64_t now_ms)
{
    return !sandbox->is_moving && !sandbox->is_pinned &&
           !sandbox->is_forbidden && !rests(sandbox, now_ms);
}

void planner_offer(struct planner *planner,
                   const struct planner_sandbox *sandbox)
{
    struct planner_skipped *skipped = &planner->skipped;
    bool has_resources = sandbox->cpu != 0 || sandbox->memory != 0;

    if (!planner->workers[planner->source].was_source) {
        skipped->moving += sandbox->is_moving;
        skipped->pinned += sandbox->is_pinned;
        skipped->forbidden += sandbox->is_forbidden;
        skipped->resting += rests(sandbox, planner->now_ms);
    }
    if (!planner_may_move(sandbox, planner->now_ms) ||
        (sandbox->has_stayed && planner->omits_stayed) ||
        (has_resources ? planner->is_second_pass : !planner->is_by_number)) {
        return;
    }
    if (planner->offer_count == planner->offer_capacity) {
        size_t capacity =
            planner->offer_capacity == 0 ? 64 : 2 * planner->offer_capacity;
        struct planner_offered *longer =
            capacity > PLANNER_OFFERS_MAX
                ? NULL
                : mem_realloc(planner->offers, capacity * sizeof(*longer));

        if (longer == NULL) {
            planner->skipped.too_many++;
            return;
        }
        planner->offers = longer;
        planner->offer_capacity = capacity;
    }
    planner->offers[planner->offer_count++] =
        (struct planner_offered){.id = sandbox->id,
                                 .cpu = sandbox->cpu,
                                 .memory = sandbox->memory,
                                 .has_tasks = sandbox->has_tasks};
}

/* --- Choices -------------------------------------------------------------- */

static bool amount_fits(uint32_t committed, uint32_t coming, uint32_t need,
                        uint32_t capacity)
{
    return (uint64_t)committed + coming + need <=
           (capacity == 0 ? UINT32_MAX : capacity);
}

static bool has_room(const struct planner *planner,
                     const struct placement_workers *workers, size_t target,
                     const struct planner_offered *offer)
{
    const struct placement_candidate *row = &workers->rows[target];
    const struct planner_worker *worker = &planner->workers[target];

    return amount_fits(row->cpu_committed, worker->coming.cpu, offer->cpu,
                       row->cpu_capacity) &&
           amount_fits(row->memory_committed, worker->coming.memory,
                       offer->memory, row->memory_capacity) &&
           amount_fits(row->sandboxes, worker->coming.sandboxes, 1,
                       row->sandboxes_max);
}

/* Returns how much less the greater load of both workers must be after a move.
 * A small sandbox can't do more than to take its own load away. */
static uint64_t gain_of(const struct planner_offered *offer)
{
    const uint64_t gain = (uint64_t)PLANNER_GAIN * PLACEMENT_POINT;

    return offer->load < gain ? offer->load : gain;
}

/* Returns the greater load of both workers after a move, or UINT64_MAX if it is
 * not improved enough. */
static uint64_t load_after(const struct planner *planner,
                           const struct placement_workers *workers,
                           size_t target, const struct planner_offered *offer)
{
    uint64_t load = planner->workers[planner->source].load;
    uint64_t from = u64_minus(load, offer->load);
    uint64_t to = planner->workers[target].load +
                  planner_load_of(planner, &workers->rows[target], offer->cpu,
                                  offer->memory, 1);

    if (offer->load == 0 || to + gain_of(offer) > load ||
        (planner->has_joined && to > planner_join_limit(planner))) {
        return UINT64_MAX;
    }
    return to > from ? to : from;
}

/* Returns the offer after whose move the greater load is smallest, and of equal
 * ones the smallest offer; NULL: none improves it enough. */
static struct planner_offered *
best_offer(const struct planner *planner,
           const struct placement_workers *workers, size_t target,
           bool has_tasks)
{
    uint64_t load = planner->workers[planner->source].load;
    uint64_t best_load = load;
    struct planner_offered *best = NULL;

    for (size_t i = 0; i < planner->offer_count; i++) {
        struct planner_offered *offer = &planner->offers[i];
        uint64_t from_load = u64_minus(load, offer->load);
        uint64_t after;

        if (offer->is_taken || offer->has_tasks != has_tasks ||
            from_load > best_load ||
            (best != NULL && from_load == best_load &&
             offer->load >= best->load)) {
            continue; /* the usual case, so it must be quick */
        }
        after = load_after(planner, workers, target, offer);
        if ((after < best_load || (after == best_load && best != NULL &&
                                   offer->load < best->load)) &&
            has_room(planner, workers, target, offer)) {
            best_load = after;
            best = offer;
        }
    }
    return best;
}

/* As best_offer(), of those that may run there. */
static struct planner_offered *
allowed_offer(const struct planner *planner,
              const struct placement_workers *workers, size_t target,
              bool has_tasks, planner_allows_cb *allows, void *arg)
{
    struct planner_offered *refused[REFUSALS_MAX];
    struct planner_offered *offer =
        best_offer(planner, workers, target, has_tasks);
    size_t count = 0;

    while (offer != NULL && allows != NULL && !allows(arg, offer->id, target)) {
        refused[count++] = offer;
        offer->is_taken = true;
        offer = count < REFUSALS_MAX
                    ? best_offer(planner, workers, target, has_tasks)
                    : NULL;
    }
    for (size_t i = 0; i < count; i++) {
        refused[i]->is_taken = false; /* another target may have them */
    }
    return offer;
}

static void begin_move(struct planner *planner,
                       const struct placement_workers *workers,
                       const struct planner_offered *offer, size_t target)
{
    struct planner_worker *from = &planner->workers[planner->source];
    struct planner_worker *to = &planner->workers[target];

    from->load = u64_minus(from->load, offer->load);
    from->out++;
    from->cpu_leaving += offer->cpu;
    from->memory_leaving += offer->memory;
    to->load += planner_load_of(planner, &workers->rows[target], offer->cpu,
                                offer->memory, 1);
    to->in++;
    to->coming.cpu += offer->cpu;
    to->coming.memory += offer->memory;
    to->coming.sandboxes++;
    planner->under_way++;
    planner->chosen++;
}

static bool choose_one(struct planner *planner,
                       const struct placement_workers *workers,
                       planner_allows_cb *allows, void *arg,
                       struct planner_move *ret_move)
{
    forget_tried(planner);
    planner->workers[planner->source].is_tried = true;
    for (int i = 0; i < TARGETS_MAX; i++) {
        size_t target = next_target(planner, workers);
        struct planner_offered *offer;

        if (target == SIZE_MAX) {
            return false;
        }
        planner->workers[target].is_tried = true;
        offer = allowed_offer(planner, workers, target, false, allows, arg);
        if (offer == NULL) {
            offer = allowed_offer(planner, workers, target, true, allows, arg);
        }
        if (offer != NULL) {
            offer->is_taken = true;
            begin_move(planner, workers, offer, target);
            *ret_move = (struct planner_move){
                .sandbox = offer->id,
                .from = planner->source,
                .to = target,
                .cpu = offer->cpu,
                .memory = offer->memory,
                .reason = planner->is_by_number ? PLANNER_FOR_COUNT
                                                : PLANNER_FOR_RESOURCES};
            return true;
        }
    }
    return false;
}

size_t planner_choose(struct planner *planner,
                      const struct placement_workers *workers,
                      planner_allows_cb *allows, void *arg,
                      struct planner_move *ret_moves)
{
    const struct planner_worker *source = &planner->workers[planner->source];
    size_t count = 0;

    for (size_t i = 0; i < planner->offer_count; i++) {
        struct planner_offered *offer = &planner->offers[i];

        offer->load = planner_load_of(planner, &workers->rows[planner->source],
                                      offer->cpu, offer->memory, 1);
    }
    for (size_t i = 0; i < workers->count; i++) {
        memset(&planner->workers[i].coming, 0,
               sizeof(planner->workers[i].coming));
    }
    while (source->out < PLANNER_OUT_MAX &&
           is_source_above_limit(planner, workers) &&
           choose_one(planner, workers, allows, arg, &ret_moves[count])) {
        count++;
    }
    return count;
}

void planner_ended(struct planner *planner, const struct planner_move *move)
{
    struct planner_worker *from = &planner->workers[move->from];
    struct planner_worker *to = &planner->workers[move->to];

    ensure(from->out > 0);
    ensure(to->in > 0);
    from->out--;
    from->cpu_leaving -= move->cpu;
    from->memory_leaving -= move->memory;
    to->in--;
    planner->under_way--;
}

enum planner_state planner_state(const struct planner *planner)
{
    return planner->chosen > 0   ? PLANNER_MOVING
           : planner->was_uneven ? PLANNER_IMPOSSIBLE
                                 : PLANNER_EVEN;
}
