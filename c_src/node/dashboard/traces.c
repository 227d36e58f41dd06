/* SPDX-License-Identifier: Apache-2.0
 * /api/traces: the newest spans of a sandbox on this member. */
#include "etf/term.h"
#include "node/dashboard/internal.h"
#include "node/spans/spans.h"

#include "json/json.h"

enum { SPANS_SHOWN = 200 };

static const char fields[] =
    "name kind trace_id span_id parent_id node timestamp duration error "
    "attributes cause epoch member previous_cpu previous_memory "
    "previous_worker worker";

/* Appends the last spans of a list. */
static int put_newest(struct bytes spans, struct buf *body)
{
    struct term_iterator list = term_elements(spans);
    uint32_t count = term_count(spans);
    const char *separator = "";

    while (term_next(&list)) {
        if (count - list.index <= SPANS_SHOWN) {
            buf_printf(body, "%s", separator);
            list.error = json_put_fields(body, list.value, fields);
            separator = ",";
        }
    }
    return list.error;
}

void dashboard_traces(struct node *node, const struct http_request *request,
                      struct http_answer *answer)
{
    char room[HTTP_TARGET_SIZE_MAX];
    struct buf *spans;
    struct bytes id;
    int rv;

    if (!dashboard_read_id(request, room, answer, &id)) {
        return;
    }
    spans = result_begin(node);
    spans_put_public(node, id, spans);
    buf_put_u8(&answer->body, '[');
    rv = buf_error(spans);
    rv = rv != 0 ? rv : put_newest(buf_bytes(spans), &answer->body);
    if (rv != 0) {
        answer->body.error = rv;
    }
    buf_put_u8(&answer->body, ']');
    result_end(node);
}
