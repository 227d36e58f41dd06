/* SPDX-License-Identifier: Apache-2.0
 * Disks that are full, or whose writes or flushes fail. On a full disk no file
 * can grow. */
#include "sim/cluster/oracle/oracle.h"
#include "sim/cluster/system/disk.h"

#include <errno.h>

enum { FAILING_PERCENT = 30 };

void disk_fill(struct disk *disk, uint32_t for_ms)
{
    disk->full_until_ms = world.now_ms + for_ms;
    delays_excuse(for_ms);
    world.full_until_ms = u64_max(world.full_until_ms, disk->full_until_ms);
}

void disk_fail(struct disk *disk, uint32_t for_ms, enum disk_failure failure)
{
    disk->failing_until_ms = world.now_ms + for_ms;
    disk->failure = failure;
    delays_excuse(for_ms);
    world.failing_until_ms =
        u64_max(world.failing_until_ms, disk->failing_until_ms);
}

bool disk_is_full(const struct disk *disk)
{
    return disk != NULL && world.now_ms < disk->full_until_ms;
}

static int refuse(struct disk *disk, int error, const char *what)
{
    trace("%s: %s", disk->host->name, what);
    tally(error == ENOSPC ? TALLY_OF_FULL_DISKS : TALLY_OF_DISK_ERRORS);
    disk->has_failed = true;
    return error;
}

int disk_check_growth(struct disk *disk)
{
    return disk_is_full(disk) ? refuse(disk, ENOSPC, "a file can't grow") : 0;
}

int disk_check_call(struct disk *disk, enum disk_failure call)
{
    if (world.now_ms >= disk->failing_until_ms || disk->failure != call ||
        disk->has_crashed || rng_below(&disk->rng, 100) >= FAILING_PERCENT) {
        return 0;
    }
    return refuse(disk, EIO,
                  call == DISK_WRITES_FAIL ? "a write fails" : "a flush fails");
}

bool disk_take_failure(struct disk *disk)
{
    const bool has_failed = disk->has_failed;

    disk->has_failed = false;
    return has_failed;
}
