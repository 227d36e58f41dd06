/* SPDX-License-Identifier: Apache-2.0
 * The message `version`, by which members agree on the version of their
 * cluster. Members of version 1 neither send nor read it, so a member that
 * sends none knows version 1 only.
 *
 *   word:8 known:32 cluster:32 target:32 term:64 is_held:8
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
    uint32_t cluster; /* that of its cluster; 1 for a peer of another one */
    uint32_t target;  /* PREPARE, READY */
    uint64_t term;    /* idem: of the leader that sent PREPARE */
    bool is_held;     /* a caller holds the version at this member */
};

void version_message_encode(struct buf *buf,
                            const struct version_message *message);

/* Decodes a message. 0, ERR_MALFORMED. */
[[nodiscard]] int version_message_decode(struct bytes bytes,
                                         struct version_message *ret_message);

#endif
