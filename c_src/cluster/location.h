/* SPDX-License-Identifier: Apache-2.0
 * The zone and the host of a member, and the message `location`:
 *
 *   zone, host: blocks; empty: unknown
 *
 * Further bytes are for later versions, and ignored. */
#ifndef QUORATE_CLUSTER_LOCATION_H
#define QUORATE_CLUSTER_LOCATION_H

#include "base/buf.h"
#include "base/bytes.h"
#include "consensus/spread.h"

enum {
    LOCATION_NAME_SIZE_MAX = 255,
    LOCATION_MESSAGE_SIZE_MAX = SPREAD_LEVELS * (4 + LOCATION_NAME_SIZE_MAX),
};

/* All zeros: unknown. */
struct location {
    char names[SPREAD_LEVELS][LOCATION_NAME_SIZE_MAX + 1]; /* normalized */
    struct spread_domains domains;
};

/* Sets the zone or the host. Blanks around a name and the case of ASCII letters
 * mean nothing, so "EU-1A " is "eu-1a". */
void location_set(struct location *location, enum spread_level level,
                  struct bytes name);

/* Returns the number that location_set() gives a name; 0: it is blank. */
uint64_t location_domain_of(struct bytes name);

void location_encode(struct buf *buf, const struct location *location);

/* 0, ERR_MALFORMED. */
[[nodiscard]] int location_decode(struct bytes bytes,
                                  struct location *ret_location);

#endif
