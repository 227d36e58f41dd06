/* SPDX-License-Identifier: Apache-2.0
 * Validates the two terms of a frame in steps, while it arrives, so that a long
 * frame doesn't block the loop. */
#ifndef QUORATE_DIST_CONTROL_SCAN_H
#define QUORATE_DIST_CONTROL_SCAN_H

#include "base/bytes.h"
#include "dist/control_form.h"
#include "etf/validate.h"

#include <stddef.h>
#include <stdint.h>

enum control_scan_stage {
    CONTROL_SCAN_HEAD,
    CONTROL_SCAN_TUPLE,
    CONTROL_SCAN_PAYLOAD,
    CONTROL_SCAN_DONE,
};

struct control_scan {
    enum control_scan_stage stage;
    struct control_outline outline; /* known after the head */
    size_t control_size;            /* bytes before the payload */
    size_t payload_size; /* bytes of the payload's term; known at the end */
    const char *excess; /* as in struct control: only the beginning of that term
                           is decoded */
    bool is_tuple_cut;  /* the term beyond a limit is the control tuple */
    struct etf_validator validator;
    struct etf_spans spans; /* long terms in the payload */
};

void control_scan_init(struct control_scan *scan);

/* Continues with a frame of `frame_size` bytes, of which `arrived` is the
 * beginning, and validates about `work_max` elements. 0: call it again with
 * more or the same bytes until the stage is CONTROL_SCAN_DONE; or an error as
 * in control_decode(), which ends the scan. */
[[nodiscard]] int control_scan_step(struct control_scan *scan,
                                    struct bytes arrived, size_t frame_size,
                                    uint64_t flags, size_t work_max,
                                    const char **ret_cause);

/* Sets the memory of the complete frame, so that the spans can be looked up. */
void control_scan_settle(struct control_scan *scan, struct bytes frame);

/* Checks the two bytes before the control tuple. 0, or an error as in
 * control_decode(). */
[[nodiscard]] int control_check_begin(struct bytes frame,
                                      const char **ret_cause);

/* The limits for terms that a virtual machine may choose freely. */
struct etf_limits control_term_limits(size_t size_max);

/* Turns a validator's error into one of control_decode(). */
int control_fail_term(int err, const char **ret_cause);

#endif
