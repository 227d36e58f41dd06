/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/pages.h"

#include "api/request.h"
#include "base/err.h"
#include "cli/ask.h"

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

void pages_put_options(const struct pages *pages, struct buf *out)
{
    struct term_map map = term_map_begin(out);

    pair_u64(&map, "limit", API_LIMIT_MAX);
    if (pages->prefix != NULL) {
        pair_string(&map, "prefix", pages->prefix);
    }
    if (pages->last.size > 0) {
        pair_raw(&map, "after", buf_bytes(&pages->last));
    }
}

int pages_take(struct pages *pages, struct bytes answer, bool *ret_has_more)
{
    struct term_iterator rows = term_elements(answer);
    struct bytes id = bytes_of(NULL, 0);
    uint32_t taken = 0;
    int rv;

    for (; term_next(&rows); taken++) {
        id = term_get(rows.value, "id");
        rows.error = id.size > 0 ? 0 : ERR_MALFORMED;
        buf_put_bytes(&pages->rows, rows.value);
    }
    if (rows.error != 0) {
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
