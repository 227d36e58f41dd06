/* SPDX-License-Identifier: Apache-2.0
 * Compares normal policies. */
#include "etf/build.h"
#include "etf/match.h"
#include "registry/policy.h"
#include "registry/policy_keys.h"

/* The entries of a key: binaries, or pairs of a name and a function. */

struct entry {
    struct bytes raw;
    struct bytes text; /* of a function: as `raw` */
};

static struct term_iterator entries_of(struct bytes policy,
                                       enum policy_kind kind)
{
    struct bytes value = term_get(policy, policy_keys[kind].name);

    return kind == POLICY_FUNCTIONS ? term_pairs(value) : term_elements(value);
}

static bool entries_next(struct term_iterator *entries, struct entry *ret_entry)
{
    if (!term_next(entries)) {
        return false;
    }
    if (entries->key.size > 0) {
        ret_entry->raw = bytes_of(entries->key.data,
                                  entries->key.size + entries->value.size);
        ret_entry->text = ret_entry->raw;
        return true;
    }
    ret_entry->raw = entries->value;
    return TERM_MATCH(entries->value, AS_BINARY(&ret_entry->text)) == 0;
}

/* Returns whether `inner` is a path below `outer`, or a name in its domain. */
static bool is_below(enum policy_kind kind, struct bytes inner,
                     struct bytes outer)
{
    if (inner.size < outer.size || bytes_equal(inner, outer)) {
        return false;
    }
    if (kind == POLICY_READ) {
        return inner.size > outer.size && inner.data[outer.size] == '/' &&
               bytes_equal(bytes_of(inner.data, outer.size), outer);
    }
    return kind == POLICY_NETWORK && outer.data[0] == '*' &&
           bytes_equal(bytes_of(inner.data + inner.size - outer.size + 1,
                                outer.size - 1),
                       bytes_of(outer.data + 1, outer.size - 1));
}

enum cover { COVER_NONE, COVER_WIDER, COVER_SAME };

static enum cover cover_of(struct bytes policy, enum policy_kind kind,
                           struct bytes text)
{
    enum cover cover = COVER_NONE;
    struct term_iterator entries = entries_of(policy, kind);
    struct entry entry;

    while (entries_next(&entries, &entry)) {
        if (bytes_equal(text, entry.text)) {
            return COVER_SAME;
        }
        cover = is_below(kind, text, entry.text) ? COVER_WIDER : cover;
    }
    return cover;
}

static uint64_t level_of(struct bytes policy, enum policy_kind kind)
{
    const struct policy_key *key = &policy_keys[kind];
    struct bytes value;
    uint64_t level;

    if (!term_find(policy, key->name, &value)) {
        return key->level;
    }
    /* A word that isn't the default is the second of two. */
    return TERM_MATCH(value, AS_U64(&level)) == 0 ? level : 1 - key->level;
}

static bool key_is_within(struct bytes inner, struct bytes outer,
                          enum policy_kind kind)
{
    struct term_iterator entries;
    struct entry entry;

    if (kind >= POLICY_MEMORY) {
        return level_of(inner, kind) <= level_of(outer, kind);
    }
    entries = entries_of(inner, kind);
    while (entries_next(&entries, &entry)) {
        if (cover_of(outer, kind, entry.text) == COVER_NONE) {
            return false;
        }
    }
    return true;
}

bool policy_is_within(struct bytes inner, struct bytes outer)
{
    int kind = bytes_equal(inner, outer) ? POLICY_KINDS : 0;

    while (kind < POLICY_KINDS &&
           key_is_within(inner, outer, (enum policy_kind)kind)) {
        kind++;
    }
    return kind == POLICY_KINDS;
}

/* Appends the entries of `own` that `other` covers at most this closely. */
static void put_covered(struct policy_items *items, enum policy_kind kind,
                        struct bytes own, struct bytes other, enum cover most)
{
    struct term_iterator entries = entries_of(own, kind);
    struct entry entry;

    while (entries_next(&entries, &entry)) {
        enum cover cover = cover_of(other, kind, entry.text);

        if (cover != COVER_NONE && cover <= most) {
            etf_put_raw(policy_add_entry(items), entry.raw);
        }
    }
}

void policy_intersect(struct bytes first, struct bytes second, struct buf *out)
{
    struct term_map policy;

    if (policy_is_within(first, second)) {
        buf_put_bytes(out, first);
        return;
    }
    policy = term_map_begin(out);
    for (int i = 0; i < POLICY_MEMORY; i++) {
        enum policy_kind kind = (enum policy_kind)i;
        struct policy_items items = {.policy = &policy, .kind = kind};

        put_covered(&items, kind, first, second, COVER_SAME);
        put_covered(&items, kind, second, first, COVER_WIDER);
        policy_end_entries(&items);
    }
    for (int i = POLICY_MEMORY; i < POLICY_KINDS; i++) {
        enum policy_kind kind = (enum policy_kind)i;
        uint64_t a = level_of(first, kind);
        uint64_t b = level_of(second, kind);

        policy_put_level(&policy, kind, a < b ? a : b);
    }
}
