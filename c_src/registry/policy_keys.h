/* SPDX-License-Identifier: Apache-2.0
 * The keys of an isolation policy. Private to registry/policy*.c. */
#ifndef QUORATE_REGISTRY_POLICY_KEYS_H
#define QUORATE_REGISTRY_POLICY_KEYS_H

#include "etf/build.h"

enum policy_kind {
    POLICY_READ,
    POLICY_CODE,
    POLICY_NETWORK,
    POLICY_FUNCTIONS,
    POLICY_SEND,   /* since cluster version 5 */
    POLICY_LIMITS, /* since cluster version 6 */
    /* The others have a level: a lower one allows less. */
    POLICY_MEMORY,
    POLICY_CPU,
    POLICY_PRIORITY,
    POLICY_ON_VIOLATION,
    POLICY_KINDS
};

struct policy_key {
    const char *name;
    const char *expected; /* for errors */
    uint64_t level;       /* by default */
    uint64_t min;         /* of a number */
    uint64_t max;
    const char *words[2]; /* for the levels 0 and 1; NULL: it is a number */
};

extern const struct policy_key policy_keys[POLICY_KINDS];

/* The value of a key that is a list, or of `functions`. */
struct policy_items {
    struct term_map *policy;
    enum policy_kind kind;
    struct term_map functions;
    struct term_list list;
};

/* Returns the buffer for an element, or for a pair of `functions`. The key is
 * written with the first entry, so an empty value leaves nothing. */
struct buf *policy_add_entry(struct policy_items *entries);
void policy_end_entries(const struct policy_items *entries);

/* Appends a key with its level, unless that is the default. */
void policy_put_level(struct term_map *policy, enum policy_kind kind,
                      uint64_t level);

/* policy_destination.c: checks an entry of `network`, in lower case. */
bool policy_is_destination(struct bytes text);

#endif
