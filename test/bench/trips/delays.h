/* SPDX-License-Identifier: Apache-2.0
 * The file by which trips_cluster.erl sets the delays of wire.c and disk.c. It
 * may change at any time. */
#ifndef QUORATE_TEST_BENCH_TRIPS_DELAYS_H
#define QUORATE_TEST_BENCH_TRIPS_DELAYS_H

#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>

enum { NODES = 3 };

struct delays {
    uint32_t link_us[NODES * NODES]; /* one way; by sender, then by receiver */
    uint32_t disk_us[NODES];         /* until a write is durable */
    uint32_t operation_us;           /* 1 / IOPS; 0: no limit */
    _Atomic uint32_t operations[NODES]; /* so far; counted by disk.c */
};

/* Maps the file that BENCH_DELAYS names, or returns NULL. */
static inline volatile struct delays *delays_map(void)
{
    const char *path = getenv("BENCH_DELAYS");
    int fd = path == NULL ? -1 : open(path, O_RDWR | O_CLOEXEC);
    void *map = mmap(NULL, sizeof(struct delays), PROT_READ | PROT_WRITE,
                     MAP_SHARED, fd, 0);

    return map == MAP_FAILED ? NULL : map;
}

static inline int64_t now_us(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

#endif
