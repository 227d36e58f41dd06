/* SPDX-License-Identifier: Apache-2.0
 * Decides whether an id is absent. A store's silence counts only while nothing
 * was added to the bucket since, and the log has no doubt about it. */
#include "registry/conflict_copies.h"
#include "registry/evicted.h"
#include "registry/kept_states.h"

static bool is_current(const struct evicted *evicted, uint32_t bucket,
                       uint64_t epoch)
{
    return epoch >= evicted->valid_from &&
           epoch >= evicted->buckets[ENTRIES_MEMBERS][bucket].changed &&
           epoch >= evicted->buckets[ENTRIES_DATABASE][bucket].changed;
}

bool evicted_is_current(const struct registry *registry, struct bytes id,
                        uint64_t epoch)
{
    return registry->evicted == NULL ||
           is_current(registry->evicted, evicted_bucket_of(id), epoch);
}

static enum presence presence_in(const struct registry *registry,
                                 struct bytes id, uint64_t missed)
{
    const struct evicted *evicted = registry->evicted;
    uint32_t bucket = evicted_bucket_of(id);
    const struct bucket *members = &evicted->buckets[ENTRIES_MEMBERS][bucket];
    const struct bucket *database = &evicted->buckets[ENTRIES_DATABASE][bucket];
    bool is_kept = kept_state(registry, id) != NULL;
    bool is_empty = bucket_is_empty(members) && bucket_is_empty(database) &&
                    !registry->is_incomplete;

    if (!is_kept && (is_empty || evicted_removal(registry, id) != NULL)) {
        return PRESENCE_ABSENT;
    }
    if (!is_current(evicted, bucket, missed)) {
        return PRESENCE_UNREAD;
    }
    if (is_kept) {
        return PRESENCE_KEPT;
    }
    if (members->condition == BUCKET_LOST ||
        database->condition == BUCKET_LOST) {
        return PRESENCE_LOST;
    }
    if (members->condition == BUCKET_UNCHECKED ||
        database->condition == BUCKET_UNCHECKED) {
        return PRESENCE_UNCHECKED;
    }
    return missed == 0 ? PRESENCE_UNREAD : PRESENCE_ABSENT;
}

enum presence registry_presence(const struct registry *registry,
                                struct bytes id, uint64_t missed)
{
    if (id.size == 0) {
        return PRESENCE_ABSENT;
    }
    if (registry_sandbox(registry, id) != NULL || registry_id_is_reserved(id)) {
        return PRESENCE_LOADED;
    }
    return registry->evicted == NULL ? PRESENCE_ABSENT
                                     : presence_in(registry, id, missed);
}

/* Most clusters have never evicted, and are spared the lookup. */
bool evicted_may_have(const struct registry *registry, struct bytes id)
{
    return registry->evicted != NULL &&
           !presence_is_known(registry_presence(registry, id, 0));
}
