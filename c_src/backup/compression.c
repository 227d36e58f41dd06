/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/compression.h"

#include "base/err.h"
#include "io/library.h"

#include <zstd.h>

enum { LEVEL = 1 };

static struct {
    typeof(ZSTD_createCCtx) *create_compressor;
    typeof(ZSTD_createDCtx) *create_decompressor;
    typeof(ZSTD_freeCCtx) *free_compressor;
    typeof(ZSTD_freeDCtx) *free_decompressor;
    typeof(ZSTD_compressBound) *bound;
    typeof(ZSTD_compressCCtx) *compress;
    typeof(ZSTD_decompressDCtx) *decompress;
    typeof(ZSTD_isError) *is_error;
} zstd;

static const struct library_function functions[] = {
    {"ZSTD_createCCtx", &zstd.create_compressor},
    {"ZSTD_createDCtx", &zstd.create_decompressor},
    {"ZSTD_freeCCtx", &zstd.free_compressor},
    {"ZSTD_freeDCtx", &zstd.free_decompressor},
    {"ZSTD_compressBound", &zstd.bound},
    {"ZSTD_compressCCtx", &zstd.compress},
    {"ZSTD_decompressDCtx", &zstd.decompress},
    {"ZSTD_isError", &zstd.is_error},
    {NULL, NULL},
};

int compression_init(struct compression *compression, struct buf *error)
{
    static struct library library = {.name = "libzstd",
                                     .package = "libzstd1",
                                     .files = {"libzstd.so.1"},
                                     .functions = functions};
    int rv = library_load(&library, error);

    *compression = (struct compression){0};
    if (rv != 0) {
        return rv;
    }
    compression->compressor = zstd.create_compressor();
    compression->decompressor = zstd.create_decompressor();
    return compression->compressor != NULL && compression->decompressor != NULL
               ? 0
               : ERR_NOMEM;
}

void compression_close(struct compression *compression)
{
    if (compression->compressor != NULL) {
        (void)zstd.free_compressor(compression->compressor);
    }
    if (compression->decompressor != NULL) {
        (void)zstd.free_decompressor(compression->decompressor);
    }
    *compression = (struct compression){0};
}

int compression_put(struct compression *compression, struct bytes bytes,
                    struct buf *out)
{
    size_t capacity = zstd.bound(bytes.size);
    uint8_t *room = buf_reserve(out, capacity);
    size_t size;

    if (room == NULL) {
        return buf_error(out);
    }
    size = zstd.compress(compression->compressor, room, capacity, bytes.data,
                         bytes.size, LEVEL);
    if (zstd.is_error(size) != 0) {
        return ERR_NOMEM; /* the capacity always suffices */
    }
    buf_commit(out, size);
    return 0;
}

int compression_take(struct compression *compression, struct bytes frame,
                     size_t size, struct buf *out)
{
    uint8_t *room;

    buf_clear(out);
    room = buf_reserve(out, size > 0 ? size : 1);
    if (room == NULL) {
        return buf_error(out);
    }
    if (zstd.decompress(compression->decompressor, room, size, frame.data,
                        frame.size) != size) {
        return ERR_CORRUPT;
    }
    buf_commit(out, size);
    return 0;
}
