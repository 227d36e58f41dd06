/* SPDX-License-Identifier: Apache-2.0
 * Merges the heaviest sandboxes of several workers and members. */
#include "base/err.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "metrics/heaviest.h"

#include <string.h>

static const char *const kind_names[] = {
    [HEAVIEST_MEMORY] = "memory",     [HEAVIEST_REDUCTIONS] = "reductions",
    [HEAVIEST_MESSAGES] = "messages", [HEAVIEST_STATE] = "state",
    [HEAVIEST_CPU] = "cpu",
};

const char *heaviest_kind_name(enum heaviest_kind kind)
{
    return kind_names[kind];
}

void heaviest_merge(struct heaviest *heaviest, struct bytes id, uint64_t weight)
{
    for (size_t i = 0; i < heaviest->count; i++) {
        struct heavy *row = &heaviest->rows[i];

        if (!bytes_equal(heavy_id(row), id)) {
            continue;
        }
        if (row->weight >= weight) {
            return;
        }
        heaviest->count--;
        memmove(row, row + 1, (heaviest->count - i) * sizeof(*row));
        break;
    }
    heaviest_add(heaviest, id, weight);
}

void heaviest_put_term(const struct heaviest_lists *lists, struct buf *term)
{
    etf_put_map(term, HEAVIEST_KINDS);
    for (int kind = 0; kind < HEAVIEST_KINDS; kind++) {
        const struct heaviest *heaviest = &lists->of[kind];

        etf_put_atom(term, kind_names[kind]);
        if (heaviest->count > 0) {
            etf_put_list(term, (uint32_t)heaviest->count);
        }
        for (size_t i = 0; i < heaviest->count; i++) {
            etf_put_tuple(term, 2);
            etf_put_binary(term, heavy_id(&heaviest->rows[i]));
            etf_put_u64(term, heaviest->rows[i].weight);
        }
        etf_put_nil(term);
    }
}

static int read_rows(struct etf_reader *reader, struct heaviest *heaviest)
{
    struct etf_list list;
    bool has_more = false;
    size_t count = 0;
    int rv = etf_list_begin(reader, &list);

    while (rv == 0 && (rv = etf_list_next(&list, &has_more)) == 0 && has_more) {
        struct bytes id;
        uint64_t weight;

        rv = etf_read_tuple_of(&list.element, 2);
        rv = rv == 0 ? etf_read_binary(&list.element, &id) : rv;
        rv = rv == 0 ? etf_read_u64(&list.element, &weight) : rv;
        if (rv == 0 && (id.size == 0 || id.size > HEAVIEST_ID_SIZE_MAX ||
                        ++count > HEAVIEST_MAX)) {
            rv = ERR_BADARG;
        }
        if (rv == 0) {
            heaviest_merge(heaviest, id, weight);
        }
    }
    return rv;
}

void heaviest_read_term(struct bytes raw, struct heaviest_lists *lists)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs = 0;
    int rv = etf_read_map(&reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        struct bytes key;
        int kind = 0;

        rv = etf_read_atom(&reader, &key);
        while (rv == 0 && kind < HEAVIEST_KINDS &&
               !bytes_is(key, kind_names[kind])) {
            kind++;
        }
        if (rv == 0) {
            rv = kind < HEAVIEST_KINDS ? read_rows(&reader, &lists->of[kind])
                                       : etf_skip(&reader);
        }
    }
}
