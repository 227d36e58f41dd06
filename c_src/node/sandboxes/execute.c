/* SPDX-License-Identifier: Apache-2.0
 * execute_with_quorum: after a linearizable read has proved a quorum, a
 * function runs on a node of the user, as by `erpc:call`. Its result is
 * returned with a token.
 *
 * The function continues when its caller gives up or is gone, and when the
 * quorum is lost: ending it would not undo what it has done. The token
 * distinguishes late effects from newer ones.
 *
 * Only callers with the right to manage can choose another node than their own,
 * because a member has links to nodes that the caller may not reach. */
#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/keys.h"
#include "node/links/access.h"
#include "node/sandboxes/internal.h"

enum { RESULT_SIZE_MAX = 1024 * 1024 /* bytes; results are validated */ };

struct execution {
    struct request *request;
    struct link *link; /* where the function runs; ends with it */
    uint64_t token;
    size_t reference_size;
    uint8_t
        reference[INBOX_REFERENCE_SIZE_MAX]; /* key in sandboxes->executions */
};

static struct bytes reference_of(const struct execution *execution)
{
    return bytes_of(execution->reference, execution->reference_size);
}

static void forget(struct node *node, struct execution *execution)
{
    (void)map_remove(&node->sandboxes->executions, reference_of(execution));
    execution->request->execution = NULL;
    mem_free(execution);
}

static void forget_request(struct node *node, struct request *request)
{
    struct execution *execution = request->execution;

    if (execution != NULL) {
        outbox_demonitor(links_inbox(node), &execution->link->inbox_peer,
                         reference_of(execution),
                         peer_out(execution->link->peer));
        forget(node, execution);
    }
}

/* Answers with {error, {What, Node}}. */
static void fail_node(struct node *node, struct request *request,
                      const char *what, struct bytes name)
{
    etf_put_atom_bytes(results_begin_error(result_begin(node), what), name);
    request_finish(node, request);
}

/* Starts the function, and adds `execution` to the table. On error nothing was
 * sent. */
static int spawn(struct node *node, struct execution *execution,
                 struct bytes args)
{
    const struct api_mfa *mfa = &execution->request->api.mfa;
    struct link *link = execution->link;
    const struct call *caller = execution->request->call;
    struct outbox_call call = {
        .module = mfa->module, .function = mfa->function, .args = args};
    struct buf reference;
    int rv;

    if (caller != NULL) {
        call.leader = caller->leader;
    }
    /* Reserved first, since a sent message can't be taken back. */
    rv = map_reserve(&node->sandboxes->executions,
                     node->sandboxes->executions.count + 1);
    if (rv != 0) {
        return rv;
    }
    buf_init(&reference, INBOX_REFERENCE_SIZE_MAX);
    rv = buf_reserve(&reference, INBOX_REFERENCE_SIZE_MAX) == NULL
             ? ERR_NOMEM
             : outbox_spawn(links_inbox(node), &link->inbox_peer, &call,
                            peer_out(link->peer), &reference);
    if (rv == 0) {
        ensure(buf_error(&reference) == 0);
        execution->reference_size = reference.size;
        memcpy(execution->reference, reference.data, reference.size);
        rv = map_put(&node->sandboxes->executions, reference_of(execution),
                     execution);
        ensure(rv == 0);
    }
    buf_close(&reference);
    return rv;
}

static int spawn_fun(struct node *node, struct execution *execution,
                     struct bytes fun)
{
    struct buf args;
    int rv;

    buf_init(&args, (size_t)2 * API_MFA_SIZE_MAX);
    etf_put_list(&args, 2);
    etf_put_raw(&args, fun);
    etf_put_nil(&args); /* the fun's arguments */
    etf_put_nil(&args);
    rv = buf_error(&args);
    rv = rv == 0 ? spawn(node, execution, buf_bytes(&args)) : rv;
    buf_close(&args);
    return rv;
}

static void begin(struct node *node, struct request *request, struct link *link)
{
    struct execution *execution = mem_alloc(sizeof(*execution));
    int rv = ERR_NOMEM;

    if (execution != NULL) {
        execution->request = request;
        execution->link = link;
        execution->token =
            command_epoch(&node->machine, node->machine.applied_index);
        rv = request->api.mfa.is_fun
                 ? spawn_fun(node, execution, request->api.mfa.args)
                 : spawn(node, execution, request->api.mfa.args);
    }
    if (rv == 0) {
        request->execution = execution;
        request->forget = forget_request;
    } else {
        mem_free(execution);
        request_fail(node, request, rv == ERR_LIMIT ? ERR_BUSY : rv);
    }
}

static void execute_at_read(struct node *node, struct request *request)
{
    struct bytes name = request->api.run_on;
    struct link *link = request->link;
    uint32_t up = members_up(&node->members);

    if (link == NULL) {
        request_drop(node, request); /* nobody waits for the result */
        return;
    }
    if (name.size > 0) {
        link = links_find(node, name);
    }
    if (up < request->api.required) {
        results_put_error_number(result_begin(node), "too_few_members", up);
        request_finish(node, request);
    } else if (link == NULL) {
        fail_node(node, request, "not_connected", name);
    } else if (peer_is_busy(link->peer)) {
        request_fail(node, request, ERR_BUSY);
    } else {
        begin(node, request, link);
    }
}

/* Appends {error, {exception, Class, Reason}}; the reason of a signal is
 * {signal, Reason}. */
static void put_exception(struct buf *result, const char *class, bool is_signal,
                          struct bytes reason)
{
    TERM_PUT_TUPLE(result, OF_ATOM("error"),
                   OF_TUPLE(OF_ATOM("exception"), OF_ATOM(class), OF_NEXT));
    if (is_signal) {
        term_tagged(result, "signal");
    }
    etf_put_raw(result, reason);
}

static void put_outcome(struct buf *result, enum call_outcome outcome,
                        struct bytes message, uint64_t token)
{
    switch (outcome) {
    case OUTCOME_RETURN:
        results_put_ok_tuple(result, 3);
        etf_put_raw(result, message);
        etf_put_u64(result, token);
        return;
    case OUTCOME_THROW:
        put_exception(result, "throw", false, message);
        return;
    case OUTCOME_EXIT:
        put_exception(result, "exit", false, message);
        return;
    case OUTCOME_ERROR:
        put_exception(result, "error", false, message);
        return;
    case OUTCOME_SIGNAL:
        put_exception(result, "exit", true, message);
        return;
    case OUTCOME_REFUSED:
        results_put_error_raw(result, "refused", message);
        return;
    case OUTCOME_TOO_BIG:
        results_put_error(result, "too_big");
        return;
    case OUTCOME_LOST:
        break; /* it may have run */
    }
    results_put_error_code(result, ERR_TIMEOUT);
}

/* Its type is that of all inbox handlers. */
/* cppcheck-suppress constParameter */
void execute_result(struct node *node, struct link *link,
                    const struct inbox_event *event)
{
    struct execution *execution = (struct execution *)map_get(
        &node->sandboxes->executions, event->reference);
    struct bytes message = event->message;
    struct request *request;
    uint64_t token;

    if (execution == NULL) {
        return;
    }
    request = execution->request;
    token = execution->token;
    forget(node, execution);
    if (event->outcome == OUTCOME_LOST && request->link == link) {
        request_drop(node, request); /* the caller was on the lost node */
        return;
    }
    if (message.size > RESULT_SIZE_MAX) {
        results_put_error(result_begin(node), "too_big");
    } else if (etf_keys_differ(message, rng_next(&node->rng)) != 0) {
        results_put_error(result_begin(node), "unreadable");
    } else {
        put_outcome(result_begin(node), event->outcome, message, token);
    }
    request_finish(node, request);
}

const struct handler execute_handlers[] = {
    {.type = API_EXECUTE, .at_read = execute_at_read},
    {0},
};
