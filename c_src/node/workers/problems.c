/* SPDX-License-Identifier: Apache-2.0
 * Keeps the problems that each worker reports, for the health checks. Only the
 * checks know their keys. So all pairs of a keep-alive that have the form of a
 * problem are kept, each as two blocks: the key's name, and the raw value. */
#include "base/ascii.h"
#include "base/fields.h"
#include "base/mem.h"
#include "etf/match.h"
#include "node/workers/internal.h"

enum { PROBLEMS_SIZE_MAX = 128 * 1024 };

/* Reads {UnixSeconds, File}. Another term is ignored. */
static void read_certificate(struct bytes raw,
                             struct agent_certificate *certificate)
{
    struct bytes file;
    uint64_t expiry_s;

    if (TERM_MATCH_TUPLE(raw, AS_U64(&expiry_s), AS_BINARY(&file)) == 0) {
        certificate->expiry_s = expiry_s;
        ascii_copy_printable(certificate->file, sizeof(certificate->file),
                             file);
    }
}

static bool read_problem(struct bytes raw, struct reported_problem *problem)
{
    return TERM_MATCH_TUPLE(raw, AS_U64_IN(&problem->count, 1, UINT64_MAX),
                            AS_RAW(&problem->details)) == 0 &&
           (term_has_type(problem->details, ETF_BINARY) ||
            term_has_type(problem->details, ETF_LIST));
}

void problems_read(struct agent *agent, struct bytes body)
{
    struct reported_problem problem;
    struct buf kept;

    agent->certificate.expiry_s = 0;
    buf_init(&kept, PROBLEMS_SIZE_MAX);
    TERM_FOREACH_PAIR (pair, body) {
        if (term_is(pair.key, "certificate")) {
            read_certificate(pair.value, &agent->certificate);
        } else if (read_problem(pair.value, &problem)) {
            buf_put_block(&kept, term_atom(pair.key));
            buf_put_block(&kept, pair.value);
        }
    }
    /* After an error, the earlier problems stay until the next keep-alive. */
    if (buf_error(&kept) == 0) {
        void *copy = kept.size == 0 ? NULL : mem_copy(kept.data, kept.size);

        mem_free((void *)(uintptr_t)agent->problems.data);
        agent->problems = bytes_of(copy, copy == NULL ? 0 : kept.size);
    }
    buf_close(&kept);
}

bool problems_next(const struct node *node, const char *key, size_t *position,
                   struct reported_problem *ret_problem)
{
    const struct agent *agent;

    while ((agent = agents_next(node, position)) != NULL) {
        struct fields fields = fields_of(agent->problems);

        while (agent->link != NULL && fields_more(&fields)) {
            struct bytes name = take_block(&fields, 0, SIZE_MAX);
            struct bytes value = take_block(&fields, 0, SIZE_MAX);

            if (bytes_is(name, key) && read_problem(value, ret_problem)) {
                ret_problem->worker = agent->worker;
                return true;
            }
        }
    }
    return false;
}
