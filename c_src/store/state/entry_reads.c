/* SPDX-License-Identifier: Apache-2.0
 * The requests that read entries.mdb. Damage fails a request, since a shorter
 * answer would say that an id is absent. */
#include "store/state/entry_table.h"

/* Reports the id for its repair. The requests that maintain the store continue
 * after damage, so that it doesn't hide the other items from them. */
static void note_damage(struct entry_txn *txn, struct bytes id)
{
    if (txn->config->damaged != NULL && id.size > 0 &&
        id.size <= REGISTRY_ID_SIZE_MAX) {
        txn->config->damaged(txn->config->arg, id);
    }
    if (entries_traits[txn->answer.kind].counts_damage) {
        txn->answer.damaged_count++;
    } else {
        entry_fail(txn, ERR_CORRUPT);
    }
}

static struct entry_walk walk_of(const struct entry_message *request)
{
    struct entry_walk walk = {.key = {BY_ID, 0, request->id}};

    if (request->kind == ENTRIES_BUCKET) {
        walk.key.table = BY_GROUP;
        walk.key.number = request->bucket.number % ENTRY_GROUPS;
    } else if (request->kind == ENTRIES_ALARMS) {
        walk.key.table = BY_ALARM;
        walk.key.number = request->alarms.after_ms;
    } else if (request->kind == ENTRIES_CHANGES) {
        walk.key.table = BY_CHANGE;
        walk.key.number = request->changes.after;
    } else if (request->kind == ENTRIES_UNCHECKED) {
        walk.key.table = BY_UNCHECKED;
    } else if (request->kind == ENTRIES_SCAN && request->scan.only_marked) {
        walk.key.table = BY_MARK;
    }
    if (bytes_compare(request->prefix, request->id) > 0) {
        walk.key.id = request->prefix;
        walk.is_inclusive = true;
    }
    return walk;
}

static bool is_beyond(const struct entry_message *request, struct entry_key key)
{
    return (key.table == BY_ALARM && key.number > request->alarms.until_ms) ||
           (key.table == BY_GROUP &&
            key.number != request->bucket.number % ENTRY_GROUPS) ||
           !bytes_equal(bytes_of(key.id.data,
                                 size_min(key.id.size, request->prefix.size)),
                        request->prefix);
}

/* A key with the wrong group is damaged, and may be of this bucket. */
static bool is_of_other_bucket(const struct entry_message *request,
                               struct entry_key key)
{
    uint32_t bucket;

    if (key.table != BY_GROUP) {
        return false;
    }
    bucket = evicted_bucket_of(key.id);
    return bucket != request->bucket.number &&
           bucket % ENTRY_GROUPS == key.number;
}

static bool find_item(struct entry_txn *txn, const struct entry_walk *walk,
                      struct entry *ret_entry)
{
    struct bytes id = walk->key.table == BY_CHANGE ? walk->value : walk->key.id;
    bool is_whole = walk->key.table == BY_ID
                        ? walk->value.size <= ENTRY_SIZE_MAX &&
                              entry_decode(walk->value, ret_entry) == 0
                        : entry_item_get(txn, id, ret_entry) == 0;

    if (is_whole && bytes_equal(ret_entry->id, id) &&
        (walk->key.table != BY_ALARM ||
         walk->key.number == ret_entry->alarm_ms)) {
        return true;
    }
    note_damage(txn, id);
    if (is_whole) {
        note_damage(txn, ret_entry->id);
    }
    return false;
}

static void scrub(struct entry_txn *txn, const struct entry *entry)
{
    const struct entry_key time = entry_time_key(entry);
    struct entry_row row;
    struct bytes value;

    if (!entry_row_get(txn, entry->id, &row) ||
        row.hash != entry_hash(entry->item) || row.time != time.number ||
        (time.number != 0 && !entry_key_get(txn, time, &value)) ||
        (entry_is_marked(entry) &&
         !entry_key_get(txn, (struct entry_key){BY_MARK, 0, entry->id},
                        &value))) {
        note_damage(txn, entry->id);
    }
}

static void expect_item(struct read_ahead *ahead, const struct entry_walk *walk)
{
    struct bytes id = walk->key.table == BY_CHANGE ? walk->value : walk->key.id;

    entry_key_expect(ahead, (struct entry_key){BY_ID, 0, id});
}

/* Starts to read what the request needs after this key. */
static void expect_rest(const struct entry_txn *txn,
                        const struct entry_message *request,
                        struct entry_key key)
{
    struct read_ahead *ahead = read_ahead_begin(txn->txn);
    struct entry_txn trial = {.txn = txn->txn, .dbi = txn->dbi};
    struct entry_walk walk = {.key = key};
    size_t left = size_min(request->limit, ENTRIES_PAGE_MAX);

    if (ahead == NULL) {
        return;
    }
    entry_leaves_expect(ahead, key,
                        left / (key.table == BY_ID || key.table == BY_GROUP
                                    ? ITEMS_IN_LEAF
                                    : INDEX_KEYS_IN_LEAF));
    /* The ids of a page are adjacent in each group, too. */
    for (uint64_t i = 0; request->kind == ENTRIES_SCRUB && i < ENTRY_GROUPS;
         i++) {
        entry_leaves_expect(ahead, (struct entry_key){BY_GROUP, i, key.id},
                            2 + left / ENTRY_GROUPS / INDEX_KEYS_IN_LEAF);
    }
    read_ahead_start(ahead);
    while (left > 0 && entry_walk_next(&trial, &walk) &&
           !is_beyond(request, walk.key)) {
        if (!is_of_other_bucket(request, walk.key)) {
            expect_item(ahead, &walk);
            left--;
        }
    }
    entry_walk_end(&walk);
    read_ahead_end(ahead);
}

static void read_page(struct entry_txn *txn,
                      const struct entry_message *request)
{
    struct entry_walk walk = walk_of(request);
    uint32_t count = 0;

    while (entry_walk_next(txn, &walk)) {
        struct entry entry;

        if (is_beyond(request, walk.key)) {
            /* A damaged key must not end a listing early. */
            if (walk.key.table == BY_ID) {
                (void)find_item(txn, &walk, &entry);
            }
            break;
        }
        if (is_of_other_bucket(request, walk.key)) {
            continue;
        }
        if (count++ == request->limit || txn->items.size >= ENTRIES_PAGE_SIZE) {
            txn->answer.has_more = true;
            break;
        }
        if (count == READ_AHEAD_KEYS_MIN) {
            expect_rest(txn, request, walk.key);
        }
        (void)entry_answer_id(txn, walk.key.id);
        if (request->kind == ENTRIES_CHANGES) {
            txn->answer.last_change = walk.key.number;
        }
        if (!find_item(txn, &walk, &entry)) {
            continue;
        }
        if (request->kind == ENTRIES_SCRUB) {
            scrub(txn, &entry);
        } else {
            buf_put_block(&txn->items, entry.item);
        }
    }
    entry_walk_end(&walk);
}

void entry_txn_read(struct entry_txn *txn, const struct entry_message *request)
{
    if (request->kind == ENTRIES_READ) {
        struct entry entry;
        int rv = entry_item_get(txn, request->id, &entry);

        if (rv == 0) {
            buf_put_block(&txn->items, entry.item);
        } else if (rv == ERR_CORRUPT && request->read.is_repair) {
            entry_fail(txn, rv);
        } else if (rv == ERR_CORRUPT) {
            note_damage(txn, request->id);
        }
    } else if (request->prefix.size <= REGISTRY_ID_SIZE_MAX) {
        read_page(txn, request);
    }
}
