/* SPDX-License-Identifier: Apache-2.0
 * Reads one backup. It holds the manifest, one pack and one state. Errors as in
 * repository.h. */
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
    struct buf pack;
    struct bytes frames; /* the payload of `pack`; empty: none is loaded */
    uint32_t pack_index;
    struct buf state;
};

/* Reads the manifest. The caller closes the reader, also after an error. A
 * zeroed reader may be closed, too. */
int backup_reader_open(struct backup_reader *reader,
                       struct repository *repository,
                       const struct backup_summary *summary) MUST_USE;
void backup_reader_close(struct backup_reader *reader);

struct object_name backup_reader_pack_name(const struct backup_reader *reader,
                                           uint32_t index);

/* Checks that a listing of the series has all packs that the backup uses, with
 * their sizes. */
int backup_reader_find_packs(const struct backup_reader *reader,
                             const struct listing *listing) MUST_USE;

/* Reads the state of an entry, and checks its digest. The bytes are borrowed
 * until the next call. Reading in the order of the manifest's places loads each
 * pack once. */
int backup_reader_state(struct backup_reader *reader,
                        const struct manifest_entry *entry,
                        struct bytes *ret_state) MUST_USE;

#endif
