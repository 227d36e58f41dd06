/* SPDX-License-Identifier: Apache-2.0
 * Folds a chain for a call that has read it: computes the state and the timers
 * of one record (a stored version) from the chain's patches. Then checks that
 * they are valid terms, since members store chains without looking into them,
 * and the caller has to decode the answer.
 *
 * prepare() finds the record, work() folds and checks it, and finish() passes
 * the result to the call. Big folds would block the event loop, so they wait in
 * a queue, and run in a thread, one at a time. */
#include "api/stored.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/keys.h"
#include "etf/reader.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "registry/releases.h"

enum { WORK_IN_LOOP_MAX = 64 * 1024 }; /* bytes */

struct fold {
    struct list link;  /* in states->folds, while it waits */
    struct node *node; /* NULL: the member has stopped */
    uint64_t request;  /* its number */
    states_folded_fn *done;
    struct blob *value; /* a reference; has the bytes of the chain */
    uint64_t seed;      /* for the check that maps have no duplicate keys */
    uint32_t index;     /* of the record in the chain */
    int rv;
    struct states_folded folded;
    struct chain chain;
};

static void free_fold(struct fold *fold)
{
    blob_release(fold->value);
    blob_release(fold->folded.single);
    chain_close(&fold->chain);
    mem_free(fold);
}

/* Checks an external term, and returns it without its version byte. */
static int check_term(struct bytes term, uint64_t seed, struct bytes *ret_raw)
{
    const struct etf_limits limits = etf_limits_default(CHAIN_SIZE_MAX);
    size_t size = 0;
    int rv;

    *ret_raw = bytes_of(NULL, 0);
    if (term.size == 0) {
        return 0;
    }
    *ret_raw = bytes_of(term.data + 1, term.size - 1);
    rv = term.data[0] == ETF_VERSION ? etf_validate(*ret_raw, &limits, &size)
                                     : ERR_CORRUPT;
    rv = rv == 0 && size != ret_raw->size ? ERR_CORRUPT : rv;
    rv = rv == 0 ? etf_keys_of_state_differ(*ret_raw, seed) : rv;
    return rv == 0 || rv == ERR_NOMEM || rv == ERR_LIMIT ? rv : ERR_CORRUPT;
}

/* `single` is a chain of the folded record only, and ends with its state and
 * its timers. */
static int check_terms(struct states_folded *folded, uint64_t seed)
{
    struct bytes single = blob_bytes(folded->single);
    const uint8_t *timers;
    int rv;

    /* chain_extract() has checked the sizes in the record's head. */
    ensure(single.size >=
           (size_t)folded->record.state_size + folded->record.timers_size);
    timers = single.data + single.size - folded->record.timers_size;
    rv = check_term(
        bytes_of(timers - folded->record.state_size, folded->record.state_size),
        seed, &folded->state);
    return rv != 0 ? rv
                   : check_term(bytes_of(timers, folded->record.timers_size),
                                seed, &folded->timers);
}

static void work(void *arg)
{
    struct fold *fold = (struct fold *)arg;
    struct buf single;

    ensure(fold->rv == 0);
    ensure(fold->index < fold->chain.count);
    ensure(fold->folded.single == NULL);
    buf_init(&single, CHAIN_SINGLE_SIZE_MAX);
    fold->rv = chain_extract(&fold->chain, fold->index, &single);
    if (fold->rv == 0) {
        fold->folded.single = blob_take(&single);
        fold->rv = fold->folded.single == NULL
                       ? ERR_NOMEM
                       : check_terms(&fold->folded, fold->seed);
    }
    buf_close(&single);
}

static void finish(struct fold *fold)
{
    struct request *request = requests_find(fold->node, fold->request);

    if (request != NULL && fold->rv != 0) {
        request_fail(fold->node, request, fold->rv);
    } else if (request != NULL) {
        fold->done(fold->node, request, &fold->folded);
    }
    free_fold(fold);
}

static void start_next(struct node *node);

static void worked(void *arg)
{
    struct fold *fold = (struct fold *)arg;
    struct node *node = fold->node;

    if (node == NULL) {
        free_fold(fold);
        return;
    }
    ensure(node->states->folding == fold);
    node->states->folding = NULL;
    node->now_ms = loop_now_ms(node->loop);
    finish(fold);
    start_next(node);
}

static void start_next(struct node *node)
{
    struct list *first;

    while (node->states->folding == NULL &&
           (first = list_take_first(&node->states->folds)) != NULL) {
        struct fold *fold = LIST_ENTRY(first, struct fold, link);
        int rv = requests_find(node, fold->request) == NULL
                     ? ERR_TIMEOUT
                     : loop_work(node->loop, work, worked, fold);

        if (rv == 0) {
            node->states->folding = fold;
        } else {
            fold->rv = rv;
            finish(fold);
        }
    }
}

/* Returns whether the waiting folds hold as much memory as operations may. */
static bool is_full(const struct states *states)
{
    size_t size = 0;

    LIST_FOREACH (link, &states->folds) {
        const struct fold *fold = LIST_ENTRY(link, struct fold, link);

        size += sizeof(*fold) + blob_bytes(fold->value).size +
                fold->chain.capacity * sizeof(struct chain_record);
    }
    return size > STATE_OPERATION_BYTES_MAX;
}

/* Selects the newest record that no rollback has dropped. A rollback doesn't
 * rewrite chains. The sandbox's next owner skips the dropped records when it
 * starts, which may be much later, so readers have to skip them too. */
static void skip_reverted(struct fold *fold)
{
    for (uint32_t i = fold->chain.count; i > 0; i--) {
        if (!releases_is_reverted(&fold->node->machine.registry,
                                  fold->chain.records[i - 1].deployment)) {
            fold->index = i - 1;
            return;
        }
    }
}

/* Parses the chain, and finds the record that the call's argument At (`meta`)
 * selects; the latest record without that argument. */
static int prepare(struct fold *fold, const struct api_request *api,
                   const struct state_completion *read)
{
    struct states_folded *folded = &fold->folded;
    int rv = api->meta.size == 0 ? 0 : stored_read_at(api->meta, &folded->at);

    if (rv != 0 || !chain_is(read->value)) {
        return rv != 0 ? rv : ERR_NOT_FOUND;
    }
    fold->value =
        read->blob != NULL ? blob_hold(read->blob) : blob_copy(read->value);
    if (fold->value == NULL) {
        return ERR_NOMEM;
    }
    rv = chain_read(read->blob != NULL ? read->value : blob_bytes(fold->value),
                    &fold->chain);
    rv = rv == 0 ? chain_find(&fold->chain, folded->stored, folded->at,
                              &fold->index, &folded->is_exact)
                 : rv;
    if (rv == 0 && folded->at.by == CHAIN_LATEST) {
        skip_reverted(fold);
    }
    if (rv == 0) {
        folded->record = fold->chain.records[fold->index];
    }
    return rv;
}

void states_fold(struct node *node, struct request *request,
                 const struct state_completion *read, states_folded_fn *done)
{
    struct fold *fold = mem_alloc(sizeof(*fold));

    if (fold == NULL) {
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    fold->node = node;
    fold->request = request->number;
    fold->done = done;
    fold->seed = rng_next(&node->rng);
    fold->folded.stored = states_version(request, read);
    fold->rv = read->rv != 0 ? read->rv : prepare(fold, &request->api, read);
    if (fold->rv == 0 &&
        chain_work(&fold->chain, fold->index) <= WORK_IN_LOOP_MAX) {
        work(fold);
    } else if (fold->rv == 0 && is_full(node->states)) {
        fold->rv = ERR_BUSY;
    } else if (fold->rv == 0) {
        list_init(&fold->link);
        list_append(&node->states->folds, &fold->link);
        start_next(node);
        return;
    }
    finish(fold);
}

void folding_close(struct node *node)
{
    struct list *first;

    if (node->states->folding != NULL) {
        node->states->folding->node = NULL;
        node->states->folding = NULL;
    }
    while ((first = list_take_first(&node->states->folds)) != NULL) {
        free_fold(LIST_ENTRY(first, struct fold, link));
    }
}
