/* SPDX-License-Identifier: Apache-2.0
 * Collects the workers' replies to a question about the configuration. Each
 * reply is {applied | refused | applying, Revision, [{Module, Reason}]}. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/configuration/internal.h"
#include "node/workers/surveys.h"

#include <stdlib.h>

enum {
    REASONS_SIZE_MAX = 16 * 1024, /* bytes, of one worker */
    /* Of the caller's time, this part is left for the answer. */
    RESERVE_SHARE = 10,
};

static void discard(void *user)
{
    struct config_inquiry *inquiry = (struct config_inquiry *)user;

    for (size_t i = 0; i < inquiry->count; i++) {
        mem_free((void *)(uintptr_t)inquiry->replies[i].reasons.data);
    }
    buf_close(&inquiry->items);
    mem_free(inquiry);
}

static void read_reply(struct bytes raw, struct config_reply *reply)
{
    struct bytes status;
    struct bytes reasons;

    if (TERM_MATCH_TUPLE(raw, AS_ATOM(&status), AS_U64(&reply->revision),
                         AS_RAW(&reasons)) != 0) {
        reply->status = CONFIG_SILENT;
    } else if (bytes_is(status, "refused")) {
        void *copy = reasons.size <= REASONS_SIZE_MAX
                         ? mem_copy(reasons.data, reasons.size)
                         : NULL;

        reply->status = CONFIG_REFUSED;
        reply->reasons = bytes_of(copy, copy == NULL ? 0 : reasons.size);
    } else {
        reply->status =
            bytes_is(status, "applied") ? CONFIG_APPLIED : CONFIG_APPLYING;
    }
}

static void answered(struct node *node, void *user, struct bytes worker,
                     struct bytes answer)
{
    struct config_inquiry *inquiry = (struct config_inquiry *)user;
    struct config_reply *reply = &inquiry->replies[inquiry->count++];

    (void)node;
    ensure(worker.size <= sizeof(reply->name));
    memcpy(reply->name, worker.data, worker.size);
    reply->name_size = worker.size;
    read_reply(answer, reply);
}

static int compare_replies(const void *first, const void *second)
{
    const struct config_reply *a = (const struct config_reply *)first;
    const struct config_reply *b = (const struct config_reply *)second;

    return bytes_compare(bytes_of(a->name, a->name_size),
                         bytes_of(b->name, b->name_size));
}

static void done(struct node *node, void *user)
{
    struct config_inquiry *inquiry = (struct config_inquiry *)user;
    struct request *request = requests_find(node, inquiry->request);

    if (request != NULL) {
        qsort(inquiry->replies, inquiry->count, sizeof(inquiry->replies[0]),
              compare_replies);
        inquiry->done(node, request, inquiry);
    }
    discard(inquiry);
}

/* Any other error would tell the caller that nothing has changed. */
static void fail(struct node *node, struct request *request, bool is_changed,
                 int err)
{
    request_fail(node, request, is_changed ? ERR_TIMEOUT : err);
}

void config_inquire(struct node *node, struct request *request,
                    struct config_inquiry inquiry, struct term_value question,
                    uint64_t wait_ms)
{
    struct config_inquiry *kept =
        mem_alloc(sizeof(*kept) + node->machine.registry.workers.count *
                                      sizeof(struct config_reply));
    const struct survey_config survey = {.question = question,
                                         .deadline_ms = node->now_ms + wait_ms,
                                         .answered = answered,
                                         .done = done,
                                         .discard = discard,
                                         .user = kept};
    int rv;

    if (kept == NULL) {
        buf_close(&inquiry.items);
        fail(node, request, inquiry.is_changed, ERR_NOMEM);
        return;
    }
    *kept = inquiry;
    kept->request = request->number;
    kept->replies = (struct config_reply *)(void *)(kept + 1);
    rv = surveys_start(node, &survey);
    if (rv != 0) {
        discard(kept);
        fail(node, request, inquiry.is_changed, rv);
    }
}

uint64_t config_time_left_ms(const struct node *node,
                             const struct request *request)
{
    uint64_t until_ms = node->now_ms + request->api.timeout_ms / RESERVE_SHARE;

    return request->deadline.key > until_ms ? request->deadline.key - until_ms
                                            : 0;
}

size_t config_count_replies(const struct config_inquiry *inquiry,
                            enum config_status status)
{
    size_t count = 0;

    for (size_t i = 0; i < inquiry->count; i++) {
        count += inquiry->replies[i].status == status;
    }
    return count;
}

static void put_reasons_of(struct buf *answer, const struct config_reply *reply)
{
    struct term_iterator rows = term_elements(reply->reasons);
    struct bytes module;
    struct bytes reason;

    while (term_next(&rows) && TERM_MATCH_TUPLE(rows.value, AS_RAW(&module),
                                                AS_RAW(&reason)) == 0) {
        struct term_map map = term_map_begin(term_cons(answer));

        pair_atom_bytes(&map, "worker",
                        bytes_of(reply->name, reply->name_size));
        pair_raw(&map, "module", module);
        pair_raw(&map, "reason", reason);
    }
}

void config_put_reasons(struct buf *answer,
                        const struct config_inquiry *inquiry)
{
    for (size_t i = 0; i < inquiry->count; i++) {
        put_reasons_of(answer, &inquiry->replies[i]);
    }
    etf_put_nil(answer);
}
