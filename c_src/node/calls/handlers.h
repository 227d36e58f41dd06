/* SPDX-License-Identifier: Apache-2.0
 * The handlers of API functions. The file that implements a function has a row
 * for it, and the `struct part` (shared/parts.h) names the rows.
 * handlers_open() collects them, and ends the program if one is missing.
 *
 * The route in api/functions.c (enum api_route) decides which function of the
 * row is called:
 *
 *   LOCAL    answer(), at once
 *   READ     at_read() or answer(), after a linearizable read
 *   LEADER   lead(), on the leader, once it has applied the entries of earlier
 *            leaders; if it calls request_read(), then as READ
 *   STATE    start(), on this member; without a start(), as LEADER, or with
 *            `reads_here` as READ */
#ifndef QUORATE_NODE_CALLS_HANDLERS_H
#define QUORATE_NODE_CALLS_HANDLERS_H

#include "api/request.h"
#include "base/buf.h"
#include "command/command.h"

struct entry;
struct node;
struct request;
struct state_completion;

/* What to do with a call whose result was lost. */
enum handler_repeat {
    HANDLER_ONCE,       /* the caller gets `timeout` */
    HANDLER_AGAIN,      /* repeat it: repetitions change nothing */
    HANDLER_BY_COMMAND, /* repeat it: its command has a request id, and is
                           carried out only once (retries.c) */
};

struct handler {
    enum api_type type;
    enum handler_repeat repeat;
    enum command_type command; /* of BY_COMMAND */
    bool reads_here;           /* at_read() doesn't need the leader */
    /* Answers from memory. */
    void (*answer)(struct node *node, const struct api_request *api,
                   struct buf *result);
    /* Answers from memory if possible now. False: start() is called. */
    bool (*try_answer)(struct node *node, const struct api_request *api,
                       struct buf *result);
    void (*start)(struct node *node, struct request *request);
    void (*lead)(struct node *node, struct request *request);
    /* Optional, in place of lead(): proposes its commands together with the
     * LOAD of an evicted sandbox. False: the sandbox has to be loaded first. */
    bool (*lead_evicted)(struct node *node, struct request *request,
                         const struct entry *entry);
    void (*at_read)(struct node *node, struct request *request);
    /* BY_COMMAND: continues when the command was applied, now or earlier. */
    void (*applied)(struct node *node, struct request *request,
                    const struct command_result *result);
    /* Continues when the state was written to the replicas or read from
     * them. */
    void (*stored)(struct node *node, struct request *request,
                   const struct state_completion *done);
};

void handlers_open(struct node *node);

const struct handler *handler_of(const struct node *node,
                                 const struct api_request *api);

/* Answers from memory. False: not possible (now). */
bool handler_answer(struct node *node, const struct api_request *api,
                    struct buf *result);

#endif
