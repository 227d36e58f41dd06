/* SPDX-License-Identifier: Apache-2.0
 * What a member has to do with servers, which workers run: it keeps their
 * problems for the health checks, and asks workers to put idle servers to sleep
 * when a sandbox lacks their resources. */
#include "etf/match.h"
#include "node/workers/internal.h"

enum { ANSWER_MS = 1000 };

/* --- Problems ------------------------------------------------------------- */

/* Ids are arbitrary bytes, and findings are text. Returns the next place. */
static size_t append_printable(char *text, size_t at, size_t end,
                               struct bytes bytes)
{
    for (size_t i = 0; i < bytes.size && at < end; i++) {
        uint8_t byte = bytes.data[i];

        text[at++] = (char)(byte >= ' ' && byte <= '~' ? byte : '?');
    }
    return at;
}

/* Reads {Id, Reason}. A long id is truncated. */
static bool read_example(struct bytes raw, char text[SERVER_EXAMPLE_SIZE])
{
    const size_t end = SERVER_EXAMPLE_SIZE - 1;
    struct bytes reason;
    struct bytes id;
    size_t at;

    if (TERM_MATCH_TUPLE(raw, AS_BINARY(&id), AS_BINARY(&reason)) != 0) {
        return false;
    }
    at = append_printable(text, 0, end / 2, reason);
    at = append_printable(text, at, end, bytes_of_string(" in \""));
    at = append_printable(text, at, end - 1, id);
    at = append_printable(text, at, end, bytes_of_string("\""));
    text[at] = '\0';
    return true;
}

int servers_read_problem(struct bytes raw, void *problem)
{
    struct server_problem *it = problem;
    struct bytes examples;

    it->example_count = 0;
    if (TERM_MATCH_TUPLE(raw, AS_U64(&it->count), AS_REST(&examples)) == 0) {
        TERM_FOREACH (example, examples) {
            if (it->example_count == SERVER_EXAMPLES_MAX ||
                !read_example(example, it->examples[it->example_count])) {
                break;
            }
            it->example_count++;
        }
    }
    return 0;
}

/* --- Resources ------------------------------------------------------------ */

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
