/* SPDX-License-Identifier: Apache-2.0
 * Asks the members directly, and the workers by a survey. Questions are not
 * repeated: a node whose answer is lost counts as silent at the deadline. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/security/internal.h"
#include "node/workers/surveys.h"

enum {
    INQUIRIES_MAX = 1024,
    INQUIRY_MS = 10000,
    TERM_SIZE_MAX = 64 * 1024,        /* bytes of a question or an answer */
    ROWS_SIZE_MAX = 16 * 1024 * 1024, /* bytes */
};

struct inquiry {
    struct list link;
    const struct inquiry_kind *kind;
    uint32_t number;
    uint64_t request; /* its number; it may be gone */
    uint64_t term;
    uint64_t deadline_ms;
    uint64_t awaited[MEMBERS_MAX]; /* ids of members */
    uint32_t awaited_count;
    bool awaits_workers;
    struct buf rows; /* is_member:8, then the name and the term as blocks */
};

static void add_row(struct inquiry *inquiry, bool is_member, struct bytes name,
                    struct bytes term)
{
    buf_put_u8(&inquiry->rows, is_member);
    buf_put_block(&inquiry->rows, name);
    buf_put_block(&inquiry->rows,
                  term.size <= TERM_SIZE_MAX ? term : bytes_of(NULL, 0));
}

bool inquiry_next(const struct inquiry *inquiry, size_t *position,
                  struct inquiry_row *ret_row)
{
    struct cursor cursor = cursor_of(buf_bytes(&inquiry->rows));
    struct bytes skipped;
    uint8_t is_member;

    if (*position >= inquiry->rows.size ||
        cursor_take(&cursor, *position, &skipped) != 0 ||
        cursor_u8(&cursor, &is_member) != 0 ||
        cursor_block(&cursor, &ret_row->name) != 0 ||
        cursor_block(&cursor, &ret_row->term) != 0) {
        return false;
    }
    ret_row->is_member = is_member != 0;
    *position = inquiry->rows.size - cursor_left(&cursor);
    return true;
}

uint64_t inquiry_term(const struct inquiry *inquiry)
{
    return inquiry->term;
}

/* --- The end -------------------------------------------------------------- */

static struct inquiry *find(const struct node *node, uint64_t number)
{
    LIST_FOREACH (item, &node->security->inquiries) {
        struct inquiry *inquiry = LIST_ENTRY(item, struct inquiry, link);

        if (inquiry->number == number) {
            return inquiry;
        }
    }
    return NULL;
}

static void release(struct node *node, struct inquiry *inquiry)
{
    list_remove(&inquiry->link);
    node->security->inquiry_count--;
    buf_close(&inquiry->rows);
    mem_free(inquiry);
}

static void take_member(struct node *node, struct inquiry *inquiry, uint64_t id,
                        struct bytes term)
{
    const struct member *member = members_by_id(&node->members, id);

    for (uint32_t i = 0; i < inquiry->awaited_count; i++) {
        if (inquiry->awaited[i] == id) {
            inquiry->awaited[i] = inquiry->awaited[--inquiry->awaited_count];
            if (member != NULL) {
                add_row(inquiry, true, member->name, term);
            }
            return;
        }
    }
}

/* Ends the inquiry if nothing is left to wait for. */
static void settle(struct node *node, struct inquiry *inquiry)
{
    struct request *request = requests_find(node, inquiry->request);
    const struct inquiry_kind *kind = inquiry->kind;

    for (uint32_t i = inquiry->awaited_count; i > 0; i--) {
        uint64_t id = inquiry->awaited[i - 1];

        if (node->now_ms >= inquiry->deadline_ms ||
            links_member(node, id) == NULL) {
            take_member(node, inquiry, id, bytes_of(NULL, 0));
        }
    }
    if (request != NULL &&
        (inquiry->awaited_count > 0 || inquiry->awaits_workers) &&
        (kind->is_enough == NULL || !kind->is_enough(node, request, inquiry))) {
        return;
    }
    if (request != NULL && buf_error(&inquiry->rows) != 0) {
        request_fail(node, request, buf_error(&inquiry->rows));
    } else if (request != NULL) {
        kind->done(node, request, inquiry);
    }
    release(node, inquiry);
}

void inquiries_tick(struct node *node)
{
    struct list *all = &node->security->inquiries;
    struct list *next;

    for (struct list *item = all->next; item != all; item = next) {
        next = item->next;
        settle(node, LIST_ENTRY(item, struct inquiry, link));
    }
}

void inquiries_close(struct node *node)
{
    struct list *all = &node->security->inquiries;
    struct list *first;

    while ((first = list_take_first(all)) != NULL) {
        release(node, LIST_ENTRY(first, struct inquiry, link));
    }
}

/* --- Members -------------------------------------------------------------- */

/* Appends this member's answer to {Question, Argument}. */
static void answer(struct node *node, struct bytes asker, struct bytes question,
                   struct buf *term)
{
    struct etf_reader reader = etf_reader_of(question);
    bool is_pair = etf_read_tuple_of(&reader, 2) == 0;
    struct bytes argument;

    if (is_pair && etf_take_atom(&reader, "facts")) {
        facts_put(node, asker, term);
    } else if (is_pair && etf_take_atom(&reader, "disconnect")) {
        revoke_plan_disconnect(node, term);
    } else if (is_pair && etf_take_atom(&reader, "identity") &&
               etf_read_binary(&reader, &argument) == 0) {
        proofs_put(node, argument, term);
    } else if (is_pair && etf_take_atom(&reader, "links") &&
               etf_read_raw(&reader, &argument) == 0) {
        certificates_put(node, argument, term);
    } else {
        etf_put_atom(term, "no_answer");
    }
}

/* Sends {Number, Term}. */
static bool send_term(struct node *node, struct link *link, const char *kind,
                      uint64_t number, struct bytes term)
{
    struct buf body;
    bool is_sent;

    buf_init(&body, (size_t)2 * TERM_SIZE_MAX);
    TERM_PUT_TUPLE(&body, OF_U64(number), OF_RAW(term));
    is_sent =
        buf_error(&body) == 0 &&
        links_send(node, link, kind,
                   &(struct chunks_message){.body = buf_bytes(&body)}) == 0;
    buf_close(&body);
    return is_sent;
}

static int read_term(struct bytes body, uint64_t *ret_number,
                     struct bytes *ret_term)
{
    return TERM_MATCH_TUPLE(body, AS_U64(ret_number), AS_RAW(ret_term)) == 0
               ? 0
               : ERR_MALFORMED;
}

static int receive_question(struct node *node, struct link *link,
                            struct bytes body, struct blob *shared)
{
    struct bytes question;
    struct buf term;
    uint64_t number;

    (void)shared;
    if (read_term(body, &number, &question) != 0) {
        return ERR_MALFORMED;
    }
    buf_init(&term, TERM_SIZE_MAX);
    answer(node, link->inbox_peer.name, question, &term);
    if (buf_error(&term) != 0 ||
        !send_term(node, link, "security_answer", number, buf_bytes(&term))) {
        node->counters.dropped_messages++;
    }
    buf_close(&term);
    return 0;
}

static int receive_answer(struct node *node, struct link *link,
                          struct bytes body, struct blob *shared)
{
    struct inquiry *inquiry;
    struct bytes term;
    uint64_t number;

    (void)shared;
    if (read_term(body, &number, &term) != 0) {
        return ERR_MALFORMED;
    }
    inquiry = find(node, number);
    if (inquiry != NULL) {
        take_member(node, inquiry, link->member->id, term);
        settle(node, inquiry);
    }
    return 0;
}

const struct member_message inquiry_messages[] = {
    {.kind = "security_ask", .receive = receive_question},
    {.kind = "security_answer", .receive = receive_answer},
    {0},
};

static void ask_members(struct node *node, struct inquiry *inquiry,
                        struct bytes question)
{
    const struct member *member;
    struct buf term;

    buf_init(&term, TERM_SIZE_MAX);
    answer(node, node->self->name, question, &term);
    add_row(inquiry, true, node->self->name,
            buf_error(&term) == 0 ? buf_bytes(&term) : bytes_of(NULL, 0));
    buf_close(&term);
    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        struct link *link = links_member(node, member->id);

        if (member == node->self || (link == NULL && !member->is_expected)) {
            continue;
        }
        /* Members of earlier releases would never answer. */
        if (link != NULL &&
            (link->version.known == 0 ||
             link->version.known >= COMMAND_VERSION_4) &&
            send_term(node, link, "security_ask", inquiry->number, question)) {
            inquiry->awaited[inquiry->awaited_count++] = member->id;
        } else {
            add_row(inquiry, true, member->name, bytes_of(NULL, 0));
        }
    }
}

/* --- Workers -------------------------------------------------------------- */

/* A survey has the number of its inquiry, which may end first. */
static void worker_answered(struct node *node, void *user, struct bytes worker,
                            struct bytes term)
{
    struct inquiry *inquiry = find(node, (uintptr_t)user);

    if (inquiry != NULL) {
        add_row(inquiry, false, worker, term);
    }
}

static void workers_done(struct node *node, void *user)
{
    struct inquiry *inquiry = find(node, (uintptr_t)user);

    if (inquiry != NULL) {
        inquiry->awaits_workers = false;
        settle(node, inquiry);
    }
}

/* May end the inquiry. */
static int ask_workers(struct node *node, struct inquiry *inquiry,
                       struct bytes question)
{
    inquiry->awaits_workers = true;
    return surveys_start(node, &(struct survey_config){
                                   .question = question,
                                   .deadline_ms = inquiry->deadline_ms,
                                   .answered = worker_answered,
                                   .done = workers_done,
                                   .user = (void *)(uintptr_t)inquiry->number});
}

/* --- The start ------------------------------------------------------------ */

static struct inquiry *inquiry_new(struct node *node,
                                   const struct request *request,
                                   const struct inquiry_kind *kind)
{
    struct inquiry *inquiry = mem_alloc(sizeof(*inquiry));
    /* The other half is for a further step, and for the answer. */
    uint64_t half_ms = request->deadline.key > node->now_ms
                           ? (request->deadline.key - node->now_ms) / 2
                           : 0;

    if (inquiry == NULL) {
        return NULL;
    }
    /* Random, so that an answer for an earlier run fits no inquiry. */
    do {
        inquiry->number = (uint32_t)rng_next(&node->rng);
    } while (find(node, inquiry->number) != NULL);
    inquiry->kind = kind;
    inquiry->request = request->number;
    inquiry->term = consensus_term(node);
    inquiry->deadline_ms =
        node->now_ms + (half_ms < INQUIRY_MS ? half_ms : INQUIRY_MS);
    buf_init(&inquiry->rows, ROWS_SIZE_MAX);
    list_init(&inquiry->link);
    list_append(&node->security->inquiries, &inquiry->link);
    node->security->inquiry_count++;
    return inquiry;
}

void inquiry_start(struct node *node, struct request *request,
                   const struct inquiry_kind *kind, struct bytes argument)
{
    struct inquiry *inquiry = NULL;
    struct buf question; /* {security, {Question, Argument}} */
    size_t begin;
    int rv;

    buf_init(&question, TERM_SIZE_MAX);
    term_tagged(&question, "security");
    begin = question.size;
    term_tagged(&question, kind->question);
    if (argument.size == 0) {
        etf_put_nil(&question);
    } else {
        etf_put_raw(&question, argument);
    }
    rv = node->security->inquiry_count < INQUIRIES_MAX ? buf_error(&question)
                                                       : ERR_BUSY;
    if (rv == 0 && (inquiry = inquiry_new(node, request, kind)) == NULL) {
        rv = ERR_NOMEM;
    }
    if (rv == 0 && kind->asks_members) {
        ask_members(node, inquiry,
                    bytes_of(question.data + begin, question.size - begin));
    }
    if (rv == 0 && kind->asks_workers) {
        rv = ask_workers(node, inquiry, buf_bytes(&question));
    } else if (rv == 0) {
        settle(node, inquiry);
    }
    if (rv != 0) {
        request_fail(node, request, rv); /* the next tick frees the inquiry */
    }
    buf_close(&question);
}
