/* SPDX-License-Identifier: Apache-2.0
 * Private to node/dashboard/. */
#ifndef QUORATE_NODE_DASHBOARD_INTERNAL_H
#define QUORATE_NODE_DASHBOARD_INTERNAL_H

#include "node/dashboard/dashboard.h"
#include "node/dashboard/past_owners.h"
#include "node/eviction/eviction.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"
#include "registry/id_buf.h"

struct page_read;
struct request;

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
    struct id_buf id;
    struct buf term; /* empty: the worker has not answered */
    bool is_tree;
    bool is_asking;
    bool has_outcome;
    uint64_t asked_ms;
    uint64_t answered_ms;
    uint64_t due_ms; /* of the next question */
};

/* The evicted sandboxes for a page; none after an error. */
struct dashboard_found {
    int rv;
    struct eviction_page page;
};

struct dashboard {
    /* Has no capacity until the dashboard is known to be used. */
    struct past_owners owners;
    struct server_details details[DASHBOARD_DETAILS_MAX];
    struct list reads;                   /* deferred.c */
    const struct dashboard_found *found; /* for the page being written */
    struct list pending; /* of struct request, whose page is pending */
};

/* Writes a page of the API, unless it is pending. */
void dashboard_write_page(struct node *node, const struct http_request *request,
                          struct http_answer *answer);

/* Finds at least `limit` evicted sandboxes, or all of the query. If that makes
 * the answer pending, the page must write nothing. */
struct dashboard_found dashboard_scan(struct node *node,
                                      const struct http_request *request,
                                      struct http_answer *answer,
                                      const struct eviction_query *query);

/* False: the answer is pending, or is the error now. */
[[nodiscard]] bool dashboard_has_found(struct http_answer *answer,
                                       const struct dashboard_found *found);

struct dashboard_sandbox {
    const struct sandbox *sandbox; /* NULL: there is none */
    struct sandbox evicted;
    uint64_t alarm_ms;
};

/* Finds a sandbox, evicted or not. Returns as dashboard_has_found(). */
[[nodiscard]] bool dashboard_find(struct node *node,
                                  const struct http_request *request,
                                  struct http_answer *answer, struct bytes id,
                                  struct dashboard_sandbox *ret);

/* Lets a page wait for something else; NULL: too many pages wait. The caller
 * ends the wait with dashboard_release(), or drops the page with
 * dashboard_discard(). Before that, dashboard_resume() returns the answer to
 * write, or NULL if the page was overdue and has an answer. */
struct page_read *dashboard_defer(struct node *node,
                                  const struct http_request *request);
struct http_answer *dashboard_resume(struct node *node, struct page_read *read);
void dashboard_release(struct page_read *read);
void dashboard_discard(void *read);

/* Instead of dashboard_resume(): unless a page is overdue, has its function
 * write it again, and dashboard_scan() return `found` to that function. */
bool dashboard_is_overdue(const struct page_read *read);
void dashboard_write_again(struct node *node, struct page_read *read,
                           const struct dashboard_found *found);

/* The handler of quorate:ask_about_jobs/1 and quorate:change_jobs/1. */
void dashboard_start_jobs(struct node *node, struct request *request);

/* Answers a request whose page was pending. False: it is a new request. */
bool dashboard_take_page(struct node *node, const struct http_request *request,
                         struct http_answer *answer);
void dashboard_reads_tick(struct node *node);
void dashboard_reads_close(struct node *node);

/* Answers with {"error": ..., "message": ...}. */
void dashboard_refuse(struct http_answer *answer, unsigned status,
                      const char *message);

/* Reads the parameter `id` into `room`. False: the request was refused. */
[[nodiscard]] bool dashboard_read_id(const struct http_request *request,
                                     char room[HTTP_TARGET_SIZE_MAX],
                                     struct http_answer *answer,
                                     struct bytes *ret_id);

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
void dashboard_tree(struct node *node, const struct http_request *request,
                    struct http_answer *answer);
void dashboard_jobs(struct node *node, const struct http_request *request,
                    struct http_answer *answer);
void dashboard_traces(struct node *node, const struct http_request *request,
                      struct http_answer *answer);
void dashboard_sandboxes(struct node *node, const struct http_request *request,
                         struct http_answer *answer);
void dashboard_sandbox(struct node *node, const struct http_request *request,
                       struct http_answer *answer);
void dashboard_locks(struct node *node, const struct http_request *request,
                     struct http_answer *answer);
void dashboard_events(struct node *node, const struct http_request *request,
                      struct http_answer *answer);

/* Returns the name of the `cause` of an ownership. */
const char *dashboard_cause_name(uint8_t cause);

/* Begins to keep log events. */
void dashboard_keep_events(void);

#endif
