/* SPDX-License-Identifier: Apache-2.0
 * The argument of the functions of the module `backup_manager`: a map. Each
 * function uses some of its keys (node/backups/README.md). */
#ifndef QUORATE_API_BACKUP_H
#define QUORATE_API_BACKUP_H

#include "api/request.h"
#include "base/buf.h"

/* Reads the map into `request->backup`, and the keys `id`, `after`, `node`,
 * `epoch`, `seq`, `copy` and `timeout` into the fields of these names. 0, or
 * ERR_BADARG with a reason, as arguments.h. */
[[nodiscard]] int backup_take_arguments(struct bytes raw,
                                        struct api_request *request,
                                        struct buf *reason);

#endif
