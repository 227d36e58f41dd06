/* SPDX-License-Identifier: Apache-2.0
 * The names and addresses behind the member ids of the replicated log. Plain
 * data, which may be copied. */
#ifndef QUORATE_CLUSTER_DIRECTORY_H
#define QUORATE_CLUSTER_DIRECTORY_H

#include "base/bytes.h"

#include <stdint.h>

enum {
    DIRECTORY_MAX = 16, /* 7 voters, 7 learners, and some that join or leave */
    DIRECTORY_NAME_SIZE_MAX = 255,
    DIRECTORY_ADDRESS_SIZE_MAX = 255
};

struct directory_entry {
    uint64_t id;       /* never 0 */
    uint64_t instance; /* of its data directory; 0: unknown */
    char name[DIRECTORY_NAME_SIZE_MAX + 1];
    char address[DIRECTORY_ADDRESS_SIZE_MAX + 1]; /* "": resolved by its name */
};

struct directory {
    struct directory_entry entries[DIRECTORY_MAX];
    uint32_t count;
    uint64_t index; /* of the last log entry that changed it */
};

/* Makes an entry of these parts: 0, or ERR_LIMIT (too long), ERR_BADARG (no id,
 * no name, or a blank or control character). */
[[nodiscard]] int directory_entry_init(struct directory_entry *entry,
                                       uint64_t id, uint64_t instance,
                                       struct bytes name, struct bytes address);

/* NULL if there is none. */
const struct directory_entry *directory_find(const struct directory *directory,
                                             uint64_t id);
const struct directory_entry *
directory_find_name(const struct directory *directory, struct bytes name);

/* Adds an entry, or replaces the one with the same id. ERR_EXISTS: another id
 * has the name; ERR_LIMIT: it is full. */
[[nodiscard]] int directory_put(struct directory *directory,
                                const struct directory_entry *entry);

/* Gives a lost member another name, since a new one has come under the old one.
 * Nobody dials such a name. */
void directory_free_name(struct directory_entry *entry);
bool directory_is_freed(struct bytes name);

/* Removes an entry. Returns whether it existed. */
bool directory_drop(struct directory *directory, uint64_t id);

void directory_check(const struct directory *directory); /* the invariants */

#endif
