/* SPDX-License-Identifier: Apache-2.0
 * A command as a temporary hidden node, which doesn't listen and isn't
 * registered: its name, cookie and certificate. Private to cli/. */
#ifndef QUORATE_CLI_CONNECTION_H
#define QUORATE_CLI_CONNECTION_H

#include "cli/client_name.h"
#include "cli/options.h"
#include "dist/inbox.h"
#include "io/peers.h"

struct connection {
    struct peers *peers;
    struct tls *tls; /* NULL: no encryption */
    struct inbox inbox;
    char name[CLIENT_NAME_SIZE];
};

/* Uses the callbacks and `arg` of `config`. Returns CLI_EXIT_OK,
 * CLI_EXIT_SOFTWARE, or CLI_EXIT_CONFIG with a sentence in `why`. The caller
 * closes it, also after an error. */
enum cli_exit connection_open(struct connection *connection,
                              const struct options *options, struct loop *loop,
                              struct peers_config config,
                              struct buf *why) MUST_USE;
void connection_close(struct connection *connection);

int connection_dial(struct connection *connection,
                    const struct options_target *target) MUST_USE;

/* Begins the frame {'$gen_call', {Self, Tag}, ...}, which frame_end() ends. */
size_t connection_begin_call(const struct connection *connection,
                             struct bytes tag, struct buf *out);

#endif
