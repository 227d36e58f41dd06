/* SPDX-License-Identifier: Apache-2.0
 * Lists of sandboxes, locks and names: the first `limit` matches after `after`,
 * in byte order. Callers get more by asking again with the last one. */
#include "api/results.h"
#include "base/smallest.h"
#include "etf/build.h"
#include "node/sandboxes/internal.h"
#include "registry/conflict_copies.h"

/* Sandboxes, locks, or names. A record begins with its key. */
struct listing {
    const struct tree *all;
    size_t count; /* of all */
    struct bytes prefix;
    struct bytes after;
    const struct worker *worker; /* NULL: of any worker */
    const struct list *owned;    /* by that worker */
    size_t link_offset;          /* in a record, of its link in `owned` */
    size_t worker_offset;
};

/* A worker's entries are taken from its own list if the tree has this many
 * others for each entry of the page. */
enum { SKIPPED_MAX = 16 };

static struct bytes key_of(const void *record)
{
    return *(const struct bytes *)record;
}

static bool has_prefix(struct bytes id, struct bytes prefix)
{
    return id.size >= prefix.size &&
           bytes_equal(bytes_of(id.data, prefix.size), prefix);
}

static bool is_owned(const struct listing *listing, const void *record)
{
    const void *field = (const char *)record + listing->worker_offset;

    return listing->worker == NULL ||
           *(const struct worker *const *)field == listing->worker;
}

/* False: it has given up. */
static bool find_in_order(const struct listing *listing, struct smallest *found)
{
    size_t skips = SKIPPED_MAX * found->count_max;
    const void *record = bytes_compare(listing->after, listing->prefix) < 0
                             ? tree_from(listing->all, listing->prefix)
                             : tree_after(listing->all, listing->after);

    while (record != NULL && found->count < found->count_max &&
           has_prefix(key_of(record), listing->prefix)) {
        if (is_owned(listing, record)) {
            found->entries[found->count++] =
                (struct smallest_entry){key_of(record), record};
        } else if (skips-- == 0) {
            found->count = 0;
            return false;
        }
        record = tree_after(listing->all, key_of(record));
    }
    return true;
}

static void find_owned(const struct listing *listing, struct smallest *found)
{
    LIST_FOREACH (link, listing->owned) {
        const void *record = (const char *)link - listing->link_offset;

        if (has_prefix(key_of(record), listing->prefix) &&
            bytes_compare(key_of(record), listing->after) > 0) {
            smallest_add(found, key_of(record), record);
        }
    }
    smallest_sort(found);
}

void listings_put_row(const struct node *node, const struct sandbox *record,
                      struct buf *result)
{
    struct lock_use use;

    if (record->is_lock) {
        results_put_listed_lock(
            result, record,
            parts_describe_lock(node, record->id, &use) ? &use : NULL);
    } else {
        results_put_listed_sandbox(result, record,
                                   worker_silence(node, record->worker));
    }
}

static void put_listing(const struct node *node, const struct api_request *api,
                        const struct listing *listing, struct buf *result)
{
    bool has_none = api->worker.size > 0 && listing->worker == NULL;
    struct smallest found;

    result->error = smallest_init(
        &found, has_none ? 0 : size_min(api->limit, listing->count));
    if (result->error != 0) {
        return;
    }
    if (!find_in_order(listing, &found)) {
        find_owned(listing, &found);
    }
    etf_put_list(result, (uint32_t)found.count);
    for (size_t i = 0; i < found.count; i++) {
        if (api->type == API_NAMES) {
            results_put_name(result, found.entries[i].value);
        } else {
            listings_put_row(node, found.entries[i].value, result);
        }
    }
    etf_put_nil(result);
    smallest_close(&found);
}

static void put_sandboxes(const struct node *node,
                          const struct api_request *api, struct buf *result)
{
    const struct registry *registry = &node->machine.registry;
    const struct worker *worker = registry_worker(registry, api->worker);
    const struct listing listing = {
        .all = api->type == API_LOCKS ? &registry->lock_ids
                                      : &registry->sandbox_ids,
        .count = registry->sandboxes.count,
        .prefix = api->prefix,
        .after = api->after,
        .worker = worker,
        .owned = worker == NULL ? NULL : &worker->sandboxes,
        .link_offset = offsetof(struct sandbox, worker_link),
        .worker_offset = offsetof(struct sandbox, worker)};

    put_listing(node, api, &listing, result);
}

static void put_names(const struct node *node, const struct api_request *api,
                      struct buf *result)
{
    const struct registry *registry = &node->machine.registry;
    const struct worker *worker = registry_worker(registry, api->worker);
    const struct listing listing = {
        .all = &registry->names_by_name,
        .count = registry->names.count,
        .after = api->name,
        .worker = worker,
        .owned = worker == NULL ? NULL : &worker->names,
        .link_offset = offsetof(struct registered_name, worker_link),
        .worker_offset = offsetof(struct registered_name, worker)};

    put_listing(node, api, &listing, result);
}

/* Appends the conflict copies of one or all sandboxes, the oldest first. */
static void put_conflicts(const struct node *node,
                          const struct api_request *api, struct buf *result)
{
    const struct registry *registry = &node->machine.registry;

    LIST_FOREACH (link, &registry->copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (api->id.size == 0 || bytes_equal(api->id, copy->id)) {
            results_put_conflict(term_cons(result), copy);
        }
    }
    etf_put_nil(result);
}

void listings_put(struct node *node, const struct api_request *api,
                  struct buf *result)
{
    if (api->type == API_NAMES) {
        put_names(node, api, result);
    } else if (api->type != API_SANDBOXES && api->type != API_LOCKS) {
        put_conflicts(node, api, result);
    } else {
        put_sandboxes(node, api, result);
    }
}
