/* SPDX-License-Identifier: Apache-2.0
 * Cluster merges (docs/operations/merging.md). The source cluster transfers its
 * sandboxes to the target cluster, and stops:
 *
 *   target  RECEIVE ──> OPEN ──BRING, BRING, ...──ADMIT──> ADMITTED
 *                         └──DISMISS, a newer attempt────> REFUSED
 *   source  SUSPEND ──> STOPPING ──DEPART──> WAITING ──> joins the target
 *                         └────────REMAIN───────┴──────> resumes
 *
 * Transferred sandboxes are kept apart from those of the target until ADMIT.
 * Plain tables: command_merges.c decides what may change. */
#ifndef QUORATE_REGISTRY_MERGES_H
#define QUORATE_REGISTRY_MERGES_H

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"
#include "registry/conflict_copies.h"
#include "registry/registry.h"

#include <stdint.h>

enum {
    MERGE_SOURCES_MAX = 256, /* clusters that are remembered */
    MERGE_OPEN_MAX = 64,     /* at the same time */
    MERGE_ADMITTED_MAX = 128,
    MERGE_SANDBOXES_MAX = 16 * 1024, /* received, and not admitted yet */
    /* Bytes of their specifications and options. They are in each snapshot
     * until they are admitted. */
    MERGE_SIZE_MAX = 32 * 1024 * 1024,
    MERGE_SIZE_MAX_3 = 2 * 1024 * 1024, /* before cluster version 4 */
    MERGE_ENTRY_SIZE = 16,              /* number and attempt */
    MERGE_ENTRIES_SIZE_MAX = MERGE_SOURCES_MAX * MERGE_ENTRY_SIZE,
};

enum merge_answer {
    SOURCE_OPEN,
    SOURCE_ADMITTED, /* final: the cluster doesn't exist any more */
    SOURCE_REFUSED,  /* this attempt; a newer one may follow */
};

/* A sandbox that a source has transferred. */
struct merge_sandbox {
    struct list link; /* in source->sandboxes */
    /* Its state, id, and epoch in the source. The replicas have the state under
     * the key of a copy. */
    struct copy copy;
    struct bytes spec; /* memory after this structure, as id and about */
    struct bytes options;
    struct resources need;
    uint8_t priority;
    bool has_run;
};

struct merge_source {
    uint64_t cluster; /* its number */
    uint64_t attempt; /* grows */
    enum merge_answer answer;
    struct list sandboxes; /* of struct merge_sandbox, in the order of BRING */
    struct map by_id;      /* the same ones */
    size_t expected;       /* while a snapshot is restored: their number */
};

struct merge_sources {
    struct merge_source *items[MERGE_SOURCES_MAX]; /* owned; the oldest first */
    uint32_t count;
    uint32_t sandbox_count; /* of all sources */
    uint64_t size;          /* of their specifications and options */
};

enum merge_phase {
    MERGE_NONE,
    MERGE_STOPPING, /* may still resume */
    MERGE_WAITING,  /* the target decides */
};

/* The merge of this cluster into another cluster. */
struct outgoing_merge {
    enum merge_phase phase;
    uint64_t cluster; /* of the target */
    uint64_t attempt;
    /* This cluster has, or once had, several voters. Of two such clusters none
     * merges, and of others it is the target, whatever comes later: otherwise
     * clusters could merge in a circle. */
    bool has_grown;
    uint64_t agreed; /* it may merge into this one all the same; 0: none */
};

/* Returns the source of this number, or NULL. */
struct merge_source *merge_sources_find(const struct merge_sources *sources,
                                        uint64_t cluster);

/* Adds a source. If the table is full, the oldest refused one is forgotten;
 * ERR_LIMIT: there is none; ERR_NOMEM. */
[[nodiscard]] int merge_sources_add(struct merge_sources *sources,
                                    uint64_t cluster, uint64_t attempt,
                                    struct merge_source **ret_source);

/* Forgets the oldest admitted source; there must be one. */
void merge_sources_forget_oldest(struct merge_sources *sources);

/* Adds a sandbox of an open source, with copies of all bytes. The source must
 * not have one of this id. ERR_LIMIT, ERR_NOMEM. */
[[nodiscard]] int merge_sources_receive(struct merge_sources *sources,
                                        struct merge_source *source,
                                        const struct merge_sandbox *values);

struct merge_sandbox *merge_source_sandbox(const struct merge_source *source,
                                           struct bytes id);

/* Removes a sandbox; the caller frees it by mem_free(). */
void merge_sources_take(struct merge_sources *sources,
                        struct merge_source *source,
                        struct merge_sandbox *sandbox);

void merge_sources_close(struct merge_sources *sources);
void merge_sources_check(
    const struct merge_sources *sources); /* the invariants */

#endif
