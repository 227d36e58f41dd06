/* SPDX-License-Identifier: Apache-2.0
 * Sends the answer to a call: to the calling process, or to the member that
 * forwarded the call. Big results are not copied. */
#include "api/results.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/calls/internal.h"

static size_t put_splice(const struct call_splice *splice, struct buf *out)
{
    struct peer *peer = (struct peer *)splice->arg;

    if (out != peer_out(peer)) {
        buf_put_bytes(out, splice->bytes);
        return 0;
    }
    peer_out_shared(peer, splice->bytes, splice->blob);
    return splice->bytes.size;
}

/* Returns whether a result is an error of the cluster, and not of the call. */
static bool is_failure(struct bytes result)
{
    /* {error, ...} as etf/writer.h encodes it; cheaper than a reader. */
    static const char head[] = "h\2w\5error";
    static const int failures[] = {ERR_TIMEOUT,  ERR_NO_QUORUM,   ERR_BUSY,
                                   ERR_NO_SPACE, ERR_NO_CAPACITY, ERR_IO,
                                   ERR_NOMEM,    ERR_CORRUPT,     ERR_STORE};
    const size_t head_size = sizeof(head) - 1;
    struct bytes reason;
    struct bytes name;

    if (result.size <= head_size || memcmp(result.data, head, head_size) != 0) {
        return false;
    }
    reason = term_untag(result, "error");
    name = term_atom(reason);
    for (size_t i = 0; i < sizeof(failures) / sizeof(failures[0]); i++) {
        if (bytes_is(name, err_atom(failures[i]))) {
            return true;
        }
    }
    /* {no_capacity, Counts} */
    return term_untag(reason, err_atom(ERR_NO_CAPACITY)).size > 0;
}

void answer_reply(struct node *node, struct link *link, const struct call *call,
                  const struct call_result *result)
{
    node->counters.failed_calls += is_failure(result->value) ? 1 : 0;
    answer_send(node, link, call, result);
}

void answer_send(struct node *node, struct link *link, const struct call *call,
                 const struct call_result *result)
{
    if (call->answers_to.size > 0 &&
        call_reply_batched(links_inbox(node), &link->inbox_peer, call, result,
                           peer_batch(link->peer), peer_out(link->peer))) {
        return;
    }
    if (result->insert != NULL) {
        node->result.splice.put = put_splice;
        node->result.splice.arg = link->peer;
    }
    call_reply(links_inbox(node), &link->inbox_peer, call, result,
               peer_out(link->peer));
}

/* Returns the result in node->result, or an error if it could not be built. */
struct call_result answer_result(struct node *node)
{
    struct call_result result = {.type = CALL_VALUE};

    if (buf_error(&node->result.term) != 0) {
        int err = buf_error(&node->result.term);

        buf_close(&node->result.term);
        results_put_error_code(result_begin(node), err);
    }
    result.value = buf_bytes(&node->result.term);
    result.insert =
        node->result.splice.blob != NULL ? &node->result.splice : NULL;
    return result;
}

/* Fills `body` with the result in node->result. A big one is moved to
 * `body->blob`. ERR_NOMEM. */
static int take_result(struct node *node, struct chunks_message *body)
{
    const struct call_splice *splice = &node->result.splice;
    struct bytes result = buf_bytes(&node->result.term);

    if (splice->blob != NULL) {
        body->body = splice->bytes;
        body->blob = blob_hold(splice->blob);
        body->end =
            bytes_of(result.data + splice->at, result.size - splice->at);
        return 0;
    }
    body->body = result;
    if (result.size > CHUNKS_MESSAGE_MIN) {
        body->blob = blob_take(&node->result.term);
        return body->blob == NULL ? ERR_NOMEM : 0;
    }
    return 0;
}

/* Sends the result to the member that forwarded the call. */
static int send_result(struct node *node, const struct request *request)
{
    struct chunks_message body = {0};
    struct buf head;
    int rv;

    buf_init(&head, CHUNKS_CHUNK_MAX / 2);
    TERM_PUT_TUPLE(&head, OF_U64(request->forward_number), OF_NEXT);
    buf_put(&head, node->result.term.data, node->result.splice.at);
    rv = buf_error(&head);
    rv = rv != 0 ? rv : take_result(node, &body);
    if (rv == 0) {
        body.head = buf_bytes(&head);
        rv = links_send(node, request->link, "forwarded", &body);
    }
    blob_release(body.blob);
    buf_close(&head);
    return rv;
}

void request_ok(struct node *node, struct request *request)
{
    results_put_ok(result_begin(node));
    request_finish(node, request);
}

void request_refuse(struct node *node, struct request *request,
                    const char *atom)
{
    results_put_error(result_begin(node), atom);
    request_finish(node, request);
}

void request_badarg(struct node *node, struct request *request,
                    const char *what)
{
    results_put_badarg_atom(result_begin(node), what);
    request_finish(node, request);
}

void request_acknowledge(struct node *node, struct request *request,
                         const struct command_result *result)
{
    if (result->rv == 0) {
        request_ok(node, request);
    } else {
        request_fail(node, request, result->rv);
    }
}

void answer_forwarded(struct node *node, const struct request *request)
{
    int rv = send_result(node, request);

    if (rv != 0) {
        results_put_error_code(result_begin(node), rv);
        /* If memory doesn't even suffice for the error, that member's timeout
         * ends the call. */
        if (send_result(node, request) != 0) {
            node->counters.dropped_messages++;
        }
    }
}
