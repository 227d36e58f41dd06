/* SPDX-License-Identifier: Apache-2.0
 * The table of evicted sandboxes in a snapshot. Private to command/. */
#ifndef QUORATE_COMMAND_EVICTED_RECORD_H
#define QUORATE_COMMAND_EVICTED_RECORD_H

#include "base/fields.h"
#include "registry/evicted.h"

/* Appends whole records, and returns their number. */
uint64_t evicted_put_records(struct buf *out, const struct evicted *evicted);

/* Reads a record after its kind. ERR_MALFORMED, ERR_NOMEM. */
[[nodiscard]] int evicted_take_record(struct registry *registry,
                                      struct fields *fields);

#endif
