/* SPDX-License-Identifier: Apache-2.0
 * Keeps the pages of an LMDB file apart in the page cache. Private to state_db
 * and entry_db; for the writer thread.
 *
 * LMDB appends up to 64 pages with one call, and recent versions of ext4 cache
 * them as one large folio. With random keys LMDB later reuses these pages one
 * by one. Each such write makes the kernel go through the whole folio, and
 * count all of it as dirty and as written, although the device gets one page.
 *
 * A write uses the folios that exist, and POSIX_FADV_WILLNEED creates one for
 * each page. So the file ends with a hole, which is cached in that way:
 *
 *   [ LMDB's pages | up to 8 MiB of hole ]
 *
 * The hole takes no space, and reading it no I/O. LMDB ignores the length of
 * its file, so it doesn't matter whether the hole survives a crash. */
#ifndef QUORATE_STORE_STATE_FILE_TAIL_H
#define QUORATE_STORE_STATE_FILE_TAIL_H

#include <lmdb.h>
#include <stddef.h>
#include <stdint.h>

struct file_tail {
    size_t changes_min; /* of a transaction that gets a hole; SIZE_MAX: off */
    uint64_t end;       /* the offset up to which it was cached */
};

/* Turns it on if the file system of `dir` needs it. */
void file_tail_init(struct file_tail *tail, const char *dir);

/* To be called before a transaction writes the pages of so many changed keys.
 * It never shortens the file. After a failure, LMDB's own writes extend the
 * file, or report the error. */
void file_tail_extend(struct file_tail *tail, MDB_env *env, size_t changes);

#endif
