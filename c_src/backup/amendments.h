/* SPDX-License-Identifier: Apache-2.0
 * The sandboxes and conflict copies that a backup has read again after its
 * copy. Their states go into the writer's packs at once. Their entries wait in
 * memory, and finally replace those of the copy, whose parts are written again.
 * Errors as in repository.h. */
#ifndef QUORATE_BACKUP_AMENDMENTS_H
#define QUORATE_BACKUP_AMENDMENTS_H

#include "backup/writer.h"

struct amendments {
    struct backup_writer *writer;
    struct map by_key; /* the id of a sandbox, or the key of a copy */
};

void amendments_init(struct amendments *amendments,
                     struct backup_writer *writer);
void amendments_close(struct amendments *amendments);

/* Notes what a key has now. `entry` has only a valid record and the version;
 * NULL: the key has nothing any more. */
[[nodiscard]] int amendments_put(struct amendments *amendments,
                                 struct bytes key,
                                 const struct manifest_entry *entry,
                                 struct bytes state);

/* Changes the backup. The writer must have all its entries, and has them again
 * afterwards. */
[[nodiscard]] int amendments_apply(const struct amendments *amendments);

#endif
