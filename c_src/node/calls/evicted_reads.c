/* SPDX-License-Identifier: Apache-2.0
 * Calls that read the state of an evicted sandbox without loading it. The
 * request keeps the entry, and its handler reads the replicas of the entry's
 * set. The result counts if the entry is still valid afterwards.
 * test/sim/models/eviction.py checks the rules. */
#include "base/err.h"
#include "base/mem.h"
#include "node/calls/internal.h"
#include "node/eviction/eviction.h"
#include "state/coordinator.h"

enum { READS_MAX = 3 }; /* then the sandbox is loaded */

struct evicted_read {
    struct entry entry; /* its item is after this structure */
    struct sandbox sandbox;
    uint64_t epoch; /* at which the entry was found */
    uint64_t set_number;
    bool is_empty; /* a majority has no state */
};

bool evicted_read_is_wanted(const struct request *request)
{
    return request->evicted_reads < READS_MAX && request->api.copy == 0;
}

void evicted_read_end(struct request *request)
{
    mem_free(request->evicted);
    request->evicted = NULL;
}

/* After a loss, the LOAD may change the sandbox. */
static bool is_exact(const struct registry *registry, const struct entry *entry)
{
    const struct bucket *all = registry->evicted->buckets[entry->store];

    return entry_replica_set(registry, entry).count > 0 &&
           all[evicted_bucket_of(entry->id)].condition == BUCKET_SOUND &&
           !entry_follows_recovery(registry, entry) &&
           !evicted_set_moves_survivors(evicted_set(registry, entry->set));
}

void evicted_read_begin(const struct node *node, struct request *request,
                        const struct entry *entry)
{
    const struct registry *registry = &node->machine.registry;
    struct evicted_read *read =
        is_exact(registry, entry) ? mem_alloc(sizeof(*read) + entry->item.size)
                                  : NULL;
    uint8_t *room = read == NULL ? NULL : (uint8_t *)(read + 1);

    if (read == NULL ||
        entry_decode(bytes_copy_to(&room, entry->item), &read->entry) != 0) {
        mem_free(read);
        request->evicted_reads = READS_MAX;
        return;
    }
    read->epoch = eviction_epoch(node);
    read->set_number = evicted_set(registry, entry->set)->number;
    evicted_read_end(request);
    request->evicted = read;
    request->evicted_reads++;
}

bool evicted_read_is_valid(const struct node *node,
                           const struct request *request)
{
    const struct registry *registry = &node->machine.registry;
    const struct evicted_read *read = request->evicted;
    const struct evicted_set *set =
        read == NULL ? NULL : evicted_set(registry, read->entry.set);

    return set != NULL && set->number == read->set_number &&
           entry_is_still_evicted(registry, &read->entry, read->epoch);
}

const struct sandbox *request_sandbox(const struct node *node,
                                      struct request *request)
{
    const struct registry *registry = &node->machine.registry;

    if (!evicted_read_is_valid(node, request)) {
        evicted_read_end(request);
        return registry_sandbox(registry, request->api.id);
    }
    request->evicted->sandbox =
        entry_sandbox(registry, &request->evicted->entry);
    return &request->evicted->sandbox;
}

bool request_found_no_state(const struct request *request)
{
    return request->evicted != NULL && request->evicted->is_empty;
}

bool request_accepts_read(struct node *node, struct request *request,
                          const struct state_completion *done)
{
    if (request->evicted == NULL) {
        return true;
    }
    if (!evicted_read_is_valid(node, request)) {
        request_check_again(node, request);
        return false;
    }
    /* Replicas take a write-back only for a loaded sandbox. And the database
     * expects a row for each id that isn't loaded, although one that has never
     * run may have none. */
    if (done->rv == ERR_BUSY || done->rv == ERR_NOT_FOUND ||
        (done->rv == ERR_CORRUPT &&
         !request->evicted->entry.record.sandbox.has_run)) {
        evicted_read_end(request);
        request->evicted_reads = READS_MAX;
        request_check_again(node, request);
        return false;
    }
    /* A set moves without promises, so a deposed leader may have asked former
     * replicas. Any state that they agree on is right, but not its absence. */
    if (done->rv == 0 && done->version.epoch == 0 &&
        request->api.route != API_LOCAL && !request->evicted->is_empty) {
        request->evicted->is_empty = true;
        request_read(node, request);
        return false;
    }
    return true;
}
