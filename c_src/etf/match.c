/* SPDX-License-Identifier: Apache-2.0 */
#include "etf/match.h"

#include "base/ensure.h"
#include "base/err.h"

static int match(struct etf_reader *reader, const struct term_pattern *pattern);

static int match_number(struct etf_reader *reader,
                        const struct term_pattern *pattern)
{
    uint64_t value;
    int rv = etf_read_u64(reader, &value);

    if (rv != 0 || value < pattern->min || value > pattern->max) {
        return rv != 0 ? rv : ERR_BADARG;
    }
    if (pattern->kind == TERM_AS_U64) {
        *pattern->u64 = value;
    } else if (pattern->kind == TERM_AS_U32) {
        *pattern->u32 = (uint32_t)value;
    } else {
        *pattern->u8 = (uint8_t)value;
    }
    return 0;
}

static int match_word(struct etf_reader *reader,
                      const struct term_pattern *pattern)
{
    for (size_t i = 0; pattern->words[i] != NULL; i++) {
        if (etf_take_atom(reader, pattern->words[i])) {
            if (pattern->position != NULL) {
                *pattern->position = (uint8_t)i;
            }
            return 0;
        }
    }
    return ERR_BADARG;
}

static int match_bytes(struct etf_reader *reader,
                       const struct term_pattern *pattern)
{
    struct bytes value;
    int rv = pattern->kind == TERM_AS_RAW    ? etf_read_raw(reader, &value)
             : pattern->kind == TERM_AS_ATOM ? etf_read_atom(reader, &value)
                                             : etf_read_binary(reader, &value);

    if (rv != 0 && pattern->kind == TERM_AS_TEXT) {
        rv = etf_read_atom(reader, &value);
    }
    if (rv != 0 || value.size < pattern->min || value.size > pattern->max) {
        return rv != 0 ? rv : ERR_BADARG;
    }
    *pattern->bytes = value;
    return 0;
}

/* NOLINTBEGIN(misc-no-recursion): as deep as the pattern, whatever the term */

/* Sets the bit of the key's row in `*found`. */
static int match_pair(struct etf_reader *reader, const struct term_pattern *map,
                      uint64_t *found)
{
    struct bytes name;
    int rv = etf_read_atom(reader, &name);

    for (size_t i = 0; rv == 0 && name.size > 0 && i < map->max; i++) {
        const struct term_key *key = &map->keys[i];

        if (key->name != NULL && (uint8_t)key->name[0] == name.data[0] &&
            bytes_is(name, key->name)) {
            *found |= UINT64_C(1) << i;
            return match(reader, &key->value);
        }
    }
    if (map->kind != TERM_AS_MAP) {
        return ERR_NOT_FOUND;
    }
    return rv == 0 ? etf_skip(reader) : rv;
}

static int match_keywords(struct bytes raw, const struct term_pattern *map)
{
    struct term_iterator pairs = term_keywords(raw);
    uint64_t found = 0;

    ensure(map->max <= 64);
    while (term_next(&pairs)) {
        struct etf_reader pair = etf_reader_of(
            bytes_of(pairs.key.data, pairs.key.size + pairs.value.size));

        pairs.error = match_pair(&pair, map, &found);
        if (pairs.error != 0) {
            *map->wrong = pairs.key;
        }
    }
    return pairs.error;
}

static int match_map(struct etf_reader *reader, const struct term_pattern *map)
{
    uint64_t found = 0;
    uint32_t pairs;
    int rv = etf_read_map(reader, &pairs);

    ensure(map->max <= 64);
    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        struct etf_reader key = *reader;

        rv = match_pair(reader, map, &found);
        if (rv != 0 && map->kind == TERM_AS_CLOSED_MAP &&
            etf_read_raw(&key, map->wrong) != 0) {
            rv = ERR_TRUNCATED;
        }
    }
    for (size_t i = 0; rv == 0 && i < map->max; i++) {
        if (map->keys[i].value.kind == TERM_AS_REQUIRED &&
            (found >> i & 1) == 0) {
            rv = ERR_BADARG;
        }
    }
    return rv;
}

static int match(struct etf_reader *reader, const struct term_pattern *pattern)
{
    struct bytes raw;
    int rv;

    switch (pattern->kind) {
    case TERM_AS_U8:
    case TERM_AS_U32:
    case TERM_AS_U64:
        return match_number(reader, pattern);
    case TERM_AS_I64:
        return etf_read_i64(reader, pattern->i64);
    case TERM_AS_DOUBLE:
        return etf_read_double(reader, pattern->real);
    case TERM_AS_BOOL:
        return etf_read_bool(reader, pattern->flag);
    case TERM_AS_ATOM:
    case TERM_AS_BINARY:
    case TERM_AS_TEXT:
    case TERM_AS_RAW:
        return match_bytes(reader, pattern);
    case TERM_AS_REST:
        return etf_read_rest(reader, pattern->bytes);
    case TERM_AS_ANY:
        return etf_skip(reader);
    case TERM_IS_ATOM:
        return etf_take_atom(reader, pattern->name) ? 0 : ERR_BADARG;
    case TERM_AS_CALL:
        rv = etf_read_raw(reader, &raw);
        return rv == 0 ? pattern->call(raw, pattern->arg) : rv;
    case TERM_AS_TUPLE:
        rv = etf_read_tuple_of(reader, (uint32_t)pattern->max);
        for (size_t i = 0; rv == 0 && i < pattern->max; i++) {
            rv = match(reader, &pattern->inner[i]);
        }
        return rv;
    case TERM_AS_MAP:
    case TERM_AS_CLOSED_MAP:
        return match_map(reader, pattern);
    case TERM_AS_KEYWORDS:
        rv = etf_read_raw(reader, &raw);
        return rv == 0 ? match_keywords(raw, pattern) : rv;
    case TERM_AS_WORD:
        return match_word(reader, pattern);
    case TERM_IS_ATOM_OR:
        return etf_take_atom(reader, pattern->atom)
                   ? 0
                   : match(reader, pattern->inner);
    case TERM_AS_REQUIRED:
        return match(reader, pattern->inner);
    case TERM_AS_NOTED:
        rv = match(reader, pattern->inner);
        *pattern->has_matched = rv == 0;
        return rv;
    }
    return ERR_BADARG;
}

/* NOLINTEND(misc-no-recursion) */

int term_match(struct bytes term, const struct term_pattern *pattern)
{
    struct etf_reader reader = etf_reader_of(term);

    return match(&reader, pattern);
}
