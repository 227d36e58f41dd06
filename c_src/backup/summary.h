/* SPDX-License-Identifier: Apache-2.0
 * The summary of a backup: a small object that is written last, and makes the
 * backup exist. Plain data, which may be copied. */
#ifndef QUORATE_BACKUP_SUMMARY_H
#define QUORATE_BACKUP_SUMMARY_H

#include "backup/crypto.h"
#include "registry/backups.h"

enum { BACKUP_NAME_SIZE = sizeof("20260101T000000Z-0123abcd") - 1 };

/* The UTC time at which a backup began, and a random number. The order of the
 * texts is that of the backups. */
struct backup_name {
    char text[BACKUP_NAME_SIZE + 1];
};

struct backup_name backup_name_make(uint64_t time_s, uint32_t random);

/* Reads a name at the beginning of a text. */
bool backup_name_read(const char *text, struct backup_name *ret_name);

uint64_t backup_name_time_s(const struct backup_name *name);

/* A cluster. Clusters of the same first voters have the same id, so the first
 * epoch tells them apart. */
struct backup_cluster {
    uint64_t id;
    uint64_t born;
    uint64_t ancestors[BACKUPS_ANCESTORS_MAX]; /* registry/backups.h */
    uint8_t ancestor_count;
    struct backups_lineage lineage;
};

static inline bool backup_cluster_is(const struct backup_cluster *a,
                                     const struct backup_cluster *b)
{
    return a->id == b->id && a->born == b->born;
}

static inline bool backup_cluster_shares_lineage(const struct backup_cluster *a,
                                                 const struct backup_cluster *b)
{
    return a->lineage.key != 0 && a->lineage.key == b->lineage.key &&
           a->lineage.id == b->lineage.id;
}

static inline bool backup_cluster_is_copy(const struct backup_cluster *cluster)
{
    return backups_count_replaced(cluster->ancestors, cluster->ancestor_count) <
           cluster->ancestor_count;
}

struct backup_summary {
    /* These two are in the name of the object. */
    struct backup_name series; /* the name of its full backup */
    struct backup_name name;
    struct backup_cluster cluster;
    uint64_t epoch;      /* the cluster's greatest, at the end */
    uint64_t stop_epoch; /* of a final backup; else 0 */
    uint64_t began_ms;   /* Unix time */
    uint64_t duration_ms;
    uint64_t sandboxes;
    uint64_t copies;
    uint64_t unreadable;    /* those of both without their states */
    uint64_t states_size;   /* all states, uncompressed */
    uint64_t written_size;  /* its own packs and its manifest */
    uint64_t manifest_size; /* uncompressed */
    struct digest manifest_digest;
    bool is_moment; /* it has an object NAME.moment, or is final */
};

void summary_encode(struct buf *out, const struct backup_summary *summary);

/* Sets all fields but the names. ERR_CORRUPT. */
[[nodiscard]] int summary_decode(struct bytes bytes,
                                 struct backup_summary *ret_summary);

#endif
