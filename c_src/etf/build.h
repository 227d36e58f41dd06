/* SPDX-License-Identifier: Apache-2.0
 * Writes maps, lists and tuples that count their own elements. Errors are those
 * of etf/writer.h, and stay in the buffer.
 *
 *     struct term_map map = term_map_begin(out);
 *
 *     pair_u64(&map, "total", total);
 *     put_workers(pair_key(&map, "workers"), node); */
#ifndef QUORATE_ETF_BUILD_H
#define QUORATE_ETF_BUILD_H

#include "etf/writer.h"

/* A map is complete after each pair, so it has no end to write. */
struct term_map {
    struct buf *buf;
    size_t start; /* offset of its tag */
    uint32_t count;
};

struct term_map term_map_begin(struct buf *buf);

/* Counts a pair, and returns the buffer for its key and its value. */
struct buf *pair_begin(struct term_map *map);

/* Writes an atom as a key, and returns the buffer for its value. */
struct buf *pair_key(struct term_map *map, const char *key);

/* Begins a map as the value of a key. */
struct term_map pair_map(struct term_map *map, const char *key);

/* Write a pair. A string becomes a binary. */
void pair_u64(struct term_map *map, const char *key, uint64_t value);
void pair_i64(struct term_map *map, const char *key, int64_t value);
void pair_double(struct term_map *map, const char *key, double value);
void pair_bool(struct term_map *map, const char *key, bool value);
void pair_atom(struct term_map *map, const char *key, const char *value);
void pair_atom_bytes(struct term_map *map, const char *key, struct bytes value);
void pair_binary(struct term_map *map, const char *key, struct bytes value);
void pair_string(struct term_map *map, const char *key, const char *value);
void pair_raw(struct term_map *map, const char *key, struct bytes value);

/* Write `undefined` in place of 0, NULL or an empty value. */
void pair_optional_u64(struct term_map *map, const char *key, uint64_t value);
void pair_optional_atom(struct term_map *map, const char *key,
                        struct bytes value);
void pair_optional_binary(struct term_map *map, const char *key,
                          struct bytes value);
void pair_optional_string(struct term_map *map, const char *key,
                          const char *value);
void pair_optional_raw(struct term_map *map, const char *key,
                       struct bytes value);

/* Writes `undefined` unless the value is known. */
void pair_u64_if(struct term_map *map, const char *key, bool is_known,
                 uint64_t value);

/* A list with one header for all elements. */
struct term_list {
    struct buf *buf;
    size_t start; /* offset of its tag */
    uint32_t count;
};

struct term_list term_list_begin(struct buf *buf);
struct term_list pair_list(struct term_map *map, const char *key);

/* Counts an element, and returns the buffer for it. */
struct buf *term_list_add(struct term_list *list);
void term_list_end(const struct term_list *list);

/* Begins an element with a header of its own, and returns `buf`. Such a list
 * needs no state, and can be joined from pieces. etf_put_nil() ends it. */
struct buf *term_cons(struct buf *buf);

/* Begins {Tag, Value}, and returns `buf` for the value. */
struct buf *term_tagged(struct buf *buf, const char *tag);

/* Writes a tuple: TERM_PUT_TUPLE(out, OF_ATOM("moved"), OF_U64(epoch)). */
#define TERM_PUT_TUPLE(buf, ...) \
    term_put(buf, &(const struct term_value)OF_TUPLE(__VA_ARGS__))

/* clang-format off */
#define OF_U64(value)        {.kind = TERM_OF_U64, .number = (value)}
#define OF_BOOL(value)       OF_ATOM((value) ? "true" : "false")
#define OF_ATOM(name)        OF_ATOM_BYTES(bytes_of_string(name))
#define OF_ATOM_BYTES(name)  {.kind = TERM_OF_ATOM, .bytes = (name)}
#define OF_BINARY(value)     {.kind = TERM_OF_BINARY, .bytes = (value)}
#define OF_STRING(text)      OF_BINARY(bytes_of_string(text))
#define OF_RAW(term)         {.kind = TERM_OF_RAW, .bytes = (term)}
/* An element at the end, which the caller writes next. */
#define OF_NEXT              {.kind = TERM_OF_NEXT}
#define OF_TUPLE(...)                                                      \
    {.kind = TERM_OF_TUPLE,                                                \
     .arity = sizeof((struct term_value[]){__VA_ARGS__}) /                 \
              sizeof(struct term_value),                                   \
     .elements = (const struct term_value[]){__VA_ARGS__}}
/* clang-format on */

struct term_value {
    enum {
        TERM_OF_U64,
        TERM_OF_ATOM,
        TERM_OF_BINARY,
        TERM_OF_RAW,
        TERM_OF_NEXT,
        TERM_OF_TUPLE,
    } kind;
    uint32_t arity;
    union {
        uint64_t number;
        struct bytes bytes;
        const struct term_value *elements;
    };
};

void term_put(struct buf *buf, const struct term_value *value);

#endif
