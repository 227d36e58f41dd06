/* SPDX-License-Identifier: Apache-2.0
 * Asks the workers which of their servers have tasks, and which states fail to
 * start under their code, when the rebalancer is about to choose moves. */
#include "base/numbers.h"
#include "etf/match.h"
#include "node/scheduling/scheduling.h"
#include "node/workers/internal.h"

enum { ANSWER_MS = 500 };

static void note_failing(struct node *node, struct bytes workers,
                         uint64_t module)
{
    TERM_FOREACH (name, workers) {
        struct worker *worker =
            registry_worker(&node->machine.registry, term_atom(name));

        if (worker != NULL) {
            rebalancer_note_failing(node, worker, module);
        }
    }
}

/* Reads {not_starting, WorkersWithThatCode, Ids}. Another term is ignored. */
static void read_failures(struct node *node, struct bytes raw)
{
    uint64_t modules[MISSING_CODE_MODULES] = {0};
    uint32_t count = 0;

    if (!term_is(term_at(raw, 0), "not_starting")) {
        return;
    }
    TERM_FOREACH (id, term_at(raw, 2)) {
        const struct sandbox *sandbox =
            registry_sandbox(&node->machine.registry, term_binary(id));
        uint64_t module = sandbox == NULL ? 0 : rebalancer_module_of(sandbox);

        if (module != 0 && count < MISSING_CODE_MODULES &&
            !u64_is_among(module, modules, count)) {
            modules[count++] = module;
            note_failing(node, term_at(raw, 1), module);
        }
    }
}

/* Reads a list of ids, which may end with the failures. A worker reports tasks
 * only for its own sandboxes. */
static void answered(struct node *node, void *user, struct bytes worker,
                     struct bytes answer)
{
    (void)user;
    TERM_FOREACH (item, answer) {
        struct sandbox *sandbox;
        struct bytes id;

        if (TERM_MATCH(item, AS_BINARY(&id)) != 0) {
            read_failures(node, item);
            break;
        }
        sandbox = registry_sandbox(&node->machine.registry, id);
        if (sandbox != NULL && sandbox->worker != NULL &&
            bytes_equal(sandbox->worker->name, worker)) {
            rebalancer_note_tasks(node, sandbox);
        }
    }
}

static void done(struct node *node, void *user)
{
    (void)user;
    rebalancer_tasks_known(node);
}

void tasks_tick(struct node *node)
{
    const struct survey_config survey = {.question = OF_ATOM("tasks"),
                                         .deadline_ms =
                                             node->now_ms + ANSWER_MS,
                                         .answered = answered,
                                         .done = done};

    if (rebalancer_asks_for_tasks(node) && surveys_start(node, &survey) != 0) {
        rebalancer_tasks_known(node);
    }
}
