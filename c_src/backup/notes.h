/* SPDX-License-Identifier: Apache-2.0
 * Erasures and marks: empty objects beside the backups, whose names say
 * everything. `prune` never deletes them. Errors as in repository.h. */
#ifndef QUORATE_BACKUP_NOTES_H
#define QUORATE_BACKUP_NOTES_H

#include "backup/repository.h"
#include "command/backup_record.h"

#define NOTES_ERASURES "erasures/"
#define NOTES_MARKS    "marks/"

/* Notes that restores must leave out what this id had up to an epoch. The name
 * has a keyed hash in place of the id. */
[[nodiscard]] int notes_put_erasure(struct repository *repository,
                                    struct bytes id, uint64_t epoch);

/* Returns whether a listing of NOTES_ERASURES excludes a record. */
bool notes_is_erased(const struct repository *repository,
                     const struct listing *erasures,
                     const struct backup_record *record);

/* Records what `prune` has deleted. Only people read this mark. */
[[nodiscard]] int notes_put_pruning(struct repository *repository,
                                    uint64_t backups, uint64_t objects);

enum mark_kind {
    MARK_RESTORED, /* a backup of the cluster, into epochs above this epoch */
    MARK_RESUMED,  /* the cluster, which had stopped at this epoch */
};

struct mark {
    enum mark_kind kind;
    uint64_t cluster;
    uint64_t epoch;
};

struct object_name mark_name(const struct mark *mark);

/* Reads the name of a mark. False: it is another object. */
bool mark_read(const char *name, struct mark *ret_mark);

/* Returns whether a name is that of an erasure or a mark. */
bool notes_is_note(const char *name);

#endif
