/* SPDX-License-Identifier: Apache-2.0
 * The module `security`: the credentials of the whole cluster.
 *
 *   inquiry.c   asks all members and workers, and collects their answers
 *   facts.c     what a node says about its credentials
 *   check.c     finds weaknesses in these facts
 *   identity.c  what a node has proved on its links
 *   revoke.c    revokes certificates, and cuts stale links
 *   agents.c    informs workers, and relays the ids of their cookies
 *   part.c      the part `security`
 *
 * node/links/trust.h enforces the revocations on this member's links. */
#ifndef QUORATE_NODE_SECURITY_SECURITY_H
#define QUORATE_NODE_SECURITY_SECURITY_H

#include "node/shared/parts.h"

extern const struct part security_part;

#endif
