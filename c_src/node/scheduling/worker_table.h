/* SPDX-License-Identifier: Apache-2.0
 * Private to node/scheduling/: all workers as placement/ searches them. A row
 * is rewritten when its worker changes, so a placement doesn't have to visit
 * every worker.
 *
 *   worker_table.c  the rows
 *   labels.c        which rows have a label
 *   resources.c     what they have left of custom resources
 *   demands.c       the filters for one placement
 *   group_claims.c  groups whose sandboxes are about to get a worker
 *   full_workers.c  workers that have refused a start */
#ifndef QUORATE_NODE_SCHEDULING_WORKER_TABLE_H
#define QUORATE_NODE_SCHEDULING_WORKER_TABLE_H

#include "placement/closeness.h"
#include "placement/cpu_history.h"
#include "placement/demands.h"
#include "placement/places.h"
#include "placement/workers.h"
#include "registry/custom.h"

struct node;
struct selector_choice;

enum {
    LABEL_KEYS_MAX = 64,
    RESOURCES_MAX = 64,
};

/* Which workers have a label, for the keys in use. */
struct label_index {
    struct placement_places places;    /* by key and value */
    struct bytes keys[LABEL_KEYS_MAX]; /* owned */
    size_t key_count;
    size_t domain; /* the rows have the domains of this key, from 1; 0: none */
};

/* The custom resources in use. Zeros: none. */
struct resource_index {
    struct resource *all[RESOURCES_MAX]; /* owned */
    size_t count;
    struct resource *columns[PLACEMENT_CUSTOM_MAX]; /* of the metrics */
    uint64_t choice_count;
};

/* A sandbox that is proposed for a worker. Its texts follow it. */
struct group_claim {
    struct bytes id;
    struct bytes group; /* empty: none */
    struct custom_needs needs;
    uint32_t row;
};

/* What placement/ doesn't know of a worker. */
struct worker_row {
    uint64_t lease;
    uint64_t lease_id; /* see selector_lease_id() */
    uint64_t id;       /* members_id_of() its name */
    uint32_t tally;    /* of one group, while its sandboxes are counted */
    bool is_starting;  /* accepts only what its own node creates */
    bool is_crowded;   /* many sandboxes are about to come */
    bool lacks_code;   /* of some modules */
    uint64_t full_until_ms;
};

/* Zeros: no rows yet. */
struct worker_table {
    struct placement_workers figures;
    struct worker **workers; /* owned; of the registry */
    struct worker_row *rows; /* owned */
    size_t room;             /* rows allocated */
    uint32_t starting_count; /* rows with these flags */
    uint32_t lacking_count;
    uint64_t full_until_ms; /* no worker is full for longer: full_workers.c */
    struct cpu_floor cpu_floor;
    uint64_t cpu_due_ms;
    struct label_index labels;
    struct resource_index resources;
    struct placement_places claims; /* by group; group_claims.c */
    struct map claimed;             /* of struct group_claim, by sandbox */
};

void worker_table_init(struct node *node);
void worker_table_close(struct node *node);

/* Writes the rows of all workers that have changed. On ERR_NOMEM some rows are
 * stale, and the next call continues. */
[[nodiscard]] int worker_table_refresh(struct node *node);

/* Records the CPU readings. Every member does, so that a new leader knows which
 * loads have lasted. */
void worker_table_tick(struct node *node);

/* Clears all rows after the registry was replaced. */
void worker_table_reset(struct node *node);

/* Returns the row of a worker, or SIZE_MAX. */
size_t worker_table_row(const struct worker_table *table,
                        const struct worker *worker);

/* Returns the words of a set of workers. */
size_t worker_table_words(const struct worker_table *table);

/* --- labels.c ------------------------------------------------------------- */

void labels_init(struct label_index *index, uint64_t seed);

/* Drops all label sets, after rows or labels have changed. */
void labels_close(struct label_index *index);

/* Builds the sets of all labels in the constraints. They are valid until labels
 * change, or the next call. ERR_NOMEM. */
[[nodiscard]] int labels_prepare(struct worker_table *table,
                                 const struct demands *demands);

/* Returns the set of workers with a label; NULL: none has it. */
const uint64_t *labels_find(const struct worker_table *table,
                            const struct demands_label *label);

/* --- resources.c ---------------------------------------------------------- */

/* Drops what was counted, after rows or labels have changed. */
void resources_close(struct resource_index *index);

/* Gives each of these resources a column of the refreshed table, and sets the
 * amounts of a request for them. ERR_NOMEM. */
[[nodiscard]] int resources_prepare(struct node *node,
                                    const struct custom_needs *needs,
                                    uint32_t ret_amounts[PLACEMENT_CUSTOM_MAX]);

/* Counts a claim that was added to the table, or removed from it. */
void resources_count_claim(struct worker_table *table,
                           const struct group_claim *claim, bool is_added);

/* --- demands.c ------------------------------------------------------------ */

enum selection_set {
    SET_STARTING,
    SET_FULL,
    SET_AVOIDED,
    SET_RELEASE,
    SET_NEAR,
    SET_APART,
    SET_CLOSE, /* the first of CLOSENESS_STEPS */
    SELECTION_SETS = SET_CLOSE + CLOSENESS_STEPS /* count */
};

/* A choice with all of its inputs, so that it can be explained. */
struct selection {
    struct placement_request request; /* points into this structure */
    struct placement_rule rules[PLACEMENT_RULES_MAX];
    struct placement_group group;
    struct bytes group_name;   /* borrowed from the options; empty: none */
    uint64_t close_to;         /* members_id_of() that node; 0: none */
    struct custom_needs needs; /* borrowed, too */
    struct placement_member *members; /* owned */
    uint64_t *sets;                   /* owned; SELECTION_SETS */
    size_t room;                      /* rows that there is room for */
    struct rng rng;                   /* before the choice */
    size_t chosen;                    /* SIZE_MAX: none */
};

/* Sets the rules of a request, whose other fields are copied. ERR_NOMEM. */
[[nodiscard]] int selection_begin(struct node *node,
                                  const struct placement_request *request,
                                  const struct selector_choice *choice);
void selection_close(struct selection *selection);

/* Returns a worker's round trip to the node of `close_to`, in microseconds. */
uint32_t selection_round_trip(const struct selection *selection,
                              const struct worker *worker);

/* --- group_claims.c ------------------------------------------------------- */

/* The last selection was proposed for this sandbox: it counts for its group,
 * and with its custom resources, until the command is applied. */
void group_claims_add(struct node *node, struct bytes id);
void group_claims_remove(struct node *node, struct bytes id);
void group_claims_clear(struct node *node);

#endif
