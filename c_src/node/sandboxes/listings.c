/* SPDX-License-Identifier: Apache-2.0
 * Lists of sandboxes and names: the first `limit` matches after `after`, in
 * byte order. Callers get more by asking again with the last one. No table is
 * sorted, so each list looks at all entries. */
#include "api/results.h"
#include "base/smallest.h"
#include "etf/writer.h"
#include "node/sandboxes/internal.h"

/* Without a walk over all of them: there may be a million. */
uint64_t sandboxes_count_failed(const struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    uint64_t without_owner = registry->sandboxes.count;
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        without_owner -= worker->sandbox_count;
    }
    return without_owner - registry->unplaced_count - registry->sleeping_count;
}
#include "registry/conflict_copies.h"

/* Returns whether an entry belongs to the list. */
static bool is_listed(struct bytes key, struct bytes after,
                      const struct worker *of, struct bytes worker)
{
    return (after.size == 0 || bytes_compare(key, after) > 0) &&
           (worker.size == 0 || (of != NULL && bytes_equal(of->name, worker)));
}

static bool has_prefix(struct bytes id, struct bytes prefix)
{
    return id.size >= prefix.size &&
           bytes_equal(bytes_of(id.data, prefix.size), prefix);
}

/* Allocates room for up to `limit` entries of `all`. */
static bool open_list(struct smallest *found, const struct map *all,
                      uint32_t limit, struct buf *result)
{
    result->error =
        smallest_init(found, limit < all->count ? limit : all->count);
    return result->error == 0;
}

/* Sorts the entries, and begins the list. */
static void begin_list(struct smallest *found, struct buf *result)
{
    smallest_sort(found);
    if (found->count > 0) {
        etf_put_list(result, (uint32_t)found->count);
    }
}

static void end_list(struct smallest *found, struct buf *result)
{
    etf_put_nil(result);
    smallest_close(found);
}

static void put_sandboxes(const struct node *node,
                          const struct api_request *api, struct buf *result)
{
    const struct map *sandboxes = &node->machine.registry.sandboxes;
    const struct sandbox *sandbox;
    struct smallest found;
    size_t position = 0;

    if (!open_list(&found, sandboxes, api->limit, result)) {
        return;
    }
    while ((sandbox = map_next(sandboxes, &position)) != NULL) {
        if (has_prefix(sandbox->id, api->prefix) &&
            is_listed(sandbox->id, api->after, sandbox->worker, api->worker)) {
            smallest_add(&found, sandbox->id, sandbox);
        }
    }
    begin_list(&found, result);
    for (size_t i = 0; i < found.count; i++) {
        sandbox = found.entries[i].value;
        results_put_listed_sandbox(result, sandbox,
                                   worker_silence(node, sandbox->worker));
    }
    end_list(&found, result);
}

static void put_names(const struct node *node, const struct api_request *api,
                      struct buf *result)
{
    const struct map *names = &node->machine.registry.names;
    const struct registered_name *name;
    struct smallest found;
    size_t position = 0;

    if (!open_list(&found, names, api->limit, result)) {
        return;
    }
    while ((name = map_next(names, &position)) != NULL) {
        if (is_listed(name->name, api->name, name->worker, api->worker)) {
            smallest_add(&found, name->name, name);
        }
    }
    begin_list(&found, result);
    for (size_t i = 0; i < found.count; i++) {
        results_put_name(result, found.entries[i].value);
    }
    end_list(&found, result);
}

/* Appends the conflict copies of one or all sandboxes, the oldest first. */
static void put_conflicts(const struct node *node,
                          const struct api_request *api, struct buf *result)
{
    const struct registry *registry = &node->machine.registry;

    LIST_FOREACH (link, &registry->copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (api->id.size == 0 || bytes_equal(api->id, copy->id)) {
            etf_put_list(result, 1);
            results_put_conflict(result, copy);
        }
    }
    etf_put_nil(result);
}

void listings_put(struct node *node, const struct api_request *api,
                  struct buf *result)
{
    if (api->type == API_NAMES) {
        put_names(node, api, result);
    } else if (api->type != API_SANDBOXES) {
        put_conflicts(node, api, result);
    } else {
        put_sandboxes(node, api, result);
    }
}
