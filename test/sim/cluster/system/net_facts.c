/* SPDX-License-Identifier: Apache-2.0
 * The functions of io/peers.h that are the same for all simulated links: plain
 * connections from one address, which are never full. */
#include "dist/flags.h"
#include "io/peers.h"
#include "sim/cluster/system/system.h"

void peer_cut_for_memory(struct peer *peer)
{
    peer_cut(peer, "no memory");
}

void peer_cut_for_credentials(struct peer *peer, const char *reason)
{
    peer_cut(peer, reason);
}

void peer_address(const struct peer *peer, char ret_text[PEERS_ADDRESS_SIZE])
{
    (void)peer;
    (void)snprintf(ret_text, PEERS_ADDRESS_SIZE, "127.0.0.1");
}

void peer_set_paced(struct peer *peer, bool is_paced)
{
    (void)peer;
    (void)is_paced;
}

/* clang-format off */
RETURNS(bool peers_name_may_be_taken(const struct peers *p), p, false)
RETURNS(size_t peers_connection_count(const struct peers *p), p, 0)
RETURNS(size_t peers_accepted_max(const struct peers *p), p, 1024)
RETURNS(bool peers_nobody_listens(const char *reason), reason, false)
RETURNS(uint64_t peer_flags(const struct peer *p), p, DIST_FLAGS_OFFERED)
RETURNS(struct blob *peer_take_frame(struct peer *p), p, NULL)
RETURNS(bool peer_is_busy(const struct peer *p), p, false)
RETURNS(bool peer_is_paused(const struct peer *p), p, false)
RETURNS(uint32_t peer_cookie_id(const struct peer *p), p, 0)
RETURNS(const struct tls_identity *peer_certificate(const struct peer *p), p,
        NULL)
RETURNS(struct bytes peer_certificate_role(const struct peer *p), p,
        bytes_of_string(""))
/* clang-format on */
