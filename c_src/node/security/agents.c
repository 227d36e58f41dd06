/* SPDX-License-Identifier: Apache-2.0
 * Workers enforce revocations on their links to each other, and agree on a
 * cookie for each pair of them during a rotation (quorate_credentials.erl). No
 * cookie passes here, only their ids. */
#include "node/workers/agents.h"

#include "api/results.h"
#include "base/err.h"
#include "etf/build.h"
#include "node/links/secrets.h"
#include "node/links/trust.h"
#include "node/security/internal.h"
#include "security/cookies.h"

enum { IDS_SIZE_MAX = 128, ARGUMENT_SIZE_MAX = 1024 }; /* bytes */

/* In link->security_told: the worker was attached to another member. */
#define TOLD_UNATTACHED (UINT64_C(1) << 31)

/* Returns a number that changes with the message; 0: there is none. */
static uint64_t updates_of(const struct node *node)
{
    const struct revocations *revoked = trust_revoked(node);

    return (uint64_t)revoked->sum << 32 | revoked->count << 1 |
           cookies_have_alternate(secrets_cookies(node));
}

/* Writes the message to node->result, and returns whether that has worked. */
static bool put_updates(struct node *node)
{
    struct buf *body = result_begin(node);
    struct term_map map = term_map_begin(body);

    pair_binary(&map, "revoked", revocations_bytes(trust_revoked(node)));
    pair_bool(&map, "rotates", cookies_have_alternate(secrets_cookies(node)));
    return buf_error(body) == 0;
}

static void tell(struct node *node, const struct agent *agent, uint64_t updates)
{
    if (put_updates(node)) {
        links_send_pid(node, agent->link, agent->pid, "security");
        agent->link->security_told = updates;
    }
}

/* Their embedded member may be the revoked node. */
static void tell_other_workers(struct node *node, uint64_t updates)
{
    struct link *link = NULL;

    while ((link = links_next(node, link)) != NULL) {
        struct buf *out;
        size_t begin;

        if ((link->security_told & ~TOLD_UNATTACHED) == updates ||
            registry_worker(&node->machine.registry, link->inbox_peer.name) ==
                NULL ||
            !put_updates(node)) {
            continue;
        }
        out = peer_out(link->peer);
        begin = outbox_begin(links_inbox(node), "quorate_credentials",
                             "security", out);
        buf_put_bytes(out, buf_bytes(&node->result.term));
        outbox_end(out, begin);
        link->security_told = updates | TOLD_UNATTACHED;
    }
}

void security_tell_agents(struct node *node)
{
    uint64_t updates = updates_of(node);
    const struct agent *agent;
    size_t position = 0;

    if (updates == 0 && !node->security->had_updates) {
        return;
    }
    node->security->had_updates = updates != 0;
    while ((agent = agents_next(node, &position)) != NULL) {
        if (agent->link != NULL && agent->link->security_told != updates) {
            tell(node, agent, updates);
        }
    }
    if (trust_revoked(node)->count > 0) {
        tell_other_workers(node, updates);
    }
}

/* This part comes before `workers`, so the message precedes `attached`, which
 * the start of the node's applications waits for. */
void security_event(struct node *node, const struct command_event *event)
{
    const struct agent *agent;

    if (event->type != EVENT_LEASE_GRANTED || updates_of(node) == 0) {
        return;
    }
    agent = agents_find(node, event->worker->name);
    if (agent != NULL && agent->link != NULL) {
        tell(node, agent, updates_of(node));
    }
}

/* --- security:exchange_cookie_ids ----------------------------------------- */

/* Answers [{Worker, Ids | no_answer}]. */
static void pass_ids(struct node *node, struct request *request,
                     const struct survey *survey)
{
    struct buf *result = result_begin(node);
    struct survey_row row;

    for (size_t position = 0; survey_next(survey, &position, &row);) {
        term_cons(result);
        etf_put_tuple(result, 2);
        results_put_node(result, row.name);
        if (row.term.size == 0 || row.term.size > IDS_SIZE_MAX) {
            etf_put_atom(result, "no_answer");
        } else {
            etf_put_raw(result, row.term);
        }
    }
    etf_put_nil(result);
    request_finish(node, request);
}

/* A worker speaks only for itself. */
static void start(struct node *node, struct request *request)
{
    static const struct inquiry_kind kind = {
        .question = "cookies", .asks_workers = true, .done = pass_ids};
    struct buf argument;

    if (request->link == NULL || request->api.meta.size > IDS_SIZE_MAX) {
        request_fail(node, request, ERR_LIMIT);
        return;
    }
    buf_init(&argument, ARGUMENT_SIZE_MAX);
    etf_put_tuple(&argument, 2);
    results_put_node(&argument, request->link->inbox_peer.name);
    etf_put_raw(&argument, request->api.meta);
    if (buf_error(&argument) == 0) {
        inquiry_start(node, request, &kind, buf_bytes(&argument));
    } else {
        request_fail(node, request, buf_error(&argument));
    }
    buf_close(&argument);
}

const struct handler security_agent_handlers[] = {
    {.type = API_SECURITY_COOKIES, .start = start},
    {0},
};
