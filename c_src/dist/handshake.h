/* SPDX-License-Identifier: Apache-2.0
 * The distribution handshake, version 6, in both roles, as a pure machine over
 * bytes (erts: erl_dist_protocol, "Distribution Handshake").
 *
 *   initiator                      acceptor
 *     N name        ───────────▶
 *                   ◀───────────   s status          (s alive ▶ s true/false)
 *                   ◀───────────   N challenge
 *     r response    ───────────▶
 *                   ◀───────────   a acknowledgement
 *
 * The caller passes in the bytes that arrive, and sends the bytes that the
 * machine appends to `out`. */
#ifndef QUORATE_DIST_HANDSHAKE_H
#define QUORATE_DIST_HANDSHAKE_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

enum {
    HANDSHAKE_NODE_NAME_MAX = 255, /* bytes */
    HANDSHAKE_COOKIE_MAX = 255,    /* bytes */
    HANDSHAKE_PACKET_MAX = 1024,   /* bytes; longer ones are refused */
    HANDSHAKE_DIGEST_SIZE = 16,
    HANDSHAKE_TIMEOUT_MS = 7000,
};

/* Computes the MD5 of `data`. The caller supplies the function, since this
 * folder links no cryptographic library. */
typedef void handshake_digest_fn(struct bytes data,
                                 uint8_t ret_digest[HANDSHAKE_DIGEST_SIZE]);

/* The acceptor's decision about a peer that connects under `name`. */
enum handshake_verdict {
    HANDSHAKE_ACCEPT,       /* ok */
    HANDSHAKE_SIMULTANEOUS, /* ok_simultaneous: our own attempt gives way */
    HANDSHAKE_NOK,          /* our own attempt wins */
    HANDSHAKE_ALIVE, /* there is a link to that name: ask the peer whether it is
                        still alive */
    HANDSHAKE_NOT_ALLOWED,
};
typedef enum handshake_verdict handshake_verdict_fn(void *arg,
                                                    struct bytes name);

/* Returns whether the initiator already has a link to the peer. The peer asks
 * this if it has one itself; if both have it, that link is kept. */
typedef bool handshake_is_linked_fn(void *arg);

/* Returns the cookie for the peer of that name, at most HANDSHAKE_COOKIE_MAX
 * bytes, borrowed until the next call. */
typedef struct bytes handshake_cookie_fn(void *arg, struct bytes peer_name);

struct handshake_config {
    bool is_initiator;
    bool is_wide;           /* 4-byte lengths (TLS) instead of 2 */
    struct bytes name;      /* own node name; borrowed for the handshake */
    struct bytes peer_name; /* initiator: the node to connect to; borrowed */
    uint64_t flags;         /* offered: dist/flags.h */
    uint32_t creation;      /* own */
    uint32_t challenge;     /* random */
    handshake_digest_fn *digest;
    handshake_cookie_fn *cookie;
    /* A second cookie that is accepted; empty or NULL: none. */
    handshake_cookie_fn *alternate;
    bool tries_alternate; /* initiator: proves that cookie */
    void *cookie_arg;
    handshake_verdict_fn *verdict; /* acceptor */
    void *verdict_arg;
    handshake_is_linked_fn *is_linked; /* initiator; NULL: there is no link */
    void *is_linked_arg;
};

enum handshake_state {
    HANDSHAKE_SEND_NAME,
    HANDSHAKE_RECV_STATUS,
    HANDSHAKE_RECV_CHALLENGE,
    HANDSHAKE_RECV_ACK,
    HANDSHAKE_RECV_NAME,
    HANDSHAKE_RECV_ALIVE_REPLY,
    HANDSHAKE_RECV_RESPONSE,
    HANDSHAKE_DONE,
    HANDSHAKE_FAILED,
};

struct handshake {
    struct handshake_config config;
    enum handshake_state state;
    const char *failure; /* static text once FAILED, for logs and counters */
    char peer_name[HANDSHAKE_NODE_NAME_MAX + 1]; /* once known */
    uint64_t peer_flags;
    uint32_t peer_creation;
    bool uses_alternate; /* once DONE: the peer has proved that cookie */
};

/* Starts the handshake. Appends the initiator's first packet to `out`. */
[[nodiscard]] int handshake_init(struct handshake *handshake,
                                 const struct handshake_config *config,
                                 struct buf *out);

/* Handles all whole packets in `input`, appends the answers to `out`, and sets
 * the number of bytes used; the caller passes the rest again with more. Stops
 * at DONE: the following bytes belong to the link. 0, or an error with the
 * state FAILED and `failure` set: ERR_AUTH, ERR_REFUSED, ERR_MALFORMED,
 * ERR_UNSUPPORTED, ERR_LIMIT, ERR_NOMEM. `out` may then hold a last answer
 * (nok, not_allowed) to be sent before the connection is closed. */
[[nodiscard]] int handshake_input(struct handshake *handshake,
                                  struct bytes input, struct buf *out,
                                  size_t *ret_used);

/* Returns the cookie or the alternate cookie for the peer, once its name is
 * known. Borrowed until the next call. */
struct bytes handshake_cookie(const struct handshake *handshake,
                              bool is_alternate);

#endif
