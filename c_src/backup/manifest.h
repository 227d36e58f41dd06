/* SPDX-License-Identifier: Apache-2.0
 * The manifest of a backup: all of its sandboxes and conflict copies, and where
 * their states are (docs/internals/backup-format.md). It is a sequence of
 * items, each a type and a block. */
#ifndef QUORATE_BACKUP_MANIFEST_H
#define QUORATE_BACKUP_MANIFEST_H

#include "backup/summary.h"
#include "command/backup_record.h"
#include "state/version.h"

enum manifest_type {
    MANIFEST_PACK = 1,
    MANIFEST_ENTRY = 2,
    MANIFEST_MEMBERS = 3, /* the text of cluster/descriptor.h */
    MANIFEST_LABELS = 4,  /* two blocks: a worker's name, and a raw map */
    MANIFEST_TABLES = 5,  /* the first of command/cluster_tables.h */
};

/* A pack of the series. Entries refer to packs by their position. */
struct manifest_pack {
    struct backup_name backup; /* that wrote it */
    uint32_t number;
    uint64_t size; /* of the object */
};

struct manifest_entry {
    struct bytes record;          /* command/backup_record.h; borrowed */
    struct state_version version; /* 0, 0: unknown */
    bool is_unreadable;           /* the backup lacks the state */
    uint32_t size; /* of the state; 0: it has none, nor the next fields */
    uint32_t pack;
    uint32_t offset; /* of its zstd frame in the payload of the pack */
    uint32_t frame_size;
    struct digest digest;
};

void manifest_put_pack(struct buf *out, const struct manifest_pack *pack);
void manifest_put_entry(struct buf *out, const struct manifest_entry *entry);
void manifest_put_item(struct buf *out, enum manifest_type type,
                       struct bytes content);

/* An index into the bytes of a manifest, which it borrows. */
struct manifest {
    struct bytes bytes;
    struct manifest_pack *packs; /* owned */
    size_t pack_count;
    /* Owned; in the order of their states in the packs. */
    struct manifest_place {
        uint32_t pack;
        uint32_t offset;
        uint32_t at; /* of the entry in `bytes` */
    } * places;
    size_t entry_count;
};

/* Checks and indexes a manifest. ERR_CORRUPT, ERR_NOMEM. */
int manifest_init(struct manifest *manifest, struct bytes bytes) MUST_USE;
void manifest_close(struct manifest *manifest);

/* Returns an entry, and its decoded record unless `ret_record` is NULL. */
struct manifest_entry manifest_entry(const struct manifest *manifest,
                                     const struct manifest_place *place,
                                     struct backup_record *ret_record);

/* Finds the next item of a type. `position` begins with 0. */
bool manifest_next(const struct manifest *manifest, enum manifest_type type,
                   size_t *position, struct bytes *ret_content);

/* Returns the table of the cluster with this name; empty if there is none. */
struct bytes manifest_table(const struct manifest *manifest, const char *name);

#endif
