/* SPDX-License-Identifier: Apache-2.0
 * Questions about the code of workers.
 *
 * health_checker:starts/1 asks one worker which saved states fail to start
 * under its code (quorate_start_review). A new worker may not have tried any,
 * so the answer also has a plan for load_rebalancer:execute/1, which would
 * bring it a few sandboxes of each module from the workers with other code. */
#include "base/err.h"
#include "base/numbers.h"
#include "etf/match.h"
#include "node/scheduling/scheduling.h"
#include "node/workers/internal.h"
#include "registry/releases.h"

enum {
    CODE_MS = 30000,
    RESERVE_SHARE = 10, /* of the caller's time, for the answer */
    SAMPLES_EACH = 3,
    SAMPLES_MAX = 96,
    EXAMINED_MAX = 50000, /* sandboxes, in each search */
};

/* --- For the end of backoffs ---------------------------------------------- */

static void code_answered(struct node *node, void *user, struct bytes worker,
                          struct bytes answer)
{
    uint64_t code;

    (void)user;
    if (answer.size > 0 && TERM_MATCH(answer, AS_U64(&code)) == 0) {
        backoffs_take_code(node, worker, code);
    }
}

static void code_done(struct node *node, void *user)
{
    (void)node;
    (void)user;
}

void codes_tick(struct node *node)
{
    const struct map *workers = &node->machine.registry.workers;
    struct worker *worker;
    size_t position = 0;

    if (!backoffs_are_long(node)) {
        return;
    }
    backoffs_offer_codes(node);
    while ((worker = map_next(workers, &position)) != NULL) {
        const struct survey_config survey = {.question = OF_ATOM("code"),
                                             .worker = worker,
                                             .deadline_ms =
                                                 node->now_ms + CODE_MS,
                                             .answered = code_answered,
                                             .done = code_done};

        if (backoffs_ask_for_code(node, worker) &&
            surveys_start(node, &survey) != 0) {
            return; /* it is asked again */
        }
    }
}

/* --- Samples -------------------------------------------------------------- */

struct samples {
    struct term_list moves;
    struct worker *to;
    uint64_t modules[SAMPLES_MAX];
    size_t count;
    size_t examined;
};

static void add_sample(struct node *node, struct samples *samples,
                       struct sandbox *sandbox)
{
    uint64_t module = rebalancer_module_of(sandbox);
    size_t others = 0;

    for (size_t i = 0; i < samples->count; i++) {
        others += samples->modules[i] == module;
    }
    if (others < SAMPLES_EACH &&
        rebalancer_may_sample(node, sandbox, samples->to)) {
        struct term_map move = term_map_begin(term_list_add(&samples->moves));

        samples->modules[samples->count++] = module;
        pair_binary(&move, "id", sandbox->id);
        pair_u64(&move, "epoch", sandbox->epoch);
        pair_atom_bytes(&move, "to", samples->to->name);
    }
}

static bool is_listed(const struct worker *worker, struct bytes names)
{
    TERM_FOREACH (name, names) {
        if (bytes_equal(term_atom(name), worker->name)) {
            return true;
        }
    }
    return false;
}

/* `same`: the names of the workers that have the code of `to`. */
static void put_plan(struct node *node, struct worker *to, struct bytes same,
                     struct term_map plan)
{
    const struct map *workers = &node->machine.registry.workers;
    struct samples samples = {.to = to};
    const struct worker *worker;
    size_t position = 0;

    pair_u64(&plan, "plan", to->lease);
    samples.moves = pair_list(&plan, "moves");
    while ((worker = map_next(workers, &position)) != NULL) {
        if (is_listed(worker, same)) {
            continue;
        }
        LIST_FOREACH (item, &worker->sandboxes) {
            if (samples.count == SAMPLES_MAX ||
                samples.examined++ >= EXAMINED_MAX) {
                break;
            }
            add_sample(node, &samples,
                       LIST_ENTRY(item, struct sandbox, worker_link));
        }
    }
    term_list_end(&samples.moves);
}

/* --- Starts that are still to end ----------------------------------------- */

/* Adds the range of their epochs; 0: there are none. */
static void put_starting(const struct registry *registry, struct bytes same,
                         struct term_map *map)
{
    const struct worker *worker;
    size_t position = 0;
    uint64_t first = 0;
    uint64_t last = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        if (!is_listed(worker, same)) {
            continue;
        }
        LIST_FOREACH (item, &worker->sandboxes) {
            const struct sandbox *sandbox =
                LIST_ENTRY(item, struct sandbox, worker_link);

            if (sandbox->status == SANDBOX_STARTING && sandbox->has_run &&
                sandbox->failures == 0) {
                first = first == 0 ? sandbox->epoch
                                   : u64_min(first, sandbox->epoch);
                last = u64_max(last, sandbox->epoch);
            }
        }
    }
    pair_u64(map, "first_starting", first);
    pair_u64(map, "last_starting", last);
}

static bool may_get_more(const struct registry *registry,
                         const struct worker *worker)
{
    for (size_t i = 0; i <= REGISTRY_PRIORITY_MAX; i++) {
        LIST_FOREACH (item, &registry->unplaced[i]) {
            if (LIST_ENTRY(item, struct sandbox, worker_link)->reason.size ==
                0) {
                return true;
            }
        }
    }
    return worker->awaited_count > 0;
}

/* --- The call ------------------------------------------------------------- */

/* Lists the worker's releases that are neither current nor being deployed. */
static void put_undeployed(const struct registry *registry,
                           const struct worker *worker, struct term_list list)
{
    struct cursor offer = cursor_of(worker->releases);
    struct release release;
    struct bytes name;

    while (release_offer_next(&offer, &name, &release)) {
        const struct app *app = releases_app(registry, name);
        const struct deployment *open = releases_open(registry, name);

        if (app != NULL && !release_is(&release.id, &app->current.id) &&
            (open == NULL || !release_is(&release.id, &open->to))) {
            struct term_map map = term_map_begin(term_list_add(&list));

            pair_binary(&map, "app", name);
            pair_string(&map, "vsn", release.id.vsn);
        }
    }
    term_list_end(&list);
}

static void report(struct node *node, struct request *request,
                   const struct survey *survey)
{
    struct registry *registry = &node->machine.registry;
    struct worker *worker = NULL;
    struct survey_row row;
    size_t position = 0;
    struct term_map map;

    if (survey_next(survey, &position, &row)) {
        worker = registry_worker(registry, row.name);
    }
    if (worker == NULL) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    map = term_map_begin(term_tagged(result_begin(node), "ok"));
    pair_atom_bytes(&map, "worker", worker->name);
    if (term_has_type(row.term, ETF_MAP)) {
        struct bytes same = term_get(row.term, "workers");

        pair_raw(&map, "review", row.term);
        pair_u64(&map, "sandboxes", worker->sandbox_count);
        pair_bool(&map, "arriving", may_get_more(registry, worker));
        put_starting(registry, same, &map);
        put_undeployed(registry, worker, pair_list(&map, "undeployed"));
        put_plan(node, worker, same, pair_map(&map, "samples"));
    }
    request_finish(node, request);
}

/* This member's own name stands for the worker that has attached last. */
static const struct worker *find_worker(const struct node *node,
                                        struct bytes name)
{
    const struct registry *registry = &node->machine.registry;
    const struct worker *newest = NULL;
    const struct worker *worker;
    size_t position = 0;

    if (!bytes_equal(name, node->self->name)) {
        return registry_worker(registry, name);
    }
    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        if (newest == NULL || worker->lease > newest->lease) {
            newest = worker;
        }
    }
    return newest;
}

static void starts_at_read(struct node *node, struct request *request)
{
    const struct worker *worker = find_worker(node, request->api.worker);
    const struct survey_config survey = {
        .question = OF_ATOM("starts"),
        .worker = worker,
        .deadline_ms =
            request->deadline.key - request->api.timeout_ms / RESERVE_SHARE,
        .report = report};

    if (worker == NULL || worker->lease == 0 || worker->serves != SERVES_ALL) {
        request_fail(node, request, ERR_NOT_FOUND);
    } else {
        surveys_answer(node, request, &survey);
    }
}

const struct handler codes_handlers[] = {
    {.type = API_STARTS, .at_read = starts_at_read},
    {0},
};
