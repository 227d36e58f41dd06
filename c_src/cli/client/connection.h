/* SPDX-License-Identifier: Apache-2.0
 * The link of a command to a member. The command is a temporary hidden node,
 * which doesn't listen and isn't registered. Private to cli/.
 *
 *   dial ──up──▶ {'$gen_call', {Self, Tag}, {Module, Function, Args}}
 *                          ◀── {Tag, Result} */
#ifndef QUORATE_CLI_CLIENT_CONNECTION_H
#define QUORATE_CLI_CLIENT_CONNECTION_H

#include "cli/arguments/options.h"
#include "cli/client/client_name.h"
#include "dist/inbox.h"
#include "io/peers.h"

struct connection {
    /* Set by the caller, who zeroes the rest. */
    void (*answered)(void *arg, uint64_t tag, struct bytes answer);
    void (*lost)(void *arg); /* also after a failed dial */
    void *arg;

    struct peer *peer; /* NULL: no link */
    bool is_dialling;
    bool was_up;
    char reason[512]; /* of the last lost link or failed dial; "": it is up */
    struct loop *loop;
    struct peers *peers;
    struct tls *tls; /* NULL: no encryption */
    struct inbox inbox;
    char name[CLIENT_NAME_SIZE];
};

/* Reads the cookie and the certificate. ERR_NOMEM, or ERR_REFUSED with a
 * sentence in `why`. The caller closes it, also after an error. */
[[nodiscard]] int connection_open(struct connection *connection,
                                  const struct options *options,
                                  struct buf *why);
void connection_close(struct connection *connection);

/* Does nothing while it has a link, or is dialling. */
void connection_dial(struct connection *connection,
                     const struct options_target *target);

/* Sends the raw term {Module, Function, Args}. The link must be up. */
void connection_call(struct connection *connection, uint64_t tag,
                     struct bytes call);

/* Runs the event loop until something happens, for at most `ms`. */
void connection_wait(struct connection *connection, uint32_t ms);

#endif
