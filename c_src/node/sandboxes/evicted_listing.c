/* SPDX-License-Identifier: Apache-2.0
 * The lists of sandboxes and of locks while some are evicted, and that of
 * marked servers. Callers take a short list for the end, so it reads pages
 * until it has `limit` rows, or answers with an error. Only a list `with_alarm`
 * ends early, with the last sandbox that it has looked at, so that its time is
 * bounded. Its callers ask until they get an empty list. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "node/eviction/walk.h"
#include "node/sandboxes/internal.h"

enum { ROW_SIZE_MAX = 4096, PAGE_MIN = 16, SKIPPED_MAX = 16384 };

struct paged_listing {
    uint64_t request_number;
    struct buf rows;
    uint32_t count;
    uint32_t skipped;
    struct eviction_query query; /* borrows from the request, and `after` */
    uint8_t after[REGISTRY_ID_SIZE_MAX];
};

static void end(struct node *node, struct request *request,
                struct paged_listing *listing, int rv)
{
    if (request != NULL && rv != 0) {
        request_fail(node, request, rv);
    } else if (request != NULL) {
        struct buf *result = result_begin(node);

        etf_put_list(result, listing->count);
        buf_put_bytes(result, buf_bytes(&listing->rows));
        etf_put_nil(result);
        request_finish(node, request);
    }
    buf_close(&listing->rows);
    mem_free(listing);
}

static bool is_full(const struct paged_listing *listing,
                    const struct api_request *api)
{
    return listing->count == api->limit || listing->skipped == SKIPPED_MAX;
}

static void was_scanned(struct node *node, void *arg, int rv,
                        const struct eviction_page *page)
{
    struct paged_listing *listing = arg;
    struct request *request =
        rv == ERR_CLOSED ? NULL : requests_find(node, listing->request_number);
    const struct sandbox *sandbox;
    struct sandbox_walk walk;

    if (request == NULL || rv != 0) {
        end(node, request, listing, rv);
        return;
    }
    sandbox_walk_begin(&walk, &node->machine.registry, &listing->query, page);
    while (!is_full(listing, &request->api) &&
           (sandbox = sandbox_walk_next(&walk)) != NULL) {
        if (!request->api.only_with_alarm ||
            sandbox_walk_may_wake(&walk, sandbox) ||
            ++listing->skipped == SKIPPED_MAX) {
            listings_put_row(node, sandbox, &listing->rows);
            listing->count++;
        }
    }
    rv = buf_error(&listing->rows);
    if (rv == 0 && !is_full(listing, &request->api) && page->last.size > 0) {
        uint8_t *room = listing->after;

        /* Tombstones, or records of the other kind, may fill many pages. */
        listing->query.after = bytes_copy_to(&room, page->last);
        listing->query.limit = (uint32_t)size_min(
            2 * (size_t)listing->query.limit + PAGE_MIN, ENTRY_JOB_ITEMS_MAX);
        rv = eviction_scan(node, &listing->query, was_scanned, listing);
        if (rv == 0) {
            return;
        }
    }
    end(node, request, listing, rv);
}

static enum record_kind kind_of(const struct api_request *api)
{
    return api->type == API_LOCKS ? RECORDS_LOCKS : RECORDS_SANDBOXES;
}

/* An evicted sandbox has no worker. */
bool evicted_listing_try(struct node *node, const struct api_request *api,
                         struct buf *result)
{
    if (api->only_marked || api->only_with_alarm ||
        (api->worker.size == 0 && eviction_has_any(node, kind_of(api)))) {
        return false;
    }
    listings_put(node, api, result);
    return true;
}

void evicted_listing_start(struct node *node, struct request *request)
{
    struct paged_listing *listing;
    int rv;

    if (evicted_listing_try(node, &request->api, result_begin(node))) {
        request_finish(node, request);
        return;
    }
    listing = mem_alloc(sizeof(*listing));
    if (listing == NULL) {
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    listing->request_number = request->number;
    listing->query = (struct eviction_query){
        .after = request->api.after,
        .prefix = request->api.prefix,
        .kind = kind_of(&request->api),
        .only_marked = request->api.only_marked,
        .limit = (uint32_t)size_min(request->api.limit, ENTRY_JOB_ITEMS_MAX)};
    buf_init(&listing->rows, (size_t)request->api.limit * ROW_SIZE_MAX);
    request_phase(node, request, PHASE_REPLICAS);
    rv = eviction_scan(node, &listing->query, was_scanned, listing);
    if (rv != 0) {
        end(node, request, listing, rv);
    }
}
