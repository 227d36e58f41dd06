/* SPDX-License-Identifier: Apache-2.0
 * Private to node/dashboard/. */
#ifndef QUORATE_NODE_DASHBOARD_INTERNAL_H
#define QUORATE_NODE_DASHBOARD_INTERNAL_H

#include "node/dashboard/dashboard.h"
#include "node/dashboard/past_owners.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"

enum {
    /* Sandboxes that one request examines, so that the loop is never blocked
     * for long. */
    DASHBOARD_SCAN_MAX = 25000,
    DASHBOARD_ROWS_MAX = 1000,
    DASHBOARD_OWNERS_MAX = 131072, /* of all sandboxes together; 5 MiB */
};

struct dashboard {
    struct past_owners owners; /* has no capacity without `http_listen` */
};

/* Answers with {"error": ..., "message": ...}. */
void dashboard_refuse(struct http_answer *answer, unsigned status,
                      const char *message);

/* Reads the parameter `id` into `room`. False: the request was refused. */
bool dashboard_read_id(const struct http_request *request,
                       char room[HTTP_TARGET_SIZE_MAX],
                       struct http_answer *answer,
                       struct bytes *ret_id) MUST_USE;

/* The pages of sandboxes.c, traces.c and events.c. */
void dashboard_traces(struct node *node, const struct http_request *request,
                      struct http_answer *answer);
void dashboard_sandboxes(struct node *node, const struct http_request *request,
                         struct http_answer *answer);
void dashboard_sandbox(struct node *node, const struct http_request *request,
                       struct http_answer *answer);
void dashboard_events(struct node *node, const struct http_request *request,
                      struct http_answer *answer);

/* Returns the name of the `cause` of an ownership. */
const char *dashboard_cause_name(uint8_t cause);

/* Begins to keep log events. */
void dashboard_keep_events(void);

#endif
