/* SPDX-License-Identifier: Apache-2.0
 * The answers of health_checker (docs/reference/calls.md). */
#ifndef QUORATE_API_HEALTH_REPORT_H
#define QUORATE_API_HEALTH_REPORT_H

#include "base/buf.h"
#include "base/bytes.h"
#include "etf/build.h"

#include <stddef.h>
#include <stdint.h>

/* A problem found by a check. */
struct health_finding {
    struct bytes name; /* of the check */
    bool is_critical;
    bool is_note;        /* not a problem: it doesn't count for the verdict */
    struct bytes about;  /* a node; empty: the cluster */
    uint64_t since_ms;   /* duration so far */
    struct bytes detail; /* details of this case, a text */
    const char *meaning;
    const char *action; /* what Quorate does about it */
    const char *advice; /* what the user can do */
    struct bytes
        command; /* for a shell; empty: the advice has none to fill in */
};

/* Appends #{verdict, member, findings, more, notes}: critical findings first,
 * otherwise in the given order. `more` is the number of further findings.
 * Returns the map, for further keys. */
struct term_map health_report_put(struct buf *buf, struct bytes member,
                                  const struct health_finding *findings,
                                  size_t count, uint64_t more);

#endif
