/* SPDX-License-Identifier: Apache-2.0
 * The reachability message that members send each other every quarter of a
 * second: two time stamps, for the round-trip time, and a row for each member
 * that the sender knows, its own first.
 *
 *   u8 version  u64 stamp  u64 echo  u32 held  u8 count
 *   count times: u64 id  u64 number  u32 age  u16 heard  u16 arriving
 *
 * Bit i of `heard` and `arriving` is the member of entry i. Numbers are
 * big-endian. Plain data. */
#ifndef QUORATE_CLUSTER_REACH_REPORT_H
#define QUORATE_CLUSTER_REACH_REPORT_H

#include "base/buf.h"
#include "base/bytes.h"
#include "cluster/directory.h"

#include <stdint.h>

enum {
    REACH_MAX = DIRECTORY_MAX,
    REACH_PROBE_VERSION = 1,
    REACH_PROBE_SIZE_MAX = 22 + REACH_MAX * 24, /* bytes */
};

/* A member's own report. */
struct reach_row {
    uint64_t number;   /* grows with each report; 0: no report known */
    uint32_t age_ms;   /* age of the report */
    uint16_t heard;    /* members whose messages arrive */
    uint16_t arriving; /* members whose packets arrive without new bytes: they
                          don't get acknowledgements */
};

struct reach_report {
    uint64_t stamp_us; /* of the sender's clock, to be returned */
    uint64_t echo_us;  /* the receiver's last stamp; 0: none */
    uint32_t held_us;  /* time since that stamp arrived */
    uint32_t count;    /* 1 to REACH_MAX; entry 0 is the sender */
    uint64_t ids[REACH_MAX];
    struct reach_row rows[REACH_MAX];
};

/* Appends the message. */
void reach_report_encode(struct buf *out, const struct reach_report *probe);

/* Decodes a message: 0; ERR_UNSUPPORTED: another version; ERR_MALFORMED. After
 * an error the result is untouched. In a valid message no id is 0 or repeated,
 * entry 0 has a row, and every bit has an entry. */
[[nodiscard]] int reach_report_decode(struct bytes bytes,
                                      struct reach_report *ret_probe);

#endif
