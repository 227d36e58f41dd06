/* SPDX-License-Identifier: Apache-2.0
 * Decides between two simultaneous connection attempts. */
#include "dist/simultaneous_connect.h"

#include "base/ensure.h"

static bool is_ours_greater(const struct simultaneous_connect *crossing)
{
    return bytes_compare(crossing->own, crossing->peer) > 0;
}

enum handshake_verdict
simultaneous_verdict(const struct simultaneous_connect *crossing)
{
    if (crossing->is_linked) {
        return HANDSHAKE_ALIVE;
    }
    switch (crossing->dial) {
    case SIMULTANEOUS_NONE:
        return HANDSHAKE_ACCEPT;
    case SIMULTANEOUS_UNSAID:
        /* The peer doesn't have to wait for an attempt that may never
         * arrive. */
        return is_ours_greater(crossing) && crossing->is_firm
                   ? HANDSHAKE_NOK
                   : HANDSHAKE_SIMULTANEOUS;
    case SIMULTANEOUS_SAID:
        return is_ours_greater(crossing) ? HANDSHAKE_NOK
                                         : HANDSHAKE_SIMULTANEOUS;
    case SIMULTANEOUS_ANSWERED:
        /* Either the peer has already ended this attempt in favour of ours, and
         * the answer doesn't matter; or it has ended ours since, and connects
         * again. */
        return HANDSHAKE_SIMULTANEOUS;
    }
    ensure_unreachable();
}

bool simultaneous_holds(const struct simultaneous_connect *crossing)
{
    /* A peer with a greater name refuses our attempt by itself, if it is the
     * real peer. */
    return crossing->dial == SIMULTANEOUS_UNSAID && !crossing->is_firm;
}

bool simultaneous_is_over(const struct simultaneous_connect *crossing)
{
    switch (crossing->dial) {
    case SIMULTANEOUS_NONE:
        return false;
    case SIMULTANEOUS_UNSAID:
        return true;
    case SIMULTANEOUS_SAID:
        /* A peer with a greater name would have answered nok or alive. */
        return !is_ours_greater(crossing);
    case SIMULTANEOUS_ANSWERED:
        return false;
    }
    ensure_unreachable();
}

enum simultaneous_dial simultaneous_dial_of(const struct handshake *handshake)
{
    if (handshake == NULL || handshake->state == HANDSHAKE_SEND_NAME) {
        return SIMULTANEOUS_UNSAID;
    }
    ensure(handshake->config.is_initiator);
    return handshake->state == HANDSHAKE_RECV_STATUS ? SIMULTANEOUS_SAID
                                                     : SIMULTANEOUS_ANSWERED;
}

bool simultaneous_is_unproven(const struct handshake *handshake,
                              struct bytes name)
{
    ensure(!handshake->config.is_initiator);
    return (handshake->state == HANDSHAKE_RECV_ALIVE_REPLY ||
            handshake->state == HANDSHAKE_RECV_RESPONSE) &&
           bytes_equal(bytes_of_string(handshake->peer_name), name);
}
