/* SPDX-License-Identifier: Apache-2.0
 * Private to node/partitions/. */
#ifndef QUORATE_NODE_PARTITIONS_INTERNAL_H
#define QUORATE_NODE_PARTITIONS_INTERNAL_H

#include "cluster/reach.h"
#include "node/calls/requests.h"
#include "node/partitions/partitions.h"
#include "node/shared/locals.h"
#include "node/workers/agents.h"

enum {
    PARTITIONS_START_MS = 5000,  /* other members may still be starting */
    PARTITIONS_WORKER_MS = 1750, /* silence of a worker */
    PARTITIONS_REPORT_MAX = 4 * 1024 * 1024, /* bytes */
};

/* What subscribers are told. They get a report when it changes. */
struct partitions_picture {
    struct reach_matrix matrix;
    enum partition_verdict verdict;
    uint32_t expected;        /* members and workers */
    uint32_t missing_workers; /* their number; `missing_hash` tells which */
    uint32_t has_quorum;
    uint64_t missing_hash;
};

struct partitions {
    struct reach reach;
    struct partitions_picture picture;
    uint64_t since_ms;   /* time of the last change of the verdict */
    uint32_t logged;     /* last verdict in the log */
    bool was_planned;    /* ... at level info */
    uint64_t resized_ms; /* last change of the number of expected nodes */
    uint64_t looked_ms;
    uint64_t ticked_ms;
    struct bytes expected; /* owned; raw list of atoms; empty: the setting */
    struct list subscribers;
    uint32_t subscriber_count;
    uint64_t dropped; /* subscribers that didn't read */
};

extern const struct handler report_handlers[];

/* --- report.c ------------------------------------------------------------- */

void report_picture(struct node *node, struct partitions_picture *ret_picture);
/* Appends the report of the last look. */
void report_put(struct node *node, struct buf *result);
void report_put_expected(struct node *node, struct buf *result);
/* Copies `nodes`, a raw list that api_decode() has accepted. ERR_NOMEM. */
[[nodiscard]] int report_expect(struct node *node, struct bytes nodes);

/* --- subscribers.c -------------------------------------------------------- */

void subscribers_add(struct node *node, const struct api_request *api,
                     struct buf *result);
void subscribers_remove(struct node *node, const struct api_request *api,
                        struct buf *result);
/* Removes a subscriber whose process or link is gone. */
void subscribers_down(struct node *node, struct bytes reference);
/* Sends {quorate, Word, Report} to all subscribers to partitions. */
void subscribers_tell(struct node *node, const char *word);
void subscribers_close(struct node *node);

extern const struct metric partitions_metrics[];

#endif
