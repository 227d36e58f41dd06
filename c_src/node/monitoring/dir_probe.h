/* SPDX-License-Identifier: Apache-2.0
 * Checks in rounds that a member's open files are still at their paths, and
 * that the disk takes a write. It has its own thread, because any of its calls
 * may hang, and libuv's threads may already be waiting for the same disk. */
#ifndef QUORATE_NODE_MONITORING_DIR_PROBE_H
#define QUORATE_NODE_MONITORING_DIR_PROBE_H

#include "base/attr.h"

#include <stdbool.h>

enum { DIR_PROBE_NAME_SIZE = 32 };

/* What several rounds in a row have found. */
struct dir_probe_result {
    /* A file that is deleted or replaced; ".": the directory; "": none. */
    char missing[DIR_PROBE_NAME_SIZE];
    int write_error; /* EROFS, EIO or 0 */
};

struct dir_probe;

/* Resolves `dir`, whose stores must be open. ERR_IO, ERR_NOMEM. */
int dir_probe_open(const char *dir, struct dir_probe **ret_probe) MUST_USE;

/* Doesn't wait for a round that is under way. NULL is allowed. */
void dir_probe_close(struct dir_probe *probe);

/* Begins a round, unless the last one is still under way. */
void dir_probe_begin(struct dir_probe *probe, bool must_write);

struct dir_probe_result dir_probe_result(struct dir_probe *probe);

#endif
