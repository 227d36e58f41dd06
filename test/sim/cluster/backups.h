/* SPDX-License-Identifier: Apache-2.0
 * The backup that the operator is taking.
 *
 *   backups.c         takes it
 *   backup_moments.c  checks that it is one moment
 *   restores.c        restores it */
#ifndef QUORATE_TEST_SIM_CLUSTER_BACKUPS_H
#define QUORATE_TEST_SIM_CLUSTER_BACKUPS_H

#include "command/backup_record.h"
#include "etf/build.h"
#include "etf/term.h"
#include "sim/cluster/world.h"

enum { BACKUP_BYTES_MAX = 2 * 1024 * 1024, BACKUP_ITEMS_MAX = 256 };

struct backup {
    bool is_final;
    bool is_patient; /* its calls must succeed in the end */
    bool has_failed; /* it is then given up */
    bool is_moment;  /* by the word of a member */
    uint64_t began;  /* in the order of the history */
    struct item {
        struct buf record;
        struct buf state;
    } items[BACKUP_ITEMS_MAX];
    size_t count;
    size_t copy_count;
    uint64_t stamps;
    struct buf releases;
};

extern struct backup backup;
extern struct buf backup_arguments; /* of the call that was begun */

/* Begins a list with one map. */
struct term_map backup_begin_call(void);
/* Returns the answer, or nothing once the backup has failed. */
struct bytes backup_finish_call(const char *function);
/* The text is that of the map, or empty for a call without arguments. */
struct bytes backup_call_with(const char *function, const char *text);
struct backup_record backup_decode(struct bytes bytes);

/* These fill `backup`. The second also repeats its reads, and checks the moment
 * if a member claims one. */
void backup_copy(void);
void backup_copy_one_moment(void);
void backup_free(struct backup *freed);

/* Returns the write that a backup has for an id; 0: none. */
uint64_t backup_number(const struct backup *of, size_t id);

/* Fails unless the states are those of one moment. */
void backup_check_moment(const struct backup *checked, const char *what);

#endif
