/* SPDX-License-Identifier: Apache-2.0
 * Messages to the worker, on standard output. Nothing here blocks, because the
 * keeper has to keep its deadline while the worker is frozen. */
#ifndef QUORATE_KEEPER_REPORT_H
#define QUORATE_KEEPER_REPORT_H

#include "base/numbers.h"

#include <stddef.h>
#include <stdint.h>

enum report_type {
    REPORT_LISTENING = 'L', /* the abstract name of a Unix socket */
    REPORT_SEALED = 'S',    /* Landlock ABI:8, cgroup_limits:8, pid:32 */
    REPORT_PROOF = 'P',     /* read denials:32, socket denials:32 */
    REPORT_VIOLATION = 'V', /* count:32, kind, a zero byte, object */
    REPORT_OUTPUT = 'O',    /* what the machine has printed */
    REPORT_FAILURE = 'F',   /* the step that failed, and why */
    REPORT_END = 'X',       /* why the machine has ended */
};

/* A pipe writes this much at once or not at all. */
enum { REPORT_SIZE_MAX = 4000 };

/* False: the pipe is full or closed. */
bool report(enum report_type type, const void *body, size_t size);

/* Reports a step with the text of errno. Returns false. */
bool report_failure(const char *step, const char *object);

/* Writes a text to a file of the kernel. False: see errno. */
bool write_setting(const char *directory, const char *name, const char *text);

#endif
