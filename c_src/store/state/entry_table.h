/* SPDX-License-Identifier: Apache-2.0
 * The keys of entries.mdb, and transactions on them. Private to entry_db.
 *
 *   a alarm:64 id     entries with an alarm
 *   b group:8 id      ──> struct entry_row; finds the ids of a bucket
 *   c change:64       ──> id; the last change of each id
 *   h                 ──> struct entry_head
 *   j id              entries with a mark: registry/job_marks.h
 *   n                 ──> its `newest`, which earlier releases don't know
 *   t version:64 id   tombstones
 *   u id              unchecked items
 *   v id              ──> the item
 *
 * An id is absent only if both `b` and `v` lack it, so a damaged key shows. A
 * group has many buckets, so that ids in a row change few pages. */
#ifndef QUORATE_STORE_STATE_ENTRY_TABLE_H
#define QUORATE_STORE_STATE_ENTRY_TABLE_H

#include "base/err.h"
#include "registry/job_marks.h"
#include "store/state/entry_db.h"
#include "store/state/read_ahead.h"
#include "store/state/state_db_env.h"

enum { ENTRY_GROUPS = 128 };

/* For reading ahead: fewer than a leaf usually has. */
enum { ITEMS_IN_LEAF = 3, INDEX_KEYS_IN_LEAF = 32 };

enum entry_table {
    BY_ALARM = 'a',
    BY_GROUP = 'b',
    BY_CHANGE = 'c',
    ENTRY_HEAD = 'h',
    BY_MARK = 'j',
    ENTRY_NEWEST = 'n',
    BY_TOMBSTONE = 't',
    BY_UNCHECKED = 'u',
    BY_ID = 'v',
};

struct entry_key {
    enum entry_table table;
    uint64_t number; /* if the table has one */
    struct bytes id;
};

/* What is needed to delete the keys of an item, even if that is damaged. */
struct entry_row {
    uint64_t change;
    uint64_t hash;
    uint64_t time; /* of an alarm, or the version of a tombstone */
};

/* After an error, all functions on it do nothing. */
struct entry_txn {
    MDB_txn *txn;
    MDB_dbi dbi;
    struct pacing *pacing; /* of a write; borrowed */
    int rv;
    bool is_changed;
    bool is_full; /* it takes no more entries */
    const struct entry_db_config *config;
    struct entry_head head;
    struct entry_message answer;
    struct buf items;                   /* of the answer */
    uint8_t last[REGISTRY_ID_SIZE_MAX]; /* its id */
};

static inline void entry_fail(struct entry_txn *txn, int rv)
{
    txn->rv = txn->rv != 0 ? txn->rv : rv;
}

static inline struct entry_key entry_group_key(struct bytes id)
{
    return (struct entry_key){BY_GROUP, evicted_bucket_of(id) % ENTRY_GROUPS,
                              id};
}

/* Its number is 0 if the item has no such key. */
static inline struct entry_key entry_time_key(const struct entry *entry)
{
    return entry->is_tombstone
               ? (struct entry_key){BY_TOMBSTONE, entry->version, entry->id}
               : (struct entry_key){BY_ALARM, entry->alarm_ms, entry->id};
}

static inline bool entry_is_marked(const struct entry *entry)
{
    return !entry->is_tombstone &&
           job_mark_of(entry->record.sandbox.options) != JOB_MARK_NONE;
}

/* Bytes are borrowed until the next change. */
bool entry_key_get(struct entry_txn *txn, struct entry_key key,
                   struct bytes *ret_value);
void entry_key_put(struct entry_txn *txn, struct entry_key key,
                   struct bytes value);
void entry_key_delete(struct entry_txn *txn, struct entry_key key);

/* Note the pages of a key, or `count` leaves from that key on. */
void entry_key_expect(struct read_ahead *ahead, struct entry_key key);
void entry_leaves_expect(struct read_ahead *ahead, struct entry_key key,
                         size_t count);

/* Goes through a table, from the first key after `key`. */
struct entry_walk {
    struct entry_key key;
    bool is_inclusive; /* from `key` itself */
    struct bytes value;
    MDB_cursor *cursor;
};

bool entry_walk_next(struct entry_txn *txn, struct entry_walk *walk);
void entry_walk_end(struct entry_walk *walk);

void entry_head_get(struct entry_txn *txn);
void entry_head_put(struct entry_txn *txn);
bool entry_row_get(struct entry_txn *txn, struct bytes id,
                   struct entry_row *ret_row);
void entry_row_put(struct entry_txn *txn, struct bytes id,
                   struct entry_row row);

/* Finds an item. ERR_NOT_FOUND; ERR_CORRUPT. */
[[nodiscard]] int entry_item_get(struct entry_txn *txn, struct bytes id,
                                 struct entry *ret_entry);
/* Copies an id into the answer, and returns the copy. */
struct bytes entry_answer_id(struct entry_txn *txn, struct bytes id);

/* entry_reads.c and entry_writes.c carry out a request. */
void entry_txn_read(struct entry_txn *txn, const struct entry_message *request);
void entry_txn_write(struct entry_txn *txn,
                     const struct entry_message *request);

#endif
