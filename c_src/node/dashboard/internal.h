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
    DASHBOARD_DETAILS_MAX = 16,
    DASHBOARD_OWNERS_MAX = 131072, /* of all sandboxes together; 5 MiB */
};

/* What a worker has answered about a server. */
struct server_details {
    uint8_t id[REGISTRY_ID_SIZE_MAX];
    size_t id_size;
    struct buf term; /* empty: the worker has not answered */
    bool is_asking;
    bool has_outcome;
    uint64_t asked_ms;
    uint64_t answered_ms;
    uint64_t due_ms; /* of the next question */
};

struct dashboard {
    /* Has no capacity until the dashboard is known to be used. */
    struct past_owners owners;
    struct server_details details[DASHBOARD_DETAILS_MAX];
};

/* Answers with {"error": ..., "message": ...}. */
void dashboard_refuse(struct http_answer *answer, unsigned status,
                      const char *message);

/* Reads the parameter `id` into `room`. False: the request was refused. */
bool dashboard_read_id(const struct http_request *request,
                       char room[HTTP_TARGET_SIZE_MAX],
                       struct http_answer *answer,
                       struct bytes *ret_id) MUST_USE;

/* Appends an id as a query has it. Unlike a JSON string, that is exact also for
 * ids that are not UTF-8. */
void dashboard_put_key(struct buf *body, struct bytes id);

/* Appends the object of a sandbox, without its closing brace. */
void dashboard_begin_sandbox(struct buf *body, const struct sandbox *sandbox);

/* The pages of the files of this folder. */
void dashboard_servers(struct node *node, const struct http_request *request,
                       struct http_answer *answer);
void dashboard_server_keys(struct node *node,
                           const struct http_request *request,
                           struct http_answer *answer);
void dashboard_server(struct node *node, const struct http_request *request,
                      struct http_answer *answer);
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
