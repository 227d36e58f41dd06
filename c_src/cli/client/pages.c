/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/client/pages.h"

#include "api/request.h"
#include "base/err.h"
#include "store/clock.h"

enum {
    ID_SIZE_MAX = 1024, /* bytes */
    IDLE_MS = 1000,
};

void pages_init(struct pages *pages)
{
    *pages = (struct pages){
        .module = "quorate", .function = "sandboxes", .key = "id"};
    buf_init(&pages->last, ID_SIZE_MAX);
}

void pages_close(struct pages *pages)
{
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

    for (; term_next(&rows); taken++) {
        id = term_get(rows.value, pages->key);
        rows.error = id.size > 0 ? 0 : ERR_MALFORMED;
    }
    if (rows.error != 0) {
        return ERR_MALFORMED;
    }
    if (taken > 0) {
        buf_clear(&pages->last);
        buf_put_bytes(&pages->last, id);
    }
    *ret_has_more = taken >= API_LIMIT_MAX;
    return buf_error(&pages->last);
}

/* A member closes a link that is silent, as while a pager holds the output. */
enum cli_exit pages_ask(struct pages *pages, struct client *client)
{
    enum cli_exit code;

    if (pages->last.size > 0 && clock_now_ms() > pages->answered_ms + IDLE_MS) {
        ask_disconnect(client);
    }
    call_begin(&client->call, pages->module, pages->function);
    pages_put_options(pages, call_argument(&client->call));
    code = ask_call(client);
    pages->answered_ms = clock_now_ms();
    return code;
}
