/* SPDX-License-Identifier: Apache-2.0
 * Counts the sandboxes of a deployment for a call, some in each turn. It goes
 * in the order of their ids, so it counts each sandbox once that exists all the
 * time. Of many evicted sandboxes it reads only those that it needs for the
 * first ids, and estimates the rest. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "node/eviction/walk.h"
#include "node/releases/internal.h"

enum {
    EXAMINED_MAX = 2000, /* per turn */
    EXACT_MAX = 10000,   /* evicted sandboxes */
    SCANNED_MAX = 50000, /* the same, in search of ids */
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

static struct eviction_query query_of(const struct tally *tally)
{
    return (struct eviction_query){.after = id_buf_bytes(&tally->after),
                                   .kind = RECORDS_SANDBOXES,
                                   .limit = EXAMINED_MAX};
}

/* Returns whether all sandboxes are counted. */
static bool count_some(const struct node *node, struct tally *tally,
                       const struct eviction_page *page)
{
    const struct census_subject subject = {&tally->deployment, UINT64_MAX,
                                           UINT64_MAX};
    const struct eviction_query query = query_of(tally);
    struct bytes after = query.after;
    struct sandbox_walk walk;

    sandbox_walk_begin(&walk, &node->machine.registry, &query, page);
    for (int i = 0; i < EXAMINED_MAX; i++) {
        const struct sandbox *sandbox = sandbox_walk_next(&walk);
        const struct census before = tally->census;

        if (sandbox == NULL) {
            after = walk.page.last;
            break;
        }
        census_count(&subject, sandbox, &tally->census);
        if (tally->census.chosen > before.chosen &&
            before.chosen < tally->limit) {
            etf_put_binary(term_cons(&tally->ids), sandbox->id);
        }
        if (sandbox == &walk.evicted) {
            tally->scanned++;
            tally->evicted += tally->census.total - before.total;
        }
        after = sandbox->id;
    }
    id_buf_set(&tally->after, after);
    return after.size == 0;
}

static bool lacks_ids(const struct tally *tally)
{
    return tally->census.chosen < tally->limit;
}

/* `rv`: of the scan. Only a list of ids fails with it. */
static void step(struct node *node, struct tally *tally, int rv,
                 const struct eviction_page *page)
{
    struct request *request = requests_find(node, tally->request_number);

    tally->has_stopped_scanning |= rv != 0;
    if (request == NULL) {
        free_tally(node, tally);
    } else if (rv != 0 && lacks_ids(tally)) {
        request_fail(node, request, rv);
        free_tally(node, tally);
    } else if (count_some(node, tally, page)) {
        if (tally->has_stopped_scanning) {
            census_add_evicted(&node->machine.registry, &tally->deployment,
                               tally->evicted, &tally->census);
        }
        tally->done(node, request, tally);
        free_tally(node, tally);
    }
    if (!list_is_empty(&node->releases->tallies)) {
        loop_wake(node->loop);
    }
}

static void was_scanned(struct node *node, void *arg, int rv,
                        const struct eviction_page *page)
{
    struct tally *tally = arg;

    tally->is_scanning = false;
    if (rv == ERR_CLOSED) {
        free_tally(node, tally);
    } else {
        step(node, tally, rv, page);
    }
}

bool tallies_are_exact(const struct node *node)
{
    return evicted_count(&node->machine.registry) <= EXACT_MAX;
}

static bool needs_scan(const struct node *node, struct tally *tally)
{
    if (evicted_tally(&node->machine.registry, TALLY_APP,
                      bytes_of_string(tally->deployment.app)) == 0) {
        return false;
    }
    if (lacks_ids(tally)) {
        tally->has_stopped_scanning |= tally->scanned >= SCANNED_MAX;
        tally->census.is_estimated |= tally->has_stopped_scanning;
    } else {
        tally->has_stopped_scanning |=
            !tallies_are_exact(node) ||
            tally->deployment.share == RELEASE_SHARE_ALL;
    }
    return !tally->has_stopped_scanning;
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
    struct tally *tally;
    int rv = 0;

    if (list_is_empty(tallies)) {
        return;
    }
    tally = LIST_ENTRY(tallies->next, struct tally, link);
    if (!tally->is_scanning && needs_scan(node, tally)) {
        const struct eviction_query query = query_of(tally);

        rv = eviction_scan(node, &query, was_scanned, tally);
        tally->is_scanning = rv == 0;
    }
    if (!tally->is_scanning) {
        step(node, tally, rv, NULL);
    }
}

/* A tally that waits for a scan frees itself. */
void tallies_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->releases->tallies)) != NULL) {
        struct tally *tally = LIST_ENTRY(first, struct tally, link);

        if (!tally->is_scanning) {
            free_tally(node, tally);
        }
    }
}
