/* SPDX-License-Identifier: Apache-2.0
 * /api/traces: the newest spans of a sandbox on this member. */
#include "node/dashboard/internal.h"
#include "node/spans/spans.h"

#include "json/json.h"

enum { SPANS_SHOWN = 200 };

static const char fields[] =
    "name kind trace_id span_id parent_id node timestamp duration error "
    "attributes cause epoch member previous_worker worker";

/* Appends the last spans of a list. */
static int put_newest(struct bytes spans, struct buf *body)
{
    struct etf_reader reader = etf_reader_of(spans);
    const char *separator = "";
    struct etf_list list;
    bool has_more = false;
    int rv = etf_list_begin(&reader, &list);

    while (rv == 0 && (rv = etf_list_next(&list, &has_more)) == 0 && has_more) {
        struct bytes span;

        rv = etf_read_raw(&list.element, &span);
        if (rv == 0 && list.left < SPANS_SHOWN) {
            buf_printf(body, "%s", separator);
            rv = json_put_fields(body, span, fields);
            separator = ",";
        }
    }
    return rv;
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
