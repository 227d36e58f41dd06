/* SPDX-License-Identifier: Apache-2.0
 * Plans moves without executing them (plans.c does that):
 *
 *   call ──▶ begin: copy the workers ──▶ a worker's moves ... ──▶ answer
 *
 * It chooses as the rebalancer does, and applies each chosen move to
 * the copies. The work is spread over several loop iterations, and restarts if
 * the workers change. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/calls/requests.h"
#include "node/scheduling/internal.h"

enum {
    MOVES_MAX = 1000,         /* in a plan */
    OFFERS_MAX = 4096,        /* sandboxes of a worker that are considered */
    LOOKS_MAX = 200000,       /* at sandboxes, in a turn */
    ANSWER_MAX = 1024 * 1024, /* bytes of all moves */
};

static void clear(struct dry_run *run)
{
    planner_close(&run->planner);
    placement_workers_close(&run->workers);
    mem_free(run->rows);
    mem_free(run->loads);
    buf_close(&run->moves);
    run->rows = NULL;
    run->loads = NULL;
    run->row_count = 0;
    run->move_count = 0;
    run->request = 0;
}

void dry_run_reset(struct node *node)
{
    clear(&node->scheduling->dry_run);
}

/* Copies all workers. */
static int begin(struct node *node, struct dry_run *run)
{
    const struct map *workers = &node->machine.registry.workers;
    struct placement_candidate row;
    struct worker *worker;
    size_t position = 0;
    int rv;

    buf_init(&run->moves, ANSWER_MAX);
    run->rows = mem_alloc((workers->count + 1) * sizeof(struct worker *));
    run->loads = mem_alloc((workers->count + 1) * sizeof(uint64_t));
    rv = run->rows == NULL || run->loads == NULL
             ? ERR_NOMEM
             : placement_workers_resize(&run->workers, workers->count);
    while (rv == 0 && (worker = map_next(workers, &position)) != NULL) {
        row = (struct placement_candidate){0};
        hot_workers_describe(node, worker, &row);
        placement_workers_set(&run->workers, run->row_count, &row);
        run->rows[run->row_count++] = worker;
    }
    planner_joined(&run->planner); /* as rebalance_cluster() */
    rv = rv == 0 ? planner_begin(&run->planner, &run->workers, node->now_ms)
                 : rv;
    run->mean = run->planner.mean;
    run->most = planner_join_limit(&run->planner);
    for (size_t i = 0; rv == 0 && i < run->row_count; i++) {
        run->loads[i] = planner_load(&run->planner, i);
    }
    return rv;
}

/* --- Moves ---------------------------------------------------------------- */

static void apply(struct placement_workers *workers,
                  const struct planner_move *move)
{
    struct placement_candidate from = workers->rows[move->from];
    struct placement_candidate to = workers->rows[move->to];

    planner_apply(move, &from, &to);
    placement_workers_set(workers, move->from, &from);
    placement_workers_set(workers, move->to, &to);
}

static const char *const reasons[] = {
    [PLANNER_FOR_RESOURCES] = "resources",
    [PLANNER_FOR_COUNT] = "count",
    [PLANNER_FOR_CPU] = "cpu",
    [PLANNER_FOR_MEMORY] = "memory",
    [PLANNER_FOR_HOT_WORKER] = "hot_worker",
};

static void put_move(struct dry_run *run, const struct planner_move *move)
{
    const struct sandbox *sandbox =
        (const struct sandbox *)(uintptr_t)move->sandbox;
    struct buf *buf = &run->moves;
    struct term_map map = term_map_begin(buf);

    pair_binary(&map, "id", sandbox->id);
    pair_u64(&map, "epoch", sandbox->epoch);
    pair_optional_atom(&map, "from", run->rows[move->from]->name);
    pair_optional_atom(&map, "to", run->rows[move->to]->name);
    pair_u64(&map, "cpu", move->cpu);
    pair_u64(&map, "memory", move->memory);
    pair_bool(&map, "keeps_state", term_has(sandbox->options, "checkpoint"));
    pair_atom(&map, "reason", reasons[move->reason]);
    run->move_count++;
}

static void add_shed_move(struct node *node, const struct planner_move *move,
                          const struct worker *to)
{
    struct dry_run *run = &node->scheduling->dry_run;

    ensure(run->rows[move->to] == to);
    apply(&run->workers, move);
    put_move(run, move);
}

static bool allows(void *arg, uint64_t sandbox, size_t to)
{
    struct node *node = (struct node *)arg;

    return rebalancer_allows_move(node, (struct sandbox *)(uintptr_t)sandbox,
                                  node->scheduling->dry_run.rows[to]);
}

/* Chooses all moves from a worker, since its sandboxes may be gone in the next
 * turn. Returns the number of sandboxes examined. */
static uint32_t choose_from(struct node *node, struct dry_run *run,
                            size_t source, uint32_t limit)
{
    struct planner_move moves[PLANNER_OUT_MAX];
    uint32_t offers = rebalancer_offer(node, &run->planner, run->rows[source],
                                       true, OFFERS_MAX);
    uint32_t looks = offers;
    size_t count;

    do {
        count =
            planner_choose(&run->planner, &run->workers, allows, node, moves);
        for (size_t i = 0; i < count; i++) {
            apply(&run->workers, &moves[i]);
            planner_ended(&run->planner, &moves[i]);
            if (run->move_count < limit) {
                put_move(run, &moves[i]);
            }
        }
        looks += offers * (uint32_t)(count + 1);
    } while (count > 0 && run->move_count < limit);
    return looks;
}

/* --- The answer ----------------------------------------------------------- */

static double points(uint64_t load)
{
    return (double)load / PLACEMENT_POINT;
}

static void put_loads(struct buf *buf, const struct dry_run *run)
{
    etf_put_list(buf, (uint32_t)run->row_count);
    for (size_t i = 0; i < run->row_count; i++) {
        struct term_map map = term_map_begin(buf);

        pair_optional_atom(&map, "node", run->rows[i]->name);
        pair_double(&map, "load", points(run->loads[i]));
        pair_double(&map, "load_after", points(planner_load(&run->planner, i)));
    }
    etf_put_nil(buf);
}

static void put_left_out(struct buf *buf, const struct planner_skipped *skipped)
{
    struct term_map map = term_map_begin(buf);

    pair_u64(&map, "pinned", skipped->pinned);
    pair_u64(&map, "resting", skipped->resting);
    pair_u64(&map, "moving", skipped->moving);
}

static void answer(struct node *node, struct request *request, bool is_whole)
{
    struct dry_run *run = &node->scheduling->dry_run;
    struct buf *buf;
    struct term_map map;

    if (buf_error(&run->moves) != 0) {
        request_fail(node, request, buf_error(&run->moves));
        clear(run);
        return;
    }
    planner_weigh(&run->planner, &run->workers);
    buf = result_begin(node);
    map = term_map_begin(term_tagged(buf, "ok"));
    /* Several callers may be planning at once. */
    pair_u64(&map, "plan", rng_next(&node->rng) >> 16);
    etf_put_list(pair_key(&map, "moves"), run->move_count);
    buf_put_bytes(buf, buf_bytes(&run->moves));
    etf_put_nil(buf);
    pair_bool(&map, "whole", is_whole);
    pair_double(&map, "mean", points(run->mean));
    pair_double(&map, "most", points(run->most));
    put_loads(pair_key(&map, "workers"), run);
    put_left_out(pair_key(&map, "left_out"), &run->planner.skipped);
    request_finish(node, request);
    clear(run);
}

/* --- Calls ---------------------------------------------------------------- */

static uint32_t limit_of(const struct request *request)
{
    return request->api.limit < MOVES_MAX ? request->api.limit : MOVES_MAX;
}

void dry_run_turn(struct node *node)
{
    struct dry_run *run = &node->scheduling->dry_run;
    uint32_t looks = 0;
    struct request *request;
    uint32_t limit;
    size_t source;

    if (list_is_empty(&run->requests)) {
        return;
    }
    request = LIST_ENTRY(run->requests.next, struct request, queue);
    limit = limit_of(request);
    if (run->request != request->number) {
        if (!rebalancer_knows_tasks(node)) {
            return;
        }
        clear(run); /* the caller of another plan is gone */
        run->request = request->number;
        if (begin(node, run) != 0) {
            clear(run);
            request_fail(node, request, ERR_NOMEM);
            return;
        }
        if (rebalancer_leaves_run_to_shedder(node)) {
            size_t count = shedder_choose(node, true, limit, add_shed_move);

            answer(node, request, count < limit);
            return;
        }
    }
    while (looks < LOOKS_MAX) {
        if (run->move_count >= limit ||
            !planner_source(&run->planner, &run->workers, &source)) {
            answer(node, request, run->move_count < limit);
            return;
        }
        looks += 1 + choose_from(node, run, source, limit);
    }
}

static void plan(struct node *node, struct request *request)
{
    list_append(&node->scheduling->dry_run.requests, &request->queue);
    dry_run_turn(node);
}

const struct handler dry_run_handlers[] = {
    {.type = API_PLAN_MOVES, .repeat = HANDLER_AGAIN, .lead = plan},
    {0},
};
