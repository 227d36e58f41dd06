/* SPDX-License-Identifier: Apache-2.0
 * Decides which connection attempt continues when two nodes connect to each
 * other at once.
 *
 * By erl_dist_protocol the attempt of the greater name continues. That rule is
 * not complete. A virtual machine that has accepted an attempt doesn't connect
 * while that one lasts; it ends its own when it sends ok_simultaneous; and
 * after nok it waits for the other side without reading from its own
 * connection. A node that connects nevertheless, or that drops the attempt
 * which the other has chosen, leaves both without a link.
 * dist/README.md has all cases.
 */
#ifndef QUORATE_DIST_SIMULTANEOUS_CONNECT_H
#define QUORATE_DIST_SIMULTANEOUS_CONNECT_H

#include "base/bytes.h"
#include "dist/handshake.h"

/* The progress of our own attempt. */
enum simultaneous_dial {
    SIMULTANEOUS_NONE,     /* there is no attempt */
    SIMULTANEOUS_UNSAID,   /* our name was not sent yet */
    SIMULTANEOUS_SAID,     /* our name was sent, without an answer so far */
    SIMULTANEOUS_ANSWERED, /* the peer accepts our attempt */
};

struct simultaneous_connect {
    struct bytes own;
    struct bytes peer; /* as the peer claims, unproven */
    bool is_linked;    /* a link to that name is up */
    enum simultaneous_dial dial;
    /* Our attempt gave way once to a node that then did not prove to be the
     * peer. It does not give way again. */
    bool is_firm;
};

/* Returns the answer to the node that connects. */
enum handshake_verdict
simultaneous_verdict(const struct simultaneous_connect *crossing);

/* Returns whether our own attempt gives way to the accepted one. It then closes
 * its connection, and starts again if the other attempt fails. */
bool simultaneous_holds(const struct simultaneous_connect *crossing);

/* Returns whether our own attempt ends because the peer's has become a link. If
 * not, the peer may have chosen ours, and its answer decides. */
bool simultaneous_is_over(const struct simultaneous_connect *crossing);

/* Returns the progress of the initiator of a handshake; NULL: it has not
 * begun. */
enum simultaneous_dial simultaneous_dial_of(const struct handshake *handshake);

/* Returns whether the initiator of a handshake that we accept has sent this
 * name without having proved it yet. */
bool simultaneous_is_unproven(const struct handshake *handshake,
                              struct bytes name);

#endif
