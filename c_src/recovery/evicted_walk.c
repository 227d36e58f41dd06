/* SPDX-License-Identifier: Apache-2.0 */
#include "recovery/evicted_walk.h"

#include "base/err.h"

struct pages {
    struct entry_message request;
    uint8_t after[REGISTRY_ID_SIZE_MAX];
    struct buf answers[REPLICA_SET_SIZE_MAX];
    struct buf merged;
    bool has_more;
};

/* Returns whether a directory may have entries whose tombstones are gone. */
static bool is_stale(const struct evicted_walk *walk,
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
    return !evicted_set_has(&walk->registry->evicted->holders,
                            survivor->descriptor.id) &&
           u64_max(own.synced, own.horizon) < horizon;
}

static int change_target(const struct evicted_walk *walk,
                         enum entries_kind kind, struct pages *pages)
{
    const struct entry_message request = {.kind = kind,
                                          .items = buf_bytes(&pages->merged)};
    struct entry_message answer;

    return entry_db_run(walk->target->entries, &request, pages->answers,
                        &answer);
}

static int read_pages(const struct evicted_walk *walk, struct pages *pages)
{
    struct entry_page found[REPLICA_SET_SIZE_MAX] = {0};
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < walk->count; i++) {
        struct entry_message answer = {0};

        if (!is_stale(walk, walk->survivors[i])) {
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

            rv = walk->visit(walk->arg, &sandbox);
        }
    }
    return rv;
}

int evicted_walk(const struct evicted_walk *walk)
{
    struct pages pages = {
        .request = {.kind = ENTRIES_SALVAGE, .limit = ENTRIES_PAGE_MAX},
        .has_more = walk->registry->evicted != NULL};
    int rv = 0;

    buf_init(&pages.merged, ENTRIES_MESSAGE_SIZE_MAX);
    for (size_t i = 0; i < REPLICA_SET_SIZE_MAX; i++) {
        buf_init(&pages.answers[i], ENTRIES_MESSAGE_SIZE_MAX);
    }
    if (pages.has_more && walk->target != NULL &&
        is_stale(walk, walk->target)) {
        rv = change_target(walk, ENTRIES_WIPE, &pages);
    }
    while (rv == 0 && pages.has_more) {
        rv = read_pages(walk, &pages);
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
