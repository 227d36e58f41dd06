/* SPDX-License-Identifier: Apache-2.0
 * Asks workers to put idle servers to sleep when a sandbox lacks their
 * resources. */
#include "etf/match.h"
#include "node/workers/internal.h"

enum { ANSWER_MS = 1000 };

static void done(struct node *node, void *user)
{
    (void)user;
    node->workers->shortages_asked--;
}

static void ask_to_free(struct node *node, const struct worker *worker)
{
    const struct survey_config survey = {.question = OF_ATOM("free_resources"),
                                         .worker = worker,
                                         .deadline_ms =
                                             node->now_ms + ANSWER_MS,
                                         .done = done};

    node->workers->shortages_asked++;
    if (surveys_start(node, &survey) != 0) {
        node->workers->shortages_asked--; /* the next attempt notes it again */
    }
}

void servers_tick(struct node *node)
{
    enum { ASKED_MAX = 16 }; /* other surveys need their share */
    const struct worker *worker;
    size_t position = 0;

    while (node->workers->shortages_asked < ASKED_MAX &&
           (worker = map_next(&node->machine.registry.workers, &position)) !=
               NULL) {
        struct worker_local *local = worker->user_data;

        if (local != NULL && local->lacks_resources && worker->lease != 0) {
            local->lacks_resources = false;
            ask_to_free(node, worker);
        }
    }
}
