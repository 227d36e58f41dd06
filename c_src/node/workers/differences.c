/* SPDX-License-Identifier: Apache-2.0
 * resolve_registry_conflicts: each worker compares what it runs with the
 * registry, and resolves the differences (quorate_registry_check). This member
 * joins their lists. */
#include "api/results.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "node/workers/internal.h"

enum {
    ROWS_SIZE_MAX = 16 * 1024 * 1024, /* bytes */
    QUESTION_SIZE_MAX = 64,
    /* Of the caller's time, this part is left for the answer. */
    RESERVE_SHARE = 10,
};

struct differences {
    uint64_t request; /* its number; it may be gone */
    uint32_t count;
    struct buf rows;
};

static void add_unchecked(struct differences *all, struct bytes worker)
{
    struct term_map map = term_map_begin(&all->rows);

    pair_atom(&map, "kind", "unchecked");
    pair_atom_bytes(&map, "worker", worker);
    all->count++;
}

static void answered(struct node *node, void *user, struct bytes worker,
                     struct bytes answer)
{
    struct differences *all = user;
    struct etf_reader reader = etf_reader_of(answer);
    struct etf_list list;
    struct bytes row;
    bool more = false;
    int rv = answer.size == 0 ? ERR_TIMEOUT : etf_list_begin(&reader, &list);

    (void)node;
    while (rv == 0 && (rv = etf_list_next(&list, &more)) == 0 && more) {
        rv = etf_read_raw(&list.element, &row);
        if (rv == 0) {
            etf_put_raw(&all->rows, row);
            all->count++;
        }
    }
    if (rv != 0) {
        add_unchecked(all, worker);
    }
}

static void discard(void *user)
{
    struct differences *all = user;

    buf_close(&all->rows);
    mem_free(all);
}

static void done(struct node *node, void *user)
{
    const struct differences *all = user;
    struct request *request = requests_find(node, all->request);

    if (request != NULL && buf_error(&all->rows) != 0) {
        request_fail(node, request, buf_error(&all->rows));
    } else if (request != NULL) {
        struct buf *result = result_begin(node);

        results_put_ok_tuple(result, 2);
        etf_put_list(result, all->count);
        buf_put_bytes(result, buf_bytes(&all->rows));
        etf_put_nil(result);
        request_finish(node, request);
    }
    discard(user);
}

static void differences_at_read(struct node *node, struct request *request)
{
    uint64_t deadline_ms =
        request->deadline.key - request->api.timeout_ms / RESERVE_SHARE;
    struct differences *all = mem_alloc(sizeof(*all));
    struct buf question;
    int rv;

    if (all == NULL) {
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    *all = (struct differences){.request = request->number};
    buf_init(&all->rows, ROWS_SIZE_MAX);
    buf_init(&question, QUESTION_SIZE_MAX);
    TERM_PUT_TUPLE(&question, OF_ATOM("compare"),
                   OF_U64(request->api.timeout_ms));
    rv = buf_error(&question);
    if (rv == 0) {
        rv = surveys_start(
            node, &(struct survey_config){.question = buf_bytes(&question),
                                          .deadline_ms = deadline_ms,
                                          .answered = answered,
                                          .done = done,
                                          .discard = discard,
                                          .user = all});
    }
    buf_close(&question);
    if (rv != 0) {
        discard(all);
        request_fail(node, request, rv);
    }
}

const struct handler differences_handlers[] = {
    {.type = API_RESOLVE_REGISTRY, .at_read = differences_at_read},
    {0},
};
