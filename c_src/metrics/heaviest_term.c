/* SPDX-License-Identifier: Apache-2.0
 * Merges the heaviest sandboxes of several workers and members. */
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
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
    struct term_map map = term_map_begin(term);

    for (int kind = 0; kind < HEAVIEST_KINDS; kind++) {
        const struct heaviest *heaviest = &lists->of[kind];

        etf_put_list(pair_key(&map, kind_names[kind]),
                     (uint32_t)heaviest->count);
        for (size_t i = 0; i < heaviest->count; i++) {
            TERM_PUT_TUPLE(term, OF_BINARY(heavy_id(&heaviest->rows[i])),
                           OF_U64(heaviest->rows[i].weight));
        }
        etf_put_nil(term);
    }
}

static int read_rows(struct bytes raw, void *heaviest)
{
    struct term_iterator rows = term_elements(raw);
    struct bytes id;
    uint64_t weight;

    while (term_next(&rows)) {
        if (rows.index == HEAVIEST_MAX ||
            TERM_MATCH_TUPLE(rows.value,
                             AS_BINARY_IN(&id, 1, HEAVIEST_ID_SIZE_MAX),
                             AS_U64(&weight)) != 0) {
            return ERR_BADARG;
        }
        heaviest_merge(heaviest, id, weight);
    }
    return rows.error;
}

void heaviest_read_term(struct bytes raw, struct heaviest_lists *lists)
{
    struct term_key keys[HEAVIEST_KINDS];

    for (int i = 0; i < HEAVIEST_KINDS; i++) {
        keys[i] =
            (struct term_key){kind_names[i], AS_CALL(read_rows, &lists->of[i])};
    }
    (void)TERM_MATCH(raw, AS_MAP(keys)); /* rows before an error count */
}
