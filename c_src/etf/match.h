/* SPDX-License-Identifier: Apache-2.0
 * Decodes raw terms strictly, by patterns that say where each value goes:
 *
 *     rv = TERM_MATCH_TUPLE(body, AS_BINARY(&id), AS_U64(&epoch));
 *
 *     const struct term_key keys[] = {
 *         {"clock", AS_U64(&message.clock)},
 *         {"pid", AS_REQUIRED(AS_RAW_IN(&message.pid, 1, PID_SIZE_MAX))},
 *     };
 *     rv = TERM_MATCH(body, AS_MAP(keys));
 *
 * The result is 0, ERR_BADARG, ERR_TRUNCATED, or the error of an AS_CALL.
 * Values are stored in the order of the term, up to the first error. Bytes are
 * borrowed from the term. An absent key leaves its variable unchanged. */
#ifndef QUORATE_ETF_MATCH_H
#define QUORATE_ETF_MATCH_H

#include "etf/term.h"

#define TERM_MATCH(term, ...) \
    term_match(term, &(const struct term_pattern)__VA_ARGS__)
#define TERM_MATCH_TUPLE(term, ...) TERM_MATCH(term, AS_TUPLE(__VA_ARGS__))

/* clang-format off */
#define AS_U64(to)      {.kind = TERM_AS_U64, .u64 = (to), .max = UINT64_MAX}
#define AS_I64(to)      {.kind = TERM_AS_I64, .i64 = (to)}
#define AS_DOUBLE(to)   {.kind = TERM_AS_DOUBLE, .real = (to)}
#define AS_BOOL(to)     {.kind = TERM_AS_BOOL, .flag = (to)}
#define AS_ATOM(to)     AS_ATOM_IN(to, 0, SIZE_MAX)
#define AS_BINARY(to)   AS_BINARY_IN(to, 0, SIZE_MAX)
#define AS_RAW(to)      AS_RAW_IN(to, 0, SIZE_MAX)
#define AS_ANY          {.kind = TERM_AS_ANY}
#define IS_ATOM(atom)   {.kind = TERM_IS_ATOM, .name = (atom)}
/* The last element of the whole term, raw, without walking through it. */
#define AS_REST(to)     {.kind = TERM_AS_REST, .bytes = (to)}

/* With bounds of the value, or of the size in bytes. A text is a binary or an
 * atom. */
#define AS_U8_IN(to, low, high)     TERM_BOUNDED(U8, u8, to, low, high)
#define AS_U32_IN(to, low, high)    TERM_BOUNDED(U32, u32, to, low, high)
#define AS_U64_IN(to, low, high)    TERM_BOUNDED(U64, u64, to, low, high)
#define AS_ATOM_IN(to, low, high)   TERM_BOUNDED(ATOM, bytes, to, low, high)
#define AS_BINARY_IN(to, low, high) TERM_BOUNDED(BINARY, bytes, to, low, high)
#define AS_TEXT_IN(to, low, high)   TERM_BOUNDED(TEXT, bytes, to, low, high)
#define AS_RAW_IN(to, low, high)    TERM_BOUNDED(RAW, bytes, to, low, high)
#define TERM_BOUNDED(type, member, to, low, high) \
    {.kind = TERM_AS_##type, .member = (to), .min = (low), .max = (high)}

/* One of these atoms. A uint8_t gets its position, unless `to` is NULL. */
#define AS_WORD(to, ...)                     \
    {.kind = TERM_AS_WORD, .position = (to), \
     .words = (const char *const[]){__VA_ARGS__, NULL}}

/* This atom, which stores nothing, or else the pattern. */
#define IS_ATOM_OR(word, ...)                 \
    {.kind = TERM_IS_ATOM_OR, .atom = (word), \
     .inner = &(const struct term_pattern)__VA_ARGS__}

/* Calls `int function(struct bytes raw, void *argument)`. */
#define AS_CALL(function, argument) \
    {.kind = TERM_AS_CALL, .call = (function), .arg = (argument)}

#define AS_TUPLE(...)                                                 \
    {.kind = TERM_AS_TUPLE,                                           \
     .inner = (const struct term_pattern[]){__VA_ARGS__},             \
     .max = sizeof((struct term_pattern[]){__VA_ARGS__}) /            \
            sizeof(struct term_pattern)}

/* A map whose keys are atoms, by an array of at most 64 `struct term_key`.
 * Unknown keys are skipped. */
#define AS_MAP(table) \
    {.kind = TERM_AS_MAP, .keys = (table), .max = TERM_KEY_COUNT(table)}
/* As AS_MAP, but an unknown key is ERR_NOT_FOUND. `*ret_key` gets the raw key
 * of the pair that has failed, if any. */
#define AS_CLOSED_MAP(table, ret_key)                                 \
    {.kind = TERM_AS_CLOSED_MAP, .keys = (table), .wrong = (ret_key), \
     .max = TERM_KEY_COUNT(table)}
/* As AS_CLOSED_MAP, and takes a list of {Key, Value} too. No key is required. */
#define AS_KEYWORDS(table, ret_key)                                 \
    {.kind = TERM_AS_KEYWORDS, .keys = (table), .wrong = (ret_key), \
     .max = TERM_KEY_COUNT(table)}
#define TERM_KEY_COUNT(table) (sizeof(table) / sizeof((table)[0]))

/* The value of a key that a map must have. */
#define AS_REQUIRED(...) \
    {.kind = TERM_AS_REQUIRED, .inner = &(const struct term_pattern)__VA_ARGS__}
/* Sets a bool to whether the pattern has matched, if the term is there. */
#define AS_NOTED(to, ...)                                             \
    {.kind = TERM_AS_NOTED, .has_matched = (to),                      \
     .inner = &(const struct term_pattern)__VA_ARGS__}
/* clang-format on */

/* clang's analyzer doesn't follow pointers in a union, and would take all
 * variables of a pattern for unwritten. */
#ifdef __clang_analyzer__
#define TERM_UNION struct
#else
#define TERM_UNION union
#endif

struct term_pattern {
    enum {
        TERM_AS_U8,
        TERM_AS_U32,
        TERM_AS_U64,
        TERM_AS_I64,
        TERM_AS_DOUBLE,
        TERM_AS_BOOL,
        TERM_AS_ATOM,
        TERM_AS_BINARY,
        TERM_AS_TEXT,
        TERM_AS_RAW,
        TERM_AS_REST,
        TERM_AS_ANY,
        TERM_IS_ATOM,
        TERM_AS_CALL,
        TERM_AS_TUPLE,
        TERM_AS_MAP,
        TERM_AS_CLOSED_MAP,
        TERM_AS_REQUIRED,
        TERM_AS_NOTED,
        TERM_AS_KEYWORDS,
        TERM_AS_WORD,
        TERM_IS_ATOM_OR,
    } kind;
    TERM_UNION
    {
        void *variable;
        uint8_t *u8;
        uint32_t *u32;
        uint64_t *u64;
        int64_t *i64;
        double *real;
        bool *flag;
        struct bytes *bytes;
        const char *name;
        int (*call)(struct bytes raw, void *arg);
        const char *const *words;
        const struct term_pattern *inner;
        const struct term_key *keys;
    };
    TERM_UNION
    {
        uint64_t min;
        void *arg;
        const char *atom;
        uint8_t *position;
        bool *has_matched;
        struct bytes *wrong;
    };
    uint64_t max; /* or the number of elements or keys */
};

struct term_key {
    const char *name; /* NULL: the row is left out */
    struct term_pattern value;
};

[[nodiscard]] int term_match(struct bytes term,
                             const struct term_pattern *pattern);

#endif
