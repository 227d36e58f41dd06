/* SPDX-License-Identifier: Apache-2.0
 * Reads the sizes of all stored states in steps, without blocking writers. A
 * scrub reads their values, too. */
#ifndef QUORATE_STORE_STATE_STATE_SIZES_H
#define QUORATE_STORE_STATE_STATE_SIZES_H

#include "base/bytes.h"
#include "state/version.h"

#include <stddef.h>
#include <stdint.h>

struct state_db;
struct state_env;
struct state_replica;

enum {
    STATE_SIZES_KEY_MAX = 260,
    STATE_SIZES_STEP = 1024 * 1024, /* bytes of values that end a step */
    STATE_SIZES_FAULTS = 16,        /* damaged states that end a step */
};

typedef void state_records_cb(void *arg, struct bytes id,
                              const struct state_replica *record);

/* Position of the iteration. Zeroed memory begins with the first state. */
struct state_sizes {
    uint8_t last[STATE_SIZES_KEY_MAX]; /* the last key read */
    size_t last_size;
    bool is_over; /* the iteration is complete */
    bool is_scrub;
    state_records_cb *see; /* gets each intact record too; may be NULL */
    uint64_t scrubbed;     /* bytes of values, in the last step */
    uint32_t faults;       /* damaged records and values, in the last step */
};

/* In place of the size: the record is damaged; only its value is. */
#define STATE_SIZES_DAMAGED UINT32_MAX
#define STATE_SIZES_LOST    (UINT32_MAX - 1)

typedef void state_sizes_cb(void *arg, struct bytes id, uint32_t size);

/* Reads at most `count` records, from any thread. ERR_BUSY: try again;
 * ERR_NOMEM, ERR_IO. */
[[nodiscard]] int state_sizes_next(struct state_db *db,
                                   struct state_sizes *sizes, uint32_t count,
                                   state_sizes_cb *visit, void *arg);
[[nodiscard]] int state_sizes_of(struct state_env *env,
                                 struct state_sizes *sizes, uint32_t count,
                                 state_sizes_cb *visit, void *arg);

/* Returns whether no record has a value or is damaged. It reads a few thousand
 * records at most, and is false if there are more. */
bool state_sizes_are_none(struct state_env *env);

/* Finds the size for each id in a list of blocks, from any thread. UINT32_MAX:
 * it has no value here, or can't be read. */
void state_sizes_find(struct state_db *db, struct bytes ids,
                      uint32_t *ret_sizes);
void state_sizes_find_in(struct state_env *env, struct bytes ids,
                         uint32_t *ret_sizes);

#endif
