/* SPDX-License-Identifier: Apache-2.0
 * The options of the functions of the module `deployment`. */
#ifndef QUORATE_API_DEPLOYMENT_H
#define QUORATE_API_DEPLOYMENT_H

#include "api/request.h"
#include "registry/release_limits.h"

/* The reason in the status of a deployment that has no evidence. */
#define RELEASE_UNTESTED "untested: no write on the new release"
/* That of a rollback which keeps states that the old release can't start. */
#define RELEASE_STRANDS  "strands_trees: the old release has a lower vsn"

/* Reads the options into `request->deployment`. Errors as in
 * arguments.h. */
[[nodiscard]] int deployment_take_options(struct bytes raw,
                                          struct api_request *request,
                                          struct buf *reason);

/* Sets the defaults, also for a call without options. */
void deployment_set_defaults(struct api_request *request);

#endif
