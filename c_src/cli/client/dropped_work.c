/* SPDX-License-Identifier: Apache-2.0
 * Reads the counts in the timer of a server's outbox, and has
 * `quorate sandbox stop`. */
#include "cli/client/dropped_work.h"

#include "cli/client/session.h"
#include "cli/commands.h"
#include "etf/build.h"
#include "etf/term.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { READ_MS = 2000, ERROR_SIZE_MAX = 4096 };

bool dropped_work_read(const struct options *options,
                       struct dropped_work *ret_work)
{
    const char *id = options->local.words[0];
    struct member_session *session = NULL;
    struct session_answer answer;
    struct buf error;

    *ret_work = (struct dropped_work){.jobs = 0};
    buf_init(&error, ERROR_SIZE_MAX);
    /* The id of each server has a slash. */
    if (strchr(id, '/') != NULL &&
        session_new(options, &options->target, READ_MS, &error, &session) ==
            0) {
        etf_put_string_binary(
            session_begin(session, "state_replicator", "timers", 1), id);
        if (session_call(session, &answer) == 0) {
            struct bytes counts =
                term_at(term_get(term_untag(answer.term, "ok"), "$outbox"), 1);

            ret_work->jobs = term_get_u64(counts, "jobs");
            ret_work->messages = term_get_u64(counts, "messages");
            ret_work->projections = term_get_u64(counts, "projections");
        }
    }
    session_free(session);
    buf_close(&error);
    return (ret_work->jobs | ret_work->messages | ret_work->projections) != 0;
}

void dropped_work_put(struct buf *out, const struct dropped_work *work)
{
    struct term_map map = term_map_begin(out);

    pair_u64(&map, "jobs", work->jobs);
    pair_u64(&map, "messages", work->messages);
    pair_u64(&map, "projections", work->projections);
}

int sandbox_stop_run(const struct options *options)
{
    struct dropped_work work;
    bool has_work = dropped_work_read(options, &work);
    int exit_code = client_run(options);

    if (has_work && exit_code == 0) {
        (void)fprintf(stderr,
                      "quorate: the server is deleted with work that may be "
                      "unfinished (jobs: %" PRIu64 ", messages: %" PRIu64
                      ", projections: %" PRIu64 ")\n",
                      work.jobs, work.messages, work.projections);
    }
    return exit_code;
}
