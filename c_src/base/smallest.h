/* SPDX-License-Identifier: Apache-2.0
 * Selects the smallest few of many byte strings, by a max-heap whose root is
 * replaced by smaller ones (Knuth, TAOCP 3, 5.2.3). Takes linear time, and
 * memory for the few alone. */
#ifndef QUORATE_BASE_SMALLEST_H
#define QUORATE_BASE_SMALLEST_H

#include "base/bytes.h"

#include <stddef.h>

struct smallest_entry {
    struct bytes key;  /* borrowed */
    const void *value; /* borrowed */
};

struct smallest {
    struct smallest_entry *entries; /* owned */
    size_t count;                   /* kept so far */
    size_t count_max;               /* to be kept */
};

/* Keeps the `count_max` smallest entries. ERR_NOMEM. */
[[nodiscard]] int smallest_init(struct smallest *smallest, size_t count_max);
void smallest_close(struct smallest *smallest);

/* Adds an entry if it is small enough, and drops the greatest one if there are
 * too many. Of equal keys, the first ones are kept. Allocates nothing. Not
 * allowed after smallest_sort(). */
void smallest_add(struct smallest *smallest, struct bytes key,
                  const void *value);

/* Sorts the kept entries, the smallest first. */
void smallest_sort(struct smallest *smallest);

#endif
