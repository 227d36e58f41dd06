/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/fields.h"

#include "base/err.h"
#include "etf/reader.h"

int fields_find(struct bytes map, const char *key, struct bytes *ret_value)
{
    struct etf_reader reader = etf_reader_of(map);
    uint32_t pairs;
    int rv = etf_read_map(&reader, &pairs);

    for (; rv == 0 && pairs > 0; pairs--) {
        if (etf_take_atom(&reader, key)) {
            return etf_read_raw(&reader, ret_value);
        }
        rv = etf_skip(&reader);
        rv = rv != 0 ? rv : etf_skip(&reader);
    }
    return rv != 0 ? rv : ERR_NOT_FOUND;
}

bool fields_is_true(struct bytes map, const char *key)
{
    struct bytes value;
    struct etf_reader reader;

    if (fields_find(map, key, &value) != 0) {
        return false;
    }
    reader = etf_reader_of(value);
    return etf_take_atom(&reader, "true");
}

uint64_t fields_number(struct bytes map, const char *key)
{
    struct bytes value;
    struct etf_reader reader;
    uint64_t number = 0;

    if (fields_find(map, key, &value) != 0) {
        return 0;
    }
    reader = etf_reader_of(value);
    return etf_read_u64(&reader, &number) == 0 ? number : 0;
}

struct bytes fields_bytes(struct bytes map, const char *key)
{
    struct etf_reader reader;
    struct bytes value;

    if (fields_find(map, key, &value) != 0) {
        return bytes_of("", 0);
    }
    reader = etf_reader_of(value);
    return etf_read_binary(&reader, &value) == 0 ? value : bytes_of("", 0);
}

int fields_each(struct bytes list,
                int (*visit)(void *arg, struct bytes element), void *arg)
{
    struct etf_reader reader = etf_reader_of(list);
    struct etf_list elements;
    struct bytes element;
    bool has_more = false;
    int rv = etf_list_begin(&reader, &elements) == 0 ? 0 : ERR_MALFORMED;

    while (rv == 0 && etf_list_next(&elements, &has_more) == 0 && has_more &&
           etf_read_raw(&elements.element, &element) == 0) {
        rv = visit(arg, element);
    }
    return rv;
}
