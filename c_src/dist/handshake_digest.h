/* SPDX-License-Identifier: Apache-2.0
 * The proofs of the cookie in a handshake. Private to dist/. */
#ifndef QUORATE_DIST_HANDSHAKE_DIGEST_H
#define QUORATE_DIST_HANDSHAKE_DIGEST_H

#include "dist/handshake.h"

/* Answers the peer's challenge, with the cookie that `uses_alternate` says. */
void handshake_prove(const struct handshake *handshake, uint32_t challenge,
                     uint8_t ret_digest[HANDSHAKE_DIGEST_SIZE]);

/* Returns whether the peer has answered our challenge with one of the two
 * cookies, and sets `uses_alternate`. */
[[nodiscard]] bool handshake_verify(struct handshake *handshake,
                                    struct bytes digest);

#endif
