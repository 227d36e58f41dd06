/* SPDX-License-Identifier: Apache-2.0
 * Cuts big messages between two members into chunks, so that a small message
 * never waits behind more than one window of a big one:
 *
 *   {quorate, 1, part, {Stream, Offset, Total, Bin}}   a chunk
 *   {quorate, 1, part_ack, {Stream, Offset}}           all up to Offset arrived
 *
 * Each link has one `struct chunks` for both directions. Streams take turns,
 * one chunk each. The link is reliable and keeps the order of messages; when it
 * is lost, both sides drop unfinished streams. Pure.
 *
 * The window is not TCP's, because nothing can overtake bytes in the buffer of
 * a socket. The fragments of the distribution protocol don't help either: they
 * need the headers of the atom cache, and may be of any size.
 *
 * Streams are numbered upwards from 1. Total is only a claim, so the receiver
 * allocates at most about twice the bytes that have arrived, and validates them
 * as they arrive. */
#ifndef QUORATE_DIST_CHUNKS_H
#define QUORATE_DIST_CHUNKS_H

#include "base/blob.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "base/list.h"
#include "dist/chunk_window.h"
#include "dist/frame.h"
#include "dist/inbox.h"

#include <stdint.h>

enum {
    CHUNKS_MESSAGE_MIN = 64 * 1024, /* bytes of a body; larger ones are cut */
    CHUNKS_CHUNK_MAX = 64 * 1024,   /* bytes in one chunk */
    CHUNKS_STREAM_MAX = FRAME_SIZE_MAX, /* bytes of one message */
    CHUNKS_STREAMS_MAX = 64, /* unfinished streams in one direction */
    CHUNKS_BYTES_MAX =
        4 * CHUNKS_STREAM_MAX, /* of all streams, in one direction */
};

struct chunks {
    struct list ready;     /* outgoing streams with bytes to send */
    struct list sent;      /* outgoing streams that wait for acknowledgements */
    struct list arriving;  /* incoming streams */
    uint64_t stream_last;  /* number of the last outgoing stream */
    uint64_t arrived_last; /* number of the last incoming stream */
    size_t in_flight;      /* sent, unacknowledged bytes */
    uint32_t out_count;    /* outgoing streams */
    uint32_t out_count_max;     /* at most CHUNKS_STREAMS_MAX */
    uint32_t in_count;          /* incoming streams */
    size_t out_bytes;           /* of all outgoing streams */
    size_t in_bytes;            /* claimed, of all incoming streams */
    struct chunk_window window; /* limits `in_flight` */
};

void chunks_init(struct chunks *chunks);

/* Drops all unfinished streams. */
void chunks_close(struct chunks *chunks);

/* A raw message: its bytes in this order. */
struct chunks_message {
    struct bytes head; /* at most CHUNKS_CHUNK_MAX; copied */
    struct bytes body; /* not empty; part of `blob` */
    struct blob *blob; /* referenced until all bytes are sent */
    struct bytes end;  /* at most CHUNKS_CHUNK_MAX; copied */
    uint64_t key;      /* the same for its repetitions; 0: it has none */
};

/* Queues a raw message, and sends as much as the window allows. A repetition of
 * one that is not acknowledged yet is left out: on a slow link the two would
 * only delay each other. ERR_LIMIT: the message is too long; ERR_BUSY: too many
 * bytes or streams are unfinished; ERR_NOMEM. */
[[nodiscard]] int chunks_send(struct chunks *chunks, struct inbox *inbox,
                              const struct chunks_message *message,
                              uint64_t now_ms, struct buf *out);

/* Handles the body of a `part`, and acknowledges it. After the last part of a
 * message `*ret_message` is the whole, validated message, which the caller
 * releases; else NULL. ERR_MALFORMED, ERR_LIMIT, ERR_TRUNCATED: the sender is
 * at fault; ERR_NOMEM. */
[[nodiscard]] int chunks_receive(struct chunks *chunks, struct inbox *inbox,
                                 struct bytes body, struct buf *out,
                                 struct blob **ret_message);

/* Handles the body of a `part_ack`, and sends as much as the window then
 * allows. ERR_MALFORMED: the sender is at fault. */
[[nodiscard]] int chunks_acknowledge(struct chunks *chunks, struct inbox *inbox,
                                     struct bytes body, uint64_t now_ms,
                                     struct buf *out);

#endif
