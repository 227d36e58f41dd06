/* SPDX-License-Identifier: Apache-2.0
 * Asks the workers which of their servers have tasks, when the rebalancer is
 * about to choose moves. Workers of earlier releases give no answer. */
#include "etf/match.h"
#include "etf/writer.h"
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
    struct survey_config config = {.deadline_ms = node->now_ms + ANSWER_MS,
                                   .answered = answered,
                                   .done = done};
    struct buf question;

    if (!rebalancer_asks_for_tasks(node)) {
        return;
    }
    buf_init(&question, 16);
    etf_put_atom(&question, "tasks");
    config.question = buf_bytes(&question);
    if (buf_error(&question) != 0 || surveys_start(node, &config) != 0) {
        rebalancer_tasks_known(node);
    }
    buf_close(&question);
}
