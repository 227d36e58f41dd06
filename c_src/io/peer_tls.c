/* SPDX-License-Identifier: Apache-2.0
 * Connects a TLS link with its socket: decrypts the input. peer_gather.c
 * encrypts the output. */
#include "base/err.h"
#include "io/peers_internal.h"
#include "io/tls_link.h"

/* RFC 8446, section 5.1. A plain handshake begins with a length below 1280. */
enum { RECORD_HANDSHAKE = 22 };

void peer_choose_transport(struct peer *peer, uint8_t first_byte)
{
    if (peer->peers->is_tls_optional && peer->stage == PEER_ACCEPTED &&
        first_byte != RECORD_HANDSHAKE) {
        tls_link_free(peer->tls);
        peer->tls = NULL;
        peer->handshake->config.is_wide = false;
    }
}

static bool is_open(const struct peer *peer)
{
    return peer->stage != PEER_CUT && peer->stage != PEER_CLOSED;
}

/* Checks that the node that has answered is the one that we connect to, before
 * anything is sent to it. */
static bool is_whom_we_dialled(struct peer *peer)
{
    if (peer->stage != PEER_DIALLED ||
        tls_link_may_be(peer->tls, peer_name(peer))) {
        return true;
    }
    peer_fail_handshake(peer, "the peer's certificate is of another node");
    return false;
}

/* Decrypts and passes on the next bytes: 0 with their number, or an error. */
static int open_next(struct peer *peer, size_t *ret_size)
{
    struct peers *peers = peer->peers;
    bool was_ready = tls_link_is_ready(peer->tls);
    int rv =
        tls_link_open(peer->tls, peers->plain_room, PEERS_READ_SIZE, ret_size);

    if (!was_ready && tls_link_is_ready(peer->tls) &&
        !is_whom_we_dialled(peer)) {
        *ret_size = 0;
        return 0;
    }
    if (rv == 0 && *ret_size > 0) {
        peer_take_plain(peer, bytes_of(peers->plain_room, *ret_size));
    }
    return rv;
}

void peer_take_sealed(struct peer *peer, struct bytes sealed)
{
    size_t size = 0;
    int rv = sealed.size > 0 ? tls_link_feed(peer->tls, sealed) : 0;

    do {
        rv = rv != 0 ? rv : open_next(peer, &size);
    } while (rv == 0 && size > 0 && is_open(peer));
    if (!is_open(peer)) {
        return;
    }
    tls_link_take(peer->tls, &peer->staged);
    if (peer->staged.size > 0 || tls_link_is_ready(peer->tls)) {
        peer_mark_dirty(peer);
    }
    if (rv == ERR_CLOSED) {
        peer_break(peer, "the peer closed the connection");
    } else if (rv == ERR_NOMEM) {
        peer_starve(peer);
    } else if (rv != 0) {
        peer_break(peer, tls_link_failure(peer->tls));
    }
}
