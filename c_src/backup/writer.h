/* SPDX-License-Identifier: Apache-2.0
 * Writes one backup: packs as they fill, then the manifest, then the summary.
 * An incremental backup refers to the packs of its base for the states that
 * have not changed. Errors as in repository.h. */
#ifndef QUORATE_BACKUP_WRITER_H
#define QUORATE_BACKUP_WRITER_H

#include "backup/reader.h"
#include "base/map.h"

struct backup_writer {
    struct repository *repository;
    /* The caller sets the cluster, the epochs and the times. */
    struct backup_summary summary;
    struct buf manifest; /* the caller may append items, except entries */
    struct buf pack;
    struct buf written;  /* struct manifest_pack of its own packs */
    uint32_t pack_count; /* in the manifest, with those of the base */
    uint64_t changed;    /* states in its own packs */
    struct backup_reader base;
    struct map previous; /* the places in the base, by backup_record_key() */
    bool has_begun_commit;
    bool is_committed;
};

/* Begins a full backup. The caller closes the writer. */
void backup_writer_init(struct backup_writer *writer,
                        struct repository *repository);

/* Makes it an incremental backup, before anything is added. After an error it
 * is a full backup still. */
int backup_writer_follow(struct backup_writer *writer,
                         const struct backup_summary *base) MUST_USE;

/* Deletes the objects of a backup that was not committed, if possible. */
void backup_writer_close(struct backup_writer *writer);

/* Returns the version of a record's state in the base; 0, 0: unknown. */
struct state_version backup_writer_version(const struct backup_writer *writer,
                                           struct bytes record);

/* Add a valid record: with its state, which is empty if there is none; with the
 * state in the base; or without the state, which could not be read. */
int backup_writer_add(struct backup_writer *writer, struct bytes record,
                      struct state_version version,
                      struct bytes state) MUST_USE;
int backup_writer_add_unchanged(struct backup_writer *writer,
                                struct bytes record) MUST_USE;
int backup_writer_add_unreadable(struct backup_writer *writer,
                                 struct bytes record) MUST_USE;

/* Writes the last pack and the manifest, checks that the repository lists them,
 * and writes the summary. */
int backup_writer_commit(struct backup_writer *writer) MUST_USE;

#endif
