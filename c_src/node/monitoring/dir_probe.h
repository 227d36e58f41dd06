/* SPDX-License-Identifier: Apache-2.0
 * Checks in rounds that a member's files are still at their paths, and
 * that the disk takes a write. It has its own thread, because any of its calls
 * may hang, and libuv's threads may already be waiting for the same disk. */
#ifndef QUORATE_NODE_MONITORING_DIR_PROBE_H
#define QUORATE_NODE_MONITORING_DIR_PROBE_H

#include <stdint.h>

enum { DIR_PROBE_NAME_SIZE = 32 };

/* Files of the log that only a start reads; 0: none. */
struct dir_probe_log {
    uint64_t snapshot; /* its index */
    uint64_t segment;  /* its number */
};

/* What several rounds in a row have found. */
struct dir_probe_result {
    /* A file that is deleted or replaced; ".": the directory; "": none. */
    char missing[DIR_PROBE_NAME_SIZE];
    int write_error; /* EROFS, EIO or 0 */
    /* From the last round alone, so the member may have removed them. */
    struct dir_probe_log absent;
    /* The file `log` needs to be rewritten. Each round reports that once. */
    bool lacks_only_mark;
};

struct dir_probe;

/* Resolves `dir`, whose stores must be open. ERR_IO, ERR_NOMEM. */
[[nodiscard]] int dir_probe_open(const char *dir, struct dir_probe **ret_probe);

/* Doesn't wait for a round that is under way. NULL is allowed. */
void dir_probe_close(struct dir_probe *probe);

/* Begins a round, unless the last one is still under way. `needed` has the
 * newest snapshot and the oldest segment. */
void dir_probe_begin(struct dir_probe *probe, bool must_write,
                     struct dir_probe_log needed);

struct dir_probe_result dir_probe_result(struct dir_probe *probe);

#endif
