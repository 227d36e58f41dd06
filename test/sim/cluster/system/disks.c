/* SPDX-License-Identifier: Apache-2.0
 * Crashes and power cuts at any write or flush. A disk keeps the old content of
 * each sector that was written but not flushed. A crash copies the directory,
 * and a power cut also turns random sectors, sizes and names back in the copy.
 * The member then closes on the original, unheard, and the copy replaces it.
 */
#include "base/ensure.h"
#include "base/numbers.h"
#include "sim/cluster/oracle/oracle.h"
#include "sim/cluster/system/disk.h"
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

enum { IDLE_CRASH_MS = 300, DEPTH_MAX = 8 };

/* What a copy lacks of the unflushed changes. */
struct loss {
    uint32_t percent; /* of the sectors */
    bool is_by_pages;
    bool has_old_sizes;
    bool has_old_names;
    uint64_t seed;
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
    delays_excuse(for_ms + latency_ms);
}

void disk_repair(struct disk *disk)
{
    disk->slow_until_ms = 0;
    disk->full_until_ms = 0;
    disk->failing_until_ms = 0;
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

void disk_join(char path[DISK_PATH_SIZE], const char *dir, const char *name)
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

static bool is_lost(const struct sector *sector, const struct loss *loss)
{
    struct rng rng;

    rng_init(&rng, loss->seed + (sector->write << 32) +
                       (uint64_t)sector->offset /
                           (loss->is_by_pages ? PAGE_SIZE : SECTOR_SIZE));
    return rng_below(&rng, 100) < loss->percent;
}

/* Turns sectors back from the newest write to the oldest, so that each ends
 * with a content that it once had. */
static void copy_open_file(struct disk *disk, int source, const char *to,
                           const struct loss *loss)
{
    const int copy = open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    struct stat old;
    struct stat new;
    off_t size = 0;

    ensure(fstat(source, &old) == 0 && fstat(copy, &new) == 0);
    ensure(sendfile(copy, source, &size, (size_t)old.st_size) == old.st_size);
    for (size_t i = disk->count; i-- > 0;) {
        struct sector *sector = &disk->sectors[i];

        if (sector->file != old.st_ino || sector->offset >= old.st_size) {
            continue;
        }
        sector->copy = new.st_ino;
        if (is_lost(sector, loss)) {
            ensure(pwrite(copy, sector->before,
                          size_min(SECTOR_SIZE,
                                   (size_t)(old.st_size - sector->offset)),
                          sector->offset) > 0);
            world.outcome->tallies[TALLY_OF_LOST_SECTORS] += loss->seed != 0;
        }
        if (loss->has_old_sizes && sector->old_size < size) {
            size = sector->old_size;
        }
    }
    ensure(size == old.st_size || ftruncate(copy, size) == 0);
    ensure(close(copy) == 0);
}

static void copy_file(struct disk *disk, const char *from, const char *to,
                      const struct loss *loss)
{
    const int source = open(from, O_RDONLY | O_CLOEXEC);

    copy_open_file(disk, source, to, loss);
    ensure(close(source) == 0);
}

/* In the order of the names, since the file system's order isn't repeatable. */
/* NOLINTNEXTLINE(misc-no-recursion): as deep as a data directory */
static void copy_tree(struct disk *disk, const char *from_dir,
                      const char *to_dir, const struct loss *loss)
{
    const bool has_old_names =
        loss->has_old_names && strcmp(from_dir, disk->host->name) == 0;
    struct dirent **entries = NULL;
    const int count = scandir(from_dir, &entries, NULL, alphasort);
    char from[DISK_PATH_SIZE];
    char to[DISK_PATH_SIZE];

    ensure((count >= 0 || errno == ENOENT) && mkdir(to_dir, 0700) == 0);
    for (int i = 0; i < count; i++) {
        disk_join(from, from_dir, entries[i]->d_name);
        disk_join(to, to_dir, entries[i]->d_name);
        if (entries[i]->d_type != DT_DIR && !has_old_names) {
            copy_file(disk, from, to, loss);
        } else if (entries[i]->d_type == DT_DIR &&
                   entries[i]->d_name[0] != '.') {
            copy_tree(disk, from, to, loss);
        }
        free(entries[i]);
    }
    free(entries);
    for (size_t i = 0; has_old_names && i < disk->name_count; i++) {
        disk_join(to, to_dir, disk->names[i].text);
        copy_open_file(disk, disk->names[i].fd, to, loss);
    }
}

void disk_copy_flushed(struct disk *disk, const char *name, const char *to_dir)
{
    char from[DISK_PATH_SIZE];
    char to[DISK_PATH_SIZE];

    ensure(world.current == &world.observer && !disk->has_crashed);
    disk_join(from, disk->host->name, name);
    disk_join(to, to_dir, name);
    if (access(from, F_OK) == 0) {
        copy_file(disk, from, to, &(struct loss){.percent = 100});
    }
}

static void copy_with_loss(struct disk *disk, const char *to_dir,
                           uint32_t percent)
{
    struct host *const current = world.current;
    const uint64_t bits = rng_next(&disk->rng);
    const struct loss loss = {.percent = percent,
                              .is_by_pages = (bits & 1) != 0,
                              .has_old_sizes = percent > 0 && (bits & 2) != 0,
                              .has_old_names = percent > 0 && (bits & 4) != 0,
                              .seed = bits | 1};

    if (percent > 0) {
        trace("by %s, with %s sizes and %s names",
              loss.is_by_pages ? "pages" : "sectors",
              loss.has_old_sizes ? "old" : "new",
              loss.has_old_names ? "old" : "new");
    }
    world.current = &world.observer;
    copy_tree(disk, disk->host->name, to_dir, &loss);
    world.current = current;
}

void disk_copy_all(struct disk *disk, const char *to_dir)
{
    copy_with_loss(disk, to_dir, 0);
}

/* --- Crashes -------------------------------------------------------------- */

static void path_of_copy(const struct disk *disk, char path[DISK_PATH_SIZE])
{
    (void)snprintf(path, DISK_PATH_SIZE, "%s.crashed", disk->host->name);
}

/* If only the process is killed, its writes are still unflushed afterwards. */
void disk_crash(struct disk *disk, uint32_t percent)
{
    char copy[DISK_PATH_SIZE];
    size_t kept = 0;

    ensure(!disk->has_crashed);
    trace("%s crashes, and loses %u %% of %zu sectors", disk->host->name,
          percent, disk->count);
    for (size_t i = 0; i < disk->count; i++) {
        disk->sectors[i].copy = 0;
    }
    path_of_copy(disk, copy);
    copy_with_loss(disk, copy, percent);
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
        names_renew(disk, true);
    }
}

void disk_wipe(struct disk *disk)
{
    ensure(!disk->has_crashed);
    disk_remove_tree(disk->host->name);
    disk_take_as_flushed(disk);
}

void disk_take_as_flushed(struct disk *disk)
{
    disk->count = 0;
    names_renew(disk, true);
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
    ssize_t known;

    count_call(disk);
    if (disk->has_crashed || size == 0) {
        return ++disk->write_count;
    }
    before = calloc(count, SECTOR_SIZE);
    ensure(before != NULL);
    known = pread(fd, before, count * SECTOR_SIZE, first);
    ensure(known >= 0);
    disk->write_count++;
    for (size_t i = 0; i < count; i++) {
        struct sector *sector = add_sector(disk);

        sector->file = file;
        sector->offset = first + (off_t)(i * SECTOR_SIZE);
        sector->write = disk->write_count;
        sector->old_size =
            (size_t)known < lead + size ? first + known : INT64_MAX;
        sector->is_dropped = false;
        memcpy(sector->before, before + i * SECTOR_SIZE, SECTOR_SIZE);
    }
    free(before);
    return disk->write_count;
}

/* Returns whether one of the writes up to `last` has its page after all. */
static bool is_rewritten(const struct disk *disk, size_t at, uint64_t last)
{
    const struct sector *dropped = &disk->sectors[at];

    for (size_t i = at + 1; i < disk->count; i++) {
        const struct sector *later = &disk->sectors[i];

        if (later->file == dropped->file && !later->is_dropped &&
            later->write <= last &&
            later->offset / PAGE_SIZE == dropped->offset / PAGE_SIZE) {
            return true;
        }
    }
    return false;
}

/* Forgets what the writes up to `last` have replaced in a range of a file. */
static void forget(struct disk *disk, ino_t file, uint64_t last, off_t from,
                   off_t to)
{
    size_t kept = 0;

    for (size_t i = 0; i < disk->count && !disk->has_crashed; i++) {
        struct sector *sector = &disk->sectors[i];

        if (sector->file == file && sector->write <= last) {
            sector->old_size = INT64_MAX;
        }
        if (sector->file != file || sector->write > last ||
            sector->offset < from || sector->offset > to ||
            (sector->is_dropped && last != NEVER &&
             !is_rewritten(disk, i, last))) {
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

/* As Linux does, it keeps the pages in its cache, but takes them as written. */
static void drop(struct disk *disk, ino_t file, uint64_t write)
{
    for (size_t i = 0; i < disk->count; i++) {
        struct sector *sector = &disk->sectors[i];

        sector->is_dropped |=
            sector->file == file && (write == 0 || sector->write == write);
    }
}

/* A flush covers only the writes before its beginning, and only once it has
 * returned. */
int disk_flush(struct disk *disk, ino_t file, uint64_t write)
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
    if (disk_check_call(disk, DISK_FLUSHES_FAIL) != 0) {
        drop(disk, file, write);
        return EIO;
    }
    forget(disk, file, last, from, to);
    disk->flush_count++;
    return 0;
}
