/* SPDX-License-Identifier: Apache-2.0
 * Large values outside of the table: behind the write-ahead log, in the same
 * file, so that one flush is enough for both. A value is written once, from the
 * buffer in which it came. The table has its place, size and checksum. Private
 * to state_db.
 *
 *   state.journal   [ records, 8 MiB | values, each from a page on ]
 *
 * Pages are used again only after a commit of the table without the place, and
 * after the reads that began before it. So a value that somebody can still find
 * is never overwritten:
 *
 *   taken ──▶ kept by the log or the table ──▶ dropped ──▶ idle ──▶ free
 *                                                 commit   no earlier read */
#ifndef QUORATE_STORE_STATE_STATE_VALUES_H
#define QUORATE_STORE_STATE_STATE_VALUES_H

#include "base/buf.h"
#include "base/bytes.h"
#include "store/state/state_space.h"

#include <stddef.h>
#include <stdint.h>

enum {
    STATE_PLACED_MIN = 16 * 1024, /* bytes; smaller values are in the table */
    STATE_VALUES_PAGE = 4096,
    STATE_RESERVE_PAGES = 1024, /* 4 MiB */
};

/* Pages in a row. */
struct state_extent {
    size_t first;
    size_t count;
};

struct state_extents {
    struct state_extent *items; /* owned */
    size_t count;
    size_t capacity;
    size_t pages; /* of all items, if there are any */
};

struct state_values {
    int fd; /* borrowed; read by all threads, the rest by the writer alone */
    size_t file_pages;            /* behind the log */
    struct state_space space;     /* empty until it is known what is in use */
    struct state_extents taken;   /* since the last state_values_keep() */
    struct state_extents lost;    /* taken in vain; idle after a commit */
    struct state_extents dropped; /* by the transaction under way */
    struct state_extents idle;    /* after its commit */
    size_t missed;                /* pages in a row that were not found */
    struct state_extent reserve;  /* room that a full disk gets back */
    bool is_reserve_given;        /* ... and has got */
    struct buf room;              /* for values that the writer reads */
};

/* `fd` is the file of the write-ahead log. ERR_IO. */
[[nodiscard]] int state_values_open(struct state_values *values, int fd);
void state_values_close(struct state_values *values);

static inline size_t state_values_pages(size_t size)
{
    return (size + STATE_VALUES_PAGE - 1) / STATE_VALUES_PAGE;
}

/* Bytes of the file behind the log. */
static inline uint64_t state_values_size(const struct state_values *values)
{
    return (uint64_t)values->file_pages * STATE_VALUES_PAGE;
}

/* Bytes of the file that hold values. */
uint64_t state_values_used(const struct state_values *values);

/* Enlarges the file. ERR_NO_SPACE, ERR_IO, ERR_NOMEM. */
[[nodiscard]] int state_values_grow(struct state_values *values, size_t pages);

/* Writes a value, not yet flushed. ERR_NO_SPACE: no pages in a row; ERR_IO. */
[[nodiscard]] int state_values_put(struct state_values *values,
                                   struct bytes value, uint64_t *ret_place);

/* An empty buffer for a value that the writer reads. */
struct buf *state_values_room(struct state_values *values);

/* Appends the bytes at a place, from any thread. ERR_CORRUPT: they can't be
 * read; ERR_NOMEM, ERR_LIMIT. */
[[nodiscard]] int state_values_get(const struct state_values *values,
                                   uint64_t place, size_t size,
                                   struct buf *ret_value);

/* Begins to learn what is in use: nothing, but for the places that are marked
 * then. One outside of the file is ignored, since it has lost its value. No
 * other thread reads meanwhile. ERR_NOMEM. */
[[nodiscard]] int state_values_begin_map(struct state_values *values);
void state_values_mark(struct state_values *values, uint64_t place,
                       size_t size);

/* Notes that the transaction under way has removed a place. */
void state_values_drop(struct state_values *values, uint64_t place,
                       size_t size);

/* What was taken is on disk, and the log or the table has it. */
void state_values_keep(struct state_values *values);

/* The transaction was given up. `is_certain`: the table doesn't have what was
 * taken, so that its pages can be used again. */
void state_values_undo(struct state_values *values, bool is_certain);

/* The transaction was committed. */
void state_values_commit(struct state_values *values);

/* No read is left that began before the last commit. */
void state_values_reuse(struct state_values *values);

/* Gives the reserve to a full disk, so that the table can be committed, and
 * takes it back. False: there is none, or it was given already. */
[[nodiscard]] bool state_values_yield(struct state_values *values);
void state_values_regain(struct state_values *values);

#endif
