/* SPDX-License-Identifier: Apache-2.0
 * Lists the evicted sandboxes of a stopped cluster, from the data directories
 * that remain (the survivors).
 *
 * An evicted sandbox is not in the registry. Its description, the entry, is in
 * the entry stores of some members, the holders. Removing the sandbox replaces
 * the entry by a tombstone. Both are called items, and of several items of one
 * id the newest counts. An item is written only to a majority of the holders,
 * so any one directory may lack it. The walk therefore merges two sources:
 *
 *   - the entry stores of all survivors, except those that are stale
 *   - the items of the evictions and removals that were replayed from the log
 *     since its last snapshot (replayed.h)
 *
 * evicted_walk() first drops the replayed items that add nothing. Then it takes
 * one page of ids at a time through these steps:
 *
 *   read_pages()      merges the next page of each store
 *   merge_replayed()  adds the replayed items of that range of ids
 *   change_target()   writes the page to the directory that is being recovered
 *                     (`target`), if there is one
 *   visit_all()       passes each evicted sandbox to the caller */
#include "recovery/evicted_walk.h"

#include "base/ensure.h"
#include "base/err.h"

struct pages {
    struct entry_message request;        /* for the items after its `id` */
    uint8_t after[REGISTRY_ID_SIZE_MAX]; /* the bytes of that id */
    /* The page of each survivor; scratch space once these are merged. */
    struct buf answers[REPLICA_SET_SIZE_MAX];
    struct buf merged; /* the newest item of each id in the current page */
    bool has_more;     /* another page follows */
};

/* Holders drop tombstones below the horizon, a version that all of them have
 * reached. A store that is behind another store's horizon has gone back in
 * time, for example to an old copy of its disk. It may have the entries of
 * removed sandboxes whose tombstones are gone, and would bring them back. */
bool evicted_walk_is_stale(const struct evicted_walk *walk,
                           const struct survivor *survivor)
{
    const struct entry_progress own =
        entry_db_status(survivor->entries).head.progress;
    uint64_t horizon = 0;

    for (size_t i = 0; i < walk->count; i++) {
        horizon = u64_max(
            horizon,
            entry_db_status(walk->survivors[i]->entries).head.progress.horizon);
    }
    return u64_max(own.synced, own.horizon) < horizon;
}

int evicted_walk_find(const struct evicted_walk *walk, struct bytes id,
                      struct buf *item, struct entry *ret_entry)
{
    const struct entry_message request = {.kind = ENTRIES_READ, .id = id};
    struct buf out;
    int rv = 0;

    *ret_entry = (struct entry){.version = 0};
    buf_clear(item);
    buf_init(&out, ENTRIES_MESSAGE_SIZE_MAX);
    for (size_t i = 0; rv == 0 && i < walk->count; i++) {
        struct entry_message answer = {0};
        struct cursor items;
        struct entry entry;

        if (evicted_walk_is_stale(walk, walk->survivors[i])) {
            continue;
        }
        rv = entry_db_run(walk->survivors[i]->entries, &request, &out, &answer);
        items = cursor_of(answer.items);
        if (rv == 0 && entry_next(&items, &entry) == 0 &&
            (item->size == 0 || entry_is_newer(&entry, ret_entry))) {
            buf_clear(item);
            buf_put_bytes(item, entry.item);
            rv = buf_error(item);
            rv = rv != 0 ? rv : entry_decode(buf_bytes(item), ret_entry);
        } else if (rv == ERR_CORRUPT) {
            rv = 0; /* a damaged item is skipped; another store may have it */
        }
    }
    buf_close(&out);
    return rv == 0 && item->size == 0 ? ERR_NOT_FOUND : rv;
}

/* --- Items that only the log has ------------------------------------------ */

/* Returns 0 if one of the sandbox's replicas is among the survivors and has its
 * state; else ERR_NOT_FOUND, or an error of a store. */
static int find_state(const struct evicted_walk *walk,
                      const struct entry *entry)
{
    const struct sandbox sandbox = entry_sandbox(walk->registry, entry);
    int rv = ERR_NOT_FOUND;

    ensure(!entry->is_tombstone);
    for (size_t i = 0; rv == ERR_NOT_FOUND && i < walk->count; i++) {
        struct survivor_state state;

        if (walk->takes_any_copy ||
            u64_is_among(walk->survivors[i]->descriptor.id, sandbox.replicas,
                         sandbox.replica_count)) {
            rv = survivor_state(walk->survivors[i], &sandbox, &state);
            rv = rv == 0 && !state.has_version ? ERR_NOT_FOUND : rv;
            buf_close(&state.bytes);
        }
    }
    return rv;
}

/* Returns 0 if a replayed item is to be used, and ERR_NOT_FOUND if it is to be
 * dropped. `item` is scratch space.
 *
 * An item must be newer than what the stores have. A tombstone is needed only
 * to cancel a stored entry. An entry is used only if its state has survived
 * too: without the entry, calls for that id fail with `state_lost`, whereas
 * with it the sandbox would start empty. */
static int judge_replayed(const struct evicted_walk *walk,
                          const struct entry *entry, struct buf *item)
{
    struct entry stored;
    int rv = evicted_walk_find(walk, entry->id, item, &stored);

    if (rv == 0 && (!entry_is_newer(entry, &stored) ||
                    (entry->is_tombstone && stored.is_tombstone))) {
        return ERR_NOT_FOUND;
    }
    if (entry->is_tombstone || (rv != 0 && rv != ERR_NOT_FOUND)) {
        return rv;
    }
    return find_state(walk, entry);
}

/* Drops the replayed items that judge_replayed() rejects. */
static int choose_replayed(const struct evicted_walk *walk)
{
    struct replayed_item *next =
        tree_from(&walk->replayed->items, bytes_of("", 0));
    struct buf item;
    int rv = 0;

    buf_init(&item, ENTRY_SIZE_MAX);
    while (rv == 0 && next != NULL) {
        struct replayed_item *one = next;

        next = tree_after(&walk->replayed->items, one->id);
        rv = judge_replayed(walk, &one->entry, &item);
        if (rv == ERR_NOT_FOUND) {
            replayed_drop(walk->replayed, one);
            rv = 0;
        }
    }
    buf_close(&item);
    return rv;
}

/* Merges the next replayed items into `pages->merged`. The result ends where
 * the first of the two sources has more to come, so the next page skips no
 * id. */
static int merge_replayed(const struct evicted_walk *walk, struct pages *pages)
{
    const struct replayed_item *next =
        tree_after(&walk->replayed->items, pages->request.id);
    struct buf *stored = &pages->answers[0];
    struct buf *replayed = &pages->answers[1];
    struct entry_page both[2];

    if (next == NULL) {
        return 0;
    }
    buf_clear(stored);
    buf_put_bytes(stored, buf_bytes(&pages->merged));
    buf_clear(replayed);
    for (; next != NULL && replayed->size < ENTRIES_PAGE_SIZE;
         next = tree_after(&walk->replayed->items, next->id)) {
        buf_put_block(replayed, next->entry.item);
    }
    if (buf_error(stored) != 0 || buf_error(replayed) != 0) {
        return ERR_NOMEM;
    }
    both[0] = (struct entry_page){buf_bytes(stored), pages->has_more};
    both[1] = (struct entry_page){buf_bytes(replayed), next != NULL};
    buf_clear(&pages->merged);
    return entry_pages_merge(&pages->request, both, 2, &pages->merged,
                             &pages->has_more);
}

/* --- Pages ---------------------------------------------------------------- */

/* Writes the merged page to the target's store (ENTRIES_WRITE), or empties that
 * store (ENTRIES_WIPE). */
static int change_target(const struct evicted_walk *walk,
                         enum entries_kind kind, struct pages *pages)
{
    const struct entry_message request = {.kind = kind,
                                          .items = buf_bytes(&pages->merged)};
    struct entry_message answer;

    ensure(walk->target != NULL);
    ensure(kind == ENTRIES_WRITE || kind == ENTRIES_WIPE);
    return entry_db_run(walk->target->entries, &request, pages->answers,
                        &answer);
}

/* Reads the next page of each store that isn't stale, and merges these pages
 * into `pages->merged`. Damaged items are skipped. */
static int read_pages(const struct evicted_walk *walk, struct pages *pages)
{
    struct entry_page found[REPLICA_SET_SIZE_MAX] = {0};
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < walk->count; i++) {
        struct entry_message answer = {0};

        if (!evicted_walk_is_stale(walk, walk->survivors[i])) {
            rv = entry_db_run(walk->survivors[i]->entries, &pages->request,
                              &pages->answers[i], &answer);
        }
        found[i] = (struct entry_page){answer.items, answer.has_more};
    }
    buf_clear(&pages->merged);
    return rv != 0 ? rv
                   : entry_pages_merge(&pages->request, found, walk->count,
                                       &pages->merged, &pages->has_more);
}

/* Visits the evicted sandboxes of the merged page, and moves the request past
 * it. Tombstones are skipped, and so are entries that the log has outdated,
 * such as those of sandboxes that were loaded again. `sums` adds up the visited
 * entries by bucket, for a comparison with the log's counts and digests. */
static int visit_all(const struct evicted_walk *walk, struct pages *pages)
{
    struct cursor items = cursor_of(buf_bytes(&pages->merged));
    struct entry entry;
    int rv = 0;

    while (rv == 0 && entry_next(&items, &entry) == 0) {
        uint8_t *room = pages->after;

        pages->request.id = bytes_copy_to(&room, entry.id);
        if (entry_is_evicted(walk->registry, &entry)) {
            const struct sandbox sandbox =
                entry_sandbox(walk->registry, &entry);

            if (walk->sums != NULL) {
                struct bucket *sum = &walk->sums[evicted_bucket_of(entry.id)];

                sum->count++;
                sum->digest += entry_hash(entry.item);
            }
            rv = walk->visit(walk->arg, &sandbox);
        }
    }
    return rv == 0 && walk->end_page != NULL ? walk->end_page(walk->arg) : rv;
}

int evicted_walk(const struct evicted_walk *walk)
{
    struct pages pages = {
        .request = {.kind = ENTRIES_SALVAGE, .limit = ENTRIES_PAGE_MAX},
        .has_more = walk->registry->evicted != NULL};
    int rv = 0;

    ensure(walk->count <= REPLICA_SET_SIZE_MAX);
    ensure(walk->visit != NULL);
    buf_init(&pages.merged, ENTRIES_MESSAGE_SIZE_MAX);
    for (size_t i = 0; i < REPLICA_SET_SIZE_MAX; i++) {
        buf_init(&pages.answers[i], ENTRIES_MESSAGE_SIZE_MAX);
    }
    /* A stale target must not keep its entries. It gets those of the others. */
    if (pages.has_more && walk->target != NULL &&
        evicted_walk_is_stale(walk, walk->target)) {
        rv = change_target(walk, ENTRIES_WIPE, &pages);
    }
    if (rv == 0 && walk->replayed != NULL) {
        rv = choose_replayed(walk);
    }
    while (rv == 0 && pages.has_more) {
        rv = read_pages(walk, &pages);
        if (rv == 0 && walk->replayed != NULL) {
            rv = merge_replayed(walk, &pages);
        }
        if (rv == 0 && walk->target != NULL && pages.merged.size > 0) {
            rv = change_target(walk, ENTRIES_WRITE, &pages);
        }
        rv = rv == 0 ? visit_all(walk, &pages) : rv;
    }
    buf_close(&pages.merged);
    for (size_t i = 0; i < REPLICA_SET_SIZE_MAX; i++) {
        buf_close(&pages.answers[i]);
    }
    return rv;
}
