/* SPDX-License-Identifier: Apache-2.0
 * Members are asked directly. The member that a worker is attached to relays
 * the question and the answer:
 *
 *   origin ── ask ──> worker's member ── ask ──> agent
 *          <─ answer ─                <─ answer ─
 *
 * A question is repeated when its worker attaches again. Otherwise a lost
 * message counts as no answer at the deadline. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/workers/internal.h"

enum {
    SURVEYS_MAX = 4096,
    ANSWER_SIZE_MAX = 1024 * 1024, /* bytes */
    MESSAGE_SIZE_MAX = ANSWER_SIZE_MAX + 1024,
    ROWS_SIZE_MAX = 16 * 1024 * 1024,
};

struct asked {
    uint8_t name[REGISTRY_NODE_SIZE_MAX];
    size_t size;
    uint64_t member; /* its id; 0: a worker */
    bool is_open;    /* no answer yet */
};

struct survey {
    struct list link; /* in node->workers->surveys */
    uint64_t number;
    struct survey_config config;
    uint64_t request; /* its number; it may be gone */
    uint64_t term;
    struct buf question;
    struct buf rows; /* is_member:8, then the name and the term as blocks */
    uint32_t count;
    uint32_t open;
    struct asked asked[] __attribute__((counted_by(count)));
};

/* {Origin, Number, Worker, Term}; the term is the question or the answer. */
struct message {
    uint64_t origin; /* member id */
    uint64_t number;
    struct bytes worker;
    struct bytes term; /* raw; empty: no answer */
};

static struct bytes name_of(const struct asked *asked)
{
    return bytes_of(asked->name, asked->size);
}

static void put_message(struct buf *body, const struct message *message)
{
    TERM_PUT_TUPLE(body, OF_U64(message->origin), OF_U64(message->number),
                   OF_BINARY(message->worker), OF_NEXT);
    if (message->term.size == 0) {
        etf_put_atom(body, "no_answer");
    } else {
        etf_put_raw(body, message->term);
    }
}

static int read_message(struct bytes body, struct message *message)
{
    int rv = body.size > MESSAGE_SIZE_MAX
                 ? ERR_LIMIT
                 : TERM_MATCH_TUPLE(
                       body, AS_U64(&message->origin), AS_U64(&message->number),
                       AS_BINARY(&message->worker), AS_RAW(&message->term));

    if (rv == 0 && term_is(message->term, "no_answer")) {
        message->term.size = 0;
    }
    return rv;
}

static bool send_to_member(struct node *node, uint64_t member, const char *kind,
                           const struct message *message)
{
    struct buf body;
    bool is_sent;

    buf_init(&body, MESSAGE_SIZE_MAX);
    put_message(&body, message);
    is_sent = links_send_term(node, links_member(node, member), kind, &body);
    buf_close(&body);
    return is_sent;
}

static bool send_to_agent(struct node *node, const struct message *message)
{
    const struct agent *agent = agents_find(node, message->worker);

    if (agent == NULL || agent->link == NULL) {
        return false;
    }
    put_message(result_begin(node), message);
    agent_send(node, agent, "ask");
    return true;
}

/* --- At the origin -------------------------------------------------------- */

static void close_asked(struct node *node, struct survey *survey,
                        struct asked *asked, struct bytes answer)
{
    const struct survey_config *config = &survey->config;

    asked->is_open = false;
    survey->open--;
    if (config->answer_size_max > 0 && answer.size > config->answer_size_max) {
        answer.size = 0;
    }
    if (config->report != NULL) {
        buf_put_u8(&survey->rows, asked->member != 0);
        buf_put_block(&survey->rows, name_of(asked));
        buf_put_block(&survey->rows, answer);
    } else if (config->answered != NULL) {
        config->answered(node, config->user, name_of(asked), answer);
    }
}

bool survey_next(const struct survey *survey, size_t *position,
                 struct survey_row *ret_row)
{
    struct cursor cursor = cursor_of(buf_bytes(&survey->rows));
    struct bytes skipped;
    uint8_t is_member;

    if (*position >= survey->rows.size ||
        cursor_take(&cursor, *position, &skipped) != 0 ||
        cursor_u8(&cursor, &is_member) != 0 ||
        cursor_block(&cursor, &ret_row->name) != 0 ||
        cursor_block(&cursor, &ret_row->term) != 0) {
        return false;
    }
    ret_row->is_member = is_member != 0;
    *position = survey->rows.size - cursor_left(&cursor);
    return true;
}

uint64_t survey_term(const struct survey *survey)
{
    return survey->term;
}

static void free_survey(struct survey *survey)
{
    buf_close(&survey->question);
    buf_close(&survey->rows);
    mem_free(survey);
}

/* Ends the survey if nothing is left to wait for. */
static void settle(struct node *node, struct survey *survey)
{
    const struct survey_config *config = &survey->config;
    struct request *request =
        config->report == NULL ? NULL : requests_find(node, survey->request);
    bool is_over = request == NULL
                       ? config->report != NULL
                       : config->is_enough != NULL &&
                             config->is_enough(node, request, survey);

    if (survey->open > 0 && !is_over) {
        return;
    }
    list_remove(&survey->link);
    --*config->count;
    if (config->report == NULL) {
        config->done(node, config->user);
    } else if (request != NULL && buf_error(&survey->rows) != 0) {
        request_fail(node, request, buf_error(&survey->rows));
    } else if (request != NULL) {
        config->report(node, request, survey);
    }
    free_survey(survey);
}

static struct survey *find(const struct node *node, uint64_t number)
{
    LIST_FOREACH (item, &node->workers->surveys) {
        struct survey *survey = LIST_ENTRY(item, struct survey, link);

        if (survey->number == number) {
            return survey;
        }
    }
    return NULL;
}

static bool awaits_worker(const struct asked *asked, struct bytes name)
{
    return asked->is_open && asked->member == 0 &&
           bytes_equal(name_of(asked), name);
}

static void take_answer(struct node *node, const struct message *message)
{
    struct survey *survey = find(node, message->number);

    for (uint32_t i = 0; survey != NULL && i < survey->count; i++) {
        if (awaits_worker(&survey->asked[i], message->worker)) {
            close_asked(node, survey, &survey->asked[i], message->term);
            settle(node, survey);
            return;
        }
    }
}

void surveys_member_answer(struct node *node, const struct survey_members *kind,
                           const struct link *link, uint64_t number,
                           struct bytes answer)
{
    struct survey *survey = find(node, number);

    for (uint32_t i = 0; survey != NULL && i < survey->count; i++) {
        struct asked *asked = &survey->asked[i];

        if (asked->is_open && asked->member == link->member->id &&
            survey->config.members == kind) {
            close_asked(node, survey, asked, answer);
            settle(node, survey);
            return;
        }
    }
}

static bool send_question(struct node *node, const struct survey *survey,
                          const struct worker *worker)
{
    const struct message message = {.origin = node->self->id,
                                    .number = survey->number,
                                    .worker = worker->name,
                                    .term = buf_bytes(&survey->question)};

    return send_to_agent(node, &message) ||
           (worker->member != node->self->id &&
            send_to_member(node, worker->member, "ask", &message));
}

static struct asked *add_asked(struct survey *survey, struct bytes name,
                               uint64_t member)
{
    uint32_t index = survey->count++;
    struct asked *asked = &survey->asked[index];
    uint8_t *room = asked->name;

    ensure(name.size <= sizeof(asked->name));
    asked->size = bytes_copy_to(&room, name).size;
    asked->member = member;
    asked->is_open = true;
    survey->open++;
    return asked;
}

static void ask_members(struct node *node, struct survey *survey)
{
    const struct survey_config *config = &survey->config;
    const struct buf *own = config->own_answer;
    struct buf body;

    if (own != NULL) {
        close_asked(node, survey,
                    add_asked(survey, node->self->name, node->self->id),
                    buf_error(own) == 0 ? buf_bytes(own) : bytes_of(NULL, 0));
    }
    buf_init(&body, MESSAGE_SIZE_MAX);
    etf_put_tuple(&body, 1 + config->member_question.arity);
    etf_put_u64(&body, survey->number);
    for (uint32_t i = 0; i < config->member_question.arity; i++) {
        term_put(&body, &config->member_question.elements[i]);
    }
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        struct link *link =
            config->members->link_to(node, member, config->user);

        if (member != node->self && (link != NULL || member->is_expected)) {
            struct asked *asked = add_asked(survey, member->name, member->id);

            if (!links_send_term(node, link, config->members->kind, &body)) {
                close_asked(node, survey, asked, bytes_of(NULL, 0));
            }
        }
    }
    buf_close(&body);
}

static void ask(struct node *node, struct survey *survey,
                const struct worker *worker)
{
    struct asked *asked = add_asked(survey, worker->name, 0);

    if (!send_question(node, survey, worker)) {
        close_asked(node, survey, asked, bytes_of(NULL, 0));
    }
}

/* The question or the answer may have been lost with the worker's link. */
void surveys_event(struct node *node, const struct command_event *event)
{
    if (event->type != EVENT_LEASE_GRANTED) {
        return;
    }
    LIST_FOREACH (item, &node->workers->surveys) {
        const struct survey *survey = LIST_ENTRY(item, struct survey, link);

        for (uint32_t i = 0; i < survey->count; i++) {
            if (awaits_worker(&survey->asked[i], event->worker->name)) {
                (void)send_question(node, survey, event->worker);
            }
        }
    }
}

static int start(struct node *node, uint64_t request,
                 const struct survey_config *config)
{
    const struct map *workers = &node->machine.registry.workers;
    bool asks_all = config->worker == NULL && !config->omits_workers;
    size_t count = 1 + (asks_all ? workers->count : 0) +
                   (config->members != NULL ? node->members.count : 0);
    const struct worker *worker;
    struct survey *survey;
    size_t position = 0;
    int rv;

    if (config->count == NULL && node->workers->survey_count >= SURVEYS_MAX) {
        return ERR_BUSY;
    }
    survey = mem_alloc(sizeof(*survey) + count * sizeof(struct asked));
    if (survey == NULL) {
        return ERR_NOMEM;
    }
    buf_init(&survey->rows, ROWS_SIZE_MAX);
    buf_init(&survey->question, ROWS_SIZE_MAX);
    term_put(&survey->question, &config->question);
    rv = buf_error(&survey->question);
    if (rv != 0) {
        free_survey(survey);
        return rv;
    }
    /* Random, so that a late answer for an earlier run of this member fits no
     * survey. */
    survey->number = rng_next(&node->rng) >> 1;
    survey->request = request;
    survey->term = consensus_term(node);
    survey->config = *config;
    if (config->count == NULL) {
        survey->config.count = &node->workers->survey_count;
    }
    ++*survey->config.count;
    list_append(&node->workers->surveys, &survey->link);
    if (config->members != NULL) {
        ask_members(node, survey);
    }
    if (config->worker != NULL) {
        ask(node, survey, config->worker);
    }
    while (asks_all && (worker = map_next(workers, &position)) != NULL) {
        if (worker->lease != 0) {
            ask(node, survey, worker);
        }
    }
    settle(node, survey);
    return 0;
}

int surveys_start(struct node *node, const struct survey_config *config)
{
    return start(node, 0, config);
}

void surveys_answer(struct node *node, struct request *request,
                    const struct survey_config *config)
{
    int rv = start(node, request->number, config);

    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

/* A worker without a lease has nothing to report any more. */
static bool may_answer(const struct node *node,
                       const struct survey_config *config,
                       const struct asked *asked)
{
    const struct member *member;
    const struct worker *worker;

    if (asked->member == 0) {
        worker = registry_worker(&node->machine.registry, name_of(asked));
        return worker != NULL && worker->lease != 0;
    }
    member = members_by_id(&node->members, asked->member);
    return member != NULL &&
           config->members->link_to(node, member, config->user) != NULL;
}

void surveys_tick(struct node *node)
{
    struct list *surveys = &node->workers->surveys;
    struct list *next;

    for (struct list *item = surveys->next; item != surveys; item = next) {
        struct survey *survey = LIST_ENTRY(item, struct survey, link);

        next = item->next;
        for (uint32_t i = 0; i < survey->count; i++) {
            struct asked *asked = &survey->asked[i];

            if (asked->is_open && (node->now_ms >= survey->config.deadline_ms ||
                                   !may_answer(node, &survey->config, asked))) {
                close_asked(node, survey, asked, bytes_of(NULL, 0));
            }
        }
        settle(node, survey);
    }
}

void surveys_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->workers->surveys)) != NULL) {
        struct survey *survey = LIST_ENTRY(first, struct survey, link);

        if (survey->config.discard != NULL) {
            survey->config.discard(survey->config.user);
        }
        free_survey(survey);
    }
}

/* --- At the worker's member ----------------------------------------------- */

static void pass_answer(struct node *node, const struct message *message)
{
    if (message->origin == node->self->id) {
        take_answer(node, message);
    } else if (!send_to_member(node, message->origin, "answer", message)) {
        node->counters.dropped_messages++;
    }
}

int surveys_receive_ask(struct node *node, struct link *link, struct bytes body,
                        struct blob *shared)
{
    struct message message;

    (void)link;
    (void)shared;
    if (read_message(body, &message) != 0) {
        return ERR_MALFORMED;
    }
    if (!send_to_agent(node, &message)) {
        message.term = bytes_of(NULL, 0);
        pass_answer(node, &message);
    }
    return 0;
}

int surveys_receive_answer(struct node *node, struct link *link,
                           struct bytes body, struct blob *shared)
{
    struct message message;

    (void)link;
    (void)shared;
    if (read_message(body, &message) != 0) {
        return ERR_MALFORMED;
    }
    take_answer(node, &message);
    return 0;
}

void surveys_agent_answer(struct node *node, struct link *link,
                          struct bytes body)
{
    const struct agent *agent = agents_find(node, link->inbox_peer.name);
    struct message message;

    /* An agent answers only for itself. */
    if (agent == NULL || agent->link != link ||
        read_message(body, &message) != 0 ||
        !bytes_equal(message.worker, agent->worker)) {
        node->counters.unknown_messages++;
        return;
    }
    if (message.term.size > 0) {
        message.term = agent_term(node, message.term, ANSWER_SIZE_MAX);
    }
    pass_answer(node, &message);
}
