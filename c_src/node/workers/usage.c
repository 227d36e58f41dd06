/* SPDX-License-Identifier: Apache-2.0
 * While a worker is hot, asks it for its heaviest sandboxes, and the other
 * workers for their size. */
#include "node/scheduling/hot_workers.h"
#include "node/workers/internal.h"

enum {
    ANSWER_MS =
        30000, /* a worker answers between two passes over its processes */
    ANSWER_SIZE_MAX = SAMPLE_SANDBOXES_MAX * (REGISTRY_ID_SIZE_MAX + 32),
    QUESTIONS_MAX = 32, /* in a tick */
};

static void answered(struct node *node, void *user, struct bytes worker,
                     struct bytes answer)
{
    (void)user;
    hot_workers_answered(node, worker, answer);
}

static void done(struct node *node, void *user)
{
    (void)node;
    (void)user;
}

static void ask(struct node *node, const struct worker *worker, uint32_t count)
{
    const struct survey_config survey = {
        .question = OF_TUPLE(OF_ATOM("usage"), OF_U64(count)),
        .worker = worker,
        .deadline_ms = node->now_ms + ANSWER_MS,
        .answer_size_max = ANSWER_SIZE_MAX,
        .answered = answered,
        .done = done};

    if (surveys_start(node, &survey) != 0) {
        hot_workers_answered(node, worker->name, bytes_of(NULL, 0));
    }
}

void usage_tick(struct node *node)
{
    const struct worker *worker;
    size_t position = 0;
    uint32_t asked = 0;
    uint32_t count;

    while (hot_workers_exist(node) && asked < QUESTIONS_MAX &&
           (worker = map_next(&node->machine.registry.workers, &position)) !=
               NULL) {
        if (hot_workers_ask(node, worker, &count)) {
            ask(node, worker, count);
            asked++;
        }
    }
}
