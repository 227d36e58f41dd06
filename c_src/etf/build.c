/* SPDX-License-Identifier: Apache-2.0 */
#include "etf/build.h"

static void set_count(struct buf *buf, size_t start, uint32_t count)
{
    if (buf_error(buf) == 0) {
        buf_patch_u32(buf, start + 1, count);
    }
}

struct term_map term_map_begin(struct buf *buf)
{
    struct term_map map = {.buf = buf, .start = buf->size};

    etf_put_map(buf, 0);
    return map;
}

struct buf *pair_begin(struct term_map *map)
{
    set_count(map->buf, map->start, ++map->count);
    return map->buf;
}

struct buf *pair_key(struct term_map *map, const char *key)
{
    etf_put_atom(pair_begin(map), key);
    return map->buf;
}

struct term_map pair_map(struct term_map *map, const char *key)
{
    return term_map_begin(pair_key(map, key));
}

void pair_u64(struct term_map *map, const char *key, uint64_t value)
{
    etf_put_u64(pair_key(map, key), value);
}

void pair_i64(struct term_map *map, const char *key, int64_t value)
{
    etf_put_i64(pair_key(map, key), value);
}

void pair_double(struct term_map *map, const char *key, double value)
{
    etf_put_double(pair_key(map, key), value);
}

void pair_bool(struct term_map *map, const char *key, bool value)
{
    etf_put_bool(pair_key(map, key), value);
}

void pair_atom(struct term_map *map, const char *key, const char *value)
{
    etf_put_atom(pair_key(map, key), value);
}

void pair_atom_bytes(struct term_map *map, const char *key, struct bytes value)
{
    etf_put_atom_bytes(pair_key(map, key), value);
}

void pair_binary(struct term_map *map, const char *key, struct bytes value)
{
    etf_put_binary(pair_key(map, key), value);
}

void pair_string(struct term_map *map, const char *key, const char *value)
{
    etf_put_string_binary(pair_key(map, key), value);
}

void pair_raw(struct term_map *map, const char *key, struct bytes value)
{
    etf_put_raw(pair_key(map, key), value);
}

void pair_u64_if(struct term_map *map, const char *key, bool is_known,
                 uint64_t value)
{
    if (is_known) {
        pair_u64(map, key, value);
    } else {
        pair_atom(map, key, "undefined");
    }
}

void pair_optional_u64(struct term_map *map, const char *key, uint64_t value)
{
    pair_u64_if(map, key, value != 0, value);
}

void pair_optional_atom(struct term_map *map, const char *key,
                        struct bytes value)
{
    pair_atom_bytes(map, key,
                    value.size == 0 ? bytes_of_string("undefined") : value);
}

void pair_optional_binary(struct term_map *map, const char *key,
                          struct bytes value)
{
    if (value.size == 0) {
        pair_atom(map, key, "undefined");
    } else {
        pair_binary(map, key, value);
    }
}

void pair_optional_string(struct term_map *map, const char *key,
                          const char *value)
{
    if (value == NULL || value[0] == '\0') {
        pair_atom(map, key, "undefined");
    } else {
        pair_string(map, key, value);
    }
}

void pair_optional_raw(struct term_map *map, const char *key,
                       struct bytes value)
{
    if (value.size == 0) {
        pair_atom(map, key, "undefined");
    } else {
        pair_raw(map, key, value);
    }
}

struct term_list term_list_begin(struct buf *buf)
{
    return (struct term_list){.buf = buf};
}

struct term_list pair_list(struct term_map *map, const char *key)
{
    return term_list_begin(pair_key(map, key));
}

struct buf *term_list_add(struct term_list *list)
{
    if (list->count++ == 0) {
        list->start = list->buf->size;
        etf_put_list(list->buf, 1);
    }
    return list->buf;
}

void term_list_end(const struct term_list *list)
{
    if (list->count > 1) {
        set_count(list->buf, list->start, list->count);
    }
    etf_put_nil(list->buf);
}

struct buf *term_cons(struct buf *buf)
{
    etf_put_list(buf, 1);
    return buf;
}

struct buf *term_tagged(struct buf *buf, const char *tag)
{
    etf_put_tuple(buf, 2);
    etf_put_atom(buf, tag);
    return buf;
}

/* NOLINTNEXTLINE(misc-no-recursion): as deep as the caller's source text */
void term_put(struct buf *buf, const struct term_value *value)
{
    switch (value->kind) {
    case TERM_OF_U64:
        etf_put_u64(buf, value->number);
        break;
    case TERM_OF_ATOM:
        etf_put_atom_bytes(buf, value->bytes);
        break;
    case TERM_OF_BINARY:
        etf_put_binary(buf, value->bytes);
        break;
    case TERM_OF_RAW:
        etf_put_raw(buf, value->bytes);
        break;
    case TERM_OF_NEXT:
        break;
    case TERM_OF_TUPLE:
        etf_put_tuple(buf, value->arity);
        for (uint32_t i = 0; i < value->arity; i++) {
            term_put(buf, &value->elements[i]);
        }
        break;
    }
}
