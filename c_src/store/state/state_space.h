/* SPDX-License-Identifier: Apache-2.0
 * Which pages of a file are in use. Pure. Private to state_db. */
#ifndef QUORATE_STORE_STATE_STATE_SPACE_H
#define QUORATE_STORE_STATE_STATE_SPACE_H

#include <stddef.h>
#include <stdint.h>

struct state_space {
    uint64_t *bits;    /* owned; 1: in use; those from `size` on are 0 */
    size_t word_count; /* of `bits` */
    size_t size;       /* pages */
    size_t free_count; /* of them */
    size_t next; /* where the next search begins, so that writes continue */
};

void state_space_close(struct state_space *space);

/* Adds free pages, up to `size`. ERR_NOMEM: nothing has changed. */
[[nodiscard]] int state_space_extend(struct state_space *space, size_t size);

/* Takes `count` free pages in a row. False: there are none. */
[[nodiscard]] bool state_space_take(struct state_space *space, size_t count,
                                    size_t *ret_first);

/* Takes these pages. False: they aren't all there and free, and nothing has
 * changed. */
[[nodiscard]] bool state_space_mark(struct state_space *space, size_t first,
                                    size_t count);

/* Gives back pages that are in use. */
void state_space_release(struct state_space *space, size_t first, size_t count);

/* Gives back all pages. */
void state_space_clear(struct state_space *space);

/* Returns whether all these pages exist, and are in use. */
bool state_space_is_used(const struct state_space *space, size_t first,
                         size_t count);

#endif
