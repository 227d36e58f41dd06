/* SPDX-License-Identifier: Apache-2.0
 * Puts a question to one worker or to all, and collects their answers. The
 * member that a worker is attached to relays both:
 *
 *   origin ── ask ──> worker's member ── ask ──> agent
 *          <─ answer ─                <─ answer ─
 *
 * A question is repeated when its worker attaches again. Otherwise a lost
 * message counts as no answer at the deadline. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "node/workers/internal.h"

enum {
    SURVEYS_MAX = 4096,
    ANSWER_SIZE_MAX = 1024 * 1024, /* bytes */
    MESSAGE_SIZE_MAX = ANSWER_SIZE_MAX + 1024,
};

struct asked {
    uint8_t name[REGISTRY_NODE_SIZE_MAX];
    size_t size;
    bool is_open; /* no answer yet */
};

struct survey {
    struct list link; /* in node->workers->surveys */
    uint64_t number;
    struct survey_config config;
    struct bytes question; /* a copy, behind `asked` */
    uint32_t count;
    uint32_t open;
    struct asked asked[];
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
    struct etf_reader reader = etf_reader_of(body);
    int rv = body.size > MESSAGE_SIZE_MAX ? ERR_LIMIT
                                          : etf_read_tuple_of(&reader, 4);

    rv = rv == 0 ? etf_read_u64(&reader, &message->origin) : rv;
    rv = rv == 0 ? etf_read_u64(&reader, &message->number) : rv;
    rv = rv == 0 ? etf_read_binary(&reader, &message->worker) : rv;
    rv = rv == 0 ? etf_read_raw(&reader, &message->term) : rv;
    if (rv == 0) {
        reader = etf_reader_of(message->term);
        message->term.size *= !etf_take_atom(&reader, "no_answer");
    }
    return rv;
}

static bool send_to_member(struct node *node, uint64_t member, const char *kind,
                           const struct message *message)
{
    struct link *link = links_member(node, member);
    struct buf body;
    bool is_sent;

    buf_init(&body, MESSAGE_SIZE_MAX);
    put_message(&body, message);
    is_sent =
        link != NULL && buf_error(&body) == 0 &&
        links_send(node, link, kind,
                   &(struct chunks_message){.body = buf_bytes(&body)}) == 0;
    buf_close(&body);
    return is_sent;
}

/* Agents of earlier releases would never answer. */
static bool send_to_agent(struct node *node, const struct message *message)
{
    const struct agent *agent = agents_find(node, message->worker);

    if (agent == NULL || agent->link == NULL || !agent->answers_surveys) {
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
    asked->is_open = false;
    survey->open--;
    survey->config.answered(node, survey->config.user, name_of(asked), answer);
}

static void finish(struct node *node, struct survey *survey)
{
    const struct survey_config config = survey->config;

    for (uint32_t i = 0; i < survey->count; i++) {
        if (survey->asked[i].is_open) {
            close_asked(node, survey, &survey->asked[i], bytes_of(NULL, 0));
        }
    }
    list_remove(&survey->link);
    node->workers->survey_count--;
    mem_free(survey);
    config.done(node, config.user);
}

static void take_answer(struct node *node, const struct message *message)
{
    LIST_FOREACH (item, &node->workers->surveys) {
        struct survey *survey = LIST_ENTRY(item, struct survey, link);

        if (survey->number != message->number) {
            continue;
        }
        for (uint32_t i = 0; i < survey->count; i++) {
            struct asked *asked = &survey->asked[i];

            if (asked->is_open &&
                bytes_equal(name_of(asked), message->worker)) {
                close_asked(node, survey, asked, message->term);
            }
        }
        if (survey->open == 0) {
            finish(node, survey);
        }
        return;
    }
}

static bool send_question(struct node *node, const struct survey *survey,
                          const struct worker *worker)
{
    const struct message message = {.origin = node->self->id,
                                    .number = survey->number,
                                    .worker = worker->name,
                                    .term = survey->question};

    return send_to_agent(node, &message) ||
           (node->machine.version >= COMMAND_VERSION_4 &&
            worker->member != node->self->id &&
            send_to_member(node, worker->member, "ask", &message));
}

static void ask(struct node *node, struct survey *survey,
                const struct worker *worker)
{
    struct asked *asked = &survey->asked[survey->count++];

    asked->size = worker->name.size;
    memcpy(asked->name, worker->name.data, asked->size);
    asked->is_open = true;
    survey->open++;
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
            if (survey->asked[i].is_open &&
                bytes_equal(name_of(&survey->asked[i]), event->worker->name)) {
                (void)send_question(node, survey, event->worker);
            }
        }
    }
}

int surveys_start(struct node *node, const struct survey_config *config)
{
    const struct map *workers = &node->machine.registry.workers;
    size_t count = config->worker != NULL ? 1 : workers->count;
    const struct worker *worker;
    struct survey *survey;
    size_t position = 0;

    if (node->workers->survey_count >= SURVEYS_MAX) {
        return ERR_BUSY;
    }
    survey = mem_alloc(sizeof(*survey) + count * sizeof(struct asked) +
                       config->question.size);
    if (survey == NULL) {
        return ERR_NOMEM;
    }
    memcpy(&survey->asked[count], config->question.data, config->question.size);
    survey->question = bytes_of(&survey->asked[count], config->question.size);
    /* Random, so that a late answer for an earlier run of this member fits no
     * survey. */
    survey->number = rng_next(&node->rng) >> 1;
    survey->config = *config;
    survey->count = 0;
    survey->open = 0;
    list_append(&node->workers->surveys, &survey->link);
    node->workers->survey_count++;
    if (config->worker != NULL) {
        ask(node, survey, config->worker);
    }
    while (config->worker == NULL &&
           (worker = map_next(workers, &position)) != NULL) {
        if (worker->lease != 0) {
            ask(node, survey, worker);
        }
    }
    if (survey->open == 0) {
        finish(node, survey);
    }
    return 0;
}

/* A worker without a lease has nothing to report any more. */
static void drop_lost_workers(struct node *node, struct survey *survey)
{
    for (uint32_t i = 0; i < survey->count; i++) {
        struct asked *asked = &survey->asked[i];
        const struct worker *worker =
            registry_worker(&node->machine.registry, name_of(asked));

        if (asked->is_open && (worker == NULL || worker->lease == 0)) {
            close_asked(node, survey, asked, bytes_of(NULL, 0));
        }
    }
}

void surveys_tick(struct node *node)
{
    struct list *surveys = &node->workers->surveys;
    struct list *next;

    for (struct list *item = surveys->next; item != surveys; item = next) {
        struct survey *survey = LIST_ENTRY(item, struct survey, link);

        next = item->next;
        drop_lost_workers(node, survey);
        if (survey->open == 0 || node->now_ms >= survey->config.deadline_ms) {
            finish(node, survey);
        }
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
        mem_free(survey);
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
