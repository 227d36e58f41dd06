/* SPDX-License-Identifier: Apache-2.0
 * Frames of an established link. */
#include "dist/frame.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/inline.h"

/* The length field of an unfinished frame is 0, or this value if it was
 * dropped. */
#define DROPPED UINT32_MAX

int frame_next(struct bytes input, size_t size_max, struct bytes *ret_frame,
               size_t *ret_used)
{
    struct cursor cursor = cursor_of(input);
    uint32_t size;
    int rv;

    rv = cursor_u32(&cursor, &size);
    if (rv != 0) {
        *ret_used = 0;
        return rv;
    }
    if (size > size_max) {
        return ERR_LIMIT;
    }
    if (cursor_left(&cursor) < size) {
        *ret_used = FRAME_HEADER_SIZE + (size_t)size;
        return ERR_TRUNCATED;
    }
    *ret_frame = bytes_of(cursor.next, size);
    *ret_used = FRAME_HEADER_SIZE + (size_t)size;
    return 0;
}

size_t frame_begin(struct buf *out)
{
    size_t begin = out->size;

    buf_put_u32(out, 0);
    return begin;
}

void frame_drop(struct buf *out, size_t begin)
{
    if (buf_error(out) == 0) {
        buf_patch_u32(out, begin, DROPPED);
    }
}

static bool is_dropped(const struct buf *out, size_t begin)
{
    struct cursor cursor =
        cursor_of(bytes_of(out->data + begin, FRAME_HEADER_SIZE));
    uint32_t size = 0;

    return cursor_u32(&cursor, &size) == 0 && size == DROPPED;
}

void frame_end(struct buf *out, size_t begin)
{
    frame_end_without(out, begin, 0);
}

INLINES_ALL void frame_end_without(struct buf *out, size_t begin, size_t absent)
{
    size_t size;

    if (buf_error(out) != 0) {
        return;
    }
    ensure(out->size >= begin + FRAME_HEADER_SIZE);
    if (is_dropped(out, begin)) {
        ensure(absent == 0);
        buf_truncate(out, begin);
        return;
    }
    size = out->size - begin - FRAME_HEADER_SIZE + absent;
    ensure(size < DROPPED);
    buf_patch_u32(out, begin, (uint32_t)size);
}
