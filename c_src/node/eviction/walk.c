/* SPDX-License-Identifier: Apache-2.0
 * Merges the sandboxes of the registry with a page of evicted sandboxes, by id,
 * so that listings and backups see both as one sequence. */
#include "node/eviction/walk.h"

#include "registry/job_marks.h"

static const struct sandbox *find_loaded(const struct sandbox_walk *walk,
                                         struct bytes id, bool is_inclusive)
{
    if (walk->only_marked) {
        return job_marks_find(walk->registry, id, is_inclusive);
    }
    return is_inclusive ? records_from(walk->registry, walk->kind, id)
                        : records_after(walk->registry, walk->kind, id);
}

void sandbox_walk_begin(struct sandbox_walk *walk,
                        const struct registry *registry,
                        const struct eviction_query *query,
                        const struct eviction_page *page)
{
    *walk = (struct sandbox_walk){.registry = registry,
                                  .prefix = query->prefix,
                                  .kind = query->kind,
                                  .only_marked = query->only_marked};
    walk->loaded = bytes_compare(query->after, query->prefix) < 0
                       ? find_loaded(walk, query->prefix, true)
                       : find_loaded(walk, query->after, false);
    if (page != NULL) {
        walk->page = *page;
    }
}

/* Sandboxes of the registry after the page's `last` id wait for the next page,
 * since evicted sandboxes may come before them. An empty `last`: the final
 * page. */
static bool is_in_range(const struct sandbox_walk *walk, struct bytes id)
{
    return id.size >= walk->prefix.size &&
           bytes_equal(bytes_of(id.data, walk->prefix.size), walk->prefix) &&
           (walk->page.last.size == 0 ||
            bytes_compare(id, walk->page.last) <= 0);
}

const struct sandbox *sandbox_walk_next(struct sandbox_walk *walk)
{
    const struct sandbox *loaded = walk->loaded;

    while (walk->only_marked && walk->page.count > 0 &&
           job_mark_of(walk->page.entries->record.sandbox.options) ==
               JOB_MARK_NONE) {
        walk->page.entries++;
        walk->page.count--;
    }
    if (walk->page.count > 0 &&
        (loaded == NULL ||
         bytes_compare(walk->page.entries->id, loaded->id) < 0)) {
        const struct entry *entry = walk->page.entries++;

        walk->page.count--;
        walk->evicted = entry_sandbox(walk->registry, entry);
        walk->evicted_may_wake = entry->alarm_ms != 0 ||
                                 entry_follows_recovery(walk->registry, entry);
        return &walk->evicted;
    }
    if (loaded == NULL || !is_in_range(walk, loaded->id)) {
        return NULL;
    }
    walk->loaded = find_loaded(walk, loaded->id, false);
    return loaded;
}

bool sandbox_walk_may_wake(const struct sandbox_walk *walk,
                           const struct sandbox *sandbox)
{
    if (sandbox == &walk->evicted) {
        return walk->evicted_may_wake;
    }
    return sandbox->status == SANDBOX_SLEEPING
               ? sandbox->has_alarm
               : sandbox->status != SANDBOX_RUNNING;
}
