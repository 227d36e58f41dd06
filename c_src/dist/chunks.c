/* SPDX-License-Identifier: Apache-2.0
 * The sender and the receiver of the streams of one link. */
#include "dist/chunks.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/reader.h"
#include "etf/validate.h"
#include "etf/writer.h"

enum {
    EDGES_MAX = 2 * CHUNKS_CHUNK_MAX,
    WINDOW_CHUNKS = 4, /* so the link is busy while one is acknowledged */
};

static_assert(CHUNK_WINDOW_MAX / WINDOW_CHUNKS <= CHUNKS_CHUNK_MAX,
              "receivers refuse larger chunks");

struct outgoing {
    struct list link; /* in `ready` or `sent` */
    uint64_t number;
    uint64_t key;
    struct buf edges; /* `head_size` bytes before the body, and the end */
    size_t head_size;
    struct bytes body;
    struct blob *blob; /* held; NULL once all bytes are sent */
    size_t total;
    size_t sent;
    size_t acknowledged;
};

struct incoming {
    struct list link;
    uint64_t number;
    size_t total;
    struct buf message; /* the arrived part */
    struct etf_validator validator;
};

void chunks_init(struct chunks *chunks)
{
    *chunks = (struct chunks){.out_count_max = CHUNKS_STREAMS_MAX};
    list_init(&chunks->ready);
    list_init(&chunks->sent);
    list_init(&chunks->arriving);
    chunk_window_init(&chunks->window);
}

static void free_outgoing(struct chunks *chunks, struct outgoing *stream)
{
    list_remove(&stream->link);
    ensure(chunks->out_count > 0);
    ensure(chunks->out_bytes >= stream->total);
    chunks->out_count--;
    chunks->out_bytes -= stream->total;
    buf_close(&stream->edges);
    blob_release(stream->blob);
    mem_free(stream);
}

static void free_incoming(struct chunks *chunks, struct incoming *stream)
{
    list_remove(&stream->link);
    ensure(chunks->in_count > 0);
    ensure(chunks->in_bytes >= stream->total);
    chunks->in_count--;
    chunks->in_bytes -= stream->total;
    buf_close(&stream->message);
    mem_free(stream);
}

static void free_all_outgoing(struct chunks *chunks, struct list *streams)
{
    while (!list_is_empty(streams)) {
        free_outgoing(chunks, LIST_ENTRY(streams->next, struct outgoing, link));
    }
}

void chunks_close(struct chunks *chunks)
{
    free_all_outgoing(chunks, &chunks->ready);
    free_all_outgoing(chunks, &chunks->sent);
    while (!list_is_empty(&chunks->arriving)) {
        free_incoming(chunks,
                      LIST_ENTRY(chunks->arriving.next, struct incoming, link));
    }
    ensure(chunks->out_count == 0);
    ensure(chunks->in_count == 0);
    chunks_init(chunks);
}

/* --- Sending -------------------------------------------------------------- */

/* Appends the next `size` bytes of the message. */
static void put_slice(const struct outgoing *stream, size_t size,
                      struct buf *out)
{
    const struct bytes runs[] = {
        bytes_of(stream->edges.data, stream->head_size), stream->body,
        bytes_of(stream->edges.data + stream->head_size,
                 stream->edges.size - stream->head_size)};
    size_t offset = stream->sent;

    for (size_t i = 0; i < sizeof(runs) / sizeof(runs[0]); i++) {
        size_t here = offset < runs[i].size ? runs[i].size - offset : 0;

        here = size_min(here, size);
        if (here > 0) {
            buf_put(out, runs[i].data + offset, here);
        }
        offset -= size_min(offset, runs[i].size);
        size -= here;
    }
    ensure(size == 0);
}

static void put_part(const struct outgoing *stream, size_t size,
                     struct inbox *inbox, struct buf *out)
{
    size_t begin = outbox_begin(inbox, "quorate_member", "part", out);

    etf_put_tuple(out, 4);
    etf_put_u64(out, stream->number);
    etf_put_u64(out, stream->sent);
    etf_put_u64(out, stream->total);
    etf_put_binary_head(out, size);
    put_slice(stream, size, out);
    outbox_end(out, begin);
}

/* Sends chunks, one of each stream in turn, while the window has capacity. */
static void pump(struct chunks *chunks, struct inbox *inbox, uint64_t now_ms,
                 struct buf *out)
{
    struct chunk_window *window = &chunks->window;
    size_t before = chunks->in_flight;

    if (before == 0) {
        chunk_window_resume(window, now_ms);
    }
    while (!list_is_empty(&chunks->ready)) {
        struct outgoing *stream =
            LIST_ENTRY(chunks->ready.next, struct outgoing, link);
        size_t size = size_min(stream->total - stream->sent,
                               window->size / WINDOW_CHUNKS);

        if (chunks->in_flight + size > window->size) {
            break;
        }
        put_part(stream, size, inbox, out);
        stream->sent += size;
        chunks->in_flight += size;
        list_remove(&stream->link);
        if (stream->sent < stream->total) {
            list_append(&chunks->ready, &stream->link);
        } else {
            blob_release(stream->blob);
            stream->blob = NULL;
            list_append(&chunks->sent, &stream->link);
        }
    }
    chunk_window_sent(window, chunks->in_flight - before, chunks->in_flight,
                      now_ms);
}

static bool has_key(const struct list *streams, uint64_t key)
{
    LIST_FOREACH (node, streams) {
        if (LIST_ENTRY(node, struct outgoing, link)->key == key) {
            return true;
        }
    }
    return false;
}

int chunks_send(struct chunks *chunks, struct inbox *inbox,
                const struct chunks_message *message, uint64_t now_ms,
                struct buf *out)
{
    size_t total = message->head.size + message->body.size + message->end.size;
    struct outgoing *stream;

    ensure(message->head.size <= CHUNKS_CHUNK_MAX);
    ensure(message->end.size <= CHUNKS_CHUNK_MAX);
    ensure(message->body.size > 0);
    if (total > CHUNKS_STREAM_MAX) {
        return ERR_LIMIT;
    }
    if (message->key != 0 && (has_key(&chunks->ready, message->key) ||
                              has_key(&chunks->sent, message->key))) {
        return 0;
    }
    if (chunks->out_count >= chunks->out_count_max ||
        total > CHUNKS_BYTES_MAX - chunks->out_bytes) {
        return ERR_BUSY;
    }
    stream = mem_alloc(sizeof(*stream));
    if (stream == NULL) {
        return ERR_NOMEM;
    }
    buf_init(&stream->edges, EDGES_MAX);
    buf_put_bytes(&stream->edges, message->head);
    buf_put_bytes(&stream->edges, message->end);
    if (buf_error(&stream->edges) != 0) {
        buf_close(&stream->edges);
        mem_free(stream);
        return ERR_NOMEM;
    }
    stream->head_size = message->head.size;
    stream->body = message->body;
    stream->key = message->key;
    stream->number = ++chunks->stream_last;
    stream->blob = blob_hold(message->blob);
    stream->total = total;
    list_init(&stream->link);
    list_append(&chunks->ready, &stream->link);
    chunks->out_count++;
    chunks->out_bytes += total;
    pump(chunks, inbox, now_ms, out);
    return 0;
}

static struct outgoing *find_outgoing(struct list *streams, uint64_t number)
{
    LIST_FOREACH (node, streams) {
        struct outgoing *stream = LIST_ENTRY(node, struct outgoing, link);

        if (stream->number == number) {
            return stream;
        }
    }
    return NULL;
}

int chunks_acknowledge(struct chunks *chunks, struct inbox *inbox,
                       struct bytes body, uint64_t now_ms, struct buf *out)
{
    struct etf_reader reader = etf_reader_of(body);
    struct outgoing *stream;
    uint64_t number;
    uint64_t offset;

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        etf_read_u64(&reader, &number) != 0 ||
        etf_read_u64(&reader, &offset) != 0) {
        return ERR_MALFORMED;
    }
    stream = find_outgoing(&chunks->sent, number);
    if (stream == NULL) {
        stream = find_outgoing(&chunks->ready, number);
    }
    if (stream == NULL || offset <= stream->acknowledged ||
        offset > stream->sent) {
        return ERR_MALFORMED;
    }
    ensure(chunks->in_flight >= offset - stream->acknowledged);
    chunks->in_flight -= (size_t)offset - stream->acknowledged;
    chunk_window_acked(&chunks->window, (size_t)offset - stream->acknowledged,
                       now_ms);
    stream->acknowledged = (size_t)offset;
    if (stream->acknowledged == stream->total) {
        free_outgoing(chunks, stream);
    }
    pump(chunks, inbox, now_ms, out);
    return 0;
}

/* --- Receiving ------------------------------------------------------------ */

struct part {
    uint64_t number;
    uint64_t offset;
    uint64_t total;
    struct bytes bytes;
};

static int read_part(struct bytes body, struct part *part)
{
    struct etf_reader reader = etf_reader_of(body);

    if (etf_read_tuple_of(&reader, 4) != 0 ||
        etf_read_u64(&reader, &part->number) != 0 ||
        etf_read_u64(&reader, &part->offset) != 0 ||
        etf_read_u64(&reader, &part->total) != 0 ||
        etf_read_binary(&reader, &part->bytes) != 0) {
        return ERR_MALFORMED;
    }
    if (part->total > CHUNKS_STREAM_MAX) {
        return ERR_LIMIT;
    }
    if (part->offset > part->total || part->bytes.size == 0 ||
        part->bytes.size > CHUNKS_CHUNK_MAX ||
        part->bytes.size > part->total - part->offset) {
        return ERR_MALFORMED;
    }
    return 0;
}

static struct incoming *find_incoming(struct chunks *chunks, uint64_t number)
{
    LIST_FOREACH (node, &chunks->arriving) {
        struct incoming *stream = LIST_ENTRY(node, struct incoming, link);

        if (stream->number == number) {
            return stream;
        }
    }
    return NULL;
}

static int new_incoming(struct chunks *chunks, const struct part *part,
                        struct incoming **ret_stream)
{
    struct etf_limits limits = etf_limits_default((size_t)part->total);
    struct incoming *stream;

    if (part->number <= chunks->arrived_last || part->offset != 0) {
        return ERR_MALFORMED;
    }
    if (chunks->in_count >= CHUNKS_STREAMS_MAX ||
        part->total > CHUNKS_BYTES_MAX - chunks->in_bytes) {
        return ERR_LIMIT;
    }
    stream = mem_alloc(sizeof(*stream));
    if (stream == NULL) {
        return ERR_NOMEM;
    }
    stream->number = part->number;
    stream->total = (size_t)part->total;
    buf_init(&stream->message, stream->total);
    etf_validator_init(&stream->validator, &limits);
    list_init(&stream->link);
    list_append(&chunks->arriving, &stream->link);
    chunks->arrived_last = part->number;
    chunks->in_count++;
    chunks->in_bytes += stream->total;
    *ret_stream = stream;
    return 0;
}

/* Validates the arrived part, and after the last chunk that the term ends
 * there. */
static int look_at(struct incoming *stream)
{
    bool is_done = false;
    int rv = etf_validator_step(&stream->validator, buf_bytes(&stream->message),
                                stream->total, SIZE_MAX, &is_done);

    if (rv != 0) {
        return rv;
    }
    if (is_done && stream->validator.size != stream->total) {
        return ERR_MALFORMED;
    }
    ensure(is_done || stream->message.size < stream->total);
    return 0;
}

static void put_ack(const struct incoming *stream, struct inbox *inbox,
                    struct buf *out)
{
    size_t begin = outbox_begin(inbox, "quorate_member", "part_ack", out);

    etf_put_tuple(out, 2);
    etf_put_u64(out, stream->number);
    etf_put_u64(out, stream->message.size);
    outbox_end(out, begin);
}

int chunks_receive(struct chunks *chunks, struct inbox *inbox,
                   struct bytes body, struct buf *out,
                   struct blob **ret_message)
{
    struct part part;
    struct incoming *stream;
    struct blob *message = NULL;
    int rv = read_part(body, &part);

    if (rv != 0) {
        return rv;
    }
    stream = find_incoming(chunks, part.number);
    if (stream == NULL) {
        rv = new_incoming(chunks, &part, &stream);
    } else if (part.offset != stream->message.size ||
               part.total != stream->total) {
        rv = ERR_MALFORMED;
    }
    if (rv != 0) {
        return rv;
    }
    buf_put_bytes(&stream->message, part.bytes);
    rv = buf_error(&stream->message);
    rv = rv != 0 ? rv : look_at(stream);
    if (rv == 0 && stream->message.size == stream->total) {
        put_ack(stream, inbox, out);
        message = blob_take(&stream->message);
        rv = message == NULL ? ERR_NOMEM : 0;
        free_incoming(chunks, stream);
    } else if (rv == 0) {
        put_ack(stream, inbox, out);
    }
    if (rv == 0) {
        *ret_message = message;
    }
    return rv;
}
