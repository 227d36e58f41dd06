/* SPDX-License-Identifier: Apache-2.0
 * Counts the sandboxes of a deployment for a call, some in each turn. It goes
 * in the order of their ids, so it counts each sandbox once that exists all the
 * time. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "node/releases/internal.h"

enum {
    EXAMINED_MAX = 2000, /* per turn */
    TALLIES_MAX = 64,
    LISTED_ID_SIZE_MAX = REGISTRY_ID_SIZE_MAX + 16,
};

static void free_tally(struct node *node, struct tally *tally)
{
    list_remove(&tally->link);
    node->releases->tally_count--;
    buf_close(&tally->ids);
    mem_free(tally);
}

/* Returns whether all sandboxes are counted. */
static bool count_some(const struct node *node, struct tally *tally)
{
    const struct tree *ids = &node->machine.registry.sandboxes_by_id;
    const struct census_subject subject = {&tally->deployment, UINT64_MAX,
                                           UINT64_MAX};
    struct bytes after = bytes_of(tally->after, tally->after_size);

    for (int i = 0; i < EXAMINED_MAX; i++) {
        const struct sandbox *sandbox = tree_after(ids, after);
        uint64_t before = tally->census.chosen;

        if (sandbox == NULL) {
            return true;
        }
        census_count(&subject, sandbox, &tally->census);
        if (tally->census.chosen > before && before < tally->limit) {
            etf_put_binary(term_cons(&tally->ids), sandbox->id);
        }
        after = sandbox->id;
    }
    memcpy(tally->after, after.data, after.size);
    tally->after_size = after.size;
    return false;
}

void tallies_begin(struct node *node, struct request *request,
                   const struct deployment *deployment, uint32_t limit,
                   tally_cb *done)
{
    struct releases_part *part = node->releases;
    struct tally *tally =
        part->tally_count < TALLIES_MAX ? mem_alloc(sizeof(*tally)) : NULL;

    /* The command of the call may have been applied. */
    if (tally == NULL) {
        request_fail(node, request, ERR_TIMEOUT);
        return;
    }
    tally->request_number = request->number;
    tally->deployment = *deployment;
    tally->limit = limit;
    tally->done = done;
    buf_init(&tally->ids, (size_t)limit * LISTED_ID_SIZE_MAX);
    list_append(&part->tallies, &tally->link);
    part->tally_count++;
    if (part->tally_count == 1) {
        tallies_turn(node);
    }
}

void tallies_turn(struct node *node)
{
    struct list *tallies = &node->releases->tallies;
    struct request *request;
    struct tally *tally;

    if (list_is_empty(tallies)) {
        return;
    }
    tally = LIST_ENTRY(tallies->next, struct tally, link);
    request = requests_find(node, tally->request_number);
    if (request == NULL) {
        free_tally(node, tally);
    } else if (count_some(node, tally)) {
        tally->done(node, request, tally);
        free_tally(node, tally);
    }
    if (!list_is_empty(tallies)) {
        loop_wake(node->loop);
    }
}

void tallies_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->releases->tallies)) != NULL) {
        free_tally(node, LIST_ENTRY(first, struct tally, link));
    }
}
