/* SPDX-License-Identifier: Apache-2.0 */
#include "http/health.h"

enum { WHY_SIZE_MAX = 256 };

/* Runs a check, and appends its line if it fails or `is_verbose` is set. */
static bool put_check(const struct health_check *check, const void *source,
                      bool is_verbose, struct buf *body)
{
    struct buf why;
    bool is_well;

    buf_init(&why, WHY_SIZE_MAX);
    is_well = check->is_well(source, &why);
    if (!is_well) {
        buf_printf(body, "[-] %s: %.*s\n", check->name, (int)why.size,
                   why.size == 0 ? "" : (const char *)why.data);
    } else if (is_verbose) {
        buf_printf(body, "[+] %s\n", check->name);
    }
    buf_close(&why);
    return is_well;
}

void health_answer(const struct health_check *checks, const void *source,
                   const struct http_request *request,
                   struct http_answer *answer)
{
    bool is_verbose = http_request_query(request, "verbose", NULL);
    bool is_well = true;

    for (; checks->name != NULL; checks++) {
        if (!http_request_lists(request, "exclude", checks->name) &&
            !put_check(checks, source, is_verbose, &answer->body)) {
            is_well = false;
        }
    }
    buf_printf(&answer->body, is_well ? "ok\n" : "not ok\n");
    answer->status = is_well ? 200 : 503;
}
