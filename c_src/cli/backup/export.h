/* SPDX-License-Identifier: Apache-2.0
 * Reads the records and the states of a cluster, a page of records at a time.
 * Errors as in session.h, or those of the callbacks. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_EXPORT_H
#define QUORATE_CLI_BACKUP_EXPORT_H

#include "cli/session.h"
#include "command/backup_record.h"
#include "state/version.h"

/* A record, and its encoding. */
struct listed_record {
    struct backup_record record;
    struct bytes bytes;
};

typedef int backup_record_cb(void *arg, const struct listed_record *listed);

/* Visits all sandboxes, and then all conflict copies. The callback may send
 * calls; answers that it doesn't take are awaited and dropped. */
int backup_list_records(struct member_session *session, backup_record_cb *visit,
                        void *arg) MUST_USE;

enum export_outcome {
    EXPORT_READ,
    EXPORT_UNCHANGED,
    EXPORT_UNREADABLE,
    EXPORT_REMOVED, /* since it was listed */
};

struct exported {
    struct listed_record listed; /* READ: as it was after the read */
    enum export_outcome outcome;
    struct state_version version; /* READ */
    struct bytes state;           /* READ; empty: it has none */
    struct bytes error;           /* UNREADABLE: the atom */
};

struct exporter {
    /* Returns the version of the state that the caller has; may be NULL. */
    struct state_version (*known)(void *arg, struct bytes record);
    int (*take)(void *arg, const struct exported *exported);
    void *arg;
    bool seals;
};

/* Reads the states of all records, except of sandboxes that are being imported.
 */
int backup_export(struct member_session *session,
                  const struct exporter *exporter) MUST_USE;

#endif
