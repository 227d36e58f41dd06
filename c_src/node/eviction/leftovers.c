/* SPDX-License-Identifier: Apache-2.0
 * A database that has gone back in time has the entries of sandboxes that were
 * removed since. The log has no ids, but if a bucket matches its digest without
 * some entries, these are proven to be such leftovers. They get their
 * tombstones again, and the bucket is sound.
 *
 * The steps: read the bucket and collect the candidates; find as many of them
 * as the bucket has too many, whose hashes add up to the difference of the
 * digests; write their tombstones. check.c then compares the bucket again. */
#include "base/err.h"
#include "base/mem.h"
#include "node/eviction/internal.h"
#include "node/eviction/verify.h"

enum {
    LEFTOVERS_MAX = 32,
    STEPS_MAX = 1000 * 1000, /* finds any two among 1,000 entries */
    CANDIDATES_SIZE_MAX = 64 * ENTRY_JOB_SIZE,
};

struct candidate {
    uint64_t hash;
    uint64_t version;
    size_t id_offset; /* in `ids` */
    size_t id_size;
};

struct leftover_search {
    struct store_job write;
    leftovers_done_fn *done;
    struct bucket_check *check;
    uint64_t digest; /* of all entries */
    struct buf candidates;
    struct buf ids;
};

bool leftovers_are_possible(const struct node *node, enum entry_store store)
{
    /* `missed_from` is set after a recovery. Then the log has gone back, and
     * surplus entries may be those of sandboxes that it has missed. */
    return store == ENTRIES_DATABASE && node->machine.database.missed_from == 0;
}

/* Returns whether an entry may be a leftover. A removal ends with the command
 * BURY, which sets the bucket's epoch `changed`, so a leftover is older. */
bool leftovers_may_include(const struct node *node, const struct entry *entry)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    const struct bucket *bucket;

    if (evicted == NULL || entry->is_tombstone ||
        !leftovers_are_possible(node, entry->store)) {
        return false;
    }
    bucket = &evicted->buckets[entry->store][evicted_bucket_of(entry->id)];
    return bucket->condition == BUCKET_UNCHECKED &&
           entry->version < bucket->changed;
}

static const struct bucket *bucket_of(const struct node *node,
                                      const struct leftover_search *search)
{
    return &node->machine.registry.evicted
                ->buckets[ENTRIES_DATABASE][search->check->bucket];
}

static void finish(struct node *node, struct leftover_search *search, int rv)
{
    search->check->search = NULL;
    search->done(node, search->check, rv);
    buf_close(&search->write.job.items);
    buf_close(&search->candidates);
    buf_close(&search->ids);
    mem_free(search);
}

static void collect(struct node *node, void *arg,
                    const struct eviction_page *page)
{
    struct leftover_search *search = arg;

    for (size_t i = 0; i < page->count; i++) {
        const struct entry *entry = &page->entries[i];
        const struct candidate candidate = {.hash = entry_hash(entry->item),
                                            .version = entry->version,
                                            .id_offset = search->ids.size,
                                            .id_size = entry->id.size};

        search->digest += candidate.hash;
        if (leftovers_may_include(node, entry)) {
            buf_put(&search->candidates, &candidate, sizeof(candidate));
            buf_put_bytes(&search->ids, entry->id);
        }
    }
}

/* Finds `wanted` of the candidates whose hashes have this sum, by backtracking.
 * Gives up after STEPS_MAX steps. */
static bool choose(const struct candidate *all, size_t count, size_t wanted,
                   uint64_t sum, size_t *ret_chosen)
{
    size_t depth = 0;
    size_t next = 0;

    for (uint32_t step = 0; step < STEPS_MAX; step++) {
        if (depth == wanted && sum == 0) {
            return true;
        }
        if (depth < wanted && next + (wanted - depth) <= count) {
            sum -= all[next].hash;
            ret_chosen[depth++] = next++;
        } else if (depth > 0) {
            next = ret_chosen[--depth];
            sum += all[next++].hash;
        } else {
            break;
        }
    }
    return false;
}

static void written(struct node *node, struct entry_job *job, int rv)
{
    finish(node, LIST_ENTRY(job, struct store_job, job)->owner, rv);
}

/* Writes the tombstones of `wanted` leftovers. Each gets the version of its
 * entry, so that it replaces that entry, but no later entry of the id. */
static int bury(struct node *node, struct leftover_search *search,
                size_t wanted)
{
    const struct candidate *all = (const void *)search->candidates.data;
    struct entry_job *job = &search->write.job;
    size_t chosen[LEFTOVERS_MAX];

    if (wanted > LEFTOVERS_MAX || buf_error(&search->candidates) != 0 ||
        buf_error(&search->ids) != 0 ||
        !choose(all, search->candidates.size / sizeof(*all), wanted,
                search->digest - bucket_of(node, search)->digest, chosen)) {
        return ERR_NOT_FOUND;
    }
    for (size_t i = 0; i < wanted; i++) {
        const struct candidate *one = &all[chosen[i]];

        entry_put(
            &job->items,
            &(struct entry){
                .id = bytes_of(search->ids.data + one->id_offset, one->id_size),
                .version = one->version,
                .is_tombstone = true});
    }
    log_line(LOG_WARN, "bucket_leftovers", "bucket=%u removed=%zu",
             (unsigned)search->check->bucket, wanted);
    return buf_error(&job->items) != 0
               ? ERR_NOMEM
               : eviction_start(node, ENTRIES_DATABASE, job);
}

static void verified(struct node *node, void *arg,
                     const struct bucket_verdict *verdict)
{
    int rv = verdict->rv;

    if (rv == 0 && (verdict->found <= verdict->expected ||
                    !leftovers_are_possible(node, ENTRIES_DATABASE))) {
        rv = ERR_BUSY;
    }
    rv = rv != 0 ? rv : bury(node, arg, verdict->found - verdict->expected);
    if (rv != 0) {
        finish(node, arg, rv);
    }
}

int leftovers_bury(struct node *node, struct bucket_check *check,
                   leftovers_done_fn *done)
{
    struct leftover_search *search = mem_alloc(sizeof(*search));
    int rv;

    if (search == NULL) {
        return ERR_NOMEM;
    }
    *search = (struct leftover_search){
        .write = {.job = {.kind = ENTRY_WRITE, .done = written},
                  .owner = search},
        .done = done,
        .check = check};
    buf_init(&search->write.job.items, ITEMS_SIZE_MAX);
    buf_init(&search->candidates, CANDIDATES_SIZE_MAX);
    buf_init(&search->ids, CANDIDATES_SIZE_MAX);
    rv = bucket_verify(node, ENTRIES_DATABASE, check->bucket, collect, verified,
                       search);
    if (rv != 0) {
        mem_free(search);
    } else {
        check->search = search;
    }
    return rv;
}

/* Ends the searches here, since a store that closes never answers its
 * writes. */
void leftovers_close(struct node *node)
{
    for (size_t i = 0; i < BUCKET_CHECKS_MAX; i++) {
        struct leftover_search *search =
            node->eviction->checks.all[ENTRIES_DATABASE][i].search;

        if (search != NULL) {
            finish(node, search, ERR_CLOSED);
        }
    }
}
