/* SPDX-License-Identifier: Apache-2.0
 * resolve_registry_conflicts: each worker compares what it runs with the
 * registry, and resolves the differences (quorate_registry_check). This member
 * joins their lists. */
#include "etf/build.h"
#include "etf/term.h"
#include "node/workers/internal.h"

/* Of the caller's time, this part is left for the answer. */
enum { RESERVE_SHARE = 10 };

static void report(struct node *node, struct request *request,
                   const struct survey *survey)
{
    struct term_list all =
        term_list_begin(term_tagged(result_begin(node), "ok"));
    struct survey_row row;

    for (size_t position = 0; survey_next(survey, &position, &row);) {
        TERM_FOREACH (difference, row.term) {
            etf_put_raw(term_list_add(&all), difference);
        }
        if (!term_is_list(row.term)) {
            struct term_map map = term_map_begin(term_list_add(&all));

            pair_atom(&map, "kind", "unchecked");
            pair_atom_bytes(&map, "worker", row.name);
        }
    }
    term_list_end(&all);
    request_finish(node, request);
}

static void differences_at_read(struct node *node, struct request *request)
{
    uint32_t timeout_ms = request->api.timeout_ms;
    const struct survey_config survey = {
        .question = OF_TUPLE(OF_ATOM("compare"), OF_U64(timeout_ms)),
        .deadline_ms = request->deadline.key - timeout_ms / RESERVE_SHARE,
        .report = report};

    surveys_answer(node, request, &survey);
}

const struct handler differences_handlers[] = {
    {.type = API_RESOLVE_REGISTRY, .at_read = differences_at_read},
    {0},
};
