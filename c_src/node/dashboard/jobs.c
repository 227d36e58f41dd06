/* SPDX-License-Identifier: Apache-2.0
 * Requests about jobs, from `quorate jobs`, Quorate.Dashboard and /api/jobs.
 * Jobs are in the stored values of servers, so a worker carries the request out
 * (quorate_job_console.erl). The member checks the right, and tells the worker
 * which kind of request that allows. */
#include "base/err.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/calls/requests.h"
#include "node/consensus/consensus.h"
#include "node/dashboard/internal.h"
#include "node/workers/surveys.h"

#include "json/json.h"

/* A worker answers within a second. */
enum { CALL_MS = 4000, PAGE_MS = 2400 };

/* Without `arguments`, `message`, `value`, `values` and `options`, which
 * workers don't send here anyway. */
static const char fields[] =
    "status run worker next errors silent jobs servers server key id name "
    "function attempts failures since failed_at at queued_at limit reason "
    "frames steps step_count wait waits_for waiting_since count groups module "
    "functions missing matched signals signal_count failed_steps hint partial "
    "events event version job signal cause outcome duration until to "
    "in_doubt in_doubt_count idempotency_key next_step_in_doubt "
    "rule settings concurrency rate period_ms tenant_concurrency tenant_rate "
    "tenant_period_ms paused";

static struct bytes why_no_answer(const struct node *node)
{
    return bytes_of_string(
        consensus_can_write(node)
            ? "no worker has answered, and only workers can read jobs; see "
              "`quorate workers`"
            : "this member has no majority, so jobs can't be read; see "
              "`quorate health`");
}

/* Only the worker that has begun a run knows it. A new run goes to any worker,
 * preferably to one that runs servers. NULL: there is none. */
static const struct worker *choose_worker(struct node *node,
                                          struct bytes wanted)
{
    const struct worker *chosen = NULL;
    const struct worker *worker;
    size_t position = 0;
    uint64_t count = 0;
    int best = 0;

    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        int rank = worker->serves == SERVES_ALL;

        if (worker->lease != 0 && bytes_equal(worker->name, wanted)) {
            return worker;
        }
        if (worker->lease != 0 && rank >= best) {
            count = rank > best ? 1 : count + 1;
            best = rank;
            chosen = rng_below(&node->rng, count) == 0 ? worker : chosen;
        }
    }
    return chosen;
}

/* --- Calls ---------------------------------------------------------------- */

static void finish_call(struct node *node, struct request *request,
                        struct bytes answer)
{
    if (answer.size > 0) {
        etf_put_raw(result_begin(node), answer);
    } else {
        TERM_PUT_TUPLE(
            result_begin(node), OF_ATOM("error"),
            OF_TUPLE(OF_ATOM("no_answer"), OF_BINARY(why_no_answer(node))));
    }
    request_finish(node, request);
}

static void report(struct node *node, struct request *request,
                   const struct survey *survey)
{
    struct survey_row row;
    size_t position = 0;

    finish_call(node, request,
                survey_next(survey, &position, &row) ? row.term
                                                     : bytes_of(NULL, 0));
}

void dashboard_start_jobs(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    const char *right = api->type == API_CHANGE_JOBS ? "change" : "read";
    const struct survey_config survey = {
        .question =
            OF_TUPLE(OF_ATOM("jobs"), OF_ATOM_BYTES(bytes_of_string(right)),
                     OF_RAW(api->meta)),
        .worker = choose_worker(node, term_get_binary(api->meta, "worker")),
        .deadline_ms = node->now_ms + CALL_MS,
        .report = report};

    if (survey.worker == NULL) {
        finish_call(node, request, bytes_of(NULL, 0));
    } else {
        surveys_answer(node, request, &survey);
    }
}

/* --- /api/jobs ------------------------------------------------------------ */

static void put_page(const struct node *node, struct http_answer *page,
                     struct bytes answer)
{
    struct bytes value = term_untag(answer, "ok");
    struct bytes error = term_untag(answer, "error");
    struct bytes reason = term_atom(term_at(error, 0));

    if (value.size > 0) {
        page->body.error = json_put_fields(&page->body, value, fields);
        return;
    }
    page->status = bytes_is(reason, "badarg")      ? 400
                   : bytes_is(reason, "not_found") ? 404
                                                   : 503;
    buf_printf(&page->body, "{\"error\":");
    json_put_string(&page->body,
                    reason.size > 0 ? reason : bytes_of_string("no_answer"));
    buf_printf(&page->body, ",\"message\":");
    json_put_string(&page->body, reason.size > 0
                                     ? term_binary(term_at(error, 1))
                                     : why_no_answer(node));
    buf_printf(&page->body, "}");
}

static void answered(struct node *node, void *user, struct bytes worker,
                     struct bytes answer)
{
    struct http_answer *page = dashboard_resume(node, user);

    (void)worker;
    if (page != NULL) {
        put_page(node, page, answer);
    }
}

static void done(struct node *node, void *user)
{
    (void)node;
    dashboard_release(user);
}

static struct bytes query_of(const struct http_request *request)
{
    size_t skipped =
        size_min(http_request_path(request).size + 1, request->target_size);

    return bytes_of(request->target + skipped, request->target_size - skipped);
}

void dashboard_jobs(struct node *node, const struct http_request *request,
                    struct http_answer *answer)
{
    char text[HTTP_TARGET_SIZE_MAX];
    struct survey_config survey = {
        .question = OF_TUPLE(OF_ATOM("jobs"), OF_ATOM("http"),
                             OF_BINARY(query_of(request))),
        .worker =
            choose_worker(node, http_request_value(request, "worker", text)),
        .deadline_ms = node->now_ms + PAGE_MS,
        .answered = answered,
        .done = done,
        .discard = dashboard_discard};

    /* With `found` the deferred page is overdue. */
    if (survey.worker != NULL && node->dashboard->found == NULL) {
        survey.user = dashboard_defer(node, request);
    }
    if (survey.user != NULL && surveys_start(node, &survey) != 0) {
        dashboard_discard(survey.user);
        survey.user = NULL;
    }
    answer->is_pending = survey.user != NULL;
    if (!answer->is_pending) {
        put_page(node, answer, bytes_of(NULL, 0));
    }
}
