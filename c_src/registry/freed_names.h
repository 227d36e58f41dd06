/* SPDX-License-Identifier: Apache-2.0
 * The names that were freed last, for nodes that remember who has a name.
 *
 *   unknown | complete after `since`
 *   ........|--- freed: the oldest ... the newest --->  index of the log
 *
 * The names of a worker that has lost its lease are one row. */
#ifndef QUORATE_REGISTRY_FREED_NAMES_H
#define QUORATE_REGISTRY_FREED_NAMES_H

#include "base/bytes.h"

#include <stdint.h>

/* More than a busy cluster frees between two renewals of a lease. */
enum {
    FREED_NAMES_MAX = 65536,
    FREED_NAMES_SIZE_MAX = 1024 * 1024, /* bytes told at once */
};

struct freed_name {
    uint64_t index; /* of the entry that freed it */
    uint64_t epoch; /* of the name; 0: `name` is a worker, and all of its names
                       were freed */
    struct bytes name; /* raw term, or name of the node; owned */
};

/* Filled with zeros it knows nothing. */
struct freed_names {
    struct freed_name *rows; /* NULL: not needed yet */
    uint32_t next;           /* place of the next row */
    uint32_t count;
    uint64_t since; /* 0: not known yet */
};

void freed_names_close(struct freed_names *freed);

/* Forgets all rows. The next entry begins again. */
void freed_names_clear(struct freed_names *freed);

/* Notes that an entry is being applied. */
void freed_names_reach(struct freed_names *freed, uint64_t index);

/* Adds a row; `index` never decreases. Without memory for it, the entries until
 * now become unknown. */
void freed_names_add(struct freed_names *freed, uint64_t index, uint64_t epoch,
                     struct bytes name);

/* Counts the rows of later entries than `index`. False: there may be others, or
 * they are too many to be told at once. */
[[nodiscard]] bool freed_names_after(const struct freed_names *freed,
                                     uint64_t index, uint32_t *ret_count);

/* Returns a row; 0 is the newest. */
const struct freed_name *freed_names_at(const struct freed_names *freed,
                                        uint32_t place);

#endif
