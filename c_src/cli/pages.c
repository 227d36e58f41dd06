/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/pages.h"

#include "api/request.h"
#include "base/err.h"
#include "cli/ask.h"
#include "cli/fields.h"
#include "etf/reader.h"
#include "etf/writer.h"

enum { ID_SIZE_MAX = 1024 }; /* bytes */

void pages_init(struct pages *pages)
{
    pages->prefix = NULL;
    pages->count = 0;
    buf_init(&pages->rows, ASK_RESULT_SIZE_MAX);
    buf_init(&pages->last, ID_SIZE_MAX);
}

void pages_close(struct pages *pages)
{
    buf_close(&pages->rows);
    buf_close(&pages->last);
}

void pages_put_call(const struct pages *pages, struct buf *out)
{
    bool is_first = pages->last.size == 0;

    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorate");
    etf_put_atom(out, "sandboxes");
    etf_put_list(out, 1);
    etf_put_map(out, (is_first ? 1U : 2U) + (pages->prefix != NULL ? 1U : 0U));
    etf_put_atom(out, "limit");
    etf_put_u64(out, API_LIMIT_MAX);
    if (pages->prefix != NULL) {
        etf_put_atom(out, "prefix");
        etf_put_string_binary(out, pages->prefix);
    }
    if (!is_first) {
        etf_put_atom(out, "after");
        etf_put_raw(out, buf_bytes(&pages->last));
    }
    etf_put_nil(out);
}

int pages_take(struct pages *pages, struct bytes answer, bool *ret_has_more)
{
    struct etf_reader reader = etf_reader_of(answer);
    struct etf_list list;
    struct bytes id = bytes_of(NULL, 0);
    uint32_t taken = 0;
    bool has_more = false;
    int rv = etf_list_begin(&reader, &list);

    rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    while (rv == 0 && has_more) {
        struct bytes row;

        rv = etf_read_raw(&list.element, &row);
        rv = rv != 0 ? rv : fields_find(row, "id", &id);
        if (rv == 0) {
            buf_put_bytes(&pages->rows, row);
            taken++;
            rv = etf_list_next(&list, &has_more);
        }
    }
    if (rv != 0) {
        return ERR_MALFORMED;
    }
    if (taken > 0) {
        buf_clear(&pages->last);
        buf_put_bytes(&pages->last, id);
    }
    pages->count += taken;
    *ret_has_more = taken >= API_LIMIT_MAX;
    rv = buf_error(&pages->rows);
    return rv != 0 ? rv : buf_error(&pages->last);
}

void pages_put_list(const struct pages *pages, struct buf *out)
{
    if (pages->count > 0) {
        etf_put_list(out, pages->count);
        buf_put_bytes(out, buf_bytes(&pages->rows));
    }
    etf_put_nil(out);
}
