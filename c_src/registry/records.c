/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/records.h"

typedef void *find_fn(const struct tree *tree, struct bytes key);

static const struct sandbox *find_first(const struct registry *registry,
                                        enum record_kind kind, struct bytes id,
                                        find_fn *find)
{
    const struct sandbox *sandbox =
        records_include(kind, false) ? find(&registry->sandbox_ids, id) : NULL;
    const struct sandbox *lock =
        records_include(kind, true) ? find(&registry->lock_ids, id) : NULL;

    if (sandbox == NULL || lock == NULL) {
        return sandbox == NULL ? lock : sandbox;
    }
    return bytes_compare(sandbox->id, lock->id) < 0 ? sandbox : lock;
}

const struct sandbox *records_from(const struct registry *registry,
                                   enum record_kind kind, struct bytes id)
{
    return find_first(registry, kind, id, tree_from);
}

const struct sandbox *records_after(const struct registry *registry,
                                    enum record_kind kind, struct bytes id)
{
    return find_first(registry, kind, id, tree_after);
}

/* After a loss of entries, the log's counts of all records and of locks may
 * disagree. */
static uint64_t share_of(enum record_kind kind, uint64_t all, uint64_t locks)
{
    if (kind == RECORDS_ALL) {
        return all;
    }
    return kind == RECORDS_LOCKS ? u64_min(locks, all) : u64_minus(all, locks);
}

uint64_t records_evicted_in(const struct registry *registry,
                            enum record_kind kind, enum entry_store store)
{
    const struct evicted *evicted = registry->evicted;

    return evicted == NULL ? 0
                           : share_of(kind, evicted->counts[store],
                                      evicted->lock_counts[store]);
}

struct record_counts records_count(const struct registry *registry,
                                   enum record_kind kind)
{
    uint64_t evicted = records_evicted_in(registry, kind, ENTRIES_MEMBERS) +
                       records_evicted_in(registry, kind, ENTRIES_DATABASE);

    return (struct record_counts){
        .all = evicted + share_of(kind, registry->sandboxes.count,
                                  registry->lock_record_count),
        .sleeping = evicted + share_of(kind, registry->sleeping_count,
                                       registry->unlocked_count),
        .evicted = evicted};
}

uint64_t records_failed_sandboxes(const struct registry *registry)
{
    const struct record_counts counts =
        records_count(registry, RECORDS_SANDBOXES);
    uint64_t failed = counts.all - counts.sleeping - registry->unplaced_count;
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        failed -= worker->sandbox_count;
    }
    return failed;
}

uint64_t records_failed_locks(const struct registry *registry)
{
    const struct record_counts counts = records_count(registry, RECORDS_LOCKS);

    return counts.all - counts.sleeping - registry->locks.count;
}

void records_count_sleeper(struct registry *registry,
                           const struct sandbox *record)
{
    if (record->status == SANDBOX_SLEEPING) {
        registry->sleeping_count++;
        registry->unlocked_count += record->is_lock;
    }
}

void records_uncount_sleeper(struct registry *registry,
                             const struct sandbox *record)
{
    if (record->status == SANDBOX_SLEEPING) {
        registry->sleeping_count--;
        registry->unlocked_count -= record->is_lock;
    }
}
