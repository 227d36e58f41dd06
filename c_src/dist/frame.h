/* SPDX-License-Identifier: Apache-2.0
 * The frames of an established link: a 32-bit length, then that many bytes. An
 * empty frame is a tick. */
#ifndef QUORATE_DIST_FRAME_H
#define QUORATE_DIST_FRAME_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stddef.h>

enum {
    /* A state of 64 MiB and its envelope. */
    FRAME_SIZE_MAX = 64 * 1024 * 1024 + 64 * 1024,
    FRAME_HEADER_SIZE = 4,
};

/* Finds the next whole frame in `input`: 0 with the frame (borrowed) and the
 * bytes used; ERR_TRUNCATED if more bytes must arrive (`*ret_used` is then the
 * number of bytes needed in all, or 0 if unknown); ERR_LIMIT if the frame is
 * too long. */
[[nodiscard]] int frame_next(struct bytes input, size_t size_max,
                             struct bytes *ret_frame, size_t *ret_used);

/* Encodes a frame: begin, append the body, end. */
size_t frame_begin(struct buf *out);
void frame_end(struct buf *out, size_t begin);
/* As frame_end(), for a frame with `absent` further bytes that are not in
 * `out`. */
void frame_end_without(struct buf *out, size_t begin, size_t absent);
/* Marks a frame for frame_end() to remove it. All of its bytes must be in
 * `out`. */
void frame_drop(struct buf *out, size_t begin);

#endif
