/* SPDX-License-Identifier: Apache-2.0
 * Restores a command machine from a snapshot of command_snapshot.h. The bytes
 * may be passed in pieces of any size, and are checked: a broken limit or
 * invariant is refused, and registry_check() holds for a restored machine.
 *
 *   begin ──> feed, feed, ... ──> finish */
#ifndef QUORATE_COMMAND_SNAPSHOT_LOAD_H
#define QUORATE_COMMAND_SNAPSHOT_LOAD_H

#include "base/buf.h"
#include "command/cluster_tables.h"

struct snapshot_load {
    struct command_machine *machine; /* the caller's */
    struct buf record;               /* the beginning of the next record */
    struct worker **workers;         /* by number - 1; owned */
    /* The pieces of each table of the cluster so far. */
    struct buf tables[CLUSTER_TABLES_MAX];
    uint64_t record_count;
    uint32_t version;      /* enum of snapshot_record.h */
    uint32_t worker_count; /* restored so far; the `total` ones are expected */
    uint32_t member_total;
    uint32_t worker_total;
    uint32_t sandbox_total;
    uint32_t name_total;
    uint32_t copy_total;
    uint32_t restoring_count; /* sandboxes that restart with a copy */
    bool is_whole;            /* the last record was read */
};

/* Begins with an empty machine without a callback. The caller closes the
 * machine, also after errors. */
void snapshot_load_begin(struct snapshot_load *load,
                         struct command_machine *machine, uint64_t seed);

/* Reads the next bytes. ERR_MALFORMED; ERR_UNSUPPORTED: a later version;
 * ERR_NOMEM. After an error only closing is allowed. */
[[nodiscard]] int snapshot_load_feed(struct snapshot_load *load,
                                     struct bytes bytes);

/* Ends the restoration after the last bytes. ERR_TRUNCATED, ERR_MALFORMED,
 * ERR_NOMEM. */
[[nodiscard]] int snapshot_load_finish(struct snapshot_load *load);

/* Frees all but the machine. */
void snapshot_load_close(struct snapshot_load *load);

#endif
