/* SPDX-License-Identifier: Apache-2.0
 * Verifies and prunes a repository. Errors as in repository.h. */
#ifndef QUORATE_BACKUP_UPKEEP_H
#define QUORATE_BACKUP_UPKEEP_H

#include "backup/repository.h"

struct verification {
    /* Called with a sentence for each problem. */
    void (*problem)(void *arg, struct bytes sentence);
    /* Called now and then with the bytes of packs; may be NULL. */
    void (*progress)(void *arg, uint64_t done, uint64_t total);
    void *arg;
    /* The results. */
    uint64_t backups;
    uint64_t damaged;    /* backups that can't be restored */
    uint64_t partial;    /* backups that lack states */
    uint64_t problems;   /* also in other objects */
    uint64_t states;     /* that were checked; shared ones count once */
    uint64_t size;       /* of their packs */
    uint64_t unfinished; /* objects of backups without a summary */
};

/* Reads all backups, erasures and marks, or only the backup with this name, and
 * checks the digest of each state. Damage is in the results, and is no error.
 */
[[nodiscard]] int upkeep_verify(struct repository *repository, const char *name,
                                struct verification *verification);

enum {
    UPKEEP_SERIES_MIN = 2,
    UPKEEP_UNFINISHED_AGE_S = 24 * 3600,
};

struct pruning {
    uint64_t series_kept;
    uint64_t backups; /* this and the next: deleted */
    uint64_t objects;
    uint64_t size;
};

/* Deletes the series before the newest `keep` that have a complete backup, and
 * full backups that began a day ago and never finished. */
[[nodiscard]] int upkeep_prune(struct repository *repository, uint32_t keep,
                               struct pruning *ret_pruning);

/* Returns whether an object belongs to a backup without a summary. */
bool upkeep_is_unfinished(const struct repository *repository,
                          const char *name);

#endif
