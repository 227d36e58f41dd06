/* SPDX-License-Identifier: Apache-2.0
 * Sends the requests of `quorate jobs`, with the filters of the command line. A
 * worker carries them out (api/README.md). Private to cli/.
 */
#ifndef QUORATE_CLI_CLIENT_JOBS_REQUEST_H
#define QUORATE_CLI_CLIENT_JOBS_REQUEST_H

#include "cli/client/client.h"

struct jobs_request {
    const char *name;    /* its `do` */
    bool is_action;      /* it changes jobs, and SIGINT or SIGTERM stops it */
    struct bytes after;  /* the `next` of an earlier answer; or empty */
    struct bytes worker; /* the preferred one; or empty */
    uint64_t limit;      /* 0: none */
    uint64_t total;      /* of an action: the jobs that were counted */
};

/* The `read_words` of these commands. */
[[nodiscard]] int jobs_read_words(struct options *options, struct buf *error);

/* Make the call of a request, whose map takes further keys; and the call that
 * asks again after a `pending` answer, or stops that action. */
struct term_map jobs_begin_call(struct client *client, const char *name,
                                bool is_action);
void jobs_follow(struct client *client, bool stops);

/* Waits for the result, and prints the progress, or why there is no result. */
[[nodiscard]] enum cli_exit jobs_carry_out(struct client *client,
                                           const struct jobs_request *request);

/* Continues a line on standard error that has said what matches: asks whether
 * to `verb` it, unless --yes is given. Without a terminal it prints `refusal`.
 */
bool jobs_is_confirmed(const struct options *options, const char *verb,
                       const char *refusal);

/* Returns the map of the last answer. */
struct bytes jobs_result(const struct client *client);
bool jobs_has_status(const struct client *client, const char *status);

/* Makes one line of users' text, which must not control the terminal. */
void jobs_mask_unprintable(struct buf *text, size_t start);

/* Appends what may have taken effect in a job or an event, with each statement
 * between `before` and `after`. */
void jobs_put_doubts(struct buf *text, struct bytes row, const char *before,
                     const char *after);

/* Appends why a job or an event is queued, after `before`; or nothing. */
void jobs_put_rule(struct buf *text, struct bytes row, const char *before);

/* Prints a sentence to standard error, as cells_fill() makes it. */
void jobs_tell(struct bytes map, const char *form);

#endif
