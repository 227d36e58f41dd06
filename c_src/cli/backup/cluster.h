/* SPDX-License-Identifier: Apache-2.0
 * What a backup command needs to know about a cluster. Errors as in
 * session.h. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_CLUSTER_H
#define QUORATE_CLI_BACKUP_CLUSTER_H

#include "backup/manifest.h"
#include "cli/client/session.h"
#include "cluster/descriptor.h"
#include "registry/merges.h"

struct cluster_view {
    struct backup_cluster cluster;
    struct descriptor member; /* that was asked */
    uint32_t version;
    bool is_merging;                    /* into another cluster */
    uint64_t merged[MERGE_SOURCES_MAX]; /* clusters that have merged into it */
    size_t merged_count;
    uint64_t leases;
    uint64_t applied_epoch; /* when it said that */
    /* backup_manager:status() */
    enum backups_phase phase;
    bool awaits_restore;
    bool has_failover; /* a new cluster would continue its lineage */
    bool is_successor;
    bool is_taking_over;
    bool is_hold_pending; /* node/postgres/work_hold.c */
    bool is_cutoff_pending;
    char restored_name[BACKUPS_NAME_SIZE_MAX + 1];
    uint64_t since;
    uint64_t repository;
    uint64_t epoch;
    uint64_t sandboxes;
    uint64_t copies;
    char last_name[BACKUPS_NAME_SIZE_MAX + 1]; /* of its last backup */
    struct backups_repositories used;
};

/* Asks the member, after a linearizable read. */
[[nodiscard]] int cluster_view_ask(struct member_session *session,
                                   struct cluster_view *ret_view);

/* As cluster_view_ask(), but waits up to `timeout_ms` for the end of a
 * takeover. */
[[nodiscard]] int cluster_view_await(struct member_session *session,
                                     uint32_t timeout_ms,
                                     struct cluster_view *ret_view);

/* Asks the member what it has in memory, also without a majority. */
[[nodiscard]] int cluster_view_ask_local(struct member_session *session,
                                         struct cluster_view *ret_view);

/* Returns whether the cluster is that cluster, or has taken over its sandboxes
 * by a merge or through PostgreSQL. */
bool cluster_view_contains(const struct cluster_view *view,
                           const struct backup_cluster *cluster);

/* Returns the row of a cluster, or of its successor, among the other clusters
 * in store_manager:status(); empty: none. */
struct bytes cluster_find_row(struct bytes status,
                              const struct backup_cluster *cluster);

/* The 16 digits of a cluster's id. */
struct cluster_text {
    char text[17];
};
struct cluster_text cluster_text(uint64_t id);

/* Appends the members and the labels of the workers to a manifest. */
[[nodiscard]] int cluster_save(struct member_session *session,
                               const struct cluster_view *view,
                               struct buf *manifest);

/* Gives the workers their labels, and counts those that the cluster doesn't
 * know. */
[[nodiscard]] int cluster_restore_labels(struct member_session *session,
                                         const struct manifest *manifest,
                                         uint64_t *ret_skipped);

#endif
