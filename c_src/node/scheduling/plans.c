/* SPDX-License-Identifier: Apache-2.0
 * Executes move plans (dry_run.c), and pauses rebalancing.
 *
 *   waiting ──RELOCATE──▶ moving ──▶ moved, or left where it is
 *      └──▶ outdated: the sandbox has ended, or another owner, since the plan
 *
 * A plan names each sandbox's destination, so after a leader change the same
 * call is repeated, and the next leader continues. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/calls/requests.h"
#include "node/scheduling/internal.h"

enum {
    LOOK_MS = 10,
    ANSWER_MS = 150,   /* before the deadline of a call */
    REFUSED_MS = 5000, /* until a worker without capacity is given up */
    AHEAD_MAX = 256,   /* waiting moves that are looked at, since others may not
                          begin yet */
};

enum outcome { WAITING, MOVING, MOVED, OUTDATED, LEFT, OUTCOMES };

/* Borrows from the arguments of its call. */
struct planned_move {
    struct bytes id;
    struct bytes to;
    uint64_t epoch;
    uint64_t
        refused_ms; /* since when the worker lacks capacity; 0: it doesn't */
    enum outcome outcome;
};

struct plan {
    struct list link; /* in scheduling->plans */
    struct request *request;
    uint64_t number;
    bool is_aborted;
    uint32_t first; /* all before it are done */
    uint32_t count;
    struct planned_move moves[] __attribute__((counted_by(count)));
};

uint64_t plans_paused_s(const struct node *node)
{
    uint64_t now_s = controller_wall_s(node);

    return node->machine.paused_until > now_s
               ? node->machine.paused_until - now_s
               : 0;
}

/* --- Reading -------------------------------------------------------------- */

static int find_number(struct bytes map, const char *wanted,
                       uint64_t *ret_number)
{
    return TERM_MATCH(term_get(map, wanted), AS_U64(ret_number)) == 0
               ? 0
               : ERR_BADARG;
}

static int read_move(struct bytes map, struct planned_move *ret_move)
{
    int rv = TERM_MATCH(term_get(map, "id"), AS_BINARY(&ret_move->id));

    rv = rv == 0 ? TERM_MATCH(term_get(map, "to"), AS_ATOM(&ret_move->to)) : rv;
    return rv == 0 ? find_number(map, "epoch", &ret_move->epoch) : rv;
}

/* Reads the moves of a plan, or counts them if `moves` is NULL. */
static int read_moves(struct bytes map, struct planned_move *moves,
                      uint32_t *ret_count)
{
    struct term_iterator list = term_elements(term_get(map, "moves"));

    for (*ret_count = 0; term_next(&list); ++*ret_count) {
        if (list.index == API_LIMIT_MAX) {
            return ERR_BADARG;
        }
        if (moves != NULL) {
            moves[list.index] = (struct planned_move){0};
            list.error = read_move(list.value, &moves[list.index]);
        }
    }
    return list.error == 0 ? 0 : ERR_BADARG;
}

/* --- Moves ---------------------------------------------------------------- */

/* Whether the limits on concurrent moves allow another move. */
static bool may_begin(struct node *node, const struct worker *from,
                      struct worker *to)
{
    const struct worker_local *local = worker_local(node, to);

    return local != NULL && scheduler_leaving(node, from) < PLANNER_OUT_MAX &&
           to->awaited_count + local->reserved_count < PLANNER_IN_MAX;
}

static enum outcome begin(struct node *node, struct sandbox *sandbox,
                          struct planned_move *move)
{
    const struct registry *registry = &node->machine.registry;
    struct worker *target = registry_worker(registry, move->to);

    if (target == NULL || target->lease == 0 ||
        target->standing != WORKER_OPEN || sandbox->is_pinned) {
        return LEFT;
    }
    if (plans_paused_s(node) > 0 || node->scheduling->is_placing ||
        scheduler_lacks_store(node, sandbox) ||
        !may_begin(node, sandbox->worker, target)) {
        return WAITING;
    }
    if (selector_takes_move(node, sandbox, target) &&
        scheduler_propose(node, sandbox, target, COMMAND_RELOCATE) == 0) {
        return MOVING;
    }
    if (move->refused_ms == 0) {
        move->refused_ms = node->now_ms;
    }
    return node->now_ms - move->refused_ms < REFUSED_MS ? WAITING : LEFT;
}

static enum outcome look_at(struct node *node, const struct plan *plan,
                            struct planned_move *move)
{
    struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, move->id);
    const struct sandbox_local *local =
        sandbox == NULL ? NULL
                        : (const struct sandbox_local *)sandbox->user_data;

    if (sandbox == NULL || sandbox->worker == NULL) {
        return OUTDATED;
    }
    if (sandbox->is_moving ||
        (local != NULL && scheduler_is_proposed(node, local))) {
        return MOVING;
    }
    if (bytes_equal(sandbox->worker->name, move->to)) {
        return MOVED;
    }
    if (sandbox->epoch != move->epoch) {
        return OUTDATED;
    }
    if (move->outcome == MOVING || plan->is_aborted) {
        return LEFT;
    }
    return sandbox->status == SANDBOX_RUNNING ? begin(node, sandbox, move)
                                              : WAITING;
}

/* --- Plans ---------------------------------------------------------------- */

static void put_ids(struct buf *buf, const struct plan *plan,
                    enum outcome outcome)
{
    struct term_list ids = term_list_begin(buf);

    for (uint32_t i = 0; i < plan->count; i++) {
        if (plan->moves[i].outcome == outcome) {
            etf_put_binary(term_list_add(&ids), plan->moves[i].id);
        }
    }
    term_list_end(&ids);
}

/* `how`: done, aborted or timeout. */
static void answer(struct node *node, struct plan *plan, const char *how)
{
    struct request *request = plan->request;
    uint32_t counts[OUTCOMES] = {0};
    struct buf *buf = result_begin(node);
    struct term_map map;

    for (uint32_t i = 0; i < plan->count; i++) {
        if (plan->moves[i].outcome <= MOVING) {
            plan->moves[i].outcome = LEFT;
        }
        counts[plan->moves[i].outcome]++;
    }
    log_line(LOG_INFO, "plan_ended",
             "plan=%llu end=%s moved=%u outdated=%u left=%u",
             (unsigned long long)plan->number, how, (unsigned)counts[MOVED],
             (unsigned)counts[OUTDATED], (unsigned)counts[LEFT]);
    map = term_map_begin(term_tagged(buf, "ok"));
    pair_atom(&map, "end", how);
    pair_u64(&map, "moved", counts[MOVED]);
    put_ids(pair_key(&map, "outdated"), plan, OUTDATED);
    put_ids(pair_key(&map, "left"), plan, LEFT);
    request_finish(node, request); /* and forgets the plan */
}

/* Looks at a move that isn't done yet. */
static void go_on(struct node *node, const struct plan *plan,
                  struct planned_move *move)
{
    enum outcome before = move->outcome;
    struct sandbox *sandbox;
    struct sandbox_local *local;

    move->outcome = look_at(node, plan, move);
    if (before == MOVING && move->outcome == MOVED) {
        sandbox = registry_sandbox(&node->machine.registry, move->id);
        local = sandbox_local(sandbox);
        if (local != NULL) {
            local->balanced_ms = node->now_ms; /* it rests now */
        }
    }
}

static void carry_on(struct node *node, struct plan *plan)
{
    uint32_t waiting = 0;

    for (uint32_t i = plan->first; i < plan->count && waiting < AHEAD_MAX;
         i++) {
        struct planned_move *move = &plan->moves[i];

        if (move->outcome <= MOVING) {
            go_on(node, plan, move);
        }
        waiting += move->outcome == WAITING;
        if (move->outcome > MOVING && i == plan->first) {
            plan->first++;
        }
    }
    if (plan->first == plan->count) {
        answer(node, plan, plan->is_aborted ? "aborted" : "done");
    } else if (plan->request->deadline.key <= node->now_ms + ANSWER_MS) {
        answer(node, plan, "timeout");
    }
}

void plans_turn(struct node *node)
{
    struct scheduling *scheduling = node->scheduling;
    struct list *next;

    if (node->now_ms < scheduling->plans_due_ms) {
        return;
    }
    scheduling->plans_due_ms = node->now_ms + LOOK_MS;
    for (struct list *item = scheduling->plans.next; item != &scheduling->plans;
         item = next) {
        next = item->next;
        carry_on(node, LIST_ENTRY(item, struct plan, link));
    }
}

static struct plan *plan_of(const struct node *node,
                            const struct request *request)
{
    LIST_FOREACH (link, &node->scheduling->plans) {
        struct plan *plan = LIST_ENTRY(link, struct plan, link);

        if (plan->request == request) {
            return plan;
        }
    }
    return NULL;
}

static void forget(struct node *node, struct request *request)
{
    struct plan *plan = plan_of(node, request);

    if (plan != NULL) {
        list_remove(&plan->link);
        mem_free(plan);
    }
}

void plans_leave(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->scheduling->plans)) != NULL) {
        struct plan *plan = LIST_ENTRY(first, struct plan, link);
        struct request *request = plan->request;

        request->forget = NULL;
        mem_free(plan);
        request_again(node, request);
    }
    while ((first = list_take_first(&node->scheduling->dry_run.requests)) !=
           NULL) {
        request_again(node, LIST_ENTRY(first, struct request, queue));
    }
}

/* --- Calls ---------------------------------------------------------------- */

static void execute(struct node *node, struct request *request)
{
    struct plan *plan;
    uint64_t number;
    uint32_t count;

    if (find_number(request->api.moves.plan, "plan", &number) != 0 ||
        read_moves(request->api.moves.plan, NULL, &count) != 0) {
        request_badarg(node, request, "plan");
        return;
    }
    plan = mem_alloc(sizeof(*plan) + count * sizeof(struct planned_move));
    if (plan == NULL) {
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    *plan = (struct plan){.request = request, .number = number, .count = count};
    if (read_moves(request->api.moves.plan, plan->moves, &count) != 0) {
        mem_free(plan);
        request_badarg(node, request, "plan");
        return;
    }
    list_append(&node->scheduling->plans, &plan->link);
    request->forget = forget;
    log_line(LOG_INFO, "plan_begins", "plan=%llu moves=%u",
             (unsigned long long)number, (unsigned)count);
    carry_on(node, plan);
}

static void abort_plan(struct node *node, struct request *request)
{
    uint64_t number;
    bool is_known = false;

    if (find_number(request->api.moves.plan, "plan", &number) != 0) {
        request_badarg(node, request, "plan");
        return;
    }
    LIST_FOREACH (link, &node->scheduling->plans) {
        struct plan *plan = LIST_ENTRY(link, struct plan, link);

        if (plan->number == number) {
            plan->is_aborted = true;
            is_known = true;
        }
    }
    if (is_known) {
        request_ok(node, request);
    } else {
        request_fail(node, request, ERR_NOT_FOUND);
    }
}

static void paused(struct node *node, struct request *request,
                   const struct command_result *result)
{
    if (result->rv != 0) {
        request_fail(node, request, result->rv);
        return;
    }
    log_line(LOG_INFO,
             request->api.type == API_PAUSE_MOVES ? "moves_paused"
                                                  : "moves_resumed",
             "ms=%u", (unsigned)request->api.moves.period_ms);
    request_ok(node, request);
}

static void pause_moves(struct node *node, struct request *request)
{
    struct command command = {.type = COMMAND_PAUSE, .request = request->id};

    if (request->api.type == API_PAUSE_MOVES) {
        command.cluster.paused_until =
            controller_wall_s(node) + request->api.moves.period_ms / 1000 + 1;
    } else if (node->settings->postgres_failover &&
               (node->machine.database.key == 0 ||
                mode_is_adopting_first(&node->machine))) {
        /* A time in the past, so that a takeover can tell that it undoes this.
         */
        command.cluster.paused_until = 1;
    }
    request_propose(node, request, &command, paused);
}

const struct handler plans_handlers[] = {
    {.type = API_EXECUTE_PLAN, .repeat = HANDLER_AGAIN, .lead = execute},
    {.type = API_ABORT_PLAN, .repeat = HANDLER_AGAIN, .lead = abort_plan},
    {.type = API_PAUSE_MOVES,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_PAUSE,
     .lead = pause_moves,
     .applied = paused},
    {.type = API_RESUME_MOVES,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_PAUSE,
     .lead = pause_moves,
     .applied = paused},
    {0},
};
