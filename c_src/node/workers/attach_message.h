/* SPDX-License-Identifier: Apache-2.0
 * The decoded message `attach` of an agent (node/workers/README.md). */
#ifndef QUORATE_NODE_WORKERS_ATTACH_MESSAGE_H
#define QUORATE_NODE_WORKERS_ATTACH_MESSAGE_H

#include "base/bytes.h"
#include "cluster/worker_process.h"
#include "registry/registry.h"

#include <stdint.h>

/* All fields of bytes are borrowed from the message. */
struct attach_message {
    struct bytes pid;         /* raw term; pid of the agent */
    struct bytes incarnation; /* REGISTRY_INCARNATION_SIZE bytes */
    uint64_t clock;
    uint64_t cluster; /* that the node is bound to; 0: none */
    uint64_t born;    /* the first epoch of that cluster; 0: unknown */
    struct resources capacity;
    uint32_t sandboxes_max; /* 0: no limit given */
    bool takes_none;        /* the limit is 0 */
    bool connects_manually;
    bool probes_ports;
    bool is_current; /* of 0.13 or later, which have that key */
    enum worker_serves serves;
    struct bytes running;     /* raw list */
    struct bytes provisional; /* raw list of ids; or empty */
    struct bytes releases;    /* registry/releases.h; or empty */
    struct worker_process process;
    struct bytes zone; /* its setting; empty: none */
};

/* Decodes the message. Returns an error if it is malformed or incomplete.
 * Unknown keys are skipped. */
[[nodiscard]] int attach_message_read(struct bytes body,
                                      struct attach_message *ret_message);

/* Returns whether sandboxes of the earlier run are still running. */
bool attach_message_has_outlived(const struct attach_message *message);

/* Decodes `all`, `own` or `none` into an `enum worker_serves`. ERR_BADARG. */
int attach_message_serves(struct bytes raw, void *ret_serves);

#endif
