/* SPDX-License-Identifier: Apache-2.0
 * Revoked certificates as terms. The argument of security:revoke is a serial
 * number as a binary, or a list of
 *
 *   Serial | #{serial => Serial, expires => UnixSeconds | undefined}
 *
 * and security:revoked returns such maps. */
#ifndef QUORATE_API_SERIALS_H
#define QUORATE_API_SERIALS_H

#include "api/request.h"

/* Checks the argument, and keeps it in `meta`. Errors as in arguments.h. */
[[nodiscard]] int serials_take(struct bytes raw, struct api_request *request,
                               struct buf *reason);

/* Appends the entries (security/revocations.h) of such a term. `entries` may be
 * NULL. ERR_BADARG, ERR_LIMIT. */
[[nodiscard]] int serials_read(struct bytes raw, struct buf *entries);

/* Appends entries as a list of maps. */
void serials_put(struct buf *term, struct bytes entries);

#endif
