/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_values.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "state/message.h"
#include "store/disk_calls.h"
#include "store/file.h"
#include "store/state/state_values_mutation.h"
#include "store/state/state_wal.h"
#include "store/unreadable.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

enum {
    ROOM_KEPT_MAX = 1024 * 1024, /* bytes of memory kept between reads */
};

#ifdef RAFT_MUTATIONS
enum state_values_mutation state_values_mutation;
#endif

static const uint8_t padding[STATE_VALUES_PAGE];

static uint64_t place_of(size_t page)
{
    return STATE_WAL_SIZE + (uint64_t)page * STATE_VALUES_PAGE;
}

static struct state_extent extent_of(uint64_t place, size_t size)
{
    ensure(place >= STATE_WAL_SIZE);
    ensure(place % STATE_VALUES_PAGE == 0);
    return (struct state_extent){
        .first = (size_t)((place - STATE_WAL_SIZE) / STATE_VALUES_PAGE),
        .count = state_values_pages(size)};
}

/* --- Lists ---------------------------------------------------------------- */

static size_t pages_of(const struct state_extents *extents)
{
    return extents->count > 0 ? extents->pages : 0;
}

/* Without memory the pages stay in use until the next start. */
static void add(struct state_extents *extents, struct state_extent extent)
{
    if (extents->count == extents->capacity) {
        size_t capacity = extents->capacity == 0 ? 64 : extents->capacity * 2;
        struct state_extent *items =
            mem_realloc(extents->items, capacity * sizeof(*items));

        if (items == NULL) {
            return;
        }
        extents->items = items;
        extents->capacity = capacity;
    }
    extents->pages = pages_of(extents) + extent.count;
    extents->items[extents->count++] = extent;
}

static void move_all(struct state_extents *from, struct state_extents *to)
{
    for (size_t i = 0; i < from->count; i++) {
        add(to, from->items[i]);
    }
    from->count = 0;
}

void state_values_drop(struct state_values *values, uint64_t place, size_t size)
{
    if (STATE_VALUES_IS_MUTATED(REUSED_EARLY) && values->space.size > 0) {
        add(&values->idle, extent_of(place, size));
        state_values_reuse(values);
        return;
    }
    add(&values->dropped, extent_of(place, size));
}

void state_values_keep(struct state_values *values)
{
    values->taken.count = 0;
}

void state_values_undo(struct state_values *values, bool is_certain)
{
    values->dropped.count = 0;
    if (is_certain) {
        move_all(&values->taken, &values->lost);
    }
    values->taken.count = 0;
}

void state_values_commit(struct state_values *values)
{
    ensure(values->taken.count == 0);
    move_all(&values->dropped, &values->idle);
    move_all(&values->lost, &values->idle);
}

void state_values_reuse(struct state_values *values)
{
    for (size_t i = 0; i < values->idle.count; i++) {
        const struct state_extent idle = values->idle.items[i];

        /* A damaged table of places, or a shorter file, may lack it. */
        if (state_space_is_used(&values->space, idle.first, idle.count)) {
            state_space_release(&values->space, idle.first, idle.count);
        }
    }
    values->idle.count = 0;
    /* What was written lately is still in the kernel's memory. */
    values->space.next = 0;
}

uint64_t state_values_used(const struct state_values *values)
{
    size_t unused = values->space.free_count + values->reserve.count +
                    pages_of(&values->lost) + pages_of(&values->dropped) +
                    pages_of(&values->idle);

    return unused < values->file_pages
               ? (uint64_t)(values->file_pages - unused) * STATE_VALUES_PAGE
               : 0;
}

/* --- The file ------------------------------------------------------------- */

int state_values_open(struct state_values *values, int fd)
{
    struct stat file;

    *values = (struct state_values){.fd = fd};
    buf_init(&values->room, STATE_MESSAGE_SIZE_MAX);
    if (fstat(fd, &file) != 0) {
        return ERR_IO;
    }
    if (file.st_size > STATE_WAL_SIZE) {
        values->file_pages =
            ((size_t)file.st_size - STATE_WAL_SIZE) / STATE_VALUES_PAGE;
    }
    return 0;
}

int state_values_begin_map(struct state_values *values)
{
    values->taken.count = 0;
    values->lost.count = 0;
    values->dropped.count = 0;
    values->idle.count = 0;
    values->reserve.count = 0;
    state_space_clear(&values->space);
    return state_space_extend(&values->space, values->file_pages);
}

void state_values_close(struct state_values *values)
{
    mem_free(values->taken.items);
    mem_free(values->lost.items);
    mem_free(values->dropped.items);
    mem_free(values->idle.items);
    buf_close(&values->room);
    state_space_close(&values->space);
}

static int error_of(int number)
{
    return number == ENOSPC || number == EDQUOT || number == EFBIG
               ? ERR_NO_SPACE
               : ERR_IO;
}

/* Gives unused pages their space on the disk. Without fallocate(2), as on ext3
 * and NFS before 4.2, it writes zeros. */
static int allocate(int fd, struct state_extent extent)
{
    if (disk_fallocate(fd, 0, (off_t)place_of(extent.first),
                       (off_t)extent.count * STATE_VALUES_PAGE) == 0) {
        return 0;
    }
    if (errno != EOPNOTSUPP && errno != ENOSYS && errno != EINVAL) {
        return error_of(errno);
    }
    for (size_t page = extent.first; page < extent.first + extent.count;
         page++) {
        ssize_t written =
            disk_pwrite(fd, padding, sizeof(padding), (off_t)place_of(page));

        if (written != (ssize_t)sizeof(padding)) {
            return written < 0 ? error_of(errno) : ERR_NO_SPACE;
        }
    }
    return 0;
}

int state_values_grow(struct state_values *values, size_t pages)
{
    size_t size = values->file_pages + pages;
    int rv =
        allocate(values->fd, (struct state_extent){values->file_pages, pages});

    if (rv == 0) {
        rv = state_space_extend(&values->space, size);
    }
    if (rv == 0) {
        values->file_pages = size;
        values->missed = 0;
        state_values_regain(values);
    }
    return rv;
}

/* Whole pages, since the kernel would have to read the rest of one first. */
static int write_pages(int fd, struct bytes value, size_t pages, uint64_t place)
{
    struct iovec parts[] = {
        {.iov_len = value.size},
        {.iov_len = pages * STATE_VALUES_PAGE - value.size},
    };
    ssize_t written;

    /* The system call takes non-const pointers even to data that it reads. */
    memcpy(&parts[0].iov_base, &value.data, sizeof(value.data));
    parts[1].iov_base = (void *)(uintptr_t)padding;
    do {
        written = disk_pwritev(fd, parts, 2, (off_t)place);
    } while (written < 0 && errno == EINTR);
    if (written < 0) {
        return error_of(errno);
    }
    return (size_t)written == pages * STATE_VALUES_PAGE ? 0 : ERR_NO_SPACE;
}

int state_values_put(struct state_values *values, struct bytes value,
                     uint64_t *ret_place)
{
    struct state_extent extent = {.count = state_values_pages(value.size)};
    int rv;

    ensure(value.size > 0);
    if (!state_space_take(&values->space, extent.count, &extent.first)) {
        if (extent.count > values->missed) {
            values->missed = extent.count;
        }
        return ERR_NO_SPACE;
    }
    ensure(extent.first + extent.count <= values->file_pages);
    add(&values->taken, extent);
    rv = write_pages(values->fd, value, extent.count, place_of(extent.first));
    if (rv == 0) {
        *ret_place = place_of(extent.first);
    }
    return rv;
}

struct buf *state_values_room(struct state_values *values)
{
    if (values->room.capacity > ROOM_KEPT_MAX) {
        buf_close(&values->room);
    }
    buf_clear(&values->room);
    return &values->room;
}

int state_values_get(const struct state_values *values, uint64_t place,
                     size_t size, struct buf *ret_value)
{
    uint8_t *room = buf_reserve(ret_value, size);

    if (room == NULL) {
        return buf_error(ret_value);
    }
    if (file_read_at(values->fd, room, size, place) != 0) {
        unreadable_note();
        return ERR_CORRUPT;
    }
    buf_commit(ret_value, size);
    return 0;
}

void state_values_mark(struct state_values *values, uint64_t place, size_t size)
{
    struct state_extent extent;

    if (place < STATE_WAL_SIZE || place % STATE_VALUES_PAGE != 0) {
        return;
    }
    extent = extent_of(place, size);
    (void)state_space_mark(&values->space, extent.first, extent.count);
}

/* --- The reserve ---------------------------------------------------------- */

static bool punch_reserve(const struct state_values *values)
{
    return disk_fallocate(
               values->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
               (off_t)place_of(values->reserve.first),
               (off_t)values->reserve.count * STATE_VALUES_PAGE) == 0;
}

bool state_values_yield(struct state_values *values)
{
    if (values->reserve.count == 0 || values->is_reserve_given) {
        return false;
    }
    values->is_reserve_given = true;
    return punch_reserve(values);
}

void state_values_regain(struct state_values *values)
{
    if (values->reserve.count == 0) {
        if (!state_space_take(&values->space, STATE_RESERVE_PAGES,
                              &values->reserve.first)) {
            return;
        }
        values->reserve.count = STATE_RESERVE_PAGES;
        values->is_reserve_given = true;
    }
    if (values->is_reserve_given) {
        values->is_reserve_given = allocate(values->fd, values->reserve) != 0;
    }
    if (values->is_reserve_given) {
        /* A part may have been there. A failure only costs that room. */
        (void)punch_reserve(values);
    }
}
