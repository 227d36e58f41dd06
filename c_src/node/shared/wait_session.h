/* SPDX-License-Identifier: Apache-2.0
 * How the log has the wait of a higher cluster version
 * (node/membership/version_wait.c). Like its hold, it is the nonce of a
 * reserved session, which all releases replicate.
 *
 *   nonce = the version that waits:16  its end, in Unix seconds:48
 *
 * The end is 0 after an operator's release, and in a new cluster. */
#ifndef QUORATE_NODE_SHARED_WAIT_SESSION_H
#define QUORATE_NODE_SHARED_WAIT_SESSION_H

#include "node/shared/node.h"

#define WAIT_SESSION (UINT64_MAX - 1)

enum { WAIT_END_BITS = 48 };

static inline uint64_t wait_nonce(uint32_t version, uint64_t end_s)
{
    return (uint64_t)version << WAIT_END_BITS | end_s;
}

static inline uint32_t wait_version(uint64_t nonce)
{
    return (uint32_t)(nonce >> WAIT_END_BITS);
}

static inline uint64_t wait_end_s(uint64_t nonce)
{
    return nonce & ((UINT64_C(1) << WAIT_END_BITS) - 1);
}

/* Returns the nonce in the log; 0: no higher version waits. */
static inline uint64_t wait_logged(const struct node *node)
{
    const struct sessions *sessions = &node->machine.sessions;

    for (uint32_t i = 0; i < sessions->count; i++) {
        if (sessions->items[i].member == WAIT_SESSION &&
            wait_version(sessions->items[i].nonce) > node->machine.version) {
            return sessions->items[i].nonce;
        }
    }
    return 0;
}

static inline struct command wait_command(uint64_t nonce)
{
    return (struct command){.type = COMMAND_OPEN_SESSION,
                            .member = {.id = WAIT_SESSION, .nonce = nonce}};
}

#endif
