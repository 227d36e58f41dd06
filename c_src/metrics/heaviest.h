/* SPDX-License-Identifier: Apache-2.0
 * Finds the 20 heaviest of many items, such as sandboxes by memory or by size
 * of their state. All items are weighed again each time, and only the heaviest
 * are stored, with their ids. */
#ifndef QUORATE_METRICS_HEAVIEST_H
#define QUORATE_METRICS_HEAVIEST_H

#include "base/buf.h"
#include "base/bytes.h"

enum { HEAVIEST_MAX = 20, HEAVIEST_ID_SIZE_MAX = 255 };

struct heavy {
    uint64_t weight;
    uint8_t id_size;
    uint8_t id[HEAVIEST_ID_SIZE_MAX];
};

/* Zeroed memory is an empty list. */
struct heaviest {
    size_t count;
    struct heavy rows[HEAVIEST_MAX]; /* the heaviest first */
};

/* Weighs an item. `id` is copied, and truncated if needed. Items of weight 0
 * are not listed. Among equal weights the first one stays ahead. */
void heaviest_add(struct heaviest *heaviest, struct bytes id, uint64_t weight);

static inline struct bytes heavy_id(const struct heavy *heavy)
{
    return bytes_of(heavy->id, heavy->id_size);
}

/* --- Lists of sandboxes --------------------------------------------------- */

enum heaviest_kind {
    HEAVIEST_MEMORY,     /* bytes */
    HEAVIEST_REDUCTIONS, /* per second; Erlang's measure of CPU time */
    HEAVIEST_MESSAGES,   /* in the queues of its processes */
    HEAVIEST_STATE,      /* bytes */
    HEAVIEST_CPU,        /* millicores of an isolated virtual machine */
    HEAVIEST_KINDS
};

struct heaviest_lists {
    struct heaviest of[HEAVIEST_KINDS];
};

/* "memory", "reductions", "messages", "state". */
const char *heaviest_kind_name(enum heaviest_kind kind);

/* Adds an item that may be in the list already; the greater weight counts. */
void heaviest_merge(struct heaviest *heaviest, struct bytes id,
                    uint64_t weight);

/* The term that workers and members exchange: #{Kind => [{Id, Weight}]}.
 * Unknown kinds are skipped. From a malformed term, the part before the error
 * is used.
 */
void heaviest_put_term(const struct heaviest_lists *lists, struct buf *term);
void heaviest_read_term(struct bytes raw, struct heaviest_lists *lists);

#endif
