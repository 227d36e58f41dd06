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
#include "api/results.h"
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

struct asked {
    uint64_t member;
    bool is_open;    /* no answer in this step yet */
    bool is_missing; /* not asked again */
};

struct search {
    struct list link;
    uint64_t request; /* its number; it may end first */
    enum step step;
    uint64_t number; /* of this step's messages */
    uint64_t step_ms;
    uint64_t deadline_ms;
    uint64_t asked_us; /* wall clock */
    size_t asked_count;
    struct asked asked[MEMBERS_MAX];
    uint8_t id[REGISTRY_ID_SIZE_MAX];
    struct spans_query query;
    struct span_collection collection;
};

static void free_search(struct node *node, struct search *search)
{
    list_remove(&search->link);
    node->tracing->search_count--;
    collection_close(&search->collection);
    mem_free(search);
}

static void finish(struct node *node, struct search *search)
{
    struct request *request = requests_find(node, search->request);

    if (request != NULL) {
        struct buf *result = result_begin(node);

        results_put_ok_tuple(result, 2);
        collection_put(&search->collection, result);
        request_finish(node, request);
    }
    free_search(node, search);
}

/* --- Members -------------------------------------------------------------- */

/* {Number, Id, [TraceId]} */
static void put_find(const struct search *search, struct buf *body)
{
    TERM_PUT_TUPLE(body, OF_U64(search->number), OF_BINARY(search->query.id),
                   OF_NEXT);
    etf_put_list(body, (uint32_t)search->query.trace_count);
    for (size_t i = 0; i < search->query.trace_count; i++) {
        const struct trace_text trace = trace_id_text(search->query.traces[i]);

        etf_put_string_binary(body, trace.text);
    }
    etf_put_nil(body);
}

static void give_up(const struct node *node, struct search *search,
                    struct asked *asked)
{
    const struct member *member = members_by_id(&node->members, asked->member);

    asked->is_open = false;
    asked->is_missing = true;
    if (member != NULL) {
        collection_add_missing(&search->collection, member->name);
    }
}

static struct link *reachable(const struct node *node, uint64_t id)
{
    const struct member *member = members_by_id(&node->members, id);

    return member != NULL && partitions_reaches(node, member)
               ? tracing_link(node, member)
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

static void ask_members(struct node *node, struct search *search,
                        enum step step)
{
    struct buf body;

    search->step = step;
    search->number = rng_next(&node->rng) >> 1;
    search->deadline_ms = node->now_ms + search->step_ms;
    add_own(node, search);
    search->asked_us = sys_wall_us();
    buf_init(&body, FIND_SIZE_MAX);
    put_find(search, &body);
    for (size_t i = 0; i < search->asked_count; i++) {
        struct asked *asked = &search->asked[i];
        struct link *link =
            asked->is_missing ? NULL : reachable(node, asked->member);

        asked->is_open =
            link != NULL && buf_error(&body) == 0 &&
            links_send(node, link, "find_spans",
                       &(struct chunks_message){.body = buf_bytes(&body)}) == 0;
        if (!asked->is_open) {
            give_up(node, search, asked);
        }
    }
    buf_close(&body);
}

static bool waits(const struct search *search)
{
    for (size_t i = 0; i < search->asked_count; i++) {
        if (search->asked[i].is_open) {
            return true;
        }
    }
    return false;
}

/* Takes the next steps, as far as nobody has to be waited for. */
static void advance(struct node *node, struct search *search)
{
    struct spans_query *query = &search->query;

    if (search->step == STEP_ID && !waits(search) &&
        !trace_id_is_set(spans_trace_of(query->id))) {
        query->trace_count = collection_traces(&search->collection,
                                               query->traces, SPANS_TRACES_MAX);
        if (query->trace_count > 0) {
            ask_members(node, search, STEP_TRACES);
        }
    }
    if (!waits(search)) {
        finish(node, search);
    }
}

static int read_find(struct bytes body, uint64_t *ret_number,
                     struct spans_query *query)
{
    struct etf_reader reader = etf_reader_of(body);
    struct etf_list list;
    struct bytes text;
    bool has_more = false;
    int rv = etf_read_tuple_of(&reader, 3);

    rv = rv == 0 ? etf_read_u64(&reader, ret_number) : rv;
    rv = rv == 0 ? etf_read_binary(&reader, &query->id) : rv;
    rv = rv == 0 ? etf_list_begin(&reader, &list) : rv;
    while (rv == 0 && (rv = etf_list_next(&list, &has_more)) == 0 && has_more) {
        if (query->trace_count == SPANS_TRACES_MAX ||
            etf_read_binary(&list.element, &text) != 0 ||
            !trace_id_read(text, &query->traces[query->trace_count++])) {
            rv = ERR_MALFORMED;
        }
    }
    return rv;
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
    if (read_find(body, &number, &query) != 0) {
        return ERR_MALFORMED;
    }
    buf_init(&found, FOUND_SIZE_MAX);
    etf_put_tuple(&found, 4);
    etf_put_u64(&found, number);
    etf_put_u64(&found, sys_wall_us());
    is_complete = spans_put_found(node, &query, &found);
    etf_put_bool(&found, is_complete);
    if (buf_error(&found) != 0 ||
        links_send(node, link, "found_spans",
                   &(struct chunks_message){.body = buf_bytes(&found)}) != 0) {
        node->counters.dropped_messages++;
    }
    buf_close(&found);
    return 0;
}

static struct asked *find_asked(const struct node *node, uint64_t number,
                                uint64_t member, struct search **ret_search)
{
    LIST_FOREACH (item, &node->tracing->searches) {
        struct search *search = LIST_ENTRY(item, struct search, link);

        for (size_t i = 0; search->number == number && i < search->asked_count;
             i++) {
            if (search->asked[i].is_open && search->asked[i].member == member) {
                *ret_search = search;
                return &search->asked[i];
            }
        }
    }
    return NULL;
}

int correlate_receive_found(struct node *node, struct link *link,
                            struct bytes body, struct blob *shared)
{
    struct etf_reader reader = etf_reader_of(body);
    struct search *search = NULL;
    struct asked *asked;
    struct bytes spans;
    uint64_t number;
    uint64_t clock_us;
    bool is_complete;
    int rv =
        body.size > FOUND_SIZE_MAX ? ERR_LIMIT : etf_read_tuple_of(&reader, 4);

    (void)shared;
    rv = rv == 0 ? etf_read_u64(&reader, &number) : rv;
    rv = rv == 0 ? etf_read_u64(&reader, &clock_us) : rv;
    rv = rv == 0 ? etf_read_raw(&reader, &spans) : rv;
    rv = rv == 0 ? etf_read_bool(&reader, &is_complete) : rv;
    if (rv != 0) {
        return rv;
    }
    asked = find_asked(node, number, link->member->id, &search);
    if (asked == NULL) {
        return 0;
    }
    asked->is_open = false;
    collection_add_clock(&search->collection, link->member->name, clock_us,
                         search->asked_us, sys_wall_us());
    if (collection_add_list(&search->collection, spans) != 0 || !is_complete) {
        search->collection.is_truncated = true;
    }
    advance(node, search);
    return 0;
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

static void workers_answered(struct node *node, void *user)
{
    struct search *search = (struct search *)user;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member != node->self && member->is_expected) {
            search->asked[search->asked_count++].member = member->id;
        }
    }
    ask_members(node, search, STEP_ID);
    advance(node, search);
}

void correlate_start(struct node *node, struct request *request)
{
    static const char question[] = "w\014report_spans";
    struct search *search = node->tracing->search_count < SEARCHES_MAX
                                ? mem_alloc(sizeof(*search))
                                : NULL;
    struct survey_config survey = {.question =
                                       bytes_of(question, sizeof(question) - 1),
                                   .answered = worker_answered,
                                   .done = workers_answered,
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
    list_append(&node->tracing->searches, &search->link);
    node->tracing->search_count++;
    survey.deadline_ms = node->now_ms + search->step_ms;
    rv = surveys_start(node, &survey);
    if (rv != 0) {
        free_search(node, search);
        request_fail(node, request, rv);
    }
}

void correlate_tick(struct node *node)
{
    struct list *searches = &node->tracing->searches;
    struct list *next;

    for (struct list *item = searches->next; item != searches; item = next) {
        struct search *search = LIST_ENTRY(item, struct search, link);

        next = item->next;
        if (search->step == STEP_WORKERS) {
            continue;
        }
        for (size_t i = 0; i < search->asked_count; i++) {
            struct asked *asked = &search->asked[i];

            if (asked->is_open && (node->now_ms >= search->deadline_ms ||
                                   reachable(node, asked->member) == NULL)) {
                give_up(node, search, asked);
            }
        }
        advance(node, search);
    }
}

/* Their surveys are discarded afterwards, without a callback. */
void correlate_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->tracing->searches)) != NULL) {
        free_search(node, LIST_ENTRY(first, struct search, link));
    }
}
