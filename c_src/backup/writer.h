/* SPDX-License-Identifier: Apache-2.0
 * Writes one backup: packs and parts as they fill, then the manifest, then the
 * summary. An incremental backup refers to the packs of its base for the states
 * that have not changed. Errors as in repository.h.
 *
 * The caller goes through the ranges of the base's parts. It keeps a part, or
 * enters it and adds the sandboxes of its range. A pack ends with its part, so
 * a reader of one part needs no states of other parts. */
#ifndef QUORATE_BACKUP_WRITER_H
#define QUORATE_BACKUP_WRITER_H

#include "backup/reader.h"
#include "base/map.h"

struct backup_writer {
    struct repository *repository;
    /* The caller sets the cluster, the epochs, the times and `is_moment`. */
    struct backup_summary summary;
    size_t part_size;            /* at which a part ends */
    struct manifest_basis basis; /* the caller sets the epoch */
    /* The entries since the last part. After all entries the caller may append
     * other items. */
    struct buf manifest;
    struct manifest_part part; /* the sums of these entries */
    struct buf objects;        /* the items of packs and parts */
    struct buf pack;
    uint32_t packs_written;
    uint32_t parts_written;
    uint32_t pack_count; /* in the manifest, with those of the base */
    uint64_t changed;    /* states in its own packs */
    struct backup_reader base;
    struct map
        previous;       /* places in its current part, by backup_record_key() */
    size_t position;    /* in that part, after the entry that was found last */
    struct buf dropped; /* blocks: ids with a state in a pack, but no entry */
    bool has_begun_commit;
    bool is_committed;
};

/* Begins a full backup. The caller closes the writer. */
void backup_writer_init(struct backup_writer *writer,
                        struct repository *repository);

/* Makes it an incremental backup, before anything is added. After an error it
 * is a full backup still. */
[[nodiscard]] int backup_writer_follow(struct backup_writer *writer,
                                       const struct backup_summary *base);

/* Deletes the objects of a backup that was not committed, if possible. */
void backup_writer_close(struct backup_writer *writer);

/* Takes over a part of the base as it is. */
void backup_writer_keep_part(struct backup_writer *writer, size_t index);

/* Begins the range of a part of the base, if there is a base. After ERR_CORRUPT
 * the caller may continue, and add all states of the range. */
[[nodiscard]] int backup_writer_enter_part(struct backup_writer *writer,
                                           size_t index);

/* Notes that exactly the sandboxes up to this id were added. It writes a part
 * if that is large enough, or the range ends. */
[[nodiscard]] int backup_writer_reach(struct backup_writer *writer,
                                      struct bytes id);

/* Finds the entry of a record in the base; zeros if there is none. */
bool backup_writer_previous(struct backup_writer *writer, struct bytes record,
                            struct manifest_entry *ret_entry);

/* Adds a valid record with its state, which is empty if there is none. `entry`
 * has only the record, the version and the stamp. */
[[nodiscard]] int backup_writer_add(struct backup_writer *writer,
                                    const struct manifest_entry *entry,
                                    struct bytes state);

/* Puts a state into a pack, unless `entry` has the same bytes, and sets the
 * entry's size, place and digest. */
[[nodiscard]] int backup_writer_store(struct backup_writer *writer,
                                      struct bytes state,
                                      struct manifest_entry *entry);

/* Notes that a record has lost its entry, so that an erasure still learns that
 * a pack has its state. Empty: any record may have. */
void backup_writer_drop(struct backup_writer *writer, struct bytes record);

/* Makes all that was added so far the base. The caller then goes through the
 * ranges once more. */
[[nodiscard]] int backup_writer_begin_again(struct backup_writer *writer);

/* Adds an entry whose state is in the base, or is unreadable. */
[[nodiscard]] int backup_writer_add_entry(struct backup_writer *writer,
                                          const struct manifest_entry *entry);

/* Writes the last pack and the manifest, checks that the repository lists them,
 * and writes the summary. */
[[nodiscard]] int backup_writer_commit(struct backup_writer *writer);

#endif
