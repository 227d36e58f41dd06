/* SPDX-License-Identifier: Apache-2.0
 * Small services of the operating system: randomness, digests, files, locks,
 * memory metrics, log lines. */
#ifndef QUORATE_IO_SYS_H
#define QUORATE_IO_SYS_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

#define SYS_ALTERNATE_SUFFIX ".alt"

struct settings;

/* getrandom(); never fails (aborts if the kernel has none). */
void sys_random(void *data, size_t size);

/* MD5, for the handshake. */
void sys_md5(struct bytes data, uint8_t ret_digest[16]);

/* Reads a whole file of at most `size_max` bytes: 0, ERR_NOT_FOUND, ERR_LIMIT,
 * ERR_IO. */
[[nodiscard]] int sys_read_file(const char *path, size_t size_max,
                                struct buf *ret_content);

/* Reads a cookie file by the rules of Erlang: one line of 1 to 255 printable
 * ASCII characters, including blanks at its end (else ERR_BADARG).
 * ERR_FORBIDDEN if others can read it: see sys_check_secret(). `error` gets a
 * line that says what is wrong and what to do. */
[[nodiscard]] int sys_read_cookie(const char *path, struct buf *ret_cookie,
                                  struct buf *error);

/* Reads the alternate cookie of a rotation, from the cookie file's path with
 * `.alt`. `ret_cookie` stays as it is if there is no such file. */
[[nodiscard]] int sys_read_alternate_cookie(const char *path,
                                            struct buf *ret_cookie,
                                            struct buf *error);

/* Returns a number that tells cookies apart without revealing them; not 0,
 * except for an empty cookie. quorate_cookies.erl computes the same. */
uint32_t sys_cookie_id(struct bytes cookie);

/* Checks that an open file can hold a secret: a regular file that others can't
 * read. Its group may read it if root has set that and this process can't
 * change it. `what` names the secret in the line that `error` gets. 0,
 * ERR_BADARG, ERR_FORBIDDEN, ERR_IO. */
[[nodiscard]] int sys_check_secret(int fd, const char *what, const char *path,
                                   struct buf *error);

/* Reads a file that passes sys_check_secret() into the empty buffer `content`,
 * which the caller wipes, also after an error. `error` gets a line. */
[[nodiscard]] int sys_read_secret(const char *what, const char *path,
                                  size_t size_max, struct buf *content,
                                  struct buf *error);

/* Creates the directory (and parents, mode 0700), and locks it by flock() on
 * its file `lock`. The lock lasts until sys_unlock_dir() or the end of the
 * process. ERR_IN_USE: another process has held the lock for 2 s (`error` gets
 * its pid). */
struct sys_lock {
    int fd;
};
[[nodiscard]] int sys_lock_dir(const char *dir, struct sys_lock *ret_lock,
                               struct buf *error);
void sys_unlock_dir(struct sys_lock *lock);

/* Locks a directory for reading only, so that no member starts on it: creates
 * nothing, and does not wait. A directory without the file `lock` (a copy)
 * needs no lock. Ended by sys_unlock_dir(). 0, ERR_NOT_FOUND (no directory),
 * ERR_BADARG, ERR_IN_USE, ERR_IO. */
[[nodiscard]] int sys_lock_dir_to_read(const char *dir,
                                       struct sys_lock *ret_lock,
                                       struct buf *error);

/* Continues after short writes and signals. Returns 0, or -1 with errno. */
[[nodiscard]] int sys_write_all(int fd, struct bytes content);

/* Writes a file atomically: temporary name, fsync, rename, fsync of the
 * directory. */
[[nodiscard]] int sys_write_file(const char *path, struct bytes content);

/* As sys_write_file(), for a new file with mode 0600. ERR_EXISTS if it exists,
 * which changes nothing. */
[[nodiscard]] int sys_create_file(const char *path, struct bytes content);

/* Syncs a directory, so that renames in it are durable. */
[[nodiscard]] int sys_sync_dir(const char *dir);

/* Creates a directory and its parents with mode 0700. Existing ones stay as
 * they are. 0, or ERR_BADARG or ERR_IO with the reason in errno. */
[[nodiscard]] int sys_make_dirs(const char *dir);

/* Removes the access of the group and of others to the files of a data
 * directory, and to the directory if it has no other files. Ignores
 * failures. */
void sys_make_private(const char *dir);

/* The wall clock, in seconds since 1970. Only for people to read. */
uint64_t sys_wall_s(void);
uint64_t sys_wall_ms(void); /* the same in milliseconds */
uint64_t sys_wall_us(void); /* and in microseconds */

/* Resident memory of this process in bytes; 0 if unknown. */
uint64_t sys_resident_bytes(void);

/* Size of the file system with a directory, and its free space for this
 * process. 0; ERR_IO. */
[[nodiscard]] int sys_disk_space(const char *dir, uint64_t *ret_free_bytes,
                                 uint64_t *ret_size_bytes);

/* One line on standard error: `ts=... level=L event=E key=value ...`, or the
 * same as JSON. `format` has the key=value part, with values that may have
 * blanks in quotes, and takes %s, %.*s, and %d and %u, also with l, ll or z.
 * Lines of one event beyond 20 in a second are counted and reported as
 * suppressed=N. Which levels are wanted may differ by the folder of the file
 * (io/log_levels.h). */
enum log_level { LOG_ERROR, LOG_WARN, LOG_INFO, LOG_DEBUG };
void log_set_level(enum log_level level);
void log_configure(const struct settings *settings);
/* From now on a supervisor gets all wanted lines, not only problems. */
void log_note_level_chosen(void);
#define log_line(...) log_write(__FILE__, __VA_ARGS__)
void log_write(const char *file, enum log_level level, const char *event,
               const char *format, ...) PRINTF_LIKE(4, 5);

/* The kernel's counters of a TCP connection, since it was established. */
struct sys_tcp_traffic {
    uint64_t packets;    /* received, with or without new bytes */
    uint64_t received;   /* new bytes in them */
    uint64_t acked;      /* bytes that the other side has acknowledged */
    uint32_t unanswered; /* failed retransmissions in a row, each after 200 ms
                            or more */
};

/* False: the system has no counters. */
[[nodiscard]] bool sys_tcp_traffic(int fd, struct sys_tcp_traffic *ret_traffic);

#endif
