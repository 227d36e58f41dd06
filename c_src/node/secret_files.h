/* SPDX-License-Identifier: Apache-2.0
 * Reads the files of cookies, TLS and the HTTP token again: at SIGHUP, and
 * when they have changed: the TLS files in any member, all files in a
 * supervised member, which nobody sends signals. */
#ifndef QUORATE_NODE_SECRET_FILES_H
#define QUORATE_NODE_SECRET_FILES_H

#include <stdint.h>

struct node;

/* Zeros at first. */
struct secret_files {
    uint64_t due_ms;
    uint64_t retry_ms; /* when refused TLS files are tried again */
    uint32_t
        read; /* checksum of the files' times and sizes when they were read */
    uint32_t seen; /* ... at the last tick */
};

void secret_files_reload(struct node *node);
void secret_files_tick(struct node *node, struct secret_files *files);

#endif
