/* SPDX-License-Identifier: Apache-2.0 */
#include "state/chain_content.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "base/mem.h"

/* A content with more pieces is joined into one. Owners know this number, and
 * limit the bytes that it makes a reader copy (quorate_history). */
enum { PIECES_MAX = 1024 };

#define NO_RECORD UINT32_MAX

struct piece {
    const uint8_t *data;
    uint32_t begin; /* its offset in the content */
    uint32_t size;  /* not 0 */
};

struct pieces {
    uint32_t count;
    uint32_t size; /* of all of them */
    struct piece items[PIECES_MAX];
};

struct chain_content {
    const struct chain *chain;
    uint32_t index; /* of the record, or NO_RECORD */
    /* The present pieces and the next ones take turns. So do the buffers, since
     * the pieces that are joined may point into the previous buffer. */
    struct pieces lists[2];
    struct buf joined[2];
    unsigned list;
    unsigned buffer;
};

/* Takes the result of a patch: as pieces, or else as a copy in `buf`. */
struct sink {
    struct pieces *pieces;
    struct buf *buf;
    bool is_full; /* of pieces */
};

struct chain_content *chain_content_new(const struct chain *chain)
{
    struct chain_content *content = mem_alloc(sizeof(*content));

    if (content != NULL) {
        content->chain = chain;
        content->index = NO_RECORD;
        buf_init(&content->joined[0], CHAIN_SIZE_MAX);
        buf_init(&content->joined[1], CHAIN_SIZE_MAX);
    }
    return content;
}

void chain_content_free(struct chain_content *content)
{
    if (content != NULL) {
        buf_close(&content->joined[0]);
        buf_close(&content->joined[1]);
        mem_free(content);
    }
}

static void put_bytes(struct sink *sink, struct bytes bytes)
{
    struct pieces *pieces = sink->pieces;

    if (pieces == NULL) {
        buf_put_bytes(sink->buf, bytes);
    } else if (pieces->count == PIECES_MAX) {
        sink->is_full = true;
    } else if (bytes.size > 0) {
        pieces->items[pieces->count++] = (struct piece){
            .data = bytes.data,
            .begin = pieces->size,
            .size = (uint32_t)bytes.size,
        };
        pieces->size += (uint32_t)bytes.size;
    }
}

static struct sink begin_pieces(struct pieces *pieces)
{
    pieces->count = 0;
    pieces->size = 0;
    return (struct sink){.pieces = pieces};
}

static void set_whole(struct pieces *pieces, struct bytes bytes)
{
    struct sink sink = begin_pieces(pieces);

    put_bytes(&sink, bytes);
}

/* Returns the last piece that begins at or before `offset`. */
static uint32_t find_piece(const struct pieces *pieces, uint32_t offset)
{
    uint32_t low = 0;
    uint32_t end = pieces->count;

    while (end - low > 1) {
        uint32_t middle = low + (end - low) / 2;

        if (pieces->items[middle].begin <= offset) {
            low = middle;
        } else {
            end = middle;
        }
    }
    return low;
}

static void put_range(const struct pieces *base, uint32_t offset, uint32_t size,
                      struct sink *sink)
{
    ensure(offset <= base->size && size <= base->size - offset);
    for (uint32_t i = find_piece(base, offset); size > 0; i++) {
        const struct piece *piece = &base->items[i];
        uint32_t skipped = offset - piece->begin;
        uint32_t taken = (uint32_t)size_min(size, piece->size - skipped);

        put_bytes(sink, bytes_of(piece->data + skipped, taken));
        offset += taken;
        size -= taken;
    }
}

/* ERR_LIMIT: the sink is full. ERR_CORRUPT. */
static int put_patched(const struct chain_record *record,
                       const struct pieces *base, struct sink *sink)
{
    struct fields patch = fields_of(record->body);
    uint32_t left = record->state_size + record->timers_size;

    while (fields_more(&patch) && !sink->is_full) {
        uint32_t word = take_u32(&patch);
        uint32_t size = word & ~CHAIN_OPERATION_INSERT;

        if (size == 0 || size > left) {
            return ERR_CORRUPT;
        }
        if (word != size) {
            put_bytes(sink, take_bytes(&patch, size));
        } else {
            uint32_t offset = take_u32(&patch);

            if (offset > base->size || size > base->size - offset) {
                return ERR_CORRUPT;
            }
            put_range(base, offset, size, sink);
        }
        left -= size;
    }
    if (sink->is_full) {
        return ERR_LIMIT;
    }
    return patch.rv == 0 && left == 0 ? 0 : ERR_CORRUPT;
}

static int apply(struct chain_content *content,
                 const struct chain_record *record)
{
    const struct pieces *base = &content->lists[content->list];
    struct pieces *next = &content->lists[content->list ^ 1U];
    struct sink sink = begin_pieces(next);
    int rv = put_patched(record, base, &sink);

    if (rv == ERR_LIMIT) {
        content->buffer ^= 1U;
        sink = (struct sink){.buf = &content->joined[content->buffer]};
        buf_clear(sink.buf);
        rv = put_patched(record, base, &sink);
        rv = rv != 0 ? rv : buf_error(sink.buf);
        set_whole(next, buf_bytes(sink.buf));
    }
    content->list ^= 1U;
    return rv;
}

int chain_content_seek(struct chain_content *content, uint32_t index)
{
    const struct chain_record *records = content->chain->records;
    uint32_t at = index;
    int rv = 0;

    ensure(index < content->chain->count);
    while (at != content->index && records[at].kind != CHAIN_WHOLE) {
        at = chain_base_of(content->chain, at);
    }
    if (at != content->index) {
        set_whole(&content->lists[content->list], records[at].body);
    }
    while (rv == 0 && at != index) {
        at = at < index ? at + 1 : at - 1;
        rv = apply(content, &records[at]);
    }
    content->index = rv == 0 ? index : NO_RECORD;
    return rv;
}

void chain_content_put(const struct chain_content *content, uint32_t offset,
                       uint32_t size, struct buf *out)
{
    struct sink sink = {.buf = out};

    ensure(content->index != NO_RECORD);
    put_range(&content->lists[content->list], offset, size, &sink);
}
