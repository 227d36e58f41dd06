/* SPDX-License-Identifier: Apache-2.0
 * Reads one backup. It holds the manifest, one part, one pack and one state.
 * Errors as in repository.h. */
#ifndef QUORATE_BACKUP_READER_H
#define QUORATE_BACKUP_READER_H

#include "backup/manifest.h"
#include "backup/repository.h"

enum {
    BACKUP_PACK_SIZE =
        16 * 1024 * 1024, /* a pack ends with the state after it */
    BACKUP_PACK_SIZE_MAX = 96 * 1024 * 1024,
};

struct backup_reader {
    struct repository *repository;
    struct backup_summary summary;
    struct manifest manifest;
    struct buf manifest_bytes;
    const struct manifest *part; /* the current one: `manifest` or `loaded` */
    size_t part_index;
    struct manifest loaded;
    struct buf loaded_bytes;
    struct buf pack;
    struct bytes frames; /* the payload of `pack`; empty: none is loaded */
    uint32_t pack_index;
    struct buf state;
};

/* Reads the manifest, which becomes the current part. The caller closes the
 * reader, also after an error. A zeroed reader may be closed, too. */
[[nodiscard]] int backup_reader_open(struct backup_reader *reader,
                                     struct repository *repository,
                                     const struct backup_summary *summary);
/* The same for a manifest that is not stored yet. Takes the buffer. */
[[nodiscard]] int backup_reader_adopt(struct backup_reader *reader,
                                      struct repository *repository,
                                      const struct backup_summary *summary,
                                      const struct buf *manifest);
void backup_reader_close(struct backup_reader *reader);

struct object_name backup_reader_pack_name(const struct backup_reader *reader,
                                           uint32_t index);

struct object_name backup_reader_part_name(const struct backup_reader *reader,
                                           size_t index);

/* Makes a part the current part; `part_count` is the manifest itself. Entries
 * are borrowed until the part changes. */
[[nodiscard]] int backup_reader_seek(struct backup_reader *reader,
                                     size_t index);

/* Returns an entry of the current part, as manifest_entry(). */
struct manifest_entry backup_reader_entry(const struct backup_reader *reader,
                                          size_t index,
                                          struct backup_record *ret_record);

/* Finds the entry of a sandbox, or any entry of its conflict copies, by the
 * kind and the id of `record`, which it completes. ERR_NOT_FOUND, without a
 * sentence. */
[[nodiscard]] int backup_reader_find(struct backup_reader *reader,
                                     struct backup_record *record,
                                     struct manifest_entry *ret_entry);

/* Finds whether a pack may have a state of an id that was removed during the
 * backup. ERR_NOT_FOUND, without a sentence: it doesn't. */
[[nodiscard]] int backup_reader_find_dropped(struct backup_reader *reader,
                                             struct bytes id);

/* Checks that a listing of the series has all parts and packs that the backup
 * uses, with their sizes. It may change the current part. */
[[nodiscard]] int backup_reader_find_packs(struct backup_reader *reader,
                                           const struct listing *listing);

/* Reads the state of an entry, and checks its digest. The bytes are borrowed
 * until the next call. Reading in the order of a part's places loads each
 * pack once. */
[[nodiscard]] int backup_reader_state(struct backup_reader *reader,
                                      const struct manifest_entry *entry,
                                      struct bytes *ret_state);

#endif
