/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_wal.h"

#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "store/disk_calls.h"
#include "store/file.h"
#include "store/state/state_values_mutation.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    PATH_SIZE_MAX = 4096,
    CRC_OFFSET = STATE_WAL_HEADER_SIZE - 4,
    DIRECT_SIZE_MAX = 1024 * 1024, /* bytes of one write */
    ZEROS_SIZE = 256 * 1024,
    RECORD_KEPT_MAX = 1024 * 1024, /* bytes of memory kept between records */
};

static const uint32_t magic = 0x514a4f31; /* QJO1 */

struct header {
    uint64_t generation;
    uint64_t number;
    uint32_t size; /* of the data after the header */
    uint32_t lead;
    uint32_t crc; /* of the header before this field, and the data */
};

static int error_of_errno(void)
{
    return errno == ENOSPC || errno == EDQUOT || errno == EFBIG ? ERR_NO_SPACE
                                                                : ERR_IO;
}

static int write_at(int fd, const uint8_t *data, size_t size, uint64_t offset)
{
    return file_write_at(fd, bytes_of(data, size), offset) ? 0
                                                           : error_of_errno();
}

static int read_at(int fd, uint8_t *data, size_t size, uint64_t offset)
{
    return file_read_at(fd, data, size, offset) == 0 ? 0 : ERR_IO;
}

/* Writes real zeros, and not a hole or an unwritten extent, so that later
 * flushes have no file system metadata to write. */
static int fill(int fd, uint64_t from)
{
    uint8_t *zeros = mem_alloc(ZEROS_SIZE);
    int rv = zeros == NULL ? ERR_NOMEM : 0;

    while (rv == 0 && from < STATE_WAL_SIZE) {
        uint64_t left = STATE_WAL_SIZE - from;
        size_t size = left < ZEROS_SIZE ? (size_t)left : ZEROS_SIZE;

        rv = write_at(fd, zeros, size, from);
        from += size;
    }
    mem_free(zeros);
    return rv == 0 && disk_fsync(fd) != 0 ? error_of_errno() : rv;
}

/* Records are only read after a failure, so the page cache would be a detour.
 * Where that isn't possible they take it. */
static void open_direct(struct state_wal *journal, const char *path)
{
    journal->memory = mem_alloc(DIRECT_SIZE_MAX + STATE_WAL_PAGE);
    if (journal->memory != NULL) {
        journal->direct_fd = open(path, O_WRONLY | O_DIRECT | O_CLOEXEC);
    }
}

static void close_direct(struct state_wal *journal)
{
    if (journal->direct_fd >= 0) {
        (void)close(journal->direct_fd);
        journal->direct_fd = -1;
    }
    mem_free(journal->memory);
    journal->memory = NULL;
}

int state_wal_open(struct state_wal *journal, const char *dir,
                   struct buf *error)
{
    char path[PATH_SIZE_MAX];
    struct stat file;
    int size = snprintf(path, sizeof(path), "%s/state.journal", dir);
    int rv = 0;

    *journal = (struct state_wal){.fd = -1, .direct_fd = -1, .generation = 1};
    buf_init(&journal->record, STATE_WAL_SIZE);
    if (size < 0 || (size_t)size >= sizeof(path)) {
        rv = ERR_LIMIT;
    } else {
        journal->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        if (journal->fd < 0 || fstat(journal->fd, &file) != 0) {
            rv = error_of_errno();
        }
    }
    if (rv == 0 && file.st_size < STATE_WAL_SIZE) {
        rv = fill(journal->fd, (uint64_t)file.st_size);
    }
    if (rv != 0) {
        if (error != NULL) {
            buf_printf(error, "%s: %s; check the disk and the permissions",
                       path, err_text(rv));
        }
        state_wal_close(journal);
        return rv;
    }
    open_direct(journal, path);
    return 0;
}

void state_wal_close(struct state_wal *journal)
{
    if (journal->fd >= 0) {
        (void)close(journal->fd);
        journal->fd = -1;
    }
    close_direct(journal);
    buf_close(&journal->record);
}

static uint64_t pages(uint64_t size)
{
    return (size + STATE_WAL_PAGE - 1) / STATE_WAL_PAGE * STATE_WAL_PAGE;
}

static bool header_decode(struct bytes bytes, struct header *ret_header)
{
    struct cursor cursor = cursor_of(bytes);
    uint32_t found = 0;
    int rv = cursor_u32(&cursor, &found);

    rv = rv == 0 ? cursor_u64(&cursor, &ret_header->generation) : rv;
    rv = rv == 0 ? cursor_u64(&cursor, &ret_header->number) : rv;
    rv = rv == 0 ? cursor_u32(&cursor, &ret_header->size) : rv;
    rv = rv == 0 ? cursor_u32(&cursor, &ret_header->lead) : rv;
    rv = rv == 0 ? cursor_u32(&cursor, &ret_header->crc) : rv;
    return rv == 0 && found == magic;
}

/* Reads the record at `offset` into journal->record. ERR_NOT_FOUND: there is
 * no whole record. */
static int read_record(struct state_wal *journal, uint64_t offset,
                       struct header *ret_header)
{
    struct buf *record = &journal->record;
    uint8_t *room;
    uint32_t crc;
    size_t size;
    int rv;

    if (offset + STATE_WAL_HEADER_SIZE > STATE_WAL_SIZE) {
        return ERR_NOT_FOUND;
    }
    buf_clear(record);
    room = buf_reserve(record, STATE_WAL_HEADER_SIZE);
    if (room == NULL) {
        return buf_error(record);
    }
    rv = read_at(journal->fd, room, STATE_WAL_HEADER_SIZE, offset);
    if (rv != 0) {
        return rv;
    }
    if (!header_decode(bytes_of(room, STATE_WAL_HEADER_SIZE), ret_header) ||
        ret_header->size > STATE_WAL_SIZE - STATE_WAL_HEADER_SIZE - offset) {
        return ERR_NOT_FOUND;
    }
    size = STATE_WAL_HEADER_SIZE + (size_t)ret_header->size;
    room = buf_reserve(record, size);
    if (room == NULL) {
        return buf_error(record);
    }
    rv = read_at(journal->fd, room, size, offset);
    if (rv != 0) {
        return rv;
    }
    buf_commit(record, size);
    crc = crc32c(0, bytes_of(room, CRC_OFFSET));
    crc = crc32c(crc, bytes_of(room + STATE_WAL_HEADER_SIZE, ret_header->size));
    return crc == ret_header->crc ? 0 : ERR_NOT_FOUND;
}

/* Checks for a later valid record of this generation: then the one at the
 * current offset is damaged, not torn. Records that the table has don't count,
 * because a power failure can leave just the later pages of the next
 * generation's first record, in the middle of this generation. */
static int look_behind(struct state_wal *journal)
{
    uint64_t offset = journal->offset + STATE_WAL_PAGE;

    for (; offset < STATE_WAL_SIZE; offset += STATE_WAL_PAGE) {
        struct header header = {0};
        int rv = read_record(journal, offset, &header);

        if (rv == 0 && header.generation == journal->generation &&
            header.number > journal->number &&
            !state_log_end_covers(journal->in_table, header.generation,
                                  header.number)) {
            return ERR_CORRUPT;
        }
        if (rv != 0 && rv != ERR_NOT_FOUND) {
            return rv;
        }
    }
    return ERR_NOT_FOUND;
}

int state_wal_next(struct state_wal *journal, struct bytes *ret_data)
{
    struct header header = {0};
    int rv = read_record(journal, journal->offset, &header);

    if (rv == 0 && journal->number == 0 && header.number == 0) {
        journal->generation = header.generation;
    }
    if (rv == 0 && header.generation == journal->generation &&
        header.number == journal->number) {
        *ret_data =
            bytes_of(journal->record.data + STATE_WAL_HEADER_SIZE, header.size);
        journal->offset += pages(journal->record.size);
        journal->number++;
        return 0;
    }
    if (rv != 0 && rv != ERR_NOT_FOUND) {
        return rv;
    }
    /* Without a first record the generation is unknown. A torn first record was
     * never acknowledged. */
    return journal->number == 0 ? ERR_NOT_FOUND : look_behind(journal);
}

/* A torn first record has no successor, but a damaged record may have one. */
static int find_successor(struct state_wal *journal, uint64_t committed)
{
    for (uint64_t offset = STATE_WAL_PAGE; offset < STATE_WAL_SIZE;
         offset += STATE_WAL_PAGE) {
        struct header header = {0};
        int rv = read_record(journal, offset, &header);

        if (rv == 0 && header.lead != 0 && header.generation > committed) {
            return ERR_CORRUPT;
        }
        if (rv != 0 && rv != ERR_NOT_FOUND) {
            return rv;
        }
    }
    return 0;
}

int state_wal_check(struct state_wal *journal, uint64_t committed)
{
    struct header first = {0};
    int rv = read_record(journal, 0, &first);

    if (rv == ERR_NOT_FOUND) {
        return committed == 0 ? 0 : find_successor(journal, committed);
    }
    if (rv == 0 && first.lead != 0 &&
        committed + (first.lead - 1) < first.generation) {
        return ERR_STALE_EPOCH;
    }
    return rv;
}

static uint32_t lead_of(const struct state_wal *journal)
{
    uint64_t lead = 1 + journal->generation - journal->committed;

    return journal->committed == 0 || lead > UINT32_MAX ? 0 : (uint32_t)lead;
}

void state_wal_begin(struct state_wal *journal)
{
    struct buf *record = &journal->record;

    if (record->capacity > RECORD_KEPT_MAX) {
        buf_close(record);
    }
    buf_clear(record);
    buf_put_u32(record, magic);
    buf_put_u64(record, journal->generation);
    buf_put_u64(record, journal->number);
    buf_put_u32(record, 0); /* size, known at the end */
    buf_put_u32(record, lead_of(journal));
    buf_put_u32(record, 0); /* crc, known at the end */
}

bool state_wal_has_room(const struct state_wal *journal, size_t size)
{
    return size <= STATE_WAL_SIZE - STATE_WAL_HEADER_SIZE &&
           journal->offset <= STATE_WAL_SIZE - STATE_WAL_HEADER_SIZE - size;
}

int state_wal_flush(struct state_wal *journal)
{
    return disk_fdatasync(journal->fd) == 0 ? 0 : ERR_IO;
}

/* Writes the record in whole pages. They still need a flush. */
static int write_direct(const struct state_wal *journal)
{
    const struct buf *record = &journal->record;
    uint8_t *aligned = mem_align(journal->memory, STATE_WAL_PAGE);
    int rv = 0;

    for (size_t at = 0; rv == 0 && at < record->size; at += DIRECT_SIZE_MAX) {
        size_t left = record->size - at;
        size_t size = left < DIRECT_SIZE_MAX ? left : DIRECT_SIZE_MAX;

        memcpy(aligned, record->data + at, size);
        memset(aligned + size, 0, pages(size) - size);
        rv = write_at(journal->direct_fd, aligned, pages(size),
                      journal->offset + at);
    }
    return rv;
}

static int write_record(struct state_wal *journal)
{
    if (journal->direct_fd >= 0) {
        int rv = write_direct(journal);

        if (rv == 0 || errno != EINVAL) {
            return rv;
        }
        close_direct(journal); /* the disk has larger blocks */
    }
    return write_at(journal->fd, journal->record.data, journal->record.size,
                    journal->offset);
}

int state_wal_write(struct state_wal *journal)
{
    struct buf *record = &journal->record;
    size_t data_size;
    uint32_t crc;
    int rv = buf_error(record);

    if (rv != 0) {
        return rv;
    }
    ensure(record->size >= STATE_WAL_HEADER_SIZE);
    /* A torn write must not reach a page of an earlier record. */
    ensure(journal->offset % STATE_WAL_PAGE == 0);
    data_size = record->size - STATE_WAL_HEADER_SIZE;
    if (!state_wal_has_room(journal, data_size)) {
        return ERR_LIMIT;
    }
    buf_patch_u32(record, 20, (uint32_t)data_size);
    crc = crc32c(0, bytes_of(record->data, CRC_OFFSET));
    crc =
        crc32c(crc, bytes_of(record->data + STATE_WAL_HEADER_SIZE, data_size));
    buf_patch_u32(record, CRC_OFFSET, crc);
    rv = write_record(journal);
    if (rv == 0 && !STATE_VALUES_IS_MUTATED(RECORD_UNFLUSHED)) {
        rv = state_wal_flush(journal);
    }
    if (rv == 0) {
        journal->offset += pages(record->size);
        journal->number++;
        ensure(journal->offset <= STATE_WAL_SIZE); /* large values follow */
    }
    return rv;
}

void state_wal_reset(struct state_wal *journal)
{
    journal->generation++;
    journal->number = 0;
    journal->offset = 0;
}
