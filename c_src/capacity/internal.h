/* SPDX-License-Identifier: Apache-2.0
 * Private to failover.c and packing.c. */
#ifndef QUORATE_CAPACITY_INTERNAL_H
#define QUORATE_CAPACITY_INTERNAL_H

#include "base/buf.h"
#include "base/numbers.h"
#include "capacity/failover.h"

#define UNLIMITED (UINT64_C(1) << 48) /* sums of it don't overflow */

enum {
    /* The kinds of amounts; custom resources follow. */
    SLOTS,
    CPU,
    MEMORY,
    CUSTOM,
    CUSTOMS_MAX = 8,
    AMOUNTS = CUSTOM + CUSTOMS_MAX,
    LOSSES_MAX = FAILOVER_WORKERS_MAX + FAILOVER_ZONES_MAX, /* one bit each */
    KEY_SIZE_MAX = 16 * 1024,
    /* The work of a step, in looks at a worker's amounts. */
    STEP_WORK = 32768,
    TERM_WORK = 16, /* for reading options or labels */
};

struct row {
    const struct worker *worker;
    double size;            /* its share of all capacity */
    uint32_t losses;        /* those that include it */
    uint64_t free[AMOUNTS]; /* now */
    uint64_t left[AMOUNTS]; /* while one loss is packed */
};

struct need_class {
    uint64_t need[AMOUNTS];
    uint32_t counts[LOSSES_MAX]; /* sandboxes that each loss displaces */
    double size;                 /* its shares of all capacities */
    struct bytes labels; /* in `key`: is_required:8, key and value as blocks */
    uint8_t key[];       /* `need`, then the labels */
};

struct loss {
    struct failover_outcome outcome;
    uint64_t rest[AMOUNTS]; /* needs of its sandboxes without a class */
    struct failover_sole_worker sole; /* without its name */
};

struct failover {
    const struct registry *registry;
    struct row *rows; /* of workers with a lease, the largest first */
    size_t row_count;
    struct map rows_by_name;
    double totals[AMOUNTS];          /* of limited capacities */
    struct buf customs[CUSTOMS_MAX]; /* their names */
    size_t custom_count;
    struct loss losses[LOSSES_MAX];
    size_t loss_count;
    struct need_class *classes[FAILOVER_CLASSES_MAX];
    size_t class_count;
    struct map classes_by_key;
    struct buf key;
    /* Progress. */
    size_t position; /* in the registry's sandboxes */
    bool is_packing;
    size_t next_loss;
    size_t next_class;
};

/* Packs the next class for the current loss, or completes that loss. Returns
 * the work that it took. */
size_t failover_pack_next(struct failover *failover);

#endif
