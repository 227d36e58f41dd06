/* SPDX-License-Identifier: Apache-2.0
 * What the log knows about backups (docs/operations/backups.md). The commands
 * `quorate backup ...` do the work as clients; members never see a repository.
 *
 *   RUNNING ──BACKUP_STOP──> STOPPED ──BACKUP_RESUME──> RUNNING
 *      └─────IMPORT_BEGIN──> RESTORING ──IMPORT_END───> RUNNING
 *
 * Plain data: command/command_backups.c decides what may change. Since cluster
 * version 4. */
#ifndef QUORATE_REGISTRY_BACKUPS_H
#define QUORATE_REGISTRY_BACKUPS_H

#include "base/numbers.h"

#include <stdint.h>

enum {
    BACKUPS_NAME_SIZE_MAX = 32,
    BACKUPS_ANCESTORS_MAX = 16,
    BACKUPS_REPOSITORIES_MAX = 32,
    BACKUPS_LOCATION_SIZE_MAX = 255,
};

enum backups_phase {
    BACKUPS_RUNNING,
    BACKUPS_STOPPED,   /* for a final backup: no lease is granted */
    BACKUPS_RESTORING, /* no sandbox is created or placed */
};

enum backups_job : uint8_t { BACKUPS_CREATE, BACKUPS_DRILL, BACKUPS_JOBS };

/* The outcomes of backups, or of drills. Times are Unix times; 0: never. */
struct backups_result {
    uint64_t time_ms; /* end of the last success, which the next fields show */
    uint64_t duration_ms;
    uint64_t sandboxes;
    uint64_t size; /* of the states, bytes */
    char name[BACKUPS_NAME_SIZE_MAX + 1];
    uint64_t failed_ms; /* a failure after that success */
};

struct backups {
    enum backups_phase phase;
    /* STOPPED: the epoch of the stop. RESTORING: sandboxes with an earlier
     * creation epoch are left from the restore of another backup. */
    uint64_t since;
    /* STOPPED: the id of the repository. Else the random number of the last
     * restore command, which shuts out earlier commands. */
    uint64_t run;
    char restored_name[BACKUPS_NAME_SIZE_MAX + 1]; /* of the last restore */
    uint64_t restored_ms;                          /* its end; 0: none */
    /* The cluster of that backup, and the clusters that it was restored from.
     * This cluster never merges with them. */
    uint64_t ancestors[BACKUPS_ANCESTORS_MAX];
    uint8_t ancestor_count;
    uint64_t first_ms; /* the first backup or restore; 0: none */
    struct backups_result last[BACKUPS_JOBS];
};

/* What stays the same for clusters that take over from each other through
 * PostgreSQL, whose ids differ. All 0: there is no such database. */
struct backups_lineage {
    uint64_t key;         /* of the rows */
    uint64_t id;          /* from that key and the cluster's name */
    uint64_t restored_ms; /* end of the last restore or `store adopt` */
};

/* The repositories that the cluster has used, the latest first. Since cluster
 * version 5. cli/backup/location.c gives the fields their meaning. */
struct backups_repositories {
    struct backups_repository {
        uint64_t id;
        uint64_t place; /* a hash of the location, without symbolic links */
        char location[BACKUPS_LOCATION_SIZE_MAX + 1];
        char name[BACKUPS_NAME_SIZE_MAX + 1]; /* of the last backup there */
    } entries[BACKUPS_REPOSITORIES_MAX];
    uint8_t count;
};

/* A restore as a copy puts the complement of its source's id before that id.
 * Returns how many ancestors precede it, whose place the cluster has taken: all
 * of them, unless it is a copy or was restored from a backup of a copy. */
static inline uint8_t backups_count_replaced(const uint64_t *ancestors,
                                             uint8_t count)
{
    for (uint8_t i = 0; i + 1 < count; i++) {
        if (ancestors[i] == ~ancestors[i + 1]) {
            return i;
        }
    }
    return count;
}

static inline bool backups_is_copy(const struct backups *backups)
{
    return backups_count_replaced(backups->ancestors, backups->ancestor_count) <
           backups->ancestor_count;
}

static inline bool backups_has_ancestor(const struct backups *backups,
                                        uint64_t cluster)
{
    return u64_is_among(cluster, backups->ancestors, backups->ancestor_count);
}

#endif
