/* SPDX-License-Identifier: Apache-2.0
 * Decodes the options of the module config_sync. node/configuration/ reads its
 * other arguments. */
#ifndef QUORATE_API_CONFIG_H
#define QUORATE_API_CONFIG_H

#include "api/request.h"

/* Reads a map, or a list of pairs. Errors as in arguments.h. */
[[nodiscard]] int config_take_options(struct bytes raw,
                                      struct api_request *request,
                                      struct buf *reason);

/* Calls `take` for each pair of a raw map, or of a raw list of pairs, until it
 * fails. ERR_MALFORMED: another term. */
typedef int config_pair_cb(void *arg, struct bytes key, struct bytes value);
[[nodiscard]] int config_each_pair(struct bytes raw, config_pair_cb *take,
                                   void *arg);

#endif
