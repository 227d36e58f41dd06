/* SPDX-License-Identifier: Apache-2.0
 * The client side of the port mapper's protocol (erts: erl_dist_protocol, "EPMD
 * Protocol"). A registration lasts as long as its connection.
 *
 * Decoders take the bytes that have arrived, and return ERR_TRUNCATED if they
 * need more. */
#ifndef QUORATE_DIST_EPMD_H
#define QUORATE_DIST_EPMD_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum {
    EPMD_PORT = 4369,
    EPMD_VERSION = 6,         /* of the handshake; the only supported one */
    EPMD_RESPONSE_MAX = 2048, /* bytes; longer than any valid answer */
    EPMD_HIDDEN = 72,
    EPMD_VISIBLE = 77,
};

/* Registers the hidden node `alive` (the name before the '@'). */
void epmd_encode_alive(struct buf *out, struct bytes alive, uint16_t port);

/* Decodes the answer to a registration: 0 with the creation, or ERR_TRUNCATED,
 * ERR_MALFORMED, ERR_REFUSED (the name is taken). */
[[nodiscard]] int epmd_decode_alive(struct bytes input, uint32_t *ret_creation,
                                    size_t *ret_used);

/* Asks for the port of a node. */
void epmd_encode_port(struct buf *out, struct bytes alive);

struct epmd_node {
    struct bytes alive; /* borrowed from the input */
    uint16_t port;
    uint8_t type; /* EPMD_HIDDEN, EPMD_VISIBLE; other values are accepted */
    uint8_t protocol;
    uint16_t version_high;
    uint16_t version_low;
};

/* Decodes the answer with a node's port: 0, or ERR_TRUNCATED, ERR_MALFORMED,
 * ERR_NOT_FOUND (no such node), ERR_UNSUPPORTED (the node does not support our
 * handshake). */
[[nodiscard]] int epmd_decode_port(struct bytes input,
                                   struct epmd_node *ret_node,
                                   size_t *ret_used);

#endif
