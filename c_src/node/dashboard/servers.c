/* SPDX-License-Identifier: Apache-2.0
 * /api/servers and /api/server-keys. Neither examines other modules' servers.
 */
#include "registry/servers.h"

#include "node/dashboard/internal.h"
#include "node/eviction/walk.h"
#include "node/server_modules/server_modules.h"

#include "json/json.h"

enum { ROWS_DEFAULT = 100, EXAMINED_MAX = 5000 };

void dashboard_servers(struct node *node, const struct http_request *request,
                       struct http_answer *answer)
{
    char text[HTTP_TARGET_SIZE_MAX];
    struct buf *view = result_begin(node);
    int rv;

    server_modules_put_view(node, http_request_value(request, "module", text),
                            view);
    rv = buf_error(view);
    answer->body.error =
        rv != 0
            ? rv
            : json_put_with_keys(&answer->body, buf_bytes(view), NULL, "id");
    result_end(node);
}

static bool matches(const struct sandbox *sandbox, struct bytes status)
{
    return (status.size == 0 ||
            bytes_is(status, sandbox->status == SANDBOX_SLEEPING ? "asleep"
                                                                 : "awake")) &&
           registry_module_of(sandbox).size > 0;
}

static void put_keys(struct sandbox_walk *walk, struct bytes status,
                     uint64_t limit, struct buf *body)
{
    const struct sandbox *sandbox = sandbox_walk_next(walk);
    struct bytes last = bytes_of(NULL, 0);
    uint64_t count = 0;

    buf_printf(body, "{\"servers\":[");
    for (size_t i = 0; i < EXAMINED_MAX && count < limit && sandbox != NULL;
         i++) {
        if (matches(sandbox, status)) {
            buf_printf(body, "%s", count++ == 0 ? "" : ",");
            dashboard_begin_sandbox(body, sandbox);
            buf_printf(body, "}");
        }
        last = sandbox->id;
        sandbox = sandbox_walk_next(walk);
    }
    last = sandbox != NULL ? last : walk->page.last;
    if (last.size > 0) {
        buf_printf(body, "],\"next\":\"");
        json_put_percent(body, last);
        buf_printf(body, "\"}");
    } else {
        buf_printf(body, "],\"next\":null}");
    }
}

void dashboard_server_keys(struct node *node,
                           const struct http_request *request,
                           struct http_answer *answer)
{
    char texts[3][HTTP_TARGET_SIZE_MAX];
    struct eviction_query query = {
        .kind = RECORDS_SANDBOXES,
        .prefix = http_request_value(request, "prefix", texts[0]),
        .after = http_request_value(request, "after", texts[1])};
    struct bytes status = http_request_value(request, "status", texts[2]);
    struct dashboard_found found = {.rv = 0};
    uint64_t limit = ROWS_DEFAULT;
    struct sandbox_walk walk;

    if (status.size > 0 && !bytes_is(status, "awake") &&
        !bytes_is(status, "asleep")) {
        dashboard_refuse(answer, 400, "status must be awake or asleep");
        return;
    }
    if (!http_request_number(request, "limit", 1, DASHBOARD_ROWS_MAX, &limit)) {
        dashboard_refuse(answer, 400, "limit must be a number from 1 to 1000");
        return;
    }
    query.limit = (uint32_t)limit + 1; /* to see whether there are more */
    if (!bytes_is(status, "awake")) {
        found = dashboard_scan(node, request, answer, &query);
    }
    if (dashboard_has_found(answer, &found)) {
        sandbox_walk_begin(&walk, &node->machine.registry, &query, &found.page);
        put_keys(&walk, status, limit, &answer->body);
    }
}
