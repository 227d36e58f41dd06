/* SPDX-License-Identifier: Apache-2.0
 * /api/servers and /api/server-keys. Neither examines other modules' servers.
 */
#include "registry/servers.h"

#include "node/dashboard/internal.h"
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
        rv != 0 ? rv : json_put_term(&answer->body, buf_bytes(view));
    result_end(node);
}

struct key_search {
    struct bytes prefix;
    struct bytes after;
    struct bytes status;
    uint64_t limit;
};

static bool is_in_range(const struct sandbox *sandbox, struct bytes prefix)
{
    return sandbox != NULL && sandbox->id.size >= prefix.size &&
           bytes_equal(bytes_of(sandbox->id.data, prefix.size), prefix);
}

static bool matches(const struct sandbox *sandbox, struct bytes status)
{
    return (status.size == 0 ||
            bytes_is(status, sandbox->status == SANDBOX_SLEEPING ? "asleep"
                                                                 : "awake")) &&
           registry_module_of(sandbox).size > 0;
}

static void put_keys(const struct tree *all, const struct key_search *search,
                     struct buf *body)
{
    const struct sandbox *sandbox =
        bytes_compare(search->after, search->prefix) < 0
            ? tree_from(all, search->prefix)
            : tree_after(all, search->after);
    struct bytes last = search->after;
    uint64_t count = 0;

    buf_printf(body, "{\"servers\":[");
    for (size_t i = 0; i < EXAMINED_MAX && count < search->limit &&
                       is_in_range(sandbox, search->prefix);
         i++) {
        if (matches(sandbox, search->status)) {
            buf_printf(body, "%s", count++ == 0 ? "" : ",");
            dashboard_begin_sandbox(body, sandbox);
            buf_printf(body, "}");
        }
        last = sandbox->id;
        sandbox = tree_after(all, last);
    }
    if (is_in_range(sandbox, search->prefix)) {
        buf_printf(body, "],\"next\":\"");
        dashboard_put_key(body, last);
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
    struct key_search search = {
        .prefix = http_request_value(request, "prefix", texts[0]),
        .after = http_request_value(request, "after", texts[1]),
        .status = http_request_value(request, "status", texts[2]),
        .limit = ROWS_DEFAULT};

    if (search.status.size > 0 && !bytes_is(search.status, "awake") &&
        !bytes_is(search.status, "asleep")) {
        dashboard_refuse(answer, 400, "status must be awake or asleep");
    } else if (!http_request_number(request, "limit", 1, DASHBOARD_ROWS_MAX,
                                    &search.limit)) {
        dashboard_refuse(answer, 400, "limit must be a number from 1 to 1000");
    } else {
        put_keys(&node->machine.registry.sandboxes_by_id, &search,
                 &answer->body);
    }
}
