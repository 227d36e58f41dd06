/* SPDX-License-Identifier: Apache-2.0
 * The message `version`, by which members agree on the version of their
 * cluster.
 *
 *   word:8 known:32 cluster:32 target:32 term:64 is_held:8 [floor:32]
 *
 * Further bytes are for later versions, and ignored. */
#ifndef QUORATE_CLUSTER_VERSION_MESSAGE_H
#define QUORATE_CLUSTER_VERSION_MESSAGE_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

enum version_word {
    VERSION_KNOWN = 1,   /* the sender's versions */
    VERSION_PREPARE = 2, /* from the leader: prepare for `target` */
    VERSION_READY = 3,   /* the data directory has `target` on disk */
};

struct version_message {
    enum version_word word;
    uint32_t known;   /* the highest version that the sender knows */
    uint32_t cluster; /* the one that it has applied; 0.13 tells a peer of
 another cluster 1 */
    uint32_t target;  /* PREPARE, READY */
    uint64_t term;    /* idem: of the leader that sent PREPARE */
    bool is_held;     /* a caller holds the version at this member */
    uint32_t floor;   /* the lowest in which it serves; 0.13 has none: 0 */
};

void version_message_encode(struct buf *buf,
                            const struct version_message *message);

/* Decodes a message. 0, ERR_MALFORMED. */
[[nodiscard]] int version_message_decode(struct bytes bytes,
                                         struct version_message *ret_message);

#endif
