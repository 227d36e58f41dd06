/* SPDX-License-Identifier: Apache-2.0
 * What disks.c, names.c and failures.c share. */
#ifndef QUORATE_TEST_SIM_CLUSTER_SYSTEM_DISK_H
#define QUORATE_TEST_SIM_CLUSTER_SYSTEM_DISK_H

#include "sim/cluster/system/system.h"

enum { SECTOR_SIZE = 512, PAGE_SIZE = 4096, NAMES_MAX = 96 };

/* A sector that was written, but not flushed. */
struct sector {
    ino_t file;
    ino_t copy; /* of the file, after a crash; 0: it has no name any more */
    off_t offset;
    off_t old_size; /* of the file, if the write made it grow; else INT64_MAX */
    uint64_t write; /* its number */
    bool is_dropped; /* by a failed flush: only a new write stores it */
    uint8_t before[SECTOR_SIZE];
};

struct disk {
    struct host *host;
    struct rng rng;
    uint64_t slow_until_ms;
    uint32_t slow_ms;
    uint64_t write_count;
    uint32_t flush_count;
    struct sector *sectors; /* the oldest first */
    size_t count;
    size_t room;

    /* The files of the data directory, as of its last flush. */
    struct flushed_name {
        char text[DISK_PATH_SIZE];
        ino_t file;
        int fd; /* keeps a file that was deleted since */
    } names[NAMES_MAX];
    size_t name_count;

    uint64_t full_until_ms;
    uint64_t failing_until_ms;
    enum disk_failure failure;
    bool has_failed; /* since the member's last start */

    uint32_t calls_left; /* until the planned crash; 0: there is none */
    uint64_t crash_ms;   /* at the latest; 0: the member hasn't run yet */
    uint32_t percent;
    bool has_crashed;
};

void disk_join(char path[DISK_PATH_SIZE], const char *dir, const char *name);
/* Forgets the flushed names, and takes the present ones if `are_flushed`. */
void names_renew(struct disk *disk, bool are_flushed);

#endif
