/* SPDX-License-Identifier: Apache-2.0
 * The write-ahead log of the state store, the first 8 MiB of the file
 * `state.journal` (state_values.h has the rest). It makes a
 * batch durable with one write and one flush of a preallocated file, so that
 * LMDB needs to commit only now and then. Private to state_db.
 *
 *   log    [ record | record | ... | older generation or zeros ]
 *   record magic, generation, number, size, lead, crc32c, data; starts on a
 * page
 *
 * Records are numbered from 0 in each generation. Once LMDB has committed them,
 * the next generation begins at the start of the file. After a crash the
 * records are carried out again. That changes nothing that was committed, since
 * versions and promises only grow.
 *
 * `lead` is 1 + the generations since LMDB's last commit, or 0 if that is not
 * known. It shows a table that is older than this log. */
#ifndef QUORATE_STORE_STATE_STATE_WAL_H
#define QUORATE_STORE_STATE_STATE_WAL_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

/* The size is a part of the file's format. Only the simulator changes it. */
#ifndef STATE_WAL_KIB
#define STATE_WAL_KIB (8 * 1024)
#endif

enum {
    STATE_WAL_SIZE = STATE_WAL_KIB * 1024, /* bytes */
    STATE_WAL_PAGE = 4096,                 /* alignment of records */
    STATE_WAL_HEADER_SIZE = 32,
};

/* Up to where the table has the write-ahead log: all of the earlier
 * generations, and the records before `number` of this one. Zeros: not known.
 */
struct state_log_end {
    uint64_t generation;
    uint64_t number;
};

static inline bool state_log_end_covers(struct state_log_end end,
                                        uint64_t generation, uint64_t number)
{
    return generation < end.generation ||
           (generation == end.generation && number < end.number);
}

struct state_wal {
    int fd;          /* owned; -1: closed */
    int direct_fd;   /* owned; the same file past the page cache; -1: refused */
    uint8_t *memory; /* owned; has the aligned pages that this takes */
    uint64_t generation; /* current generation */
    uint64_t number;     /* of the next record */
    uint64_t offset;     /* and its offset */
    uint64_t committed;  /* generation of LMDB's last commit; 0: not known */
    struct buf record;   /* the record being built, with its header */
    struct state_log_end in_table; /* when the store was opened */
};

/* Opens or creates the file `state.journal` in `dir`. state_wal_next() then
 * returns its records. ERR_NO_SPACE, ERR_IO, ERR_NOMEM, with a line in
 * `error`. */
[[nodiscard]] int state_wal_open(struct state_wal *journal, const char *dir,
                                 struct buf *error);
void state_wal_close(struct state_wal *journal);

/* Returns the data of the next record after a crash, borrowed until the next
 * call. ERR_NOT_FOUND at the end; ERR_CORRUPT if a valid record of the same
 * generation, which is not `in_table`, follows a damaged one (none follows a
 * torn last record); ERR_IO, ERR_NOMEM. */
[[nodiscard]] int state_wal_next(struct state_wal *journal,
                                 struct bytes *ret_data);

/* Checks the log against the generation of LMDB's last commit. ERR_STALE_EPOCH:
 * a record was written after a later commit; ERR_CORRUPT: LMDB lacks records
 * that follow a damaged first record; ERR_IO, ERR_NOMEM. */
[[nodiscard]] int state_wal_check(struct state_wal *journal,
                                  uint64_t committed);

/* Writes a record: begin, append to `journal->record`, write. ERR_LIMIT: no
 * room until the next state_wal_reset(). ERR_IO: the record may or may not
 * be on disk, and the log can't be used any more. */
void state_wal_begin(struct state_wal *journal);
bool state_wal_has_room(const struct state_wal *journal, size_t size);
[[nodiscard]] int state_wal_write(struct state_wal *journal);

/* Flushes the file: the values behind the log, too. ERR_IO. */
[[nodiscard]] int state_wal_flush(struct state_wal *journal);

/* Begins the next generation, after LMDB has committed all records. */
void state_wal_reset(struct state_wal *journal);

#endif
