/* SPDX-License-Identifier: Apache-2.0
 * /api/locks: a page of quorum_manager:locks(). */
#include "registry/locks.h"

#include "api/results.h"
#include "base/err.h"
#include "node/dashboard/internal.h"
#include "node/eviction/walk.h"

#include "json/json.h"

enum { ROWS_DEFAULT = 100 };

/* Appends the row of the listing, with `key` as its last field. */
static void put_lock(struct node *node, const struct sandbox *lock,
                     struct buf *body)
{
    struct buf *row = result_begin(node);
    struct lock_use use;
    struct buf room;
    int rv;

    results_put_lock_with(
        row, lock,
        lock_readable_holder(lock_option_of(lock->options).holder, &room),
        parts_describe_lock(node, lock->id, &use) ? &use : NULL);
    buf_close(&room);
    rv = buf_error(row);
    body->error = rv != 0 ? rv : json_put_term(body, buf_bytes(row));
    result_end(node);
    if (buf_error(body) == 0) {
        buf_truncate(body, body->size - 1); /* the closing brace */
        buf_printf(body, ",\"key\":\"");
        json_put_percent(body, lock->id);
        buf_printf(body, "\"}");
    }
}

static void put_page(struct node *node, struct sandbox_walk *walk,
                     uint64_t limit, struct buf *body)
{
    const struct sandbox *lock = sandbox_walk_next(walk);
    struct bytes last = bytes_of(NULL, 0);

    buf_printf(body, "{\"locks\":[");
    for (uint64_t i = 0; i < limit && lock != NULL && buf_error(body) == 0;
         i++) {
        buf_printf(body, "%s", i == 0 ? "" : ",");
        put_lock(node, lock, body);
        last = lock->id;
        lock = sandbox_walk_next(walk);
    }
    last = lock != NULL ? last : walk->page.last;
    if (last.size > 0) {
        buf_printf(body, "],\"next\":\"");
        json_put_percent(body, last);
        buf_printf(body, "\"");
    } else {
        buf_printf(body, "],\"next\":null");
    }
}

/* During an outage it shows the locks in memory, which include all that are
 * held, and says why it is incomplete. */
void dashboard_locks(struct node *node, const struct http_request *request,
                     struct http_answer *answer)
{
    char texts[2][HTTP_TARGET_SIZE_MAX];
    struct eviction_query query = {
        .kind = RECORDS_LOCKS,
        .prefix = http_request_value(request, "prefix", texts[0]),
        .after = http_request_value(request, "after", texts[1])};
    uint64_t limit = ROWS_DEFAULT;
    struct dashboard_found found;
    struct sandbox_walk walk;

    if (!http_request_number(request, "limit", 1, DASHBOARD_ROWS_MAX, &limit)) {
        dashboard_refuse(answer, 400, "limit must be a number from 1 to 1000");
        return;
    }
    query.limit = (uint32_t)limit + 1; /* to see whether there are more */
    found = dashboard_scan(node, request, answer, &query);
    if (answer->is_pending) {
        return;
    }
    sandbox_walk_begin(&walk, &node->machine.registry, &query, &found.page);
    put_page(node, &walk, limit, &answer->body);
    if (found.rv != 0) {
        buf_printf(&answer->body, ",\"evicted_error\":\"%s\"",
                   err_atom(found.rv));
    }
    buf_printf(&answer->body, "}");
}
