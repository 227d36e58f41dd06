/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/dir_probe.h"

#include "base/err.h"
#include "base/mem.h"
#include "store/disk_calls.h"
#include "store/snapshot/snapshot_file.h"
#include "store/thread.h"
#include "store/wal/wal_mark.h"
#include "store/wal/wal_segment.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { ROUNDS_MIN = 3 }; /* in a row, before a problem is reported */

enum { DIRECTORY, STATES, JOURNAL, ENTRIES, IDENTITY, MARK, SEGMENT, WATCHED };

static_assert((int)WAL_SEGMENT_NAME_SIZE <= (int)DIR_PROBE_NAME_SIZE,
              "a segment's name fits");

/* The descriptor keeps the inode's number from being reused. */
struct watched {
    char name[DIR_PROBE_NAME_SIZE];
    int fd;          /* -1: the file hasn't existed yet */
    bool is_renamed; /* Quorate replaces it, so any inode will do */
    uint32_t misses; /* rounds in a row */
};

static const struct watched first_files[WATCHED] = {
    [DIRECTORY] = {.name = ".", .fd = -1},
    [STATES] = {.name = "state.mdb", .fd = -1},
    [JOURNAL] = {.name = "state.journal", .fd = -1},
    [ENTRIES] = {.name = "entries.mdb", .fd = -1},
    [IDENTITY] = {.name = "identity", .fd = -1, .is_renamed = true},
    [MARK] = {.name = WAL_MARK_NAME, .fd = -1, .is_renamed = true},
    [SEGMENT] = {.name = "", .fd = -1},
};

struct dir_probe {
    pthread_t thread;

    pthread_mutex_t mutex; /* guards the fields up to the next empty line */
    pthread_cond_t wake;
    struct dir_probe_result result;
    struct dir_probe_log needed;
    bool is_busy;
    bool must_write;
    bool is_closing;

    char dir[PATH_MAX]; /* the thread's own, from here on */
    struct watched files[WATCHED];
    bool lacks_mark; /* it is deleted, empty or overwritten */
    int write_fd;
    uint32_t failed_writes; /* in a row */
};

static void close_file(int *fd)
{
    if (*fd >= 0) {
        (void)close(*fd); /* it has no data that matters */
        *fd = -1;
    }
}

/* --- Paths ---------------------------------------------------------------- */

/* Watches the log's newest segment, since older ones are deleted in time. A
 * segment that was taken away leaves a gap, so it stays watched. */
static void follow_log(struct dir_probe *probe)
{
    struct watched *segment = &probe->files[SEGMENT];
    char name[WAL_SEGMENT_NAME_SIZE] = "";
    uint64_t newest;
    int rv = wal_mark_get(probe->files[DIRECTORY].fd, &newest);

    probe->lacks_mark = rv == ERR_NOT_FOUND || rv == ERR_MALFORMED;
    if (probe->lacks_mark || segment->misses >= ROUNDS_MIN) {
        return;
    }
    if (rv == 0) {
        wal_segment_name(newest, name);
    }
    if (strcmp(name, segment->name) != 0) {
        close_file(&segment->fd);
        segment->misses = 0;
        memcpy(segment->name, name, sizeof(name));
    }
}

static void open_new_files(struct dir_probe *probe)
{
    follow_log(probe);
    for (size_t i = DIRECTORY + 1; i < WATCHED; i++) {
        struct watched *file = &probe->files[i];

        if (file->fd < 0) {
            file->fd = openat(probe->files[DIRECTORY].fd, file->name,
                              O_PATH | O_CLOEXEC);
        }
    }
}

/* Other errors, such as EACCES or EIO, prove neither a loss nor a return. */
static void compare(const char *dir, struct watched *file)
{
    char path[PATH_MAX + DIR_PROBE_NAME_SIZE];
    struct stat found;
    struct stat held;

    (void)snprintf(path, sizeof(path), "%s/%s", dir, file->name);
    if (stat(path, &found) != 0) {
        file->misses += errno == ENOENT || errno == ENOTDIR;
    } else if (file->is_renamed) {
        file->misses = 0;
    } else if (fstat(file->fd, &held) == 0) {
        bool is_same =
            found.st_dev == held.st_dev && found.st_ino == held.st_ino;

        file->misses = is_same ? 0 : file->misses + 1;
    }
}

/* Without the directory, a file's path says nothing about the file. */
static const char *find_missing(struct dir_probe *probe)
{
    struct watched *files = probe->files;

    open_new_files(probe);
    compare(probe->dir, &files[DIRECTORY]);
    for (size_t i = DIRECTORY + 1; i < WATCHED; i++) {
        if (files[DIRECTORY].misses > 0 || files[i].fd < 0) {
            continue;
        }
        if (i == MARK && probe->lacks_mark) {
            files[i].misses++;
        } else {
            compare(probe->dir, &files[i]);
        }
    }
    for (size_t i = 0; i < WATCHED; i++) {
        if (files[i].misses >= ROUNDS_MIN) {
            return files[i].name;
        }
    }
    return "";
}

/* A new mark beside missing files would keep a directory from being deleted, or
 * from being moved back. */
static bool lacks_only_mark(const struct dir_probe *probe)
{
    for (size_t i = 0; i < WATCHED; i++) {
        if (i != MARK && probe->files[i].misses > 0) {
            return false;
        }
    }
    return probe->lacks_mark;
}

static bool is_absent(const struct dir_probe *probe, const char *name)
{
    struct stat found;

    return fstatat(probe->files[DIRECTORY].fd, name, &found, 0) != 0 &&
           errno == ENOENT;
}

/* Finds nothing while open files are missing, because all may be moved back. */
static struct dir_probe_log find_absent(const struct dir_probe *probe,
                                        struct dir_probe_log needed)
{
    uint64_t newest = wal_segment_number(probe->files[SEGMENT].name);
    struct dir_probe_log absent = {0};
    char name[DIR_PROBE_NAME_SIZE];

    for (size_t i = 0; i < WATCHED; i++) {
        if (probe->files[i].misses > 0) {
            return absent;
        }
    }
    snapshot_name(needed.snapshot, SNAPSHOT_WHOLE, name);
    if (is_absent(probe, name)) {
        absent.snapshot = needed.snapshot;
    }
    for (uint64_t number = needed.segment; number < newest; number++) {
        wal_segment_name(number, name);
        if (is_absent(probe, name)) {
            absent.segment = number;
        }
    }
    return absent;
}

/* --- Writing -------------------------------------------------------------- */

static bool open_own_file(struct dir_probe *probe)
{
    if (probe->write_fd < 0) {
        disk_call_begin();
        probe->write_fd = openat(probe->files[DIRECTORY].fd, "probe",
                                 O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
        disk_call_end();
    }
    return probe->write_fd >= 0;
}

/* Returns a lasting error, or 0. Other checks report a lack of space. */
static int try_write(struct dir_probe *probe)
{
    bool has_failed = !open_own_file(probe) ||
                      disk_pwrite(probe->write_fd, "\n", 1, 0) < 0 ||
                      disk_fdatasync(probe->write_fd) != 0;
    int error = has_failed && (errno == EROFS || errno == EIO) ? errno : 0;

    probe->failed_writes = error != 0 ? probe->failed_writes + 1 : 0;
    return probe->failed_writes >= ROUNDS_MIN ? error : 0;
}

/* --- The thread ----------------------------------------------------------- */

static struct dir_probe_result
run_round(struct dir_probe *probe, bool must_write, struct dir_probe_log needed)
{
    struct dir_probe_result result = {.write_error = 0};

    disk_call_begin();
    (void)snprintf(result.missing, sizeof(result.missing), "%s",
                   find_missing(probe));
    result.lacks_only_mark = lacks_only_mark(probe);
    result.absent = find_absent(probe, needed);
    disk_call_end();
    if (must_write || probe->failed_writes > 0) {
        result.write_error = try_write(probe);
    }
    return result;
}

static void free_probe(struct dir_probe *probe)
{
    for (size_t i = 0; i < WATCHED; i++) {
        close_file(&probe->files[i].fd);
    }
    close_file(&probe->write_fd);
    (void)pthread_cond_destroy(&probe->wake);
    (void)pthread_mutex_destroy(&probe->mutex);
    mem_free(probe);
}

static void *thread_main(void *arg)
{
    struct dir_probe *probe = (struct dir_probe *)arg;

    pthread_mutex_lock(&probe->mutex);
    while (!probe->is_closing) {
        bool must_write = probe->must_write;
        struct dir_probe_log needed = probe->needed;
        struct dir_probe_result result;

        if (!probe->is_busy) {
            pthread_cond_wait(&probe->wake, &probe->mutex);
            continue;
        }
        pthread_mutex_unlock(&probe->mutex);
        result = run_round(probe, must_write, needed);
        pthread_mutex_lock(&probe->mutex);
        probe->result = result;
        probe->is_busy = false;
    }
    pthread_mutex_unlock(&probe->mutex);
    free_probe(probe);
    return NULL;
}

/* --- For the loop --------------------------------------------------------- */

int dir_probe_open(const char *dir, struct dir_probe **ret_probe)
{
    struct dir_probe *probe = mem_alloc(sizeof(*probe));
    int rv = ERR_IO;

    if (probe == NULL) {
        return ERR_NOMEM;
    }
    memcpy(probe->files, first_files, sizeof(probe->files));
    probe->write_fd = -1;
    (void)pthread_mutex_init(&probe->mutex, NULL); /* cannot fail */
    thread_cond_init(&probe->wake);
    /* A relative path also works below a directory that can't be searched. */
    if (realpath(dir, probe->dir) == NULL) {
        (void)snprintf(probe->dir, sizeof(probe->dir), "%s", dir);
    }
    probe->files[DIRECTORY].fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (probe->files[DIRECTORY].fd >= 0) {
        open_new_files(probe);
        (void)open_own_file(probe); /* each write tries again */
        rv = thread_start(&probe->thread, thread_main, probe);
    }
    if (rv != 0) {
        free_probe(probe);
        return rv;
    }
    *ret_probe = probe;
    return 0;
}

/* The thread frees the probe. */
void dir_probe_close(struct dir_probe *probe)
{
    pthread_t thread;
    bool is_busy;

    if (probe == NULL) {
        return;
    }
    thread = probe->thread;
    pthread_mutex_lock(&probe->mutex);
    is_busy = probe->is_busy;
    probe->is_closing = true;
    pthread_cond_signal(&probe->wake);
    pthread_mutex_unlock(&probe->mutex);
    (void)(is_busy ? pthread_detach(thread) : pthread_join(thread, NULL));
}

void dir_probe_begin(struct dir_probe *probe, bool must_write,
                     struct dir_probe_log needed)
{
    pthread_mutex_lock(&probe->mutex);
    if (!probe->is_busy) {
        probe->is_busy = true;
        probe->must_write = must_write;
        probe->needed = needed;
        pthread_cond_signal(&probe->wake);
    }
    pthread_mutex_unlock(&probe->mutex);
}

struct dir_probe_result dir_probe_result(struct dir_probe *probe)
{
    struct dir_probe_result result;

    pthread_mutex_lock(&probe->mutex);
    result = probe->result;
    probe->result.lacks_only_mark = false;
    pthread_mutex_unlock(&probe->mutex);
    return result;
}
