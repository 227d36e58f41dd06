/* SPDX-License-Identifier: Apache-2.0
 * The cluster's configuration in snapshots (snapshot_record.h). Private to
 * command/. */
#ifndef QUORATE_COMMAND_CONFIG_RECORD_H
#define QUORATE_COMMAND_CONFIG_RECORD_H

#include "command/snapshot_fields.h"
#include "command/snapshot_record.h"
#include "registry/config_store.h"

/* Appends whole records, and returns their number. */
uint64_t config_put_records(struct buf *bytes,
                            const struct config_store *store);

/* Reads one record. ERR_MALFORMED, ERR_NOMEM. After the last record the caller
 * asks config_store_is_valid(). */
int config_take_record(struct config_store *store, enum snapshot_record kind,
                       struct fields *fields) MUST_USE;

#endif
