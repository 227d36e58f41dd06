/* SPDX-License-Identifier: Apache-2.0
 * Private to node/merging/. */
#ifndef QUORATE_NODE_MERGING_INTERNAL_H
#define QUORATE_NODE_MERGING_INTERNAL_H

#include "node/calls/requests.h"
#include "node/merging/merging.h"
#include "node/sandboxes/sandboxes.h"

/* A source that this member, as the leader, waits for. */
struct awaited {
    uint64_t cluster;
    uint64_t attempt;
    size_t received;
    uint64_t since_ms; /* of the last change */
};

struct merging {
    struct awaited awaited[MERGE_OPEN_MAX];
    bool is_growing; /* GROW is proposed */
    bool has_begun;  /* BEGIN is proposed */
    uint64_t
        suspended_ms; /* last step of a suspended cluster; 0: not suspended */
    uint64_t propose_ms; /* earliest time for the next AWAIT or FOUND */
    uint64_t told_ms;    /* last line about missing members */
    uint64_t awaited_ms; /* first such line; 0: none */
    uint64_t stuck_ms;   /* since when a new cluster lacks its voters; 0: no */
    uint64_t remind_ms;  /* next line about `quorate init` */
    /* Clusters that stay apart, as the node has told ... */
    uint64_t apart[MERGE_OPEN_MAX];
    size_t apart_count;
    uint64_t apart_ms;   /* ... then */
    bool is_restarting;  /* the process ends, to start as a new member */
    struct list takings; /* export.c: the seals that are under way */
};

extern const struct handler target_handlers[];
extern const struct handler source_handlers[];
extern const struct handler export_handlers[];
extern const struct handler founding_handlers[];
extern const struct handler cluster_info_handlers[];
extern const struct metric merging_metrics[];

/* Appends the answer to a command of this module: `ok`, or {error, refused} for
 * a target's no, or another error. */
void merging_answer(struct node *node, struct request *request, int rv);

/* Returns whether this cluster has, or once had, several voters. A new one that
 * waits for members has nothing yet that could be in two clusters. */
bool merging_has_grown(const struct node *node);

/* Returns whether this member has joined no cluster, and none is about to add
 * it: the members that it knows may be gone, or have merged into another
 * cluster. */
bool merging_is_unjoined(const struct node *node);

void merging_export_close(struct node *node);

/* target_file.c: stores the identity of a member of the target. ERR_MALFORMED;
 * errors of the disk. */
[[nodiscard]] int target_file_save(const struct node *node,
                                   struct bytes identity);

/* Appends [{Member, Address}], its members; [] unless this cluster waits. */
void target_file_put(const struct node *node, struct buf *result);

/* founding.c: logs that `quorate init` is needed. */
void founding_tick(struct node *node);

/* bootstrap.c: bootstraps a new cluster, or logs why not. */
void bootstrap_tick(struct node *node);

/* Appends #{there, silent, needed}, lists of its members; `none` unless the
 * cluster waits for its first ones. */
void bootstrap_put(const struct node *node, struct buf *result);

/* cluster_info.c: tells subscribers when no other cluster is left. */
void cluster_info_tick(struct node *node);

/* target.c: drops the sandboxes of a source that has given up. */
void target_tick(struct node *node);

/* source.c: resumes the cluster if its node has given up the merge. */
void source_tick(struct node *node);

/* Ends this member, which starts again as a new one (membership/rejoin.h). */
void source_restart(struct node *node);

#endif
