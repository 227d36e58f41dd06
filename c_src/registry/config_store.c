/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/config_store.h"

#include "base/ensure.h"
#include "base/err.h"

void config_store_init(struct config_store *store)
{
    store->revision = 0;
    store->change_count = 0;
    buf_init(&store->table, CONFIG_SIZE_MAX);
}

void config_store_close(struct config_store *store)
{
    buf_close(&store->table);
    for (uint32_t i = 0; i < store->change_count; i++) {
        buf_close(&store->changes[i].undo);
    }
    config_store_init(store);
}

static bool is_affected(enum config_action action,
                        const struct config_pair *pair)
{
    switch (action) {
    case CONFIG_SET:
        return pair->has_right;
    case CONFIG_MERGE:
        return pair->left.value.size == 0;
    case CONFIG_REVERT:
    case CONFIG_RESTORE:
        return true;
    }
    ensure_unreachable();
}

static int check_size(const struct config_store *store, struct bytes patch)
{
    struct buf table;
    int rv;

    buf_init(&table, CONFIG_SIZE_MAX);
    config_items_patch(buf_bytes(&store->table), patch, 0, &table, NULL);
    rv = buf_error(&table);
    if (rv == 0 && config_items_count(buf_bytes(&table)) > CONFIG_KEYS_MAX) {
        rv = ERR_LIMIT;
    }
    buf_close(&table);
    return rv;
}

int config_store_plan(const struct config_store *store,
                      enum config_action action, struct bytes items,
                      struct buf *patch)
{
    struct config_join join = config_join_of(buf_bytes(&store->table), items);
    struct config_pair pair;

    if (action == CONFIG_SET ? !config_is_patch(items)
                             : !config_is_table(items)) {
        return ERR_BADARG;
    }
    while (config_join_next(&join, &pair)) {
        if (is_affected(action, &pair) && config_pair_differs(&pair)) {
            config_item_put(patch, &pair.right);
        }
    }
    return buf_error(patch) != 0 ? buf_error(patch)
                                 : check_size(store, buf_bytes(patch));
}

static size_t history_size(const struct config_store *store)
{
    size_t size = 0;

    for (uint32_t i = 0; i < store->change_count; i++) {
        size += store->changes[i].undo.size;
    }
    return size;
}

static void forget_oldest(struct config_store *store)
{
    ensure(store->change_count > 0);
    buf_close(&store->changes[0].undo);
    store->change_count--;
    memmove(&store->changes[0], &store->changes[1],
            store->change_count * sizeof(store->changes[0]));
}

int config_store_change(struct config_store *store, struct bytes patch,
                        struct config_change change)
{
    struct buf table;

    ensure(change.revision > store->revision);
    change.previous = store->revision;
    buf_init(&change.undo, CONFIG_PATCH_SIZE_MAX);
    buf_init(&table, CONFIG_SIZE_MAX);
    config_items_patch(buf_bytes(&store->table), patch, change.revision, &table,
                       &change.undo);
    if (buf_error(&table) != 0 || buf_error(&change.undo) != 0) {
        buf_close(&table);
        buf_close(&change.undo);
        return ERR_NOMEM;
    }
    while (store->change_count == CONFIG_HISTORY_MAX ||
           history_size(store) + change.undo.size > CONFIG_HISTORY_SIZE_MAX) {
        forget_oldest(store);
    }
    store->changes[store->change_count++] = change;
    buf_close(&store->table);
    store->table = table;
    store->revision = change.revision;
    return 0;
}

int config_store_at(const struct config_store *store, uint64_t revision,
                    struct buf *ret_table)
{
    uint32_t first = 0; /* the oldest change to undo */
    int rv;

    buf_init(ret_table, CONFIG_SIZE_MAX);
    while (first < store->change_count &&
           store->changes[first].previous != revision) {
        first++;
    }
    if (first == store->change_count && revision != store->revision) {
        return ERR_NOT_FOUND;
    }
    buf_put_bytes(ret_table, buf_bytes(&store->table));
    rv = buf_error(ret_table);
    for (uint32_t i = store->change_count; rv == 0 && i > first; i--) {
        struct buf earlier;

        buf_init(&earlier, CONFIG_SIZE_MAX);
        config_items_patch(buf_bytes(ret_table),
                           buf_bytes(&store->changes[i - 1].undo), 0, &earlier,
                           NULL);
        buf_close(ret_table);
        *ret_table = earlier;
        rv = buf_error(ret_table);
    }
    return rv;
}

bool config_store_is_valid(const struct config_store *store,
                           uint64_t last_epoch)
{
    uint64_t revision = store->revision;

    for (uint32_t i = store->change_count; i > 0; i--) {
        const struct config_change *change = &store->changes[i - 1];

        if (change->revision != revision || change->previous >= revision ||
            !config_is_patch(buf_bytes(&change->undo))) {
            return false;
        }
        revision = change->previous;
    }
    return store->revision <= last_epoch &&
           (store->revision == 0) == (store->change_count == 0) &&
           history_size(store) <= CONFIG_HISTORY_SIZE_MAX &&
           config_is_table(buf_bytes(&store->table));
}
