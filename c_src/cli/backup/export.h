/* SPDX-License-Identifier: Apache-2.0
 * Reads the records and the states of a cluster, a page of records at a time.
 * Errors as in session.h, or those of the callbacks. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_EXPORT_H
#define QUORATE_CLI_BACKUP_EXPORT_H

#include "backup/manifest.h"
#include "cli/client/session.h"
#include "command/backup_record.h"
#include "state/version.h"

/* A record, and its encoding. */
struct listed_record {
    struct backup_record record;
    struct bytes bytes;
};

typedef int backup_record_cb(void *arg, const struct listed_record *listed);

/* Visits the sandboxes of a range, and if that has no end, all conflict copies.
 * The callback may send calls; answers that it doesn't take are awaited and
 * dropped. */
[[nodiscard]] int backup_list_records(struct member_session *session,
                                      struct id_range range,
                                      backup_record_cb *visit, void *arg);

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
    uint64_t stamp;               /* backup/manifest.h */
    struct manifest_entry known;  /* UNCHANGED */
};

/* Returns whether a state that was asked for gets an entry. A copy without a
 * state is still being written. */
static inline bool exported_is_present(const struct exported *exported)
{
    return exported->outcome == EXPORT_READ &&
           (exported->state.size > 0 ||
            exported->listed.record.kind != BACKUP_COPY);
}

struct exporter {
    /* Finds the entry that the caller has of a record; may be NULL. */
    bool (*known)(void *arg, struct bytes record,
                  struct manifest_entry *ret_entry);
    int (*take)(void *arg, const struct exported *exported);
    /* Exactly the sandboxes up to this id are taken; may be NULL. */
    int (*reach)(void *arg, struct bytes id);
    void *arg;
    uint64_t known_epoch; /* the known states were read after it; or 0 */
    bool seals;
};

/* Reads the states of the records of a range, as backup_list_records(), except
 * of sandboxes that are being imported. */
[[nodiscard]] int backup_export(struct member_session *session,
                                struct id_range range,
                                const struct exporter *exporter);

typedef int backup_key_cb(void *arg, struct bytes key,
                          const struct exported *exported);

/* Reads whatever these keys have now. Each is a block with the id of a sandbox,
 * or the key of a conflict copy. */
[[nodiscard]] int backup_export_keys(struct member_session *session,
                                     struct bytes keys, backup_key_cb *take,
                                     void *arg);

enum export_change {
    CHANGED_NOTHING,
    CHANGED_PART,
    CHANGED_EVICTED, /* in this part or in any other */
};

/* Compares a part with the cluster, without reading the part or any evicted
 * sandbox.  */
[[nodiscard]] int backup_compare_part(struct member_session *session,
                                      const struct manifest *manifest,
                                      size_t index,
                                      enum export_change *ret_change);

/* Fails if the stores lack an evicted sandbox, so that no page had it. `stamps`
 * is the sum of those that the pages had.  */
[[nodiscard]] int backup_verify_evicted(struct member_session *session,
                                        uint64_t stamps);

#endif
