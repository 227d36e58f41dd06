/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/client/held_work.h"

#include "cli/client/jobs_request.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { ANSWERS_MAX = 5 }; /* the worker answers once a second */

static bool ask_worker(struct client *client)
{
    return ask_call(client) == CLI_EXIT_OK &&
           term_has(jobs_result(client), "status");
}

/* Returns false if no worker has answered. */
static bool count(struct client *client, const char *id)
{
    struct term_map map = jobs_begin_call(client, "list_work", false);
    bool has_answer;

    if (id != NULL) {
        pair_string(&map, "servers", id);
    }
    pair_string(&map, "limit", "1");
    has_answer = ask_worker(client);
    for (int i = 1;
         i < ANSWERS_MAX && has_answer && jobs_has_status(client, "pending");
         i++) {
        jobs_follow(client, false);
        has_answer = ask_worker(client);
    }
    return has_answer;
}

static void tell_count(const struct client *client)
{
    uint64_t held = term_get_u64(jobs_result(client), "matched");
    uint64_t overdue = term_get_u64(jobs_result(client), "overdue_servers");
    bool is_pending = jobs_has_status(client, "pending");

    if (held == 0 && overdue == 0 && !is_pending) {
        return;
    }
    (void)fprintf(stderr,
                  "quorate: work that may have run before is held: %s%" PRIu64
                  " jobs, messages or projections",
                  is_pending ? "at least " : "", held);
    if (overdue > 0) {
        (void)fprintf(stderr,
                      ", and what the overdue timers of %" PRIu64
                      " servers start",
                      overdue);
    }
    (void)fputs("\nquorate: " HELD_WORK_COMMANDS "\n", stderr);
}

void held_work_tell(const struct options *options, const char *id)
{
    struct client client;

    /* The id of each server has a slash. */
    if (options->output == OPTIONS_JSON || options->local.run_work != 0 ||
        (id != NULL && strchr(id, '/') == NULL)) {
        return;
    }
    ask_init(&client, options);
    client.timeout_ms = ANSWERS_MAX * 1000;
    if (count(&client, id)) {
        tell_count(&client);
    } else {
        (void)fputs("quorate: work that may have run before is held, but no "
                    "worker could count it yet\n"
                    "quorate: " HELD_WORK_COMMANDS "\n",
                    stderr);
    }
    ask_close(&client);
}
