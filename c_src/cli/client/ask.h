/* SPDX-License-Identifier: Apache-2.0
 * Asks a running member questions, one after the other, over a session that
 * repeats no call. Private to cli/. */
#ifndef QUORATE_CLI_CLIENT_ASK_H
#define QUORATE_CLI_CLIENT_ASK_H

#include "cli/client/question.h"

/* Size limit of an answer. */
#define ASK_RESULT_SIZE_MAX ((size_t)1024 * 1024 * 1024)

struct client {
    const struct options *options;
    struct options_target target; /* at first that of the options */
    uint32_t timeout_ms; /* of each question; at first that of the options */
    /* Called during waits, if it is set. True ends the wait without an error
     * or an answer. */
    bool (*is_cancelled)(void *arg);
    void *arg;

    struct member_call call;
    struct buf answer; /* the last one, as a raw term; empty: none */
    struct buf why;    /* text of the error */
    struct member_session *session; /* NULL: the next question connects */
};

void ask_init(struct client *client, const struct options *options);
void ask_close(struct client *client);
void ask_disconnect(struct client *client);

/* Returns CLI_EXIT_OK, or the program's exit code with a reason in `why`:
 * CLI_EXIT_CONFIG (a local file or setting), CLI_EXIT_UNAVAILABLE,
 * CLI_EXIT_TEMPFAIL (timeout), CLI_EXIT_SOFTWARE. */
[[nodiscard]] enum cli_exit ask(struct client *client,
                                const struct question *question);

/* As ask(), for the call that the caller has made in `client->call`. */
[[nodiscard]] enum cli_exit ask_call(struct client *client);

/* Waits after an answer, and keeps the link. Errors as of ask(). */
[[nodiscard]] enum cli_exit ask_pause(struct client *client, uint32_t ms);

#endif
