/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/isolation.h"

#include "etf/build.h"
#include "etf/term.h"

void isolation_wrap(struct buf *wrapped, struct bytes spec)
{
    TERM_PUT_TUPLE(wrapped, OF_ATOM("quorate_isolated"), OF_ATOM("start_link"),
                   OF_NEXT);
    etf_put_raw(term_cons(wrapped), spec);
    etf_put_nil(wrapped);
}

/* Reads the argument of {Module, start_link, [Argument]}. */
static bool argument_of(struct bytes start, const char *module,
                        struct bytes *ret_argument)
{
    struct etf_reader reader = etf_reader_of(start);
    struct etf_list list;
    bool has_more = false;

    return etf_read_tuple_of(&reader, 3) == 0 &&
           etf_take_atom(&reader, module) &&
           etf_take_atom(&reader, "start_link") &&
           etf_list_begin(&reader, &list) == 0 && !list.is_string &&
           etf_list_next(&list, &has_more) == 0 && has_more &&
           etf_read_raw(&list.element, ret_argument) == 0;
}

bool isolation_unwrap(struct bytes wrapped, struct bytes *ret_spec)
{
    return argument_of(wrapped, "quorate_isolated", ret_spec);
}

bool isolation_of_server(struct bytes spec, struct bytes *ret_policy)
{
    struct bytes found;

    if (!term_find(spec, "start", &found) ||
        !argument_of(found, "quorate_server", &found) ||
        !term_find(found, "options", &found)) {
        return false;
    }
    if (!term_find(found, "isolation", ret_policy)) {
        *ret_policy = bytes_of_string("w\5false");
    }
    return true;
}
