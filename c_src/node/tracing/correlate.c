/* SPDX-License-Identifier: Apache-2.0
 * Collects spans from the whole cluster, with or without a majority:
 *
 *   1. all workers report what they have buffered to their members
 *   2. all members send the spans that match the id
 *   3. all members send the other spans of these traces
 *
 * Each step waits for a quarter of the call's time. Nodes that haven't answered
 * by then are named as missing. Each answer has a reading of the node's
 * clock. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/partitions/partitions.h"
#include "node/tracing/internal.h"
#include "node/workers/surveys.h"
#include "trace/collection.h"

enum {
    SEARCHES_MAX = 16,
    STEPS_IN_TIMEOUT = 4,
    FIND_SIZE_MAX = 4096,
    FOUND_SIZE_MAX = 4 * 1024 * 1024,
};

enum step { STEP_WORKERS, STEP_ID, STEP_TRACES };

/* Owned by the survey of its current step. */
struct search {
    uint64_t request; /* its number; it may end first */
    enum step step;
    uint64_t step_ms;
    uint64_t asked_us;             /* wall clock */
    uint64_t missing[MEMBERS_MAX]; /* ids of members; not asked again */
    size_t missing_count;
    uint8_t id[REGISTRY_ID_SIZE_MAX];
    struct spans_query query;
    struct span_collection collection;
};

static void discard(void *user)
{
    struct search *search = user;

    collection_close(&search->collection);
    mem_free(search);
}

static void finish(struct node *node, struct search *search, int rv)
{
    struct request *request = requests_find(node, search->request);

    if (request != NULL && rv != 0) {
        request_fail(node, request, rv);
    } else if (request != NULL) {
        collection_put(&search->collection,
                       term_tagged(result_begin(node), "ok"));
        request_finish(node, request);
    }
    node->tracing->search_count--;
    discard(search);
}

/* --- Members -------------------------------------------------------------- */

/* Takes an answer that correlate_receive_found() has checked. */
static void member_answered(struct node *node, void *user, struct bytes name,
                            struct bytes answer)
{
    const struct member *member = members_by_name(&node->members, name);
    struct search *search = user;

    if (answer.size == 0) {
        collection_add_missing(&search->collection, name);
        if (member != NULL && search->missing_count < MEMBERS_MAX) {
            search->missing[search->missing_count++] = member->id;
        }
        return;
    }
    collection_add_clock(&search->collection, name,
                         term_u64(term_at(answer, 1)), search->asked_us,
                         sys_wall_us());
    if (collection_add_list(&search->collection, term_at(answer, 2)) != 0 ||
        !term_is(term_at(answer, 3), "true")) {
        search->collection.is_truncated = true;
    }
}

static struct link *link_to(const struct node *node,
                            const struct member *member, void *user)
{
    const struct search *search = user;

    for (size_t i = 0; i < search->missing_count; i++) {
        if (search->missing[i] == member->id) {
            return NULL;
        }
    }
    return member->is_expected && partitions_reaches(node, member)
               ? links_member(node, member->id)
               : NULL;
}

static void add_own(struct node *node, struct search *search)
{
    struct buf found;

    buf_init(&found, FOUND_SIZE_MAX);
    if (!spans_put_found(node, &search->query, &found)) {
        search->collection.is_truncated = true;
    }
    if (buf_error(&found) != 0 ||
        collection_add_list(&search->collection, buf_bytes(&found)) != 0) {
        search->collection.is_truncated = true;
    }
    buf_close(&found);
}

static const struct survey_members members = {"find_spans", link_to};

static void advance(struct node *node, void *user);

/* Asks {Number, Id, [TraceId]}. */
static void ask_members(struct node *node, struct search *search,
                        enum step step)
{
    struct survey_config survey = {.omits_workers = true,
                                   .members = &members,
                                   .deadline_ms =
                                       node->now_ms + search->step_ms,
                                   .answered = member_answered,
                                   .done = advance,
                                   .discard = discard,
                                   .user = search};
    struct buf traces;
    int rv;

    search->step = step;
    add_own(node, search);
    search->asked_us = sys_wall_us();
    buf_init(&traces, FIND_SIZE_MAX);
    etf_put_list(&traces, (uint32_t)search->query.trace_count);
    for (size_t i = 0; i < search->query.trace_count; i++) {
        const struct trace_text trace = trace_id_text(search->query.traces[i]);

        etf_put_string_binary(&traces, trace.text);
    }
    etf_put_nil(&traces);
    survey.member_question = (struct term_value)OF_TUPLE(
        OF_BINARY(search->query.id), OF_RAW(buf_bytes(&traces)));
    rv = buf_error(&traces);
    rv = rv == 0 ? surveys_start(node, &survey) : rv;
    buf_close(&traces);
    if (rv != 0) {
        finish(node, search, rv);
    }
}

/* Takes the next step. */
static void advance(struct node *node, void *user)
{
    struct search *search = user;
    struct spans_query *query = &search->query;

    if (search->step == STEP_ID &&
        !trace_id_is_set(spans_trace_of(query->id))) {
        query->trace_count = collection_traces(&search->collection,
                                               query->traces, SPANS_TRACES_MAX);
    }
    if (search->step == STEP_WORKERS) {
        ask_members(node, search, STEP_ID);
    } else if (search->step == STEP_ID && query->trace_count > 0) {
        ask_members(node, search, STEP_TRACES);
    } else {
        finish(node, search, 0);
    }
}

static int read_traces(struct bytes raw, void *arg)
{
    struct term_iterator ids = term_elements(raw);
    struct spans_query *query = arg;

    while (term_next(&ids)) {
        if (query->trace_count == SPANS_TRACES_MAX ||
            !trace_id_read(term_binary(ids.value),
                           &query->traces[query->trace_count])) {
            return ERR_MALFORMED;
        }
        query->trace_count++;
    }
    return ids.error;
}

/* Answers {Number, Clock, [Span], IsComplete}. */
int correlate_receive_find(struct node *node, struct link *link,
                           struct bytes body, struct blob *shared)
{
    struct spans_query query = {.trace_count = 0};
    struct buf found;
    uint64_t number = 0;
    bool is_complete;

    (void)shared;
    if (TERM_MATCH_TUPLE(body, AS_U64(&number), AS_BINARY(&query.id),
                         AS_CALL(read_traces, &query)) != 0) {
        return ERR_MALFORMED;
    }
    buf_init(&found, FOUND_SIZE_MAX);
    etf_put_tuple(&found, 4);
    etf_put_u64(&found, number);
    etf_put_u64(&found, sys_wall_us());
    is_complete = spans_put_found(node, &query, &found);
    etf_put_bool(&found, is_complete);
    links_tell(node, link, "found_spans", &found);
    buf_close(&found);
    return 0;
}

int correlate_receive_found(struct node *node, struct link *link,
                            struct bytes body, struct blob *shared)
{
    uint64_t number;
    uint64_t clock_us;
    bool is_complete;
    int rv = body.size > FOUND_SIZE_MAX
                 ? ERR_LIMIT
                 : TERM_MATCH_TUPLE(body, AS_U64(&number), AS_U64(&clock_us),
                                    AS_ANY, AS_BOOL(&is_complete));

    (void)shared;
    if (rv == 0) {
        surveys_member_answer(node, &members, link, number, body);
    }
    return rv;
}

/* --- Workers -------------------------------------------------------------- */

static void worker_answered(struct node *node, void *user, struct bytes worker,
                            struct bytes answer)
{
    struct search *search = (struct search *)user;
    uint64_t clock_us;

    (void)node;
    if (TERM_MATCH(answer, AS_U64(&clock_us)) == 0) {
        collection_add_clock(&search->collection, worker, clock_us,
                             search->asked_us, sys_wall_us());
    } else {
        collection_add_missing(&search->collection, worker);
    }
}

void correlate_start(struct node *node, struct request *request)
{
    struct search *search = node->tracing->search_count < SEARCHES_MAX
                                ? mem_alloc(sizeof(*search))
                                : NULL;
    struct survey_config survey = {.question = OF_ATOM("report_spans"),
                                   .answered = worker_answered,
                                   .done = advance,
                                   .discard = discard,
                                   .user = search};
    uint8_t *id;
    int rv;

    if (search == NULL) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    id = search->id;
    search->query.id = bytes_copy_to(&id, request->api.id);
    search->request = request->number;
    search->step_ms = request->api.timeout_ms / STEPS_IN_TIMEOUT;
    search->asked_us = sys_wall_us();
    collection_init(&search->collection, rng_next(&node->rng));
    node->tracing->search_count++;
    survey.deadline_ms = node->now_ms + search->step_ms;
    rv = surveys_start(node, &survey);
    if (rv != 0) {
        finish(node, search, rv);
    }
}
