/* SPDX-License-Identifier: Apache-2.0
 * Asks the workers which of their servers have tasks, when the rebalancer is
 * about to choose moves. Workers of earlier releases give no answer. */
#include "etf/match.h"
#include "node/scheduling/scheduling.h"
#include "node/workers/internal.h"

enum { ANSWER_MS = 500 };

/* Reads a list of ids. A worker speaks only for its own sandboxes. */
static void answered(struct node *node, void *user, struct bytes worker,
                     struct bytes answer)
{
    struct term_iterator ids = term_elements(answer);
    struct bytes id;

    (void)user;
    while (term_next(&ids) && TERM_MATCH(ids.value, AS_BINARY(&id)) == 0) {
        struct sandbox *sandbox = registry_sandbox(&node->machine.registry, id);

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
