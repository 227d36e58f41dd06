/* SPDX-License-Identifier: Apache-2.0
 * Reads the files from their ends. The record `started` of a call is left out
 * if its result follows. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/writer.h"
#include "node/audit_log/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { TAIL_SIZE_MAX = 32 * 1024 * 1024 }; /* bytes of one series */

struct found {
    struct audit_record record;
    size_t position; /* in the order of reading; decides between equal times */
};

struct reading {
    struct buf tails[AUDIT_SERIES][2]; /* the records borrow from them */
    struct found *found;
    size_t count;
    struct map ended; /* by `call` */
};

/* Reads as much of a file's end as `tail` may hold. A missing file is empty. */
static int read_tail(const char *path, struct buf *tail, bool *ret_is_whole)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct stat status = {0};
    size_t size;
    uint8_t *room;
    int rv;

    if (fd < 0) {
        return errno == ENOENT ? 0 : ERR_IO;
    }
    rv = fstat(fd, &status) == 0 ? 0 : ERR_IO;
    size = size_min((size_t)status.st_size, tail->size_max);
    *ret_is_whole = size == (size_t)status.st_size;
    if (rv == 0 && size > 0) {
        room = buf_reserve(tail, size);
        rv = room == NULL ? ERR_NOMEM : 0;
        if (room != NULL &&
            pread(fd, room, size, status.st_size - (off_t)size) !=
                (ssize_t)size) {
            rv = ERR_IO;
        }
    }
    if (rv == 0 && size > 0) {
        buf_commit(tail, size);
    }
    (void)close(fd); /* only read from */
    return rv;
}

static int take_line(struct reading *reading, struct bytes line)
{
    struct found *found = &reading->found[reading->count];
    struct bytes *fields = found->record.fields;

    if (!audit_parse(line, &found->record)) {
        found->record = (struct audit_record){.count = 1};
        fields[AUDIT_RESULT] = bytes_of_string("unreadable");
        /* It is shown before the record that follows it. */
        fields[AUDIT_TIME] = reading->count > 0
                                 ? found[-1].record.fields[AUDIT_TIME]
                                 : bytes_of(NULL, 0);
    }
    if (bytes_is(fields[AUDIT_RESULT], "started") &&
        map_get(&reading->ended, fields[AUDIT_CALL]) != NULL) {
        return 0;
    }
    found->position = reading->count++;
    return map_put(&reading->ended, fields[AUDIT_CALL], found);
}

/* The first line of a file that was not read whole may lack its beginning. */
static int take_lines(struct reading *reading, struct bytes text, bool is_whole,
                      size_t count_max)
{
    size_t end = text.size;
    int rv = 0;

    while (rv == 0 && end > 0 && reading->count < count_max) {
        size_t begin = end;

        while (begin > 0 && text.data[begin - 1] != '\n') {
            begin--;
        }
        if (begin < end && (begin > 0 || is_whole)) {
            rv = take_line(reading, bytes_of(text.data + begin, end - begin));
        }
        end = begin > 0 ? begin - 1 : 0;
    }
    return rv;
}

static int read_series(struct reading *reading, const struct audit_files *files,
                       enum audit_series series, uint32_t limit)
{
    size_t left =
        size_min((size_t)limit * 2 * AUDIT_LINE_SIZE_MAX, TAIL_SIZE_MAX);
    size_t count_max = reading->count + limit;
    int rv = 0;

    for (int age = 0; rv == 0 && age < 2 && reading->count < count_max; age++) {
        struct buf *tail = &reading->tails[series][age];
        char path[AUDIT_PATH_SIZE];
        bool is_whole = true;

        audit_path(files, series, age == 1, path);
        buf_init(tail, left);
        rv = read_tail(path, tail, &is_whole);
        rv = rv != 0
                 ? rv
                 : take_lines(reading, buf_bytes(tail), is_whole, count_max);
        left -= tail->size;
    }
    return rv;
}

static int oldest_first(const void *left, const void *right)
{
    const struct found *a = (const struct found *)left;
    const struct found *b = (const struct found *)right;
    int order = bytes_compare(a->record.fields[AUDIT_TIME],
                              b->record.fields[AUDIT_TIME]);

    return order != 0
               ? order
               : (a->position < b->position) - (a->position > b->position);
}

int audit_read_files(const struct audit_files *files, uint32_t limit,
                     struct buf *term)
{
    const size_t count_max = (size_t)limit * AUDIT_SERIES;
    struct reading reading = {
        .found = mem_alloc_array(count_max, sizeof(struct found))};
    int rv = 0;

    if (reading.found == NULL) {
        return ERR_NOMEM;
    }
    map_init(&reading.ended, count_max, sys_wall_us());
    for (int i = 0; rv == 0 && i < AUDIT_SERIES; i++) {
        rv = read_series(&reading, files, (enum audit_series)i, limit);
    }
    map_close(&reading.ended);
    if (rv == 0 && reading.count > 0) {
        qsort(reading.found, reading.count, sizeof(struct found), oldest_first);
        etf_put_list(term, (uint32_t)reading.count);
        for (size_t i = 0; i < reading.count; i++) {
            audit_put_term(term, &reading.found[i].record);
        }
    }
    etf_put_nil(term);
    for (int i = 0; i < AUDIT_SERIES; i++) {
        buf_close(&reading.tails[i][0]);
        buf_close(&reading.tails[i][1]);
    }
    mem_free(reading.found);
    return rv != 0 ? rv : buf_error(term);
}
