/* SPDX-License-Identifier: Apache-2.0
 * The surveys of this part, and a member's answers to them. */
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/security/internal.h"
#include "node/workers/surveys.h"

enum {
    INQUIRIES_MAX = 1024,
    INQUIRY_MS = 10000,
    TERM_SIZE_MAX = 64 * 1024, /* bytes of a question or an answer */
};

static struct link *link_to(const struct node *node,
                            const struct member *member, void *user)
{
    (void)user;
    return links_member(node, member->id);
}

static const struct survey_members members = {"security_ask", link_to};

/* Appends this member's answer to {Question, Argument}. */
static void answer(struct node *node, struct bytes asker, struct bytes question,
                   struct buf *term)
{
    struct bytes name = term_untag(question, "identity");
    struct bytes wanted = term_untag(question, "links");

    if (term_untag(question, "facts").size > 0) {
        facts_put(node, asker, term);
    } else if (term_untag(question, "disconnect").size > 0) {
        revoke_plan_disconnect(node, term);
    } else if (term_has_type(name, ETF_BINARY)) {
        proofs_put(node, term_binary(name), term);
    } else if (wanted.size > 0) {
        certificates_put(node, wanted, term);
    } else {
        etf_put_atom(term, "no_answer");
    }
}

static int receive_question(struct node *node, struct link *link,
                            struct bytes body, struct blob *shared)
{
    struct bytes question;
    struct buf term;
    uint64_t number;

    (void)shared;
    if (TERM_MATCH_TUPLE(body, AS_U64(&number), AS_RAW(&question)) != 0) {
        return ERR_MALFORMED;
    }
    buf_init(&term, TERM_SIZE_MAX);
    TERM_PUT_TUPLE(&term, OF_U64(number), OF_NEXT);
    answer(node, link->inbox_peer.name, question, &term);
    links_tell(node, link, "security_answer", &term);
    buf_close(&term);
    return 0;
}

static int receive_answer(struct node *node, struct link *link,
                          struct bytes body, struct blob *shared)
{
    struct bytes term;
    uint64_t number;

    (void)shared;
    if (TERM_MATCH_TUPLE(body, AS_U64(&number), AS_RAW(&term)) != 0) {
        return ERR_MALFORMED;
    }
    surveys_member_answer(node, &members, link, number, term);
    return 0;
}

const struct member_message inquiry_messages[] = {
    {.kind = "security_ask", .receive = receive_question},
    {.kind = "security_answer", .receive = receive_answer},
    {0},
};

static void ask(struct node *node, struct request *request,
                const struct inquiry_kind *kind, struct bytes question)
{
    /* The other half is for a further step, and for the answer. */
    uint64_t half_ms = request->deadline.key > node->now_ms
                           ? (request->deadline.key - node->now_ms) / 2
                           : 0;
    struct buf own;
    const struct survey_config survey = {
        .question = OF_TUPLE(OF_ATOM("security"), OF_RAW(question)),
        .omits_workers = !kind->asks_workers,
        .members = kind->asks_members ? &members : NULL,
        .member_question = OF_TUPLE(OF_RAW(question)),
        .own_answer = &own,
        .deadline_ms =
            node->now_ms + (half_ms < INQUIRY_MS ? half_ms : INQUIRY_MS),
        .answer_size_max = TERM_SIZE_MAX,
        .count = &node->security->inquiry_count,
        .is_enough = kind->is_enough,
        .report = kind->done};

    buf_init(&own, TERM_SIZE_MAX);
    if (kind->asks_members) {
        answer(node, node->self->name, question, &own);
    }
    surveys_answer(node, request, &survey);
    buf_close(&own);
}

void inquiry_start(struct node *node, struct request *request,
                   const struct inquiry_kind *kind, struct bytes argument)
{
    struct buf question;
    int rv;

    buf_init(&question, TERM_SIZE_MAX);
    term_tagged(&question, kind->question);
    if (argument.size == 0) {
        etf_put_nil(&question);
    } else {
        etf_put_raw(&question, argument);
    }
    rv = node->security->inquiry_count < INQUIRIES_MAX ? buf_error(&question)
                                                       : ERR_BUSY;
    if (rv == 0) {
        ask(node, request, kind, buf_bytes(&question));
    } else {
        request_fail(node, request, rv);
    }
    buf_close(&question);
}
