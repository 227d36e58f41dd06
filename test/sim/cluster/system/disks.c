/* SPDX-License-Identifier: Apache-2.0
 * Crashes and power cuts at any write or flush. A disk keeps the old content of
 * each sector that was written but not flushed. A crash copies the directory,
 * and a power cut also turns random sectors back in the copy. The member then
 * closes on the original, unheard, and the copy replaces it.
 *
 * Names and sizes of files count as flushed at once. */
#include "base/ensure.h"
#include "base/numbers.h"
#include "sim/cluster/system/system.h"
#include "store/disk_calls.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SECTOR_SIZE = 512, IDLE_CRASH_MS = 300, DEPTH_MAX = 8 };

struct sector {
    ino_t file;
    ino_t copy; /* of the file, after a crash; 0: it has no name any more */
    off_t offset;
    uint64_t write; /* its number */
    uint8_t before[SECTOR_SIZE];
};

struct disk {
    struct host *host;
    struct rng rng;
    uint64_t slow_until_ms;
    uint32_t slow_ms;
    uint64_t write_count;
    uint32_t flush_count;
    struct sector *sectors; /* unflushed; the oldest first */
    size_t count;
    size_t room;

    uint32_t calls_left; /* until the planned crash; 0: there is none */
    uint64_t crash_ms;   /* at the latest; 0: the member hasn't run yet */
    uint32_t percent;
    bool has_crashed;
};

struct disk *disk_new(struct host *host)
{
    struct disk *disk = calloc(1, sizeof(*disk));

    ensure(disk != NULL);
    disk->host = host;
    world_stream(&disk->rng, "disk", host_index(host));
    return disk;
}

uint64_t disk_due_ms(void)
{
    struct disk *disk = world.current->disk;
    const bool is_slow = world.now_ms < disk->slow_until_ms;

    return world.now_ms + rng_below(&disk->rng, is_slow
                                                    ? disk->slow_ms
                                                    : world.shape.disk_ms + 1);
}

void disk_slow_down(struct disk *disk, uint32_t for_ms, uint32_t latency_ms)
{
    disk->slow_until_ms = world.now_ms + for_ms;
    disk->slow_ms = latency_ms;
}

void disk_repair(struct disk *disk)
{
    disk->slow_until_ms = 0;
    disk->calls_left = 0;
}

/* The product counts for the whole process, which has many members here. */
uint32_t disk_calls_flushed(void)
{
    return world.current->disk->flush_count;
}

/* No flush takes long enough to count as hanging. */
uint64_t disk_calls_sample(struct disk_calls_view *view, uint64_t now_ms)
{
    (void)view;
    (void)now_ms;
    return 0;
}

/* --- Copies --------------------------------------------------------------- */

static void join(char path[DISK_PATH_SIZE], const char *dir, const char *name)
{
    ensure(snprintf(path, DISK_PATH_SIZE, "%s/%s", dir, name) < DISK_PATH_SIZE);
}

static int remove_file(const char *path, const struct stat *status, int type,
                       struct FTW *place)
{
    (void)status;
    (void)type;
    (void)place;
    return remove(path);
}

void disk_remove_tree(const char *path)
{
    ensure(nftw(path, remove_file, DEPTH_MAX, FTW_DEPTH | FTW_PHYS) == 0 ||
           errno == ENOENT);
}

/* Turns sectors back from the newest write to the oldest, so that each ends
 * with a content that it once had. Returns their number. */
static size_t copy_file(struct disk *disk, const char *from, const char *to,
                        uint32_t percent)
{
    const int source = open(from, O_RDONLY | O_CLOEXEC);
    const int copy = open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    struct stat old;
    struct stat new;
    size_t lost = 0;

    ensure(fstat(source, &old) == 0 && fstat(copy, &new) == 0);
    ensure(sendfile(copy, source, NULL, (size_t)old.st_size) == old.st_size);
    for (size_t i = disk->count; i-- > 0;) {
        struct sector *sector = &disk->sectors[i];
        size_t size;

        if (sector->file != old.st_ino || sector->offset >= old.st_size) {
            continue;
        }
        sector->copy = new.st_ino;
        size = size_min(SECTOR_SIZE, (size_t)(old.st_size - sector->offset));
        if (percent == 100 || rng_below(&disk->rng, 100) < percent) {
            ensure(pwrite(copy, sector->before, size, sector->offset) > 0);
            lost++;
        }
    }
    ensure(close(source) == 0 && close(copy) == 0);
    return lost;
}

/* In the order of the names, since the file system's order isn't repeatable. */
/* NOLINTNEXTLINE(misc-no-recursion): as deep as a data directory */
static void copy_tree(struct disk *disk, const char *from_dir,
                      const char *to_dir, uint32_t percent)
{
    struct dirent **entries;
    const int count = scandir(from_dir, &entries, NULL, alphasort);

    ensure(mkdir(to_dir, 0700) == 0);
    if (count < 0) {
        ensure(errno == ENOENT);
        return;
    }
    for (int i = 0; i < count; i++) {
        char from[DISK_PATH_SIZE];
        char to[DISK_PATH_SIZE];

        join(from, from_dir, entries[i]->d_name);
        join(to, to_dir, entries[i]->d_name);
        if (entries[i]->d_type != DT_DIR) {
            world.outcome->tallies[TALLY_OF_LOST_SECTORS] +=
                copy_file(disk, from, to, percent);
        } else if (entries[i]->d_name[0] != '.') {
            copy_tree(disk, from, to, percent);
        }
        free(entries[i]);
    }
    free(entries);
}

void disk_copy_flushed(struct disk *disk, const char *name, const char *to_dir)
{
    char from[DISK_PATH_SIZE];
    char to[DISK_PATH_SIZE];

    ensure(world.current == &world.observer && !disk->has_crashed);
    join(from, disk->host->name, name);
    join(to, to_dir, name);
    if (access(from, F_OK) == 0) {
        (void)copy_file(disk, from, to, 100);
    }
}

/* --- Crashes -------------------------------------------------------------- */

static void path_of_copy(const struct disk *disk, char path[DISK_PATH_SIZE])
{
    (void)snprintf(path, DISK_PATH_SIZE, "%s.crashed", disk->host->name);
}

/* If only the process is killed, its writes are still unflushed afterwards. */
void disk_crash(struct disk *disk, uint32_t percent)
{
    struct host *const current = world.current;
    char copy[DISK_PATH_SIZE];
    size_t kept = 0;

    ensure(!disk->has_crashed);
    trace("%s crashes, and loses %u %% of %zu sectors", disk->host->name,
          percent, disk->count);
    for (size_t i = 0; i < disk->count; i++) {
        disk->sectors[i].copy = 0;
    }
    path_of_copy(disk, copy);
    world.current = &world.observer;
    copy_tree(disk, disk->host->name, copy, percent);
    world.current = current;
    for (size_t i = 0; percent == 0 && i < disk->count; i++) {
        if (disk->sectors[i].copy != 0) {
            disk->sectors[kept] = disk->sectors[i];
            disk->sectors[kept++].file = disk->sectors[i].copy;
        }
    }
    disk->count = kept;
    disk->calls_left = 0;
    disk->has_crashed = true;
    if (percent > 0) {
        disk->host->dark_until_ms = world.now_ms + disk->host->pause_ms;
    }
}

bool disk_has_crashed(const struct disk *disk)
{
    return disk->has_crashed;
}

void disk_plan_crash(struct disk *disk, uint32_t calls, uint32_t percent)
{
    ensure(calls > 0);
    disk->calls_left = calls;
    disk->crash_ms = 0;
    disk->percent = percent;
}

bool disk_step(struct disk *disk)
{
    if (disk->calls_left > 0 && disk->crash_ms == 0) {
        disk->crash_ms = world.now_ms + IDLE_CRASH_MS;
    } else if (disk->calls_left > 0 && world.now_ms >= disk->crash_ms) {
        disk_crash(disk, disk->percent);
    }
    return !disk->has_crashed;
}

void disk_release(struct disk *disk)
{
    char copy[DISK_PATH_SIZE];

    if (disk->has_crashed) {
        path_of_copy(disk, copy);
        disk_remove_tree(disk->host->name);
        ensure(rename(copy, disk->host->name) == 0);
        disk->has_crashed = false;
    }
}

void disk_wipe(struct disk *disk)
{
    ensure(!disk->has_crashed);
    disk_remove_tree(disk->host->name);
    disk->count = 0;
}

/* --- Writes and flushes --------------------------------------------------- */

static void count_call(struct disk *disk)
{
    if (disk->calls_left > 0 && --disk->calls_left == 0) {
        disk_crash(disk, disk->percent);
    }
}

static struct sector *add_sector(struct disk *disk)
{
    if (disk->count == disk->room) {
        disk->room = 2 * disk->room + 64;
        disk->sectors =
            reallocarray(disk->sectors, disk->room, sizeof(struct sector));
        ensure(disk->sectors != NULL);
    }
    return &disk->sectors[disk->count++];
}

uint64_t disk_before_write(struct disk *disk, int fd, ino_t file, off_t offset,
                           size_t size)
{
    const size_t lead = (size_t)offset % SECTOR_SIZE;
    const size_t count = (lead + size + SECTOR_SIZE - 1) / SECTOR_SIZE;
    const off_t first = offset - (off_t)lead;
    uint8_t *before;

    count_call(disk);
    if (disk->has_crashed || size == 0) {
        return ++disk->write_count;
    }
    before = calloc(count, SECTOR_SIZE);
    ensure(before != NULL);
    ensure(pread(fd, before, count * SECTOR_SIZE, first) >= 0);
    disk->write_count++;
    for (size_t i = 0; i < count; i++) {
        struct sector *sector = add_sector(disk);

        sector->file = file;
        sector->offset = first + (off_t)(i * SECTOR_SIZE);
        sector->write = disk->write_count;
        memcpy(sector->before, before + i * SECTOR_SIZE, SECTOR_SIZE);
    }
    free(before);
    return disk->write_count;
}

/* Forgets what the writes up to `last` have replaced in a range of a file. */
static void forget(struct disk *disk, ino_t file, uint64_t last, off_t from,
                   off_t to)
{
    size_t kept = 0;

    for (size_t i = 0; i < disk->count && !disk->has_crashed; i++) {
        const struct sector *sector = &disk->sectors[i];

        if (sector->file != file || sector->write > last ||
            sector->offset < from || sector->offset > to) {
            if (kept != i) {
                disk->sectors[kept] = *sector;
            }
            kept++;
        }
    }
    disk->count = disk->has_crashed ? disk->count : kept;
}

void disk_forget_file(struct disk *disk, ino_t file)
{
    forget(disk, file, NEVER, 0, INT64_MAX);
}

/* A flush covers only the writes before its beginning, and only once it has
 * returned. */
void disk_flush(struct disk *disk, ino_t file, uint64_t write)
{
    const uint64_t last = write != 0 ? write : disk->write_count;
    off_t from = write != 0 ? INT64_MAX : 0;
    off_t to = write != 0 ? 0 : INT64_MAX;

    for (size_t i = 0; write != 0 && i < disk->count; i++) {
        if (disk->sectors[i].write == write) {
            to = disk->sectors[i].offset;
            from = to < from ? to : from;
        }
    }
    threads_sleep_until(disk_due_ms());
    count_call(disk);
    forget(disk, file, last, from, to);
    disk->flush_count++;
}
