/* SPDX-License-Identifier: Apache-2.0
 * Finds the states of evicted sandboxes whose entries no directory has. */
#include "base/ensure.h"
#include "base/err.h"
#include "recovery/recover.h"

struct search {
    const struct evicted_walk *walk;
    void (*visit)(void *arg, struct bytes id);
    void *arg;
    struct buf item;
};

static bool differs(const struct evicted_walk *walk, uint32_t bucket)
{
    const struct bucket *logged =
        &walk->registry->evicted->buckets[ENTRIES_MEMBERS][bucket];

    return logged->count != walk->sums[bucket].count ||
           logged->digest != walk->sums[bucket].digest;
}

static bool has_replayed_entry(const struct evicted_walk *walk, struct bytes id,
                               uint64_t *buried)
{
    const struct replayed_item *item = tree_from(&walk->replayed->items, id);

    if (item == NULL || !bytes_equal(item->id, id)) {
        return false;
    }
    *buried = item->entry.version;
    return !item->entry.is_tombstone;
}

/* Finds the first directory with a state that is newer than the tombstone, so
 * that each id counts once. */
static int find_first(const struct evicted_walk *walk, struct bytes id,
                      uint64_t buried, size_t *ret_index)
{
    const struct sandbox sandbox = {.id = id, .created_epoch = buried + 1};

    for (size_t i = 0; i < walk->count; i++) {
        struct survivor_state state;
        int rv = survivor_state(walk->survivors[i], &sandbox, &state);

        buf_close(&state.bytes);
        if (rv == 0 && state.has_version && state.has_value) {
            *ret_index = i;
            return 0;
        }
        if (rv != 0 && rv != ERR_CORRUPT) {
            return rv;
        }
    }
    return ERR_NOT_FOUND;
}

static int look_at(struct search *search, size_t index, struct bytes id)
{
    const struct evicted_walk *walk = search->walk;
    uint64_t buried = 0;
    struct entry entry;
    size_t first = 0;
    int rv;

    if (!differs(walk, evicted_bucket_of(id)) ||
        !evicted_may_have(walk->registry, id) ||
        has_replayed_entry(walk, id, &buried)) {
        return 0;
    }
    rv = evicted_walk_find(walk, id, &search->item, &entry);
    if (rv == 0 && entry.version > buried) {
        if (entry_is_evicted(walk->registry, &entry)) {
            return 0;
        }
        buried = entry.is_tombstone ? entry.version : buried;
    }
    if (rv == 0 || rv == ERR_NOT_FOUND) {
        rv = find_first(walk, id, buried, &first);
        if (rv == 0 && first == index) {
            search->visit(search->arg, id);
        }
    }
    return rv == ERR_NOT_FOUND ? 0 : rv;
}

static int search_directory(struct search *search, size_t index)
{
    struct inventory page = {.status = INVENTORY_MORE};
    struct inventory_entry record = {0};
    struct buf answer;
    int rv = 0;

    buf_init(&answer, INVENTORY_SIZE_MAX);
    while (rv == 0 && page.status == INVENTORY_MORE) {
        rv = survivor_list(search->walk->survivors[index], record.id, &answer,
                           &page);
        while (rv == 0 && inventory_next(&page, &record)) {
            rv = look_at(search, index, record.id);
        }
    }
    buf_close(&answer);
    return rv;
}

int recover_visit_without_entry(const struct evicted_walk *walk,
                                void (*visit)(void *arg, struct bytes id),
                                void *arg)
{
    struct search search = {.walk = walk, .visit = visit, .arg = arg};
    bool is_needed = false;
    int rv = 0;

    ensure(walk->sums != NULL);
    ensure(walk->replayed != NULL);
    for (uint32_t i = 0; walk->registry->evicted != NULL && i < EVICTED_BUCKETS;
         i++) {
        is_needed = is_needed || differs(walk, i);
    }
    buf_init(&search.item, ENTRY_SIZE_MAX);
    for (size_t i = 0; is_needed && rv == 0 && i < walk->count; i++) {
        rv = search_directory(&search, i);
    }
    buf_close(&search.item);
    return rv;
}
