/* SPDX-License-Identifier: Apache-2.0
 * Private to node/sandboxes/. */
#ifndef QUORATE_NODE_SANDBOXES_INTERNAL_H
#define QUORATE_NODE_SANDBOXES_INTERNAL_H

#include "base/map.h"
#include "node/sandboxes/sandboxes.h"
#include "node/shared/locals.h"

struct sandboxes {
    struct list sleepers;   /* struct request: sleep calls that wait */
    uint32_t sleeper_count; /* at most so many */
    struct map executions;  /* execute.c: by the reference of the call */
};

extern const struct handler execute_handlers[];
extern const struct handler lookup_handlers[];
extern const struct handler moving_handlers[];
extern const struct handler names_handlers[];
extern const struct handler policies_handlers[];
extern const struct handler sandboxes_handlers[];
extern const struct handler sleeping_handlers[];

/* The handler of quorate:sandboxes() and quorum_manager:locks(). */
bool evicted_listing_try(struct node *node, const struct api_request *api,
                         struct buf *result);
void evicted_listing_start(struct node *node, struct request *request);

/* Appends a row of either list. */
void listings_put_row(const struct node *node, const struct sandbox *record,
                      struct buf *result);

/* Appends a list of sandboxes, locks, names or conflict copies. */
void listings_put(struct node *node, const struct api_request *api,
                  struct buf *result);

/* sandboxes.c: answers a call whose command changes a sandbox: ok, or the
 * error. */
void sandboxes_changed(struct node *node, struct request *request,
                       const struct command_result *result);

/* specs.c: the handler of quorate:specification(). */
void specs_put(struct node *node, const struct api_request *api,
               struct buf *result);
/* Returns whether a change depends on the present specification. */
bool specs_are_needed(const struct api_request *api);
/* Appends the specification that a change stores, if any. False: the change is
 * refused, and has its answer. */
bool specs_prepare(struct node *node, struct request *request,
                   struct buf *spec);

/* moving.c: answers once the sandbox runs, or has failed; the same after a
 * command that has begun that. */
void moving_answer(struct node *node, struct request *request,
                   struct sandbox *sandbox);
void moving_applied(struct node *node, struct request *request,
                    const struct command_result *result);

/* sleeping.c: a sandbox has begun to sleep; wakes one, and answers once it
 * runs.
 */
void sleeping_begins(const struct node *node, struct sandbox *sandbox);
void sleeping_note_waking(struct sandbox *sandbox, bool is_waking);
void sleeping_tick(struct node *node);
void sleeping_wake(struct node *node, struct request *request,
                   struct sandbox *sandbox);
bool sleeping_wake_evicted(struct node *node, struct request *request,
                           const struct entry *entry);
/* failures.c: logs a failed start. */
void failures_log(const struct node *node, const struct command_event *event);
/* Answers with the reason of the last failure, if the next start comes too late
 * for the request. Returns whether it has. */
bool failures_answer(struct node *node, struct request *request,
                     const struct sandbox_local *local);
void failures_tell_waiters(struct node *node, const struct sandbox *sandbox);

/* moving.c: tells the callers that the sandbox has not moved. */
void moving_stays(struct node *node, const struct sandbox *sandbox);

/* Handles the result of a function that ran on this link, or its loss. */
void execute_result(struct node *node, struct link *link,
                    const struct inbox_event *event);

extern const struct metric sandboxes_metrics[];

#endif
