/* SPDX-License-Identifier: Apache-2.0
 * Places sandboxes that have no worker: chooses one, and reserves its resources
 * until the command is applied. restart_limit.c limits how many at once. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/term.h"
#include "node/calls/requests.h"
#include "node/journal/recorder.h"
#include "node/scheduling/internal.h"
#include "placement/explain.h"
#include "placement/unschedulable.h"
#include "registry/options.h"
#include "registry/relocations.h"
#include "registry/troubles.h"

enum {
    BACKOFF_MS = 100, /* after the first failed start; doubles */
    BACKOFF_MAX_MS = 5 * 60 * 1000,
    /* Each start of an isolated sandbox boots a virtual machine, so its backoff
     * begins at 1.6 s. */
    BACKOFF_ISOLATED_STEPS = 4,
    AWAIT_AGAIN_MS = 20,   /* for the worker that it had in another cluster */
    LOOKED_AT_A_MS = 2000, /* a fifth of the possible speed */
    EXAMINED_MAX = 50000,  /* per tick; the next one continues there */
    DEMANDING = 50, /* placing a sandbox with constraints costs as much as this
                       many plain checks */
};

/* The data needed when a proposed placement was applied. */
struct place {
    uint64_t epoch;  /* the ownership to replace */
    struct bytes id; /* after this structure, before `worker` */
    struct bytes worker;
    struct resources need;
    bool is_move;        /* it keeps its epoch until it has ended */
    struct list link;    /* then in proposed_moves */
    uint64_t from_lease; /* of the worker that it leaves */
};

static void placed(struct node *node, void *arg,
                   const struct command_result *result)
{
    struct place *place = (struct place *)arg;
    struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, place->id);

    list_remove(&place->link);
    scheduler_unreserve(node, place->worker, place->need);
    scheduler_settled(node, place->id);
    ensure(node->scheduling->places_in_flight > 0);
    node->scheduling->places_in_flight--;
    if (sandbox != NULL && sandbox->user_data != NULL &&
        (result == NULL || result->rv != 0 || place->is_move)) {
        struct sandbox_local *local =
            (struct sandbox_local *)sandbox->user_data;

        if (local->placing_epoch == place->epoch) {
            local->placing_epoch = 0;
        }
    }
    mem_free(place);
}

void scheduler_placed(struct node *node, struct bytes id, uint64_t prior,
                      const struct worker *worker)
{
    const struct placement_workers *figures = &node->scheduling->table.figures;
    const struct selection *selection = &node->scheduling->selection;

    recorder_placed(node,
                    &(struct recorder_choice){
                        .id = id,
                        .prior = prior,
                        .worker = worker,
                        .score_milli = placement_score_of(
                            figures, &selection->request, selection->chosen),
                        .candidate_count = figures->count});
    decisions_add(node, id);
    group_claims_add(node, id);
}

void scheduler_settled(struct node *node, struct bytes id)
{
    group_claims_remove(node, id);
}

int scheduler_propose(struct node *node, struct sandbox *sandbox,
                      struct worker *worker, enum command_type type)
{
    struct sandbox_local *local = sandbox_local(sandbox);
    size_t size = sandbox->id.size + worker->name.size;
    struct place *place = mem_alloc(sizeof(*place) + size);
    uint8_t *text;
    const struct command command = {.type = type,
                                    .worker = worker->name,
                                    .lease = worker->lease,
                                    .id = sandbox->id,
                                    .epoch = sandbox->epoch};
    int rv;

    if (place == NULL || local == NULL) {
        mem_free(place);
        return ERR_NOMEM;
    }
    text = (uint8_t *)(place + 1);
    place->id = bytes_copy_to(&text, sandbox->id);
    place->worker = bytes_copy_to(&text, worker->name);
    place->epoch = sandbox->epoch;
    place->need = sandbox->need;
    place->is_move = type == COMMAND_RELOCATE;
    list_init(&place->link);
    if (place->is_move) {
        place->from_lease = selector_lease_id(sandbox->worker);
        list_append(&node->scheduling->proposed_moves, &place->link);
    }
    scheduler_reserve(node, worker, sandbox->need);
    node->scheduling->places_in_flight++;
    rv = consensus_propose(node, &command, placed, place);
    if (rv == 0) {
        scheduler_placed(node, sandbox->id, sandbox->epoch, worker);
        local->placing_epoch = sandbox->epoch;
        local->placing_term = consensus_term(node);
    } else {
        list_remove(&place->link);
        node->scheduling->places_in_flight--;
        scheduler_unreserve(node, place->worker, place->need);
        mem_free(place);
    }
    return rv;
}

uint32_t scheduler_leaving(const struct node *node, const struct worker *worker)
{
    uint64_t lease_id = selector_lease_id(worker);
    uint32_t count = 0;

    LIST_FOREACH (link, &node->machine.registry.relocations) {
        count += LIST_ENTRY(link, struct relocation, link)->sandbox->worker ==
                 worker;
    }
    LIST_FOREACH (link, &node->scheduling->proposed_moves) {
        count += LIST_ENTRY(link, struct place, link)->from_lease == lease_id;
    }
    return count;
}

static uint64_t backoff_ms(uint32_t attempts)
{
    uint64_t ms = BACKOFF_MS;

    for (uint32_t i = 1; i < attempts && ms < BACKOFF_MAX_MS; i++) {
        ms *= 2;
    }
    return ms < BACKOFF_MAX_MS ? ms : BACKOFF_MAX_MS;
}

/* Returns whether all workers that accept sandboxes lack the code. */
static bool is_refused_by_all(const struct node *node,
                              const struct sandbox_local *local)
{
    const struct map *workers = &node->machine.registry.workers;
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        if (worker->lease != 0 && worker->serves != SERVES_NONE &&
            !missing_code_refused(&local->refused, selector_lease_id(worker))) {
            return false;
        }
    }
    return true;
}

/* Delays a sandbox that no worker with its code can take now. If all workers
 * lack the code, a sandbox that never ran has failed. One that ran before is
 * tried again, since a rolling release can bring its code back. */
static void wait_for_code(struct node *node, const struct sandbox *sandbox,
                          struct sandbox_local *local)
{
    const struct command command = {
        .type = COMMAND_GIVE_UP, .id = sandbox->id, .epoch = sandbox->epoch};

    local->return_count++;
    backoffs_begin(node, local, backoff_ms(local->return_count));
    if (is_refused_by_all(node, local)) {
        missing_code_forget(&local->refused);
        if (!sandbox->has_run) {
            consensus_submit(node, &command);
        }
    }
}

/* Chooses a node that is still starting, if it waits for the sandbox: its start
 * may not end before. Its agent decides whether the sandbox runs that early. */
static int choose_caller(struct node *node, const struct sandbox_local *local,
                         const struct placement_request *wanted,
                         struct selector_choice *choice,
                         struct placement_view *ret_view)
{
    LIST_FOREACH (item, &local->waiters) {
        uint64_t origin = LIST_ENTRY(item, struct request, queue)->origin;

        if (origin != choice->origin) {
            choice->origin = origin;
            if (selector_choose(node, wanted, choice, ret_view) == 0) {
                return 0;
            }
        }
    }
    return ERR_NO_CAPACITY;
}

/* Avoids the workers of the failed starts, or else that of the last one, unless
 * no other one can take it. Workers with broken code are the emptiest, so it
 * would otherwise alternate between two of them. */
int scheduler_choose(struct node *node, const struct sandbox *sandbox,
                     const struct sandbox_local *local,
                     struct placement_view *ret_view)
{
    struct placement_request wanted = {.cpu = sandbox->need.cpu,
                                       .memory = sandbox->need.memory,
                                       .profile = PLACEMENT_SPREAD};
    struct selector_choice choice = {
        .excluded_lease = local->failed_lease,
        .refused = local->tried.count > 0 ? &local->tried : &local->refused,
        .module = missing_code_module(sandbox->spec),
        .options = sandbox->options,
        .sandbox = sandbox};
    int rv = selector_choose(node, &wanted, &choice, ret_view);

    if (rv != 0 && choice.refused != &local->refused) {
        choice.refused = &local->refused;
        rv = selector_choose(node, &wanted, &choice, ret_view);
    }
    if (rv != 0 && (choice.excluded_lease != 0 || choice.module != 0)) {
        choice.excluded_lease = 0;
        choice.module = 0;
        rv = selector_choose(node, &wanted, &choice, ret_view);
    }
    if (rv == ERR_NO_CAPACITY && node->scheduling->table.starting_count > 0) {
        rv = choose_caller(node, local, &wanted, &choice, ret_view);
    }
    return rv;
}

int scheduler_place(struct node *node, struct sandbox_local *local)
{
    struct sandbox *sandbox = local->sandbox;
    bool is_awaited = false;
    struct worker *worker = arrivals_worker(node, sandbox, &is_awaited);
    struct placement_view view;
    int rv;

    if (is_awaited) {
        local->place_after_ms = node->now_ms + AWAIT_AGAIN_MS;
        return 0;
    }
    rv = scheduler_choose(node, sandbox, local, &view);
    if (rv == ERR_NO_CAPACITY) {
        scheduler_note_shortage(node);
    }
    if (rv != 0 && local->refused.count != 0) {
        /* Returns 0, since other sandboxes of this size may still fit. */
        wait_for_code(node, sandbox, local);
        return 0;
    }
    if (rv != 0) {
        return rv;
    }
    if (local->hopeful_lease != 0 && !probation_holds(node, sandbox)) {
        worker = backoffs_untried(node, local, local->hopeful_lease);
    }
    if (worker == NULL || !selector_prefer(node, worker)) {
        worker = probation_choose(node, sandbox, view.workers[view.chosen]);
    }
    if (worker == NULL) {
        return 0;
    }
    rv = scheduler_propose(node, sandbox, worker, COMMAND_PLACE);
    return rv == ERR_NOT_LEADER ? rv : 0; /* else the next search tries it */
}

/* Returns whether a placement is proposed. Proposals of earlier terms don't
 * count, since the log decides them. */
bool scheduler_is_proposed(const struct node *node,
                           const struct sandbox_local *local)
{
    return local->placing_epoch == local->sandbox->epoch &&
           local->placing_term == consensus_term(node);
}

static bool is_due(const struct node *node, const struct sandbox *sandbox)
{
    const struct sandbox_local *local =
        (const struct sandbox_local *)sandbox->user_data;

    if (sandbox->is_troubled && probation_holds(node, sandbox)) {
        return false;
    }
    return local == NULL || (!scheduler_is_proposed(node, local) &&
                             local->place_after_ms <= node->now_ms);
}

/* After a failure it is placed like any sandbox without a worker. */
void scheduler_place_waking(struct node *node, struct sandbox *sandbox,
                            uint64_t origin)
{
    struct sandbox_local *local = sandbox_local(sandbox);
    struct placement_view view;

    if (local == NULL || scheduler_is_proposed(node, local) ||
        scheduler_choose(node, sandbox, local, &view) != 0) {
        return;
    }
    scheduler_prefer_caller(node, sandbox, origin, &view);
    if (scheduler_propose(node, sandbox, view.workers[view.chosen],
                          COMMAND_PLACE) != 0) {
        local->placing_epoch = 0;
    }
}

struct search {
    uint32_t budget; /* sandboxes that may still be placed */
    uint32_t looked; /* sandboxes looked at */
    struct unschedulable unschedulable;
};

/* Returns whether other sandboxes may still find a worker. */
static bool found_no_place(const struct sandbox *sandbox, struct search *search)
{
    if (sandbox->is_chained || options_are_demanding(sandbox->options)) {
        search->looked += DEMANDING; /* others of this size may still fit */
        return true;
    }
    return unschedulable_add(&search->unschedulable, sandbox->need.cpu,
                             sandbox->need.memory);
}

/* Places a sandbox if possible. False: no more can be placed now. */
static bool look_at(struct node *node, struct sandbox *sandbox,
                    struct search *search)
{
    struct resources need = sandbox->need;
    struct sandbox_local *local;

    search->looked++;
    if (!is_due(node, sandbox) ||
        unschedulable_has(&search->unschedulable, need.cpu, need.memory)) {
        return true;
    }
    local = sandbox_local(sandbox);
    if (local == NULL || search->budget == 0) {
        return false;
    }
    if (scheduler_place(node, local) == 0) {
        search->budget--;
        return true;
    }
    return found_no_place(sandbox, search);
}

/* Places sandboxes of one priority. False: no more can be placed now. After
 * very many that don't fit, the next search continues where this one
 * stopped. */
static bool place_some(struct node *node, uint8_t priority,
                       struct search *search)
{
    struct list *ring = &node->machine.registry.unplaced[priority];
    struct list *from = node->scheduling->from[priority];
    bool is_behind = from != NULL;
    bool goes_on = true;

    node->scheduling->from[priority] = NULL;
    for (struct list *item = is_behind ? from : ring->next; item != ring;
         item = item->next) {
        goes_on = search->looked < EXAMINED_MAX &&
                  look_at(node, LIST_ENTRY(item, struct sandbox, worker_link),
                          search);
        if (!goes_on) {
            if (is_behind || search->looked >= EXAMINED_MAX) {
                node->scheduling->from[priority] = item;
            }
            break;
        }
    }
    return goes_on;
}

void scheduler_left(struct node *node, const struct sandbox *sandbox)
{
    /* Its priority may have just changed. */
    for (size_t i = 0; i <= REGISTRY_PRIORITY_MAX; i++) {
        if (node->scheduling->from[i] == &sandbox->worker_link) {
            node->scheduling->from[i] = NULL;
        }
    }
}

/* Places sandboxes that callers wait for, without a limit. */
static void place_waited(struct node *node, struct search *search)
{
    struct list *next;

    for (struct list *item = node->scheduling->restarts.waited.next;
         item != &node->scheduling->restarts.waited; item = next) {
        struct sandbox_local *local =
            LIST_ENTRY(item, struct sandbox_local, pace_link);
        struct resources need = local->sandbox->need;

        next = item->next;
        search->looked++;
        if (list_is_empty(&local->waiters)) {
            restart_limit_leave(node, local); /* nobody waits any more */
        } else if (is_due(node, local->sandbox) &&
                   !unschedulable_has(&search->unschedulable, need.cpu,
                                      need.memory) &&
                   scheduler_place(node, local) != 0) {
            (void)found_no_place(local->sandbox, search);
        }
    }
}

/* Places sandboxes by priority, then by waiting time. Those that don't fit are
 * skipped, since later ones may be smaller. The more sandboxes it examines, the
 * later the next search begins. */
void scheduler_tick(struct node *node)
{
    struct search search = {.budget = 0};
    uint32_t budget;

    if (node->machine.registry.unplaced_count == 0) {
        node->scheduling->is_placing = false;
        return;
    }
    /* While a lease is ending, sandboxes of a higher priority may follow. */
    if (node->now_ms < node->scheduling->due_ms ||
        node->machine.ending != NULL || arrivals_are_awaited(node)) {
        return;
    }
    place_waited(node, &search);
    budget = restart_limit_budget(node);
    if (budget == 0) {
        node->scheduling->due_ms =
            node->now_ms + search.looked / LOOKED_AT_A_MS;
        return; /* between two batches, which tells nothing of the next one */
    }
    search.budget = budget;
    for (int i = REGISTRY_PRIORITY_MAX; i >= 0 && search.budget > 0; i--) {
        if (!place_some(node, (uint8_t)i, &search)) {
            break;
        }
    }
    node->scheduling->is_placing =
        search.budget < budget || search.looked >= EXAMINED_MAX;
    node->scheduling->due_ms = node->now_ms + search.looked / LOOKED_AT_A_MS;
}

void scheduler_start_failed(const struct node *node,
                            const struct command_event *event)
{
    struct sandbox_local *local = sandbox_local(event->sandbox);
    /* Unlike `failures`, they are not reset by a successful start. */
    uint8_t crashes =
        registry_facts(&node->machine.registry, event->sandbox).crashes;
    uint8_t failures = event->sandbox->failures;
    uint32_t attempts = crashes > failures ? crashes : failures;

    if (event->sandbox->has_run &&
        term_has(event->sandbox->options, "isolation")) {
        attempts += BACKOFF_ISOLATED_STEPS;
    }
    if (local == NULL) {
        return;
    }
    /* A state that doesn't fit one worker's code may fit that of the next. */
    if (event->worker != NULL && backoffs_note_failure(local, event->worker) &&
        term_is(term_at(event->sandbox->reason, 0), "cannot_restore") &&
        backoffs_untried(node, local, 0) != NULL) {
        attempts = 1;
    }
    backoffs_begin(node, local, backoff_ms(attempts));
    local->failed_lease =
        event->worker != NULL ? selector_lease_id(event->worker) : 0;
}

void scheduler_returned(struct node *node, const struct command_event *event)
{
    struct sandbox_local *local = sandbox_local(event->sandbox);
    const struct sandbox *sandbox = event->sandbox;
    struct worker *worker = event->worker;
    struct worker_local *owner;
    bool lacks_code;

    if (local == NULL) {
        return;
    }
    lacks_code = missing_code_is(sandbox->reason) && !local->is_start_outdated;
    local->is_start_outdated = false;
    local->place_after_ms = 0;
    if (worker == NULL) {
        missing_code_forget(&local->refused); /* a user asks to try again */
        missing_code_forget(&local->tried);
    } else if (full_workers_note(node, local, worker)) {
        return; /* the next one gets it */
    } else if (lacks_code && missing_code_refuse(&local->refused,
                                                 selector_lease_id(worker))) {
        (void)backoffs_note_failure(local, worker);
        owner = worker_local(node, worker);
        if (owner != NULL) {
            missing_code_note(&owner->missing, sandbox->spec, sandbox->reason,
                              node->now_ms);
        }
    } else if (worker->serves != SERVES_NONE) {
        /* The worker continues, but can't run this sandbox now: avoid it for a
         * while. */
        local->return_count++;
        local->place_after_ms = node->now_ms + backoff_ms(local->return_count);
        local->failed_lease = selector_lease_id(worker);
    }
}

void scheduler_changed(struct sandbox *sandbox)
{
    bool is_starting = sandbox->status == SANDBOX_STARTING;
    struct sandbox_local *local =
        is_starting ? sandbox_local(sandbox) : sandbox->user_data;

    if (local != NULL) {
        missing_code_forget(&local->refused);
        local->is_start_outdated = is_starting;
    }
}

void scheduler_started(const struct sandbox *sandbox)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;

    if (local != NULL) {
        missing_code_forget(&local->refused);
        local->has_bounced = local->tried.count > 0 && local->balanced_ms != 0;
        missing_code_forget(&local->tried);
        local->hopeful_lease = 0;
        local->is_start_outdated = false;
        local->return_count = 0;
        local->refusal_count = 0;
    }
}
