/* SPDX-License-Identifier: Apache-2.0
 * Answers the system calls that the filter doesn't allow, and counts denials.
 *
 *   BOOTING   only OTP runs: it may make threads and its helper process
 *   PROVING   those calls are denied; the worker has denials proved
 *   RUNNING   the user's code runs, and denials are violations
 *
 * A decision depends only on the phase and on registers. A path is in the
 * machine's memory and can change, so Landlock decides about reads; the keeper
 * looks at paths only to report them. */
#ifndef QUORATE_KEEPER_DENIALS_H
#define QUORATE_KEEPER_DENIALS_H

#include "keeper/plan.h"

#include <sys/types.h>

enum phase { PHASE_BOOTING, PHASE_PROVING, PHASE_RUNNING };

enum violation {
    VIOLATION_READ,
    VIOLATION_WRITE,
    VIOLATION_EXEC,
    VIOLATION_SOCKET,
    VIOLATION_SYSCALL,
    VIOLATION_OUTPUT,
    VIOLATION_COUNT,
};

enum { DENIALS_ROWS_MAX = 32, DENIALS_OBJECT_SIZE = 256 };

struct denials {
    const struct plan *plan;
    enum phase phase;
    pid_t machine; /* the BEAM; 0 before its exec */
    struct denial {
        enum violation kind;
        uint32_t count;
        char object[DENIALS_OBJECT_SIZE];
    } rows[DENIALS_ROWS_MAX]; /* not reported yet */
    size_t row_count;
    uint32_t further[VIOLATION_COUNT]; /* of objects that got no row */
    uint32_t totals[VIOLATION_COUNT];  /* since the boot */
};

/* Answers one notification. Returns whether the call was denied. */
bool denials_answer(struct denials *denials, int listener);

void denials_count(struct denials *denials, enum violation kind,
                   const char *object, uint32_t count);

/* Reports the counts. Returns whether there were any. */
bool denials_flush(struct denials *denials);

#endif
