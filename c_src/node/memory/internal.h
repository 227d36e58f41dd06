/* SPDX-License-Identifier: Apache-2.0
 * Private to node/memory/. */
#ifndef QUORATE_NODE_MEMORY_INTERNAL_H
#define QUORATE_NODE_MEMORY_INTERNAL_H

#include "node/memory/memory.h"

struct memory {
    const char *root; /* for host_memory_read() */
    struct host_memory measured;
    uint64_t due_ms;
    uint64_t short_until_ms;
    uint64_t logged_size; /* snapshot_log_size in the last log line */
};

#endif
