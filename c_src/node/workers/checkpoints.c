/* SPDX-License-Identifier: Apache-2.0
 * What a member has to do with checkpoints, which workers take: checkpoint_now,
 * the checkpoints before the majority ends, and the problems that the health
 * checks report. */
#include "base/ascii.h"
#include "base/err.h"
#include "etf/match.h"
#include "node/workers/internal.h"

enum {
    /* How long a missing final checkpoint is reported. */
    MISSING_S = 3600,
};

/* --- checkpoint_now ------------------------------------------------------- */

static void pass_answer(struct node *node, struct request *request,
                        const struct survey *survey)
{
    struct survey_row row;
    size_t position = 0;

    if (survey_next(survey, &position, &row) && row.term.size > 0) {
        etf_put_raw(result_begin(node), row.term);
        request_finish(node, request);
    } else {
        request_fail(node, request, ERR_TIMEOUT);
    }
}

static void ask_owner(struct node *node, struct request *request,
                      const struct sandbox *sandbox)
{
    const struct survey_config survey = {
        .question =
            OF_TUPLE(OF_ATOM("checkpoint"), OF_BINARY(sandbox->id),
                     OF_U64(sandbox->epoch), OF_U64(request->api.timeout_ms)),
        .worker = sandbox->worker,
        .deadline_ms = request->deadline.key,
        .report = pass_answer};

    surveys_answer(node, request, &survey);
}

static void checkpoint_at_read(struct node *node, struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    if (sandbox == NULL) {
        request_fail(node, request, ERR_NOT_FOUND);
    } else if (sandbox->status == SANDBOX_SLEEPING) {
        request_ok(node, request); /* it has saved everything */
    } else if (sandbox->status != SANDBOX_RUNNING) {
        request_fail(node, request, ERR_BUSY);
    } else {
        ask_owner(node, request, sandbox);
    }
}

const struct handler checkpoints_handlers[] = {
    {.type = API_CHECKPOINT_NOW,
     .repeat = HANDLER_AGAIN,
     .at_read = checkpoint_at_read},
    {0},
};

/* --- Before the majority ends --------------------------------------------- */

static void save_answered(struct node *node, void *user, struct bytes worker,
                          struct bytes answer)
{
    uint64_t failed = term_u64(answer);

    (void)node;
    (void)user;
    if (failed > 0) {
        log_line(LOG_ERROR, "final_checkpoints_failed",
                 "worker=%.*s sandboxes=%llu why=\"they lose their changes "
                 "since the last checkpoint if the majority ends; the log of "
                 "the worker has their ids\"",
                 (int)worker.size, worker.data, (unsigned long long)failed);
    }
}

static void save_done(struct node *node, void *user)
{
    (void)user;
    node->workers->saving = SAVING_DONE;
}

bool workers_have_saved(struct node *node, uint64_t deadline_ms)
{
    uint64_t left_ms =
        deadline_ms > node->now_ms ? deadline_ms - node->now_ms : 0;
    const struct survey_config survey = {
        .question = OF_TUPLE(OF_ATOM("save"), OF_ATOM_BYTES(node->self->name),
                             OF_U64(left_ms)),
        .deadline_ms = deadline_ms,
        .answered = save_answered,
        .done = save_done};

    if (node->workers->saving != SAVING_NOT_BEGUN || left_ms == 0) {
        return node->workers->saving == SAVING_DONE || left_ms == 0;
    }
    node->workers->saving = SAVING_BEGUN;
    if (surveys_start(node, &survey) != 0) {
        node->workers->saving = SAVING_DONE;
    }
    return node->workers->saving == SAVING_DONE;
}

/* --- Problems ------------------------------------------------------------- */

static bool is_recent(uint64_t time_s)
{
    uint64_t now_s = sys_wall_s();

    return (now_s > time_s ? now_s - time_s : time_s - now_s) < MISSING_S;
}

/* A worker returns such a sandbox with the reason {not_saved, UnixSeconds}. The
 * worker is gone afterwards, and often its member. So every member learns it
 * from the log, even when it applies the log again after a restart. */
void checkpoints_event(struct node *node, const struct command_event *event)
{
    struct workers *workers = node->workers;
    uint64_t time_s;

    if (event->type == EVENT_UNPLACED && event->is_returned &&
        TERM_MATCH_TUPLE(event->sandbox->reason, IS_ATOM("not_saved"),
                         AS_U64(&time_s)) == 0 &&
        is_recent(time_s)) {
        workers->missing.count = workers_missing_checkpoints(node) == NULL
                                     ? 1
                                     : workers->missing.count + 1;
        workers->missing_s = time_s;
        ascii_copy_printable(workers->missing.example,
                             sizeof(workers->missing.example),
                             event->sandbox->id);
    }
}

const struct worker_problem *
workers_missing_checkpoints(const struct node *node)
{
    const struct workers *workers = node->workers;

    return workers->missing.count > 0 && is_recent(workers->missing_s)
               ? &workers->missing
               : NULL;
}
