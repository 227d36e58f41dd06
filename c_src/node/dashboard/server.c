/* SPDX-License-Identifier: Apache-2.0
 * /api/server. Timers, the outbox and versions are in the stored value, so a
 * worker reads it, and answers with a description that has nothing of the state
 * (quorate_server_details.erl). A request gets the last answer, and may cause
 * the next question. /api/tree asks the owner of a tree in the same way
 * (quorate_tree_details.erl). */
#include "etf/build.h"
#include "etf/term.h"
#include "node/dashboard/internal.h"
#include "node/workers/surveys.h"
#include "registry/servers.h"
#include "registry/tree_spec.h"

#include "json/json.h"

enum {
    QUESTION_SIZE_MAX = 512,
    ANSWER_SIZE_MAX = 256 * 1024,
    ANSWER_MS = 10000,
    PAUSE_MS = 1500,
    BYTES_A_MS = 200,   /* the pause is longer for a big state */
    OUTDATED_MS = 5000, /* after the next question was due */
};

static const char fields[] =
    "error size vsn version counts timers tasks outbox versions name at every "
    "cron zone failures since kind status time limit queued_at waits_for "
    "waiting_since wait until "
    "rule settings concurrency rate period_ms tenant_concurrency tenant_rate "
    "tenant_period_ms paused";

static const char tree_fields[] =
    "error counts children not_carried set_aside restarts rollbacks depth id "
    "module name type status more path field reason remedy size timers "
    "monitors hints advice at message process saved_at";

static void answered(struct node *node, void *user, struct bytes worker,
                     struct bytes answer)
{
    struct server_details *details = user;

    (void)node;
    (void)worker;
    buf_clear(&details->term);
    if (term_has_type(answer, ETF_MAP)) {
        buf_put_bytes(&details->term, answer);
    }
}

static void done(struct node *node, void *user)
{
    struct server_details *details = user;
    uint64_t size = term_get_u64(buf_bytes(&details->term), "size");

    details->is_asking = false;
    details->has_outcome = true;
    details->answered_ms = node->now_ms;
    details->due_ms = node->now_ms + PAUSE_MS + (uint32_t)size / BYTES_A_MS;
}

/* Any worker can describe a server without an owner. */
static const struct worker *choose_worker(struct node *node,
                                          const struct sandbox *sandbox)
{
    const struct worker *chosen = sandbox->worker;
    const struct worker *worker;
    size_t position = 0;
    uint64_t count = 0;

    while (sandbox->worker == NULL &&
           (worker = map_next(&node->machine.registry.workers, &position)) !=
               NULL) {
        if (worker->lease != 0 && rng_below(&node->rng, ++count) == 0) {
            chosen = worker;
        }
    }
    return chosen;
}

static void ask(struct node *node, const struct sandbox *sandbox,
                struct server_details *details)
{
    struct survey_config survey = {.worker = choose_worker(node, sandbox),
                                   .deadline_ms = node->now_ms + ANSWER_MS,
                                   .answered = answered,
                                   .done = done,
                                   .user = details};
    struct buf question;

    details->is_asking = true;
    details->has_outcome =
        details->has_outcome && node->now_ms < details->due_ms + OUTDATED_MS;
    details->asked_ms = node->now_ms;
    buf_init(&question, QUESTION_SIZE_MAX);
    TERM_PUT_TUPLE(&question, OF_ATOM(details->is_tree ? "tree" : "server"),
                   OF_BINARY(sandbox->id));
    survey.question = (struct term_value)OF_RAW(buf_bytes(&question));
    if (survey.worker == NULL || buf_error(&question) != 0 ||
        surveys_start(node, &survey) != 0) {
        buf_clear(&details->term);
        done(node, details);
    }
    buf_close(&question);
}

/* Returns the entry of a server, which may replace the oldest entry. NULL: all
 * of them wait for answers. */
static struct server_details *details_of(struct node *node, struct bytes id,
                                         bool is_tree)
{
    struct server_details *oldest = NULL;

    for (size_t i = 0; i < DASHBOARD_DETAILS_MAX; i++) {
        struct server_details *each = &node->dashboard->details[i];

        if (each->is_tree == is_tree &&
            bytes_equal(id_buf_bytes(&each->id), id)) {
            return each;
        }
        if (!each->is_asking &&
            (oldest == NULL || each->asked_ms < oldest->asked_ms)) {
            oldest = each;
        }
    }
    if (oldest != NULL) {
        buf_close(&oldest->term);
        *oldest = (struct server_details){.is_tree = is_tree};
        id_buf_set(&oldest->id, id);
        buf_init(&oldest->term, ANSWER_SIZE_MAX);
    }
    return oldest;
}

static void put_page(struct node *node, const struct http_request *request,
                     bool is_tree, struct http_answer *answer)
{
    char text[HTTP_TARGET_SIZE_MAX];
    struct buf *body = &answer->body;
    struct server_details *details;
    struct dashboard_sandbox found;
    struct bytes id;

    if (!dashboard_read_id(request, text, answer, &id) ||
        !dashboard_find(node, request, answer, id, &found)) {
        return;
    }
    if (found.sandbox == NULL ||
        (is_tree ? !tree_spec_is(found.sandbox->spec)
                 : registry_module_of(found.sandbox).size == 0)) {
        buf_printf(body, "{\"status\":\"not_found\"}");
        return;
    }
    if (is_tree && found.sandbox->status != SANDBOX_RUNNING) {
        buf_printf(body, "{\"status\":\"not_running\"}");
        return;
    }
    details = details_of(node, id, is_tree);
    if (details != NULL && !details->is_asking &&
        node->now_ms >= details->due_ms) {
        ask(node, found.sandbox, details);
    }
    if (details == NULL || !details->has_outcome) {
        buf_printf(body, "{\"status\":\"pending\"}");
    } else if (details->term.size == 0) {
        buf_printf(body, "{\"status\":\"no_answer\"}");
    } else {
        buf_printf(body, "{\"status\":\"ok\",\"age_ms\":%llu,\"details\":",
                   (unsigned long long)(node->now_ms - details->answered_ms));
        body->error = json_put_fields(body, buf_bytes(&details->term),
                                      is_tree ? tree_fields : fields);
        buf_printf(body, "}");
    }
}

void dashboard_server(struct node *node, const struct http_request *request,
                      struct http_answer *answer)
{
    put_page(node, request, false, answer);
}

void dashboard_tree(struct node *node, const struct http_request *request,
                    struct http_answer *answer)
{
    put_page(node, request, true, answer);
}
