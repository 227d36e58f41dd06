/* SPDX-License-Identifier: Apache-2.0
 * The manifest of a backup: all of its sandboxes and conflict copies, and where
 * their states are (backup/README.md). It is a sequence of
 * items, each a type and a block.
 *
 * In format 2 the sandboxes up to some id may be in parts, which are objects of
 * their own. The manifest itself is then the last part: it has the sandboxes
 * after that id, and the conflict copies. */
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
    MANIFEST_PART = 128,
    MANIFEST_BASIS = 129,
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
    uint64_t stamp; /* entry_hash() of an evicted sandbox; else 0 */
};

enum { MANIFEST_PART_SIZE_MAX = 64 * 1024 * 1024 };

/* The sandboxes after those of the previous part, up to the id `last`. */
struct manifest_part {
    struct manifest_pack object;
    struct bytes last; /* borrowed */
    uint32_t size;     /* uncompressed */
    uint32_t sandboxes;
    uint32_t unreadable;
    uint64_t states_size;
    uint64_t stamps;      /* their sum */
    uint64_t fingerprint; /* the sum for the entries without a stamp */
};

/* What the next incremental backup needs to know; zeros in format 1. */
struct manifest_basis {
    uint64_t epoch;  /* of the cluster, before the first state was read */
    uint64_t stamps; /* the sum for all entries */
};

/* Returns a hash of an entry's record and version. */
uint64_t manifest_fingerprint(const struct manifest_entry *entry);

void manifest_put_pack(struct buf *out, const struct manifest_pack *pack);
void manifest_put_part(struct buf *out, const struct manifest_part *part);
void manifest_put_basis(struct buf *out, const struct manifest_basis *basis);
void manifest_put_entry(struct buf *out, const struct manifest_entry *entry);
void manifest_put_item(struct buf *out, enum manifest_type type,
                       struct bytes content);

/* An index into the bytes of a manifest, which it borrows. */
struct manifest {
    struct bytes bytes;
    struct manifest_pack *packs; /* owned */
    size_t pack_count;
    struct manifest_part *parts; /* owned; in the order of their ids */
    size_t part_count;
    struct manifest_basis basis;
    /* Owned; in the order of their states in the packs. */
    struct manifest_place {
        uint32_t pack;
        uint32_t offset;
        uint32_t at; /* of the entry in `bytes` */
    } *places;
    size_t entry_count;
};

/* Checks and indexes a manifest. ERR_CORRUPT, ERR_NOMEM. */
[[nodiscard]] int manifest_init(struct manifest *manifest, struct bytes bytes);
/* The same for a part of `whole`, to whose packs its entries refer. */
[[nodiscard]] int manifest_init_part(struct manifest *part, struct bytes bytes,
                                     const struct manifest *whole,
                                     size_t index);
void manifest_close(struct manifest *manifest);

/* The ids after `after` up to `last`. An empty bound is no bound. */
struct id_range {
    struct bytes after;
    struct bytes last;
};

static inline bool id_range_has(struct id_range range, struct bytes id)
{
    return bytes_compare(id, range.after) > 0 &&
           (range.last.size == 0 || bytes_compare(id, range.last) <= 0);
}

/* In these two, the index `part_count` is the manifest itself. */
struct id_range manifest_range(const struct manifest *manifest, size_t index);
size_t manifest_part_of(const struct manifest *manifest,
                        const struct backup_record *record);

/* Returns an entry, and its decoded record unless `ret_record` is NULL. */
struct manifest_entry manifest_entry(const struct manifest *manifest,
                                     const struct manifest_place *place,
                                     struct backup_record *ret_record);

/* Finds the next entry, in the order in which they were written. */
bool manifest_next_entry(const struct manifest *manifest, size_t *position,
                         struct manifest_entry *ret_entry);

/* Finds the next item of a type. `position` begins with 0. */
bool manifest_next(const struct manifest *manifest, enum manifest_type type,
                   size_t *position, struct bytes *ret_content);

/* Returns the table of the cluster with this name; empty if there is none. */
struct bytes manifest_table(const struct manifest *manifest, const char *name);

#endif
