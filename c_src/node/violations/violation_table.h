/* SPDX-License-Identifier: Apache-2.0
 * The newest violations, with a row for each sandbox, kind and object. A
 * sandbox with many objects replaces its own rows, so that its flood doesn't
 * displace the rows of other sandboxes. Private to node/violations/. */
#ifndef QUORATE_NODE_VIOLATIONS_VIOLATION_TABLE_H
#define QUORATE_NODE_VIOLATIONS_VIOLATION_TABLE_H

#include "base/list.h"
#include "base/map.h"
#include "registry/registry.h"

enum {
    VIOLATION_ROWS_MAX = 4096,
    VIOLATION_OBJECTS_MAX = 64, /* of one sandbox */
    VIOLATION_OBJECT_SIZE_MAX = 255,
    VIOLATION_KIND_SIZE_MAX = 32,
};

struct violation {
    struct bytes sandbox; /* empty: reports that a worker has dropped */
    struct bytes kind;
    struct bytes object;
    bool has_object;     /* false: the sum of objects that were not kept */
    struct bytes worker; /* of the last report */
    uint64_t count;
    uint64_t first_ms; /* Unix time */
    uint64_t last_ms;
};

struct violator;

struct violation_row {
    struct violation violation; /* borrows from the row and its owner */
    struct violator *owner;
    struct list link;    /* in the owner's rows, the oldest first */
    struct list updates; /* in the table's news, or unlinked */
    uint8_t kind[VIOLATION_KIND_SIZE_MAX];
    uint8_t object[VIOLATION_OBJECT_SIZE_MAX];
    uint8_t worker[REGISTRY_NODE_SIZE_MAX];
};

struct violation_table {
    struct map by_id;      /* struct violator */
    struct list violators; /* the longest without a report first */
    struct list updates;   /* rows that violation_table_add() has changed */
    size_t count;          /* rows */
};

/* The object of such a violation is a measured value, so its sandbox and kind
 * have one row, with the last object. */
bool violation_is_of_budget(const struct violation *violation);

void violation_table_init(struct violation_table *table, uint64_t seed);
void violation_table_close(struct violation_table *table);

/* Adds a worker's report to the count of its row. The sizes must be within the
 * limits. ERR_NOMEM. */
[[nodiscard]] int violation_table_add(struct violation_table *table,
                                      const struct violation *report);

/* Takes the row of another member. The greater count wins, so a row may arrive
 * any number of times. ERR_NOMEM. */
[[nodiscard]] int violation_table_merge(struct violation_table *table,
                                        const struct violation *row);

/* Returns the next changed row, which is then no news any more; or NULL. */
const struct violation *
violation_table_take_updates(struct violation_table *table);

/* Visits the rows of a sandbox, or with an empty id all rows. */
typedef void violation_visit_fn(void *arg, const struct violation *violation);
void violation_table_each(const struct violation_table *table, struct bytes id,
                          violation_visit_fn *visit, void *arg);

#endif
