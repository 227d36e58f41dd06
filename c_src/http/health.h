/* SPDX-License-Identifier: Apache-2.0
 * A page with the result of health checks, for supervisors and load balancers:
 * 200 and `ok`, or 503 and the failed checks with their reasons.
 *
 *   ?verbose         shows all checks
 *   ?exclude=a,b     skips these checks */
#ifndef QUORATE_HTTP_HEALTH_H
#define QUORATE_HTTP_HEALTH_H

#include "http/site.h"

struct health_check {
    const char *name; /* NULL: end of the table */
    /* Returns whether the check passes; otherwise puts the reason in `why`. */
    bool (*is_well)(const void *source, struct buf *why);
};

void health_answer(const struct health_check *checks, const void *source,
                   const struct http_request *request,
                   struct http_answer *answer);

#endif
