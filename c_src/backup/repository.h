/* SPDX-License-Identifier: Apache-2.0
 * A repository of backups (backup/README.md):
 *
 *   repository                       its id, and a check of the key
 *   backups/SERIES/NAME-N.pack       states
 *   backups/SERIES/NAME-N.part       the sandboxes of a range of ids
 *   backups/SERIES/NAME.manifest     the parts, and all else of the backup NAME
 *   backups/SERIES/NAME.moment       it is one moment
 *   backups/SERIES/NAME.dropped      ids that were removed while it ran
 *   backups/SERIES/NAME.summary      written last
 *   erasures/HASH-EPOCH              a sandbox that restores leave out
 *   marks/KIND-CLUSTER-EPOCH         a restore, or a resumed cluster
 *
 * No object changes after it is written, and each backup has names of its own,
 * so commands need no lock.
 *
 * Functions append a sentence to `error` when they fail. ERR_CORRUPT: an object
 * is missing, damaged or of a newer format; ERR_AUTH: the key; and the errors
 * of storage.h. */
#ifndef QUORATE_BACKUP_REPOSITORY_H
#define QUORATE_BACKUP_REPOSITORY_H

#include "backup/compression.h"
#include "backup/object.h"
#include "backup/storage.h"
#include "backup/summary.h"

struct object_name {
    char text[OBJECT_NAME_SIZE_MAX + 1];
};

struct listed_object {
    struct object_name name;
    uint64_t size;
};

/* The objects below a folder, in the order of their names. */
struct listing {
    struct listed_object *objects; /* owned */
    size_t count;
    size_t capacity;
};

struct repository {
    const char *url; /* borrowed */
    struct storage *storage;
    struct backup_key key;
    struct compression compression;
    uint64_t id; /* 0: the object `repository` is missing or damaged */
    struct listing backups; /* as of repository_open() */
    struct buf *error;
};

struct repository_config {
    const char *url;
    const char *key_file; /* NULL: no encryption */
    uint32_t timeout_ms;
    bool may_be_new; /* else ERR_NOT_FOUND if there is none */
};

/* The caller closes it, also after an error. */
[[nodiscard]] int repository_open(struct repository *repository,
                                  const struct repository_config *config,
                                  struct buf *error);
void repository_close(struct repository *repository);

/* Writes the object `repository`, unless the open repository has it. */
[[nodiscard]] int repository_create(struct repository *repository);

/* --- Objects -------------------------------------------------------------- */

/* `ret_size`: of the object; may be NULL. */
[[nodiscard]] int repository_put(struct repository *repository,
                                 const char *name, struct bytes payload,
                                 uint64_t *ret_size);
[[nodiscard]] int repository_put_as(struct repository *repository,
                                    const char *name, enum object_format format,
                                    struct bytes payload, uint64_t *ret_size);

/* The payload is borrowed from `room`, whose limit is that of the object. */
[[nodiscard]] int repository_get(struct repository *repository,
                                 const char *name, struct buf *room,
                                 struct bytes *ret_payload);

/* Appends that an object is damaged, and returns ERR_CORRUPT. */
int repository_damaged(struct repository *repository, const char *name);

/* Replaces the listing by that of a folder. */
[[nodiscard]] int repository_list(struct repository *repository,
                                  const char *folder, struct listing *listing);
void listing_close(struct listing *listing);

/* Returns the position of the first name that is not below `name`. */
size_t listing_position(const struct listing *listing, const char *name);
/* NULL if there is none. */
const struct listed_object *listing_find(const struct listing *listing,
                                         const char *name);

/* --- Backups -------------------------------------------------------------- */

/* `ending`: such as ".summary". */
struct object_name object_name_of(const struct backup_summary *backup,
                                  const char *ending);
struct object_name object_name_of_pack(const struct backup_name *series,
                                       const struct backup_name *backup,
                                       uint32_t number);
struct object_name object_name_of_part(const struct backup_name *series,
                                       const struct backup_name *backup,
                                       uint32_t number);

/* Sets the two names of the backup that an object belongs to. Returns the rest
 * of the object's name; NULL: it belongs to no backup. */
const char *object_name_split(const char *name,
                              struct backup_summary *ret_backup);

/* Sets the two names of the newest backup before `before`, which may be NULL.
 * False: there is none. */
bool repository_find_before(const struct repository *repository,
                            const struct backup_name *before,
                            struct backup_summary *ret_backup);

/* Reads the summary of a backup whose names are set. */
[[nodiscard]] int repository_read_summary(struct repository *repository,
                                          struct backup_summary *backup);

/* Reads the summary of the backup with this name; NULL: of the newest backup.
 * ERR_NOT_FOUND. */
[[nodiscard]] int repository_choose(struct repository *repository,
                                    const char *name,
                                    struct backup_summary *ret_backup);

/* As repository_find_before(), and reads the summary. Skips damaged summaries.
 * ERR_NOT_FOUND, without a sentence: there is none. */
[[nodiscard]] int repository_read_before(struct repository *repository,
                                         const struct backup_name *before,
                                         struct backup_summary *ret_backup);

/* Finds the greatest epoch of all backups. */
[[nodiscard]] int repository_greatest_epoch(struct repository *repository,
                                            uint64_t *ret_epoch);

#endif
