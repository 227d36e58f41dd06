/* SPDX-License-Identifier: Apache-2.0
 * Zstandard, by libzstd, which is loaded at its first use (io/library.h). */
#ifndef QUORATE_BACKUP_COMPRESSION_H
#define QUORATE_BACKUP_COMPRESSION_H

#include "base/buf.h"
#include "base/bytes.h"

/* Contexts of the library, which are costly to create for each state. */
struct compression {
    void *compressor;
    void *decompressor;
};

/* ERR_NOMEM; ERR_UNSUPPORTED, with a sentence in `error`. */
[[nodiscard]] int compression_init(struct compression *compression,
                                   struct buf *error);
void compression_close(struct compression *compression);

/* Appends one frame. Errors are those of the buffer. */
[[nodiscard]] int compression_put(struct compression *compression,
                                  struct bytes bytes, struct buf *out);

/* Replaces the content of `out` by that of a frame. ERR_CORRUPT unless that has
 * exactly `size` bytes; errors of the buffer. */
[[nodiscard]] int compression_take(struct compression *compression,
                                   struct bytes frame, size_t size,
                                   struct buf *out);

#endif
