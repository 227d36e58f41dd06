/* SPDX-License-Identifier: Apache-2.0
 * A list of configuration values. The log, snapshots, backups and messages to
 * workers all use this encoding. Items are sorted by key, then by label:
 *
 *   key label revision:64 is_hidden:8 value      (bytes are blocks)
 *
 * A table has a value in each item. In a patch an empty value deletes. */
#ifndef QUORATE_REGISTRY_CONFIG_ITEMS_H
#define QUORATE_REGISTRY_CONFIG_ITEMS_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

enum {
    CONFIG_KEY_SIZE_MAX = 255,
    CONFIG_LABEL_SIZE_MAX = 255,
    CONFIG_VALUE_SIZE_MAX = 64 * 1024,
    /* Of a table, so that it fits into one entry of the log. */
    CONFIG_SIZE_MAX = 512 * 1024,
    CONFIG_KEYS_MAX = 4096,
    /* The deletion of one table, and the values of another table. */
    CONFIG_PATCH_SIZE_MAX = 2 * CONFIG_SIZE_MAX,
};

/* Bytes are borrowed. */
struct config_item {
    struct bytes key;
    struct bytes label; /* NAME=VALUE; empty: for all workers */
    struct bytes value; /* raw term; empty: none */
    uint64_t revision;  /* that last changed it */
    bool is_hidden;
};

/* A key is printable ASCII without blanks and `=`. */
bool config_key_is_valid(struct bytes key);
/* Splits a label. False: it is not NAME=VALUE. */
bool config_label_split(struct bytes label, struct bytes *ret_name,
                        struct bytes *ret_value);

void config_item_put(struct buf *items, const struct config_item *item);
/* False at the end, and at a truncated item. */
bool config_item_next(struct cursor *items, struct config_item *ret_item);
int config_item_compare(const struct config_item *a,
                        const struct config_item *b);

/* Check the encoding, the order and the limits, but not the raw terms. The
 * other functions need valid lists. */
bool config_is_table(struct bytes items);
bool config_is_patch(struct bytes items);

uint32_t config_items_count(struct bytes items);
bool config_items_find(struct bytes items, struct bytes key, struct bytes label,
                       struct config_item *ret_item);

/* Walks through two lists at once. */
struct config_join {
    struct cursor left;
    struct cursor right;
};

/* The items of one key and label. A missing item has no value. */
struct config_pair {
    struct config_item left;
    struct config_item right;
    bool has_right;
};

struct config_join config_join_of(struct bytes left, struct bytes right);
bool config_join_next(struct config_join *join, struct config_pair *ret_pair);
bool config_pair_differs(const struct config_pair *pair);

/* Appends the table with the patch applied. Changed items get `revision`, or
 * keep that of the patch if it is 0. `undo`, unless NULL, gets the patch that
 * leads back. */
void config_items_patch(struct bytes table, struct bytes patch,
                        uint64_t revision, struct buf *result,
                        struct buf *undo);

#endif
