/* SPDX-License-Identifier: Apache-2.0
 * A TLS connection without a socket: it turns encrypted ("sealed") bytes into
 * plain ones, and plain ones into encrypted ones. Private to io/.
 *
 *   socket ──feed──▶ ┌──────────┐ ──open──▶ handshake, frames
 *   socket ◀──take── │ tls_link │ ◀──seal── handshake, frames
 *                    └──────────┘ */
#ifndef QUORATE_IO_TLS_LINK_H
#define QUORATE_IO_TLS_LINK_H

#include "io/tls.h"

#include <stddef.h>
#include <stdint.h>

struct tls_link;

/* `peer_name` is the node that the initiator connects to. ERR_NOMEM. */
[[nodiscard]] int tls_link_new(struct tls *tls, bool is_initiator,
                               struct bytes peer_name,
                               struct tls_link **ret_link);
void tls_link_free(struct tls_link *link); /* NULL is allowed */

/* Before the first byte, on the side that was dialled: the client needs no
 * certificate, since it proves otherwise who it is. */
void tls_link_ask_no_certificate(struct tls_link *link);

/* Gives what the socket had; tls_link_open() must follow until it has no more.
 * ERR_NOMEM. */
[[nodiscard]] int tls_link_feed(struct tls_link *link, struct bytes sealed);

/* Returns the next plain bytes; 0 and none if it needs more input. ERR_CLOSED:
 * the peer has closed the connection in order. ERR_REFUSED, ERR_MALFORMED: the
 * connection has failed, tls_link_failure() has the reason, and tls_link_take()
 * the alert for the peer. */
[[nodiscard]] int tls_link_open(struct tls_link *link, uint8_t *room,
                                size_t room_size, size_t *ret_size);

/* Returns whether the TLS handshake is finished and the peer's certificate
 * verified. */
bool tls_link_is_ready(const struct tls_link *link);

/* Returns the reason of a failure, a static text. */
const char *tls_link_failure(const struct tls_link *link);

/* Encrypts plain bytes, and returns how many were used: none before the link is
 * ready. ERR_MALFORMED: the connection has failed. */
[[nodiscard]] int tls_link_seal(struct tls_link *link, struct bytes plain,
                                size_t *ret_taken);

/* Appends the bytes to be sent. */
void tls_link_take(struct tls_link *link, struct buf *out);

/* Returns whether the peer's certificate allows this name, by the rules of
 * io/tls_names.h. Always true if names are not verified. Ready links only. */
bool tls_link_may_be(const struct tls_link *link, struct bytes node_name);

/* Returns the role in the peer's certificate: "member", "worker", "client" or
 * "". */
struct bytes tls_link_role(const struct tls_link *link);

/* Returns the peer's certificate; NULL: it has shown none. */
const struct tls_identity *tls_link_identity(const struct tls_link *link);

/* Returns whether that certificate was revoked after it was verified. */
bool tls_link_is_revoked(const struct tls_link *link);

#endif
