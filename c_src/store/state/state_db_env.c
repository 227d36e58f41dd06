/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_db_env.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "store/disk_calls.h"
#include "store/file.h"
#include "store/state/lmdb_version.h"
#include "store/state/state_places.h"
#include "store/state/state_values_mutation.h"
#include "store/unreadable.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum {
    PATH_SIZE_MAX = STATE_ENV_PATH_SIZE_MAX + 16,
    READERS_MAX = 16,
    META_PAGES = 2,    /* LMDB's first pages, of which the newer one counts */
    SECTOR_SIZE = 512, /* they use less than this */
    RESERVE_MIN = 4 * 1024 * 1024,
    RESERVE_SHARE = 64,          /* a 64th of the map */
    DISK_FULL_MAX = 1024 * 1024, /* bytes; less than a short write needs */
};

/* Shorter than the key of any id. */
static const char format_key[] = "F";
static const char format_value[] = "quorate state 1";
static const char format_places[] = "quorate state 2";
static const char log_end_key[] = "L";

int state_env_error(int status)
{
    switch (status) {
    case 0:
        return 0;
    case MDB_MAP_FULL:
    case MDB_TXN_FULL:
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
        return ERR_NO_SPACE;
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND:
    case MDB_INVALID:
        return ERR_CORRUPT;
    case MDB_VERSION_MISMATCH:
        return ERR_UNSUPPORTED;
    case ENOMEM:
        return ERR_NOMEM;
    default:
        return ERR_IO;
    }
}

/* --- Opening -------------------------------------------------------------- */

static int check_format(struct state_env *env, MDB_txn *txn)
{
    MDB_val key = state_val_of(format_key, strlen(format_key));
    MDB_val value;
    MDB_stat stat;
    int status = mdb_dbi_open(txn, NULL, 0, &env->dbi);

    if (status == 0) {
        status = mdb_stat(txn, env->dbi, &stat);
    }
    if (status != 0) {
        return state_env_error(status);
    }
    status = mdb_get(txn, env->dbi, &key, &value);
    if (status == 0) {
        env->has_places = bytes_is(state_bytes_of_val(&value), format_places);
        if (env->has_places) {
            return state_places_open(env, txn);
        }
        return bytes_is(state_bytes_of_val(&value), format_value)
                   ? 0
                   : ERR_UNSUPPORTED;
    }
    if (status != MDB_NOTFOUND) {
        return state_env_error(status);
    }
    if (stat.ms_entries != 0) {
        return ERR_CORRUPT;
    }
    value = state_val_of(format_value, strlen(format_value));
    return state_env_error(mdb_put(txn, env->dbi, &key, &value, 0));
}

int state_env_empty(MDB_txn *txn, MDB_dbi dbi)
{
    MDB_val key = state_val_of(format_key, strlen(format_key));
    MDB_val value = state_val_of(format_value, strlen(format_value));
    int status = mdb_drop(txn, dbi, 0);

    return state_env_error(status != 0 ? status
                                       : mdb_put(txn, dbi, &key, &value, 0));
}

/* A write of a meta page that has failed may still have reached the disk, and
 * LMDB undoes it only in the page cache. The next commit then reuses the pages
 * that the disk's meta page refers to, so a power cut would damage the file.
 * A flush alone would skip a page that the kernel has failed to write. */
static int flush_meta_pages(const struct state_env *env)
{
    uint8_t sector[SECTOR_SIZE];
    mdb_filehandle_t fd;
    MDB_stat stat;

    if (mdb_env_get_fd(env->env, &fd) != 0 ||
        mdb_env_stat(env->env, &stat) != 0) {
        return ERR_IO;
    }
    for (uint64_t page = 0; page < META_PAGES; page++) {
        const uint64_t offset = page * stat.ms_psize;

        if (file_read_at(fd, sector, sizeof(sector), offset) != 0) {
            return ERR_IO;
        }
        if (!file_write_at(fd, bytes_of(sector, sizeof(sector)), offset)) {
            return state_env_error(errno);
        }
    }
    return disk_fdatasync(fd) == 0 ? 0 : state_env_error(errno);
}

static int open_table(struct state_env *env)
{
    MDB_txn *txn;
    int status = mdb_txn_begin(env->env, NULL, 0, &txn);
    int rv;

    if (status != 0) {
        return state_env_error(status);
    }
    rv = flush_meta_pages(env);
    /* Only a file system that copies on write needs room for that, and it never
     * overwrites a page. A member has to start on a full disk. */
    if (rv == 0 || rv == ERR_NO_SPACE) {
        rv = check_format(env, txn);
    }
    if (rv != 0) {
        mdb_txn_abort(txn);
        return rv;
    }
    return state_env_error(mdb_txn_commit(txn));
}

/* Extends a truncated file with zeros. Reading behind its end would raise a
 * signal; with zeros, checksums show the loss. LMDB may leave free pages at the
 * end unwritten, but never a part of a page. */
static int restore_length(const struct state_env *env, const char *path)
{
    MDB_envinfo info;
    MDB_stat stat;
    struct stat file;
    uint64_t needed;
    int rv = 0;
    int fd = open(path, O_RDWR | O_CLOEXEC);

    if (fd < 0) {
        return ERR_IO;
    }
    if (mdb_env_info(env->env, &info) != 0 ||
        mdb_env_stat(env->env, &stat) != 0 || fstat(fd, &file) != 0) {
        rv = ERR_IO;
    } else {
        needed = ((uint64_t)info.me_last_pgno + 1) * stat.ms_psize;
        if ((uint64_t)file.st_size < needed &&
            file.st_size % stat.ms_psize != 0) {
            rv = ERR_CORRUPT;
        } else if ((uint64_t)file.st_size < needed &&
                   ftruncate(fd, (off_t)needed) != 0) {
            rv = errno == ENOSPC ? ERR_NO_SPACE : ERR_IO;
        }
    }
    return close(fd) == 0 ? rv : ERR_IO;
}

/* Makes the file's name durable. LMDB does that for its content. */
static int flush_dir(const char *dir)
{
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rv;

    if (fd < 0) {
        return ERR_IO;
    }
    rv = fsync(fd) == 0 ? 0 : ERR_IO;
    return close(fd) == 0 ? rv : ERR_IO;
}

static void on_assertion(MDB_env *env, const char *message)
{
    unreadable_exit(mdb_env_get_userctx(env), message);
}

static int open_env(struct state_env *env, const char *path, unsigned flags)
{
    int status = mdb_env_create(&env->env);

    if (status != 0) {
        env->env = NULL;
        return state_env_error(status);
    }
    status = mdb_env_set_userctx(env->env, env->path);
    if (status == 0) {
        status = mdb_env_set_assert(env->env, on_assertion);
    }
    if (status == 0) {
        status = mdb_env_set_mapsize(env->env, env->map_size);
    }
    if (status == 0) {
        status = mdb_env_set_maxreaders(env->env, READERS_MAX);
    }
    if (status == 0) {
        status = mdb_env_set_maxdbs(env->env, 1);
    }
    if (status == 0) {
        status = mdb_env_open(env->env, path,
                              MDB_NOSUBDIR | MDB_NORDAHEAD | MDB_NOTLS | flags,
                              0600);
    }
    return state_env_error(status);
}

/* Creates the file under another name first: LMDB refuses one that a power cut
 * has left half written. */
static int create_file(struct state_env *env, const char *path)
{
    char created[PATH_SIZE_MAX + 4];
    int rv;

    (void)snprintf(created, sizeof(created), "%s.new", path);
    if (unlink(created) != 0 && errno != ENOENT) {
        return ERR_IO;
    }
    rv = open_env(env, created, MDB_NOLOCK);
    if (rv == 0) {
        rv = open_table(env);
    }
    if (env->env != NULL) {
        mdb_env_close(env->env);
        env->env = NULL;
    }
    if (rv == 0 && rename(created, path) != 0) {
        rv = ERR_IO;
    }
    return rv == 0 ? flush_dir(env->dir) : rv;
}

static bool copies_on_write(const char *dir)
{
    static const uint32_t types[] = {0x9123683e /* btrfs */,
                                     0x2fc12fc1 /* ZFS */,
                                     0xca451a4e /* bcachefs */, 0};

    return file_system_is_one_of(dir, types);
}

/* LMDB maps its lock file for writing, which raises SIGBUS if a file system
 * that copies on write is full. There the file is opened by a link in memory,
 * beside which LMDB puts the lock file. No other process needs it. */
static int open_locked(struct state_env *env, const char *path)
{
    char dir[] = "/dev/shm/quorate-XXXXXX";
    char link[sizeof(dir) + 16];
    char lock[sizeof(dir) + 16];
    char target[PATH_MAX];
    int rv;

    if (!copies_on_write(env->dir) || realpath(path, target) == NULL ||
        mkdtemp(dir) == NULL) {
        return open_env(env, path, 0);
    }
    (void)snprintf(link, sizeof(link), "%s/state", dir);
    (void)snprintf(lock, sizeof(lock), "%s/state-lock", dir);
    rv = open_env(env, symlink(target, link) == 0 ? link : path, 0);
    /* What stays is tiny, and gone after a reboot. */
    (void)unlink(link);
    (void)unlink(lock);
    (void)rmdir(dir);
    return rv;
}

static int open_file(struct state_env *env)
{
    const char *path = env->path;
    int rv = 0;

    if (access(path, F_OK) != 0 && errno == ENOENT) {
        rv = create_file(env, path);
    }
    unreadable_use_file(path);
    rv = rv == 0 ? open_locked(env, path) : rv;
    rv = rv == 0 ? restore_length(env, path) : rv;
    rv = rv == 0 ? open_table(env) : rv;
    unreadable_use_file(NULL);
    return rv == 0 ? flush_dir(env->dir) : rv;
}

static void explain(struct buf *error, const char *dir, const char *name,
                    int rv)
{
    const char *remedy = "check the disk and the permissions";

    if (rv == ERR_CORRUPT) {
        remedy = "check the disk, and do not start this member on an empty or "
                 "older directory; see docs/operations/troubleshooting.md";
    } else if (rv == ERR_UNSUPPORTED) {
        remedy = "it was written by another version of Quorate";
    } else if (rv == ERR_NO_SPACE) {
        remedy = "free disk space, or raise state_map_size";
    }
    if (error != NULL) {
        buf_printf(error, "%s/%s: %s; %s", dir, name, err_text(rv), remedy);
    }
}

int state_env_open(struct state_env *env, const char *dir, uint64_t map_size,
                   struct buf *error)
{
    return state_env_open_file(env, dir, "state.mdb", map_size, error);
}

int state_env_open_file(struct state_env *env, const char *dir,
                        const char *name, uint64_t map_size, struct buf *error)
{
    size_t page_size = (size_t)sysconf(_SC_PAGESIZE);
    size_t dir_size = strlen(dir) + 1;
    int rv;

    if (dir_size > sizeof(env->dir)) {
        explain(error, dir, name, ERR_LIMIT);
        return ERR_IO;
    }
    *env = (struct state_env){.map_size =
                                  (size_t)map_size / page_size * page_size};
    memcpy(env->dir, dir, dir_size);
    (void)snprintf(env->path, sizeof(env->path), "%s/%s", dir, name);
    if (lmdb_has_other_format(env->path, error)) {
        return ERR_UNSUPPORTED;
    }
    pacing_init(&env->pacing, dir);
    file_tail_init(&env->tail, dir);
    env->reserve = env->map_size / RESERVE_SHARE / page_size * page_size;
    if (env->reserve < RESERVE_MIN) {
        env->reserve = RESERVE_MIN;
    }
    if (pthread_rwlock_init(&env->remap, NULL) != 0) {
        return ERR_NOMEM;
    }
    rv = open_file(env);
    if (rv != 0) {
        explain(error, dir, name, rv);
        state_env_close(env);
    }
    return rv;
}

int state_env_reopen(struct state_env *env)
{
    int rv;

    (void)pthread_rwlock_wrlock(&env->remap);
    if (env->env != NULL) {
        mdb_env_close(env->env);
    }
    rv = open_file(env);
    env->is_lost = rv != 0;
    (void)pthread_rwlock_unlock(&env->remap);
    return rv;
}

void state_env_close(struct state_env *env)
{
    if (env->env != NULL) {
        mdb_env_close(env->env);
        env->env = NULL;
    }
    (void)pthread_rwlock_destroy(&env->remap);
}

static int move_map(struct state_env *env, size_t size)
{
    int rv = ERR_IO;

    (void)pthread_rwlock_wrlock(&env->remap);
    if (!env->is_lost) {
        /* LMDB keeps the map at least as large as the used part. */
        rv = state_env_error(mdb_env_set_mapsize(env->env, size));
        env->is_lost = rv != 0;
    }
    (void)pthread_rwlock_unlock(&env->remap);
    return rv;
}

int state_env_grow(struct state_env *env)
{
    return move_map(env, env->map_size + env->reserve);
}

void state_env_shrink(struct state_env *env)
{
    /* The environment stores a failure. */
    if (move_map(env, env->map_size) != 0) {
        ensure(env->is_lost);
    }
}

int state_env_limit(struct state_env *env, size_t map_size)
{
    env->map_size = map_size;
    return move_map(env, map_size);
}

bool state_env_is_quiet(struct state_env *env)
{
    if (pthread_rwlock_trywrlock(&env->remap) != 0) {
        return false;
    }
    (void)pthread_rwlock_unlock(&env->remap);
    return true;
}

static int put_format(struct state_env *env, const char *format)
{
    MDB_val key = state_val_of(format_key, strlen(format_key));
    MDB_val value = state_val_of(format, strlen(format));
    MDB_txn *txn;
    int rv = state_env_error(mdb_txn_begin(env->env, NULL, 0, &txn));

    if (rv != 0) {
        return rv;
    }
    if (format == format_places) {
        rv = state_places_open(env, txn);
    }
    if (rv == 0) {
        rv = state_env_error(mdb_put(txn, env->dbi, &key, &value, 0));
    }
    if (rv != 0) {
        mdb_txn_abort(txn);
        return rv;
    }
    return state_env_error(mdb_txn_commit(txn));
}

int state_env_begin_places(struct state_env *env)
{
    int rv = put_format(env, format_places);

    env->has_places = env->has_places || rv == 0;
    return rv;
}

int state_env_get_log_end(const struct state_env *env, MDB_txn *txn,
                          struct state_log_end *ret_end)
{
    MDB_val key = state_val_of(log_end_key, strlen(log_end_key));
    struct state_log_end end = {0};
    MDB_val value;
    int status = mdb_get(txn, env->dbi, &key, &value);

    if (status == 0) {
        struct fields fields = fields_of(state_bytes_of_val(&value));

        end.generation = take_u64(&fields);
        end.number = take_u64(&fields);
        if (!fields_end(&fields)) {
            return ERR_CORRUPT;
        }
    } else if (status != MDB_NOTFOUND) {
        return state_env_error(status);
    }
    if (STATE_VALUES_IS_MUTATED(REPEATED)) {
        end = (struct state_log_end){0};
    }
    *ret_end = end;
    return 0;
}

int state_env_put_log_end(const struct state_env *env, MDB_txn *txn,
                          struct state_log_end end)
{
    MDB_val key = state_val_of(log_end_key, strlen(log_end_key));
    uint8_t bytes[16];
    MDB_val value = state_val_of(bytes, sizeof(bytes));

    big_endian_put(bytes, end.generation, 8);
    big_endian_put(bytes + 8, end.number, 8);
    return state_env_error(mdb_put(txn, env->dbi, &key, &value, 0));
}

void state_env_age(struct state_env *env)
{
    (void)put_format(env, env->has_places ? format_places : format_value);
}

bool state_env_is_disk_below(const struct state_env *env, uint64_t size)
{
    struct statvfs room;
    mdb_filehandle_t fd;

    return mdb_env_get_fd(env->env, &fd) == 0 && fstatvfs(fd, &room) == 0 &&
           (uint64_t)room.f_bavail * room.f_frsize < size;
}

bool state_env_is_disk_full(const struct state_env *env)
{
    struct stat file;
    mdb_filehandle_t fd;

    if (state_env_is_disk_below(env, DISK_FULL_MAX)) {
        return true;
    }
    if (mdb_env_get_fd(env->env, &fd) != 0 || fstat(fd, &file) != 0) {
        return false;
    }
    /* A quota or a limit shows only when the file grows. */
    if (fallocate(fd, 0, file.st_size, DISK_FULL_MAX) != 0) {
        return state_env_error(errno) == ERR_NO_SPACE;
    }
    /* If the additional room stays, it is used later. */
    (void)!ftruncate(fd, file.st_size);
    return false;
}

int state_env_begin_read(struct state_env *env, struct state_read *ret_read)
{
    int status = MDB_PANIC;

    *ret_read = (struct state_read){.was_on = unreadable_as_zeros(true)};
    (void)pthread_rwlock_rdlock(&env->remap);
    unreadable_use_file(env->path);
    if (!env->is_lost) {
        status = mdb_txn_begin(env->env, NULL, MDB_RDONLY, &ret_read->txn);
    }
    /* The writer thread reopens an environment that LMDB has given up. */
    return status == MDB_PANIC ? ERR_BUSY : state_env_error(status);
}

void state_env_end_read(struct state_env *env, const struct state_read *read)
{
    if (read->txn != NULL) {
        mdb_txn_abort(read->txn);
    }
    (void)pthread_rwlock_unlock(&env->remap);
    unreadable_use_file(NULL);
    (void)unreadable_as_zeros(read->was_on);
}
