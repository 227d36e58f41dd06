/* SPDX-License-Identifier: Apache-2.0
 * Management calls and the audit log (node/audit_log/). Such a call waits until
 * its record is on disk, so that a crash leaves no change without a record. It
 * doesn't wait long: a member with a broken disk needs management most. */
#include "etf/writer.h"
#include "node/audit_log/audit_log.h"
#include "node/calls/internal.h"

enum { PATIENCE_MS = 1000 };

static struct audit_entry *begin(struct node *node, const struct link *link,
                                 const struct call *call, bool is_accepted)
{
    const struct call_arrival *arrival = &node->calls->arrival;

    return audit_begin(
        node, &(struct audit_call){
                  .link = link,
                  .function = arrival->audited,
                  .args = arrival->is_decoded ? call->args : bytes_of(NULL, 0),
                  .is_accepted = is_accepted});
}

void audited_refuse(struct node *node, const struct link *link,
                    const struct call *call)
{
    audit_answered(node, begin(node, link, call, false),
                   buf_bytes(&node->result.term));
}

void audited_accept(struct node *node, const struct call *call,
                    struct request *request)
{
    request->entry = begin(node, request->link, call, true);
    list_append(&node->calls->unrecorded, &request->queue);
}

void audited_finish(struct node *node, struct request *request)
{
    const struct call_splice *splice = &node->result.splice;

    audit_answered(node, request->entry,
                   splice->blob != NULL && splice->at == 0
                       ? splice->bytes
                       : buf_bytes(&node->result.term));
    request->entry = NULL;
}

/* The calls keep their order. */
void audited_turn(struct node *node)
{
    const struct list *waiting = &node->calls->unrecorded;

    while (!list_is_empty(waiting)) {
        struct request *request =
            LIST_ENTRY(waiting->next, struct request, queue);

        if (!audit_may_proceed(
                node, request->entry,
                size_min(PATIENCE_MS, request->api.timeout_ms / 2))) {
            return;
        }
        list_remove(&request->queue);
        if (request->link == NULL &&
            (handler_of(node, &request->api)->start != NULL ||
             validation_is_big(&request->api))) {
            request_drop(node, request); /* these rely on a caller */
        } else if (request->api.route == API_LOCAL &&
                   handler_answer(node, &request->api, result_begin(node))) {
            request_finish(node, request);
        } else {
            request_proceed(node, request);
        }
    }
}

/* --- quorate:audit_log() -------------------------------------------------- */

static void was_read(struct node *node, uint64_t number, int rv,
                     struct bytes records)
{
    struct request *request = requests_find(node, number);

    if (request != NULL && rv != 0) {
        request_fail(node, request, rv);
    } else if (request != NULL) {
        etf_put_raw(result_begin(node), records);
        request_finish(node, request);
    }
}

static void start_read(struct node *node, struct request *request)
{
    int rv = audit_read(node, request->api.limit, was_read, request->number);

    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

const struct handler audited_handlers[] = {
    {.type = API_AUDIT_LOG, .start = start_read},
    {0},
};
