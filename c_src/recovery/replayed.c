/* SPDX-License-Identifier: Apache-2.0 */
#include "recovery/replayed.h"

#include "base/err.h"
#include "base/mem.h"

void replayed_init(struct replayed *replayed)
{
    tree_init(&replayed->items, offsetof(struct replayed_item, by_id));
    replayed->rv = 0;
}

void replayed_drop(struct replayed *replayed, struct replayed_item *item)
{
    tree_remove(&replayed->items, item);
    mem_free(item);
}

void replayed_close(struct replayed *replayed)
{
    struct replayed_item *item;

    while ((item = tree_from(&replayed->items, bytes_of("", 0))) != NULL) {
        replayed_drop(replayed, item);
    }
}

static void forget(struct replayed *replayed, struct bytes id)
{
    struct replayed_item *item = tree_from(&replayed->items, id);

    if (item != NULL && bytes_equal(item->id, id)) {
        replayed_drop(replayed, item);
    }
}

static void keep(struct replayed *replayed, struct bytes encoded)
{
    struct replayed_item *item = mem_alloc(sizeof(*item) + encoded.size);
    uint8_t *room = item == NULL ? NULL : (uint8_t *)(item + 1);

    if (item == NULL ||
        entry_decode(bytes_copy_to(&room, encoded), &item->entry) != 0) {
        replayed->rv = ERR_NOMEM;
        mem_free(item);
    } else if (item->entry.store != ENTRIES_MEMBERS) {
        mem_free(item);
    } else {
        item->id = item->entry.id;
        forget(replayed, item->id);
        tree_add(&replayed->items, item);
    }
}

/* Keeps a tombstone for a removal in the log. Its version is the epoch just
 * before that log entry: above the versions of the id's earlier entries, and
 * below that of any eviction that begins later (MARK). */
static void keep_tombstone(struct replayed *replayed,
                           const struct command_event *event)
{
    struct buf item;

    buf_init(&item, ENTRY_SIZE_MAX);
    entry_encode(&item, &(struct entry){.id = event->key,
                                        .version = event->index - 1,
                                        .is_tombstone = true});
    keep(replayed, buf_bytes(&item));
    buf_close(&item);
}

void replayed_event(void *arg, const struct command_event *event)
{
    if (event->type == EVENT_EVICTED) {
        keep(arg, event->key);
    } else if (event->type == EVENT_BURIED) {
        keep_tombstone(arg, event);
    } else if (event->type == EVENT_LOADED) {
        forget(arg, event->key);
    }
}
