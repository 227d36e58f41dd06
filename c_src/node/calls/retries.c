/* SPDX-License-Identifier: Apache-2.0
 * Repeats calls that were lost with a leader. A call that changes something has
 * a request id of this member's session, which it keeps when it is forwarded,
 * so that it is carried out only once (command/sessions.h).
 *
 * Only the leader of the term in which a call was forwarded accepts it. So
 * after a repetition in a later term, the first attempt can't enter the log any
 * more. The new leader first applies its whole log. Then it either knows the
 * request id, or the call was never carried out. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/calls/internal.h"

enum { SESSION_RETRY_MS = 1000 };

/* --- The session ---------------------------------------------------------- */

static void open_session(struct node *node)
{
    struct own_session *own = &node->calls->own_session;
    const struct command command = {.type = COMMAND_OPEN_SESSION,
                                    .member.id = node->self->id,
                                    .member.nonce = own->nonce};

    if (consensus_leader(node) == 0 || node->now_ms < own->due_ms) {
        return;
    }
    own->due_ms = node->now_ms + SESSION_RETRY_MS;
    consensus_submit(node, &command);
}

void retries_tick(struct node *node)
{
    struct own_session *own = &node->calls->own_session;
    const struct session *session =
        sessions_of(&node->machine.sessions, node->self->id);

    if (own->index != 0 && session != NULL && session->index == own->index) {
        return;
    }
    if (own->index != 0 || own->nonce == 0) {
        /* There is no session yet, or it was removed in favour of other
         * members'. */
        *own = (struct own_session){.nonce = rng_next(&node->rng) | 1};
    }
    if (session != NULL && session->nonce == own->nonce) {
        own->index = session->index;
        return;
    }
    open_session(node);
}

void retries_give_id(struct node *node, struct request *request)
{
    struct own_session *own = &node->calls->own_session;

    if (request->call == NULL || request->id.number != 0 || own->index == 0 ||
        handler_of(node, &request->api)->repeat != HANDLER_BY_COMMAND) {
        return;
    }
    own->number++;
    request->id = (struct request_id){
        .member = node->self->id, .session = own->index, .number = own->number};
}

bool retries_may(const struct node *node, const struct request *request)
{
    return request->api.route == API_READ || request->id.number != 0 ||
           handler_of(node, &request->api)->repeat == HANDLER_AGAIN;
}

/* --- Results of earlier attempts ------------------------------------------ */

bool retries_answer(struct node *node, struct request *request)
{
    const struct handler *handler = handler_of(node, &request->api);
    struct command command = {.type = handler->command,
                              .request = request->id,
                              .id = request->api.id,
                              .worker = request->api.worker,
                              .name.key = request->api.name};
    struct command_result result;

    if (!command_recall(&node->machine, &command, &result)) {
        return false;
    }
    /* Continues as if the command had just been applied. */
    handler->applied(node, request, &result);
    return true;
}
