/* SPDX-License-Identifier: Apache-2.0
 * The messages between coordinators and replicas: three requests and their
 * answers, all in one form.
 *
 *   u8 format, u8 kind, u8 status, u8 flags
 *   u64 ticket, creation epoch, epoch, seq, ballot, promised, promised_ballot
 *   u32 crc32c of the value, u8 size of the id, u32 size of the value
 *   [u64 replica set of the stamp, promised replica set]
 *   [u64 seq, u32 size, u32 crc32c of the base]
 *   id, value
 *
 * The replica sets are present in format 2, which is used only if one of them
 * isn't 0: members of a cluster below version 3 know only format 1, and no
 * reads without the value. The base is present in an append, since cluster
 * version 4. Its value has the bytes after the base, and its checksum is that
 * of both together.
 *
 * The fixed fields have fixed offsets, so that an encoded message can be sent
 * again under another ticket or version without copying its value. */
#ifndef QUORATE_STATE_MESSAGE_H
#define QUORATE_STATE_MESSAGE_H

#include "base/blob.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "state/version.h"

#include <stdint.h>

enum state_kind {
    STATE_KIND_WRITE = 1,
    STATE_KIND_PROMISE,
    STATE_KIND_READ,
    STATE_KIND_WRITE_ACK,
    STATE_KIND_PROMISE_ACK,
    STATE_KIND_READ_ACK,
};

enum state_status {
    STATE_STATUS_OK,
    STATE_STATUS_STALE_EPOCH,  /* epoch below the promise */
    STATE_STATUS_STALE_BALLOT, /* another seal of this epoch has a higher ballot
                                */
    STATE_STATUS_STALE_VERSION, /* not newer than the stored version */
    STATE_STATUS_NO_SPACE,
    STATE_STATUS_IO,
    STATE_STATUS_CORRUPT,
    STATE_STATUS_STALE_REPLICA_SET, /* the state is moving to a later replica
                                       set */
    STATE_STATUS_NO_BASE, /* an append to a value that the replica lacks */
    STATE_STATUS_COUNT
};

enum {
    STATE_ID_SIZE_MAX = 255,
    STATE_MESSAGE_HEADER_SIZE = 4 + 7 * 8 + 4 + 1 + 4,
    STATE_MESSAGE_REPLICA_SETS_SIZE = 2 * 8, /* of format 2, after the header */
    STATE_MESSAGE_BASE_SIZE = 8 + 2 * 4,
    STATE_MESSAGE_HEAD_SIZE_MAX = STATE_MESSAGE_HEADER_SIZE +
                                  STATE_MESSAGE_REPLICA_SETS_SIZE +
                                  STATE_MESSAGE_BASE_SIZE + STATE_ID_SIZE_MAX,
    STATE_MESSAGE_SIZE_MAX = STATE_MESSAGE_HEAD_SIZE_MAX + 64 * 1024 * 1024,
};

struct state_message {
    enum state_kind kind;
    enum state_status status; /* answers; requests: OK */
    bool has_version;         /* answers: something is stored */
    bool has_value;           /* the version has a value */
    /* Requests of a move. PROMISE: of the replica set, not of an epoch; WRITE:
     * taken whatever epoch the replica has promised. */
    bool is_move;
    /* WRITE of a member to its own store, since cluster version 5: replaces the
     * record by another member's, which the fields describe as in an answer.
     * With a `created_epoch` it only raises the version and the promises. */
    bool is_copy;
    bool is_brief;   /* READ: the answer has the version without its value */
    uint64_t ticket; /* number of the request, repeated in the answer */
    uint64_t created_epoch;   /* requests: lower epochs don't count */
    struct state_stamp stamp; /* WRITE: the version to store; PROMISE: the epoch
                                 and ballot; requests: the replica set that they
                                 are sent to; answers: the stored version */
    uint64_t promised;        /* answers: the promised epoch; 0: none */
    uint64_t promised_ballot; /* answers */
    uint64_t replica_set;     /* answers: earlier replica sets are refused */
    uint32_t crc;             /* of the value, computed by the coordinator */
    struct state_base base;   /* WRITE */
    struct bytes id;          /* requests, and the answer NO_BASE; borrowed */
    struct bytes value;       /* WRITE, PROMISE_ACK, READ_ACK; borrowed */
    struct blob *blob; /* holds `value`, or NULL; neither encoded nor decoded */
};

static inline bool state_kind_is_request(enum state_kind kind)
{
    return kind <= STATE_KIND_READ;
}

/* Returns the kind of the answer to a request. */
static inline enum state_kind state_kind_answer(enum state_kind request)
{
    return (enum state_kind)(request + 3);
}

/* Appends the message. ERR_NOMEM, ERR_LIMIT: the buffer then has no complete
 * message. */
[[nodiscard]] int state_message_encode(const struct state_message *message,
                                       struct buf *buf);

/* As state_message_encode(), without the bytes of the value: the caller adds
 * them. */
[[nodiscard]] int state_message_encode_head(const struct state_message *message,
                                            struct buf *buf);

/* Decodes a message; id and value are borrowed from `bytes`. ERR_MALFORMED,
 * ERR_TRUNCATED. Doesn't verify the checksum: see state_message_is_intact(). */
[[nodiscard]] int state_message_decode(struct bytes bytes,
                                       struct state_message *ret_message);

/* As state_message_decode(), for a message in two parts: `head` is everything
 * before the value. With an empty `value`, `head` is the whole message. */
[[nodiscard]] int
state_message_decode_pieces(struct bytes head, struct bytes value,
                            struct state_message *ret_message);

/* As state_message_decode_pieces(), where the bytes of the value are elsewhere:
 * it has its size, and NULL. */
[[nodiscard]] int state_message_decode_head(struct bytes head,
                                            struct state_message *ret_message);

/* Returns the number of bytes before the value of an encoded message; all of
 * them if it is not a message. */
size_t state_message_head_size(struct bytes bytes);

/* Returns whether the value matches its checksum. */
bool state_message_is_intact(const struct state_message *message);

/* Returns whether the kind in these bytes is a request; checks nothing else. */
bool state_message_is_request(struct bytes bytes);

/* Returns whether the status in these bytes is NO_BASE; checks nothing else. */
bool state_message_lacks_base(struct bytes bytes);

/* Returns whether these bytes say that a disk has not taken a write; checks
 * nothing else. */
bool state_message_is_failed_write(struct bytes bytes);

/* Replaces the ticket and the stamp, except for its replica set, of the encoded
 * message in `buf`. */
void state_message_restamp(struct buf *buf, uint64_t ticket,
                           struct state_stamp stamp);

/* Returns the value in the encoded request, if it is there; borrowed. */
struct bytes state_message_value(const struct buf *buf);

#endif
