/* SPDX-License-Identifier: Apache-2.0
 * The requests that change entries.mdb. The store keeps only the newest item of
 * each id, so items may arrive twice and in any order. Each change also updates
 * the indexes, and the digest by which holders compare their stores. */
#include "store/state/entry_table.h"

static void remove_item(struct entry_txn *txn, struct bytes id)
{
    struct entry_row row;

    if (entry_row_get(txn, id, &row)) {
        const struct entry_key change = {.table = BY_CHANGE,
                                         .number = row.change};
        struct bytes changed;

        if (entry_key_get(txn, change, &changed) && bytes_equal(changed, id)) {
            entry_key_delete(txn, change);
        }
        if (row.time != 0) {
            entry_key_delete(txn, (struct entry_key){BY_ALARM, row.time, id});
            entry_key_delete(txn,
                             (struct entry_key){BY_TOMBSTONE, row.time, id});
        }
        entry_key_delete(txn, entry_group_key(id));
        txn->head.digest -= row.hash;
        txn->head.count--;
    }
    entry_key_delete(txn, (struct entry_key){BY_UNCHECKED, 0, id});
    entry_key_delete(txn, (struct entry_key){BY_MARK, 0, id});
    entry_key_delete(txn, (struct entry_key){BY_ID, 0, id});
}

static void add_item(struct entry_txn *txn, const struct entry *entry)
{
    const struct entry_key time = entry_time_key(entry);
    const struct entry_row row = {.change = ++txn->head.changes,
                                  .hash = entry_hash(entry->item),
                                  .time = time.number};

    entry_key_put(txn, (struct entry_key){BY_ID, 0, entry->id}, entry->item);
    entry_row_put(txn, entry->id, row);
    entry_key_put(txn,
                  (struct entry_key){.table = BY_CHANGE, .number = row.change},
                  entry->id);
    entry_key_put(txn, (struct entry_key){BY_UNCHECKED, 0, entry->id},
                  bytes_of("", 0));
    if (time.number != 0) {
        entry_key_put(txn, time, bytes_of("", 0));
    }
    if (entry_is_marked(entry)) {
        entry_key_put(txn, (struct entry_key){BY_MARK, 0, entry->id},
                      bytes_of("", 0));
    }
    txn->head.digest += row.hash;
    txn->head.count++;
    txn->head.newest = u64_max(txn->head.newest, entry->version);
}

/* Below this version, an id without an item may have had a tombstone. */
static uint64_t horizon_of(const struct entry_txn *txn)
{
    return u64_min(txn->head.progress.horizon, txn->head.progress.synced);
}

/* Returns whether an item replaces what the store has. A merge never replaces a
 * damaged item, which may have been newer than the item of one other store. A
 * write is newer than all, and a repair has asked enough holders. */
static bool is_taken(struct entry_txn *txn, enum entries_kind kind,
                     const struct entry *entry, bool *ret_has_old)
{
    struct entry old;
    int rv = entry_item_get(txn, entry->id, &old);

    *ret_has_old = rv != ERR_NOT_FOUND;
    if (rv == 0) {
        return kind == ENTRIES_MEND ? !entry_is_newer(&old, entry)
                                    : entry_is_newer(entry, &old);
    }
    if (rv == ERR_CORRUPT && kind != ENTRIES_WRITE) {
        return kind == ENTRIES_MEND;
    }
    return entry->version >= horizon_of(txn);
}

static void take_item(struct entry_txn *txn, enum entries_kind kind,
                      const struct entry *entry)
{
    struct entry old;
    bool has_old;

    if (kind == ENTRIES_CHECKED) {
        if (entry_item_get(txn, entry->id, &old) == 0 &&
            bytes_equal(old.item, entry->item)) {
            entry_key_delete(txn,
                             (struct entry_key){BY_UNCHECKED, 0, entry->id});
        }
    } else if (is_taken(txn, kind, entry, &has_old)) {
        if (txn->is_full && !entry->is_tombstone && kind != ENTRIES_MEND) {
            entry_fail(txn, ERR_NO_SPACE);
        }
        if (has_old) {
            remove_item(txn, entry->id);
        }
        add_item(txn, entry);
    }
}

static void expect_items(const struct entry_txn *txn, enum entries_kind kind,
                         struct cursor items)
{
    struct read_ahead *ahead = read_ahead_begin(txn->txn);
    struct entry entry;

    while (ahead != NULL && entry_next(&items, &entry) == 0) {
        entry_key_expect(ahead, (struct entry_key){BY_ID, 0, entry.id});
        if (kind != ENTRIES_CHECKED) {
            entry_key_expect(ahead, entry_group_key(entry.id));
        }
    }
    read_ahead_end(ahead);
}

static void take_items(struct entry_txn *txn,
                       const struct entry_message *request)
{
    struct cursor items = cursor_of(request->items);
    struct entry entry;

    expect_items(txn, request->kind, items);
    while (txn->rv == 0 && cursor_left(&items) > 0) {
        if (entry_next(&items, &entry) != 0 || entry.store != ENTRIES_MEMBERS) {
            entry_fail(txn, ERR_MALFORMED);
        } else {
            take_item(txn, request->kind, &entry);
        }
    }
    if (request->kind == ENTRIES_MEND &&
        entry_item_get(txn, request->id, &entry) != 0) {
        remove_item(txn, request->id);
    }
}

/* Finds the next key of a table that changes between the calls. */
static bool step(struct entry_txn *txn, struct entry_walk *walk)
{
    bool is_found = entry_walk_next(txn, walk);

    if (is_found) {
        walk->key.id = entry_answer_id(txn, walk->key.id);
    }
    entry_walk_end(walk);
    return is_found;
}

static void uncheck(struct entry_txn *txn, const struct entry_message *request)
{
    struct entry_walk walk = {.key = {BY_ID, 0, request->id}};
    struct read_ahead *ahead = read_ahead_begin(txn->txn);

    entry_leaves_expect(ahead, walk.key, request->limit / ITEMS_IN_LEAF);
    read_ahead_end(ahead);
    for (uint32_t i = 1; !txn->answer.has_more && step(txn, &walk); i++) {
        entry_key_put(txn, (struct entry_key){BY_UNCHECKED, 0, walk.key.id},
                      bytes_of("", 0));
        txn->answer.has_more = i >= request->limit;
    }
}

static void drop_tombstones(struct entry_txn *txn)
{
    struct entry_walk walk = {.key.table = BY_TOMBSTONE};

    for (uint32_t i = 1; !txn->answer.has_more && step(txn, &walk) &&
                         walk.key.number < horizon_of(txn);
         i++) {
        struct entry entry;

        if (entry_item_get(txn, walk.key.id, &entry) == 0 &&
            entry.is_tombstone && entry.version == walk.key.number) {
            remove_item(txn, walk.key.id);
        }
        entry_key_delete(txn, walk.key);
        txn->answer.has_more = i == ENTRIES_PAGE_MAX;
    }
}

static void save(struct entry_txn *txn, const struct entry_message *request)
{
    struct fields fields = fields_of(request->items);
    struct entry_progress progress = {0};

    fields_take(&fields, entry_progress_fields, &progress);
    entry_fail(txn, fields_end(&fields) ? 0 : ERR_MALFORMED);
    txn->is_changed =
        memcmp(&progress, &txn->head.progress, sizeof(progress)) != 0;
    txn->head.progress = progress;
    drop_tombstones(txn);
}

static void wipe(struct entry_txn *txn, uint64_t horizon)
{
    if (txn->rv == 0) {
        txn->rv = state_env_empty(txn->txn, txn->dbi);
    }
    txn->head =
        (struct entry_head){.instance = txn->head.instance + 1,
                            .progress = {.applied = txn->head.progress.applied,
                                         .horizon = horizon}};
    txn->is_changed = true;
}

void entry_txn_write(struct entry_txn *txn, const struct entry_message *request)
{
    if (txn->head.instance == 0) {
        txn->head.instance = txn->config->instance;
    }
    if (request->kind == ENTRIES_UNCHECK) {
        uncheck(txn, request);
    } else if (request->kind == ENTRIES_SAVE) {
        save(txn, request);
    } else if (request->kind == ENTRIES_WIPE) {
        wipe(txn, request->wipe.horizon);
    } else if (request->kind == ENTRIES_WRITE &&
               entry_head_position(&txn->head) < request->write.position_min) {
        /* These items would raise the position, and so hide that this store
         * lacks earlier items. */
        txn->answer.is_behind = txn->rv == 0;
        entry_fail(txn, ERR_BUSY);
    } else {
        take_items(txn, request);
    }
    if (txn->is_changed) {
        entry_head_put(txn);
    }
}
