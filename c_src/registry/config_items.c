/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/config_items.h"

#include "base/fields.h"

bool config_key_is_valid(struct bytes key)
{
    for (size_t i = 0; i < key.size; i++) {
        if (key.data[i] <= ' ' || key.data[i] > '~' || key.data[i] == '=') {
            return false;
        }
    }
    return key.size > 0 && key.size <= CONFIG_KEY_SIZE_MAX;
}

bool config_label_split(struct bytes label, struct bytes *ret_name,
                        struct bytes *ret_value)
{
    size_t equals = 0;

    while (equals < label.size && label.data[equals] != '=') {
        equals++;
    }
    if (equals == 0 || equals == label.size ||
        label.size > CONFIG_LABEL_SIZE_MAX) {
        return false;
    }
    *ret_name = bytes_of(label.data, equals);
    *ret_value = bytes_of(label.data + equals + 1, label.size - equals - 1);
    return true;
}

static const struct field item_fields[] = {
    FIELD_BYTES(config_item, key, 0, UINT32_MAX),
    FIELD_BYTES(config_item, label, 0, UINT32_MAX),
    FIELD_U64(config_item, revision),
    FIELD_U8_IN(config_item, is_hidden, 0, 1),
    FIELD_BYTES(config_item, value, 0, UINT32_MAX),
    {0},
};

void config_item_put(struct buf *items, const struct config_item *item)
{
    fields_put(items, item_fields, item);
}

bool config_item_next(struct cursor *items, struct config_item *ret_item)
{
    struct fields fields = {.cursor = *items};
    struct config_item item;

    if (!fields_take(&fields, item_fields, &item)) {
        return false;
    }
    *items = fields.cursor;
    *ret_item = item;
    return true;
}

int config_item_compare(const struct config_item *a,
                        const struct config_item *b)
{
    int order = bytes_compare(a->key, b->key);

    return order != 0 ? order : bytes_compare(a->label, b->label);
}

static bool are_valid(struct bytes items, size_t value_size_min)
{
    struct cursor cursor = cursor_of(items);
    struct config_item last = {.revision = 0};
    struct config_item item;
    struct bytes name;
    struct bytes value;

    while (config_item_next(&cursor, &item)) {
        if (!config_key_is_valid(item.key) ||
            (item.label.size > 0 &&
             !config_label_split(item.label, &name, &value)) ||
            item.value.size < value_size_min ||
            item.value.size > CONFIG_VALUE_SIZE_MAX ||
            (last.key.size > 0 && config_item_compare(&last, &item) >= 0)) {
            return false;
        }
        last = item;
    }
    return cursor_left(&cursor) == 0;
}

bool config_is_table(struct bytes items)
{
    return items.size <= CONFIG_SIZE_MAX && are_valid(items, 1) &&
           config_items_count(items) <= CONFIG_KEYS_MAX;
}

bool config_is_patch(struct bytes items)
{
    return items.size <= CONFIG_PATCH_SIZE_MAX && are_valid(items, 0);
}

uint32_t config_items_count(struct bytes items)
{
    struct cursor cursor = cursor_of(items);
    struct config_item item;
    uint32_t count = 0;

    while (config_item_next(&cursor, &item)) {
        count++;
    }
    return count;
}

bool config_items_find(struct bytes items, struct bytes key, struct bytes label,
                       struct config_item *ret_item)
{
    struct cursor cursor = cursor_of(items);
    struct config_item item;

    while (config_item_next(&cursor, &item)) {
        if (bytes_equal(item.key, key) && bytes_equal(item.label, label)) {
            *ret_item = item;
            return true;
        }
    }
    return false;
}

struct config_join config_join_of(struct bytes left, struct bytes right)
{
    return (struct config_join){cursor_of(left), cursor_of(right)};
}

static struct config_item missing(const struct config_item *other)
{
    return (struct config_item){.key = other->key, .label = other->label};
}

bool config_join_next(struct config_join *join, struct config_pair *ret_pair)
{
    struct config_join next = *join;
    struct config_item left = {.revision = 0};
    struct config_item right = {.revision = 0};
    bool has_left = config_item_next(&next.left, &left);
    bool has_right = config_item_next(&next.right, &right);
    int order = has_left && has_right ? config_item_compare(&left, &right)
                                      : (int)has_right - (int)has_left;

    if (!has_left && !has_right) {
        return false;
    }
    join->left = order <= 0 ? next.left : join->left;
    join->right = order >= 0 ? next.right : join->right;
    *ret_pair =
        (struct config_pair){.left = order <= 0 ? left : missing(&right),
                             .right = order >= 0 ? right : missing(&left),
                             .has_right = order >= 0};
    return true;
}

bool config_pair_differs(const struct config_pair *pair)
{
    return !bytes_equal(pair->left.value, pair->right.value) ||
           (pair->left.value.size > 0 &&
            pair->left.is_hidden != pair->right.is_hidden);
}

void config_items_patch(struct bytes table, struct bytes patch,
                        uint64_t revision, struct buf *result, struct buf *undo)
{
    struct config_join join = config_join_of(table, patch);
    struct config_pair pair;

    while (config_join_next(&join, &pair)) {
        if (!pair.has_right) {
            config_item_put(result, &pair.left);
            continue;
        }
        if (undo != NULL) {
            config_item_put(undo, &pair.left);
        }
        if (pair.right.value.size > 0) {
            pair.right.revision =
                revision != 0 ? revision : pair.right.revision;
            config_item_put(result, &pair.right);
        }
    }
}
