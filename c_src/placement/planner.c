/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/planner.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"

#include <string.h>

enum {
    TARGETS_MAX = 8,   /* that are tried for a move */
    REFUSALS_MAX = 16, /* by `allows`, for a target */
};

struct planner_worker {
    uint64_t load; /* thousandths of a point, after all moves */
    uint32_t out;  /* moves under way */
    uint32_t in;
    /* What leaves with them. */
    uint64_t cpu_leaving;
    uint64_t memory_leaving;
    struct { /* what comes with moves that the caller doesn't know yet */
        uint32_t cpu;
        uint32_t memory;
        uint32_t sandboxes;
    } coming;
    bool is_done;  /* the current plan has looked at its sandboxes */
    bool is_tried; /* as a target, for the current move */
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

/* --- Load ----------------------------------------------------------------- */

static uint64_t part_of(uint64_t amount, uint32_t capacity)
{
    return capacity == 0 ? 0 : amount * PLACEMENT_SCORE_MAX / capacity;
}

/* Returns the load by these amounts on a worker. */
static uint64_t load_of(const struct planner *planner,
                        const struct placement_candidate *row, uint64_t cpu,
                        uint64_t memory, uint64_t sandboxes)
{
    return planner->is_by_number ? sandboxes * planner->number_load
                                 : part_of(cpu, row->cpu_capacity) +
                                       part_of(memory, row->memory_capacity);
}

static uint64_t load_of_worker(const struct planner *planner,
                               const struct placement_workers *workers,
                               size_t index)
{
    const struct placement_candidate *row = &workers->rows[index];
    const struct planner_worker *worker = &planner->workers[index];

    return load_of(planner, row,
                   u64_minus(row->cpu_committed, worker->cpu_leaving),
                   u64_minus(row->memory_committed, worker->memory_leaving),
                   u64_minus(row->sandboxes, worker->out));
}

/* The others neither get nor give: a cordoned worker keeps its sandboxes, and a
 * draining one loses them anyway. */
static bool is_open(const struct placement_candidate *row)
{
    return row->is_ready && !row->is_excluded &&
           row->condition == PLACEMENT_NORMAL;
}

/* Sets the loads of all workers, and their mean. */
static void weigh(struct planner *planner,
                  const struct placement_workers *workers)
{
    uint64_t sum = 0;
    uint64_t count = 0;

    for (size_t i = 0; i < workers->count; i++) {
        planner->workers[i].load = load_of_worker(planner, workers, i);
        if (is_open(&workers->rows[i])) {
            sum += planner->workers[i].load;
            count++;
        }
    }
    planner->mean = count == 0 ? 0 : (uint32_t)(sum / count);
}

/* One sandbox is one point, as for the selector; less if there are so many that
 * the mean is above 100. */
static void weigh_by_number(struct planner *planner,
                            const struct placement_workers *workers)
{
    planner->is_by_number = true;
    planner->number_load = PLACEMENT_POINT;
    weigh(planner, workers);
    if (planner->mean > PLACEMENT_SCORE_MAX) {
        planner->number_load = (uint32_t)((uint64_t)PLACEMENT_POINT *
                                          PLACEMENT_SCORE_MAX / planner->mean);
        planner->number_load += planner->number_load == 0;
        weigh(planner, workers);
    }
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
    planner->is_by_number = false;
    for (size_t i = 0; i < workers->count; i++) {
        planner->workers[i].is_done = false;
    }
    weigh(planner, workers);
    if (planner->mean == 0) {
        weigh_by_number(planner, workers);
    }
    return 0;
}

/* Returns the worker with the least load that can get another sandbox, of those
 * that were not tried and are below the mean. SIZE_MAX: none. */
static size_t next_target(const struct planner *planner,
                          const struct placement_workers *workers)
{
    size_t best = SIZE_MAX;

    for (size_t i = 0; i < workers->count; i++) {
        const struct planner_worker *worker = &planner->workers[i];

        if (is_open(&workers->rows[i]) && !worker->is_tried &&
            worker->in < PLANNER_IN_MAX && worker->load < planner->mean &&
            (best == SIZE_MAX || worker->load < planner->workers[best].load)) {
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

/* Returns the greatest load that is left alone. */
static uint64_t limit_of(const struct planner *planner,
                         const struct placement_workers *workers)
{
    uint64_t least = UINT64_MAX;

    if (planner->has_joined) {
        return planner_join_limit(planner);
    }
    for (size_t i = 0; i < workers->count; i++) {
        if (is_open(&workers->rows[i]) && planner->workers[i].load < least) {
            least = planner->workers[i].load;
        }
    }
    return least == UINT64_MAX
               ? least
               : least + (uint64_t)PLANNER_THRESHOLD * PLACEMENT_POINT;
}

bool planner_source(struct planner *planner,
                    const struct placement_workers *workers, size_t *ret_worker)
{
    uint64_t limit = limit_of(planner, workers);
    size_t best = SIZE_MAX;

    for (size_t i = 0; i < workers->count; i++) {
        const struct planner_worker *worker = &planner->workers[i];

        if (worker->load <= limit || !is_open(&workers->rows[i])) {
            continue;
        }
        planner->was_uneven = true;
        if (!worker->is_done && worker->out < PLANNER_OUT_MAX &&
            (best == SIZE_MAX || worker->load > planner->workers[best].load)) {
            best = i;
        }
    }
    forget_tried(planner);
    if (best == SIZE_MAX || next_target(planner, workers) == SIZE_MAX) {
        /* After a worker has joined, this is the end once all is even, or if
         * there is nothing more that can be done. */
        planner->has_joined = planner->has_joined && planner->under_way > 0;
        return false;
    }
    planner->workers[best].is_done = true;
    planner->source = best;
    planner->offer_count = 0;
    *ret_worker = best;
    return true;
}

static bool may_move(struct planner *planner,
                     const struct planner_sandbox *sandbox)
{
    struct planner_skipped *skipped = &planner->skipped;
    /* A clock that went back makes it rest, too. */
    bool rests = sandbox->moved_ms != 0 &&
                 planner->now_ms < sandbox->moved_ms + PLANNER_PAUSE_MS;

    skipped->moving += sandbox->is_moving;
    skipped->pinned += sandbox->is_pinned;
    skipped->forbidden += sandbox->is_forbidden;
    skipped->resting += rests;
    return !sandbox->is_moving && !sandbox->is_pinned &&
           !sandbox->is_forbidden && !rests;
}

void planner_offer(struct planner *planner,
                   const struct planner_sandbox *sandbox)
{
    if (!may_move(planner, sandbox)) {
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
    uint64_t to =
        planner->workers[target].load +
        load_of(planner, &workers->rows[target], offer->cpu, offer->memory, 1);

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
    to->load +=
        load_of(planner, &workers->rows[target], offer->cpu, offer->memory, 1);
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
            *ret_move = (struct planner_move){.sandbox = offer->id,
                                              .from = planner->source,
                                              .to = target,
                                              .cpu = offer->cpu,
                                              .memory = offer->memory};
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

        offer->load = load_of(planner, &workers->rows[planner->source],
                              offer->cpu, offer->memory, 1);
    }
    for (size_t i = 0; i < workers->count; i++) {
        memset(&planner->workers[i].coming, 0,
               sizeof(planner->workers[i].coming));
    }
    while (source->out < PLANNER_OUT_MAX &&
           source->load > limit_of(planner, workers) &&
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

uint64_t planner_load(const struct planner *planner, size_t worker)
{
    ensure(worker < planner->worker_count);
    return planner->workers[worker].load;
}

enum planner_state planner_state(const struct planner *planner)
{
    return planner->chosen > 0   ? PLANNER_MOVING
           : planner->was_uneven ? PLANNER_IMPOSSIBLE
                                 : PLANNER_EVEN;
}
