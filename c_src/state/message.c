/* SPDX-License-Identifier: Apache-2.0 */
#include "state/message.h"

#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/err.h"
#include "state/coordinator.h"

enum {
    FORMAT = 1,
    FORMAT_REPLICA_SETS = 2,
    KIND_AT = 1,
    STATUS_AT = 2,
    FLAGS_AT = 3,
    TICKET_AT = 4,
    EPOCH_AT = 20,
    SEQ_AT = 28,
    BALLOT_AT = 36,
    ID_SIZE_AT = 64,
    FLAG_VERSION = 1,
    FLAG_VALUE = 2,
    FLAG_MOVE = 4, /* format 2 */
    FLAG_BRIEF = 8,
    FLAG_BASE = 16,
    FLAG_COPY = 32,
};

/* Which of the optional fields a message has. */
struct layout {
    bool has_replica_sets;
    bool has_base;
};

static_assert((int)STATE_MESSAGE_SIZE_MAX - STATE_MESSAGE_HEAD_SIZE_MAX ==
                  (int)STATE_SIZE_MAX,
              "the greatest value fits the greatest message");
static_assert(ID_SIZE_AT + 5 == STATE_MESSAGE_HEADER_SIZE,
              "the size of the id is the last field but one");

static int encode(const struct state_message *message, struct bytes value,
                  struct buf *buf)
{
    bool has_replica_sets =
        message->stamp.replica_set != 0 || message->replica_set != 0;
    bool has_base = message->base.seq != 0;
    size_t size = STATE_MESSAGE_HEADER_SIZE +
                  (has_base ? STATE_MESSAGE_BASE_SIZE : 0U) +
                  (has_replica_sets ? STATE_MESSAGE_REPLICA_SETS_SIZE : 0U) +
                  message->id.size + value.size;
    unsigned flags = (message->has_version ? FLAG_VERSION : 0U) |
                     (message->has_value ? FLAG_VALUE : 0U) |
                     (message->is_move ? FLAG_MOVE : 0U) |
                     (message->is_brief ? FLAG_BRIEF : 0U) |
                     (message->is_copy ? FLAG_COPY : 0U) |
                     (has_base ? FLAG_BASE : 0U);

    ensure(message->id.size <= STATE_ID_SIZE_MAX);
    ensure(message->value.size <= STATE_SIZE_MAX);
    ensure(message->has_value || message->value.size == 0);
    ensure(has_replica_sets || !message->is_move);
    if (buf_reserve(buf, size) == NULL) {
        return buf_error(buf);
    }
    buf_put_u8(buf, has_replica_sets ? FORMAT_REPLICA_SETS : FORMAT);
    buf_put_u8(buf, (uint8_t)message->kind);
    buf_put_u8(buf, (uint8_t)message->status);
    buf_put_u8(buf, (uint8_t)flags);
    buf_put_u64(buf, message->ticket);
    buf_put_u64(buf, message->created_epoch);
    buf_put_u64(buf, message->stamp.version.epoch);
    buf_put_u64(buf, message->stamp.version.seq);
    buf_put_u64(buf, message->stamp.ballot);
    buf_put_u64(buf, message->promised);
    buf_put_u64(buf, message->promised_ballot);
    buf_put_u32(buf, message->crc);
    buf_put_u8(buf, (uint8_t)message->id.size);
    buf_put_u32(buf, (uint32_t)message->value.size);
    if (has_replica_sets) {
        buf_put_u64(buf, message->stamp.replica_set);
        buf_put_u64(buf, message->replica_set);
    }
    if (has_base) {
        buf_put_u64(buf, message->base.seq);
        buf_put_u32(buf, message->base.size);
        buf_put_u32(buf, message->base.crc);
    }
    buf_put_bytes(buf, message->id);
    buf_put_bytes(buf, value);
    return buf_error(buf);
}

int state_message_encode(const struct state_message *message, struct buf *buf)
{
    return encode(message, message->value, buf);
}

int state_message_encode_head(const struct state_message *message,
                              struct buf *buf)
{
    return encode(message, bytes_of(NULL, 0), buf);
}

static int decode_head(struct cursor *cursor, struct state_message *message,
                       struct layout *ret_layout)
{
    uint8_t head[4] = {0};
    unsigned flags =
        FLAG_VERSION | FLAG_VALUE | FLAG_BRIEF | FLAG_BASE | FLAG_COPY;

    for (size_t i = 0; i < sizeof(head); i++) {
        if (cursor_u8(cursor, &head[i]) != 0) {
            return ERR_TRUNCATED;
        }
    }
    ret_layout->has_replica_sets = head[0] == FORMAT_REPLICA_SETS;
    ret_layout->has_base = (head[3] & FLAG_BASE) != 0;
    flags |= ret_layout->has_replica_sets ? FLAG_MOVE : 0U;
    if ((head[0] != FORMAT && !ret_layout->has_replica_sets) ||
        head[1] < STATE_KIND_WRITE || head[1] > STATE_KIND_READ_ACK ||
        head[2] >= STATE_STATUS_COUNT || (head[3] & ~flags) != 0) {
        return ERR_MALFORMED;
    }
    message->kind = (enum state_kind)head[1];
    message->status = (enum state_status)head[2];
    message->has_version = (head[3] & FLAG_VERSION) != 0;
    message->has_value = (head[3] & FLAG_VALUE) != 0;
    message->is_move = (head[3] & FLAG_MOVE) != 0;
    message->is_copy = (head[3] & FLAG_COPY) != 0;
    message->is_brief = (head[3] & FLAG_BRIEF) != 0;
    return 0;
}

static int decode_numbers(struct cursor *cursor, struct state_message *message)
{
    uint64_t *numbers[] = {
        &message->ticket,
        &message->created_epoch,
        &message->stamp.version.epoch,
        &message->stamp.version.seq,
        &message->stamp.ballot,
        &message->promised,
        &message->promised_ballot,
    };

    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        if (cursor_u64(cursor, numbers[i]) != 0) {
            return ERR_TRUNCATED;
        }
    }
    if (message->created_epoch > STATE_NUMBER_MAX ||
        message->promised > STATE_NUMBER_MAX ||
        message->stamp.version.epoch > STATE_NUMBER_MAX ||
        message->stamp.version.seq > STATE_NUMBER_MAX) {
        return ERR_MALFORMED;
    }
    return 0;
}

/* Reads the replica sets, if they are there. A message without any has none. */
static int decode_replica_sets(struct cursor *cursor, bool has_replica_sets,
                               struct state_message *message)
{
    if (!has_replica_sets) {
        return 0;
    }
    if (cursor_u64(cursor, &message->stamp.replica_set) != 0 ||
        cursor_u64(cursor, &message->replica_set) != 0) {
        return ERR_TRUNCATED;
    }
    return message->stamp.replica_set > STATE_NUMBER_MAX ||
                   message->replica_set > STATE_NUMBER_MAX ||
                   (message->stamp.replica_set == 0 &&
                    message->replica_set == 0)
               ? ERR_MALFORMED
               : 0;
}

/* Reads the base of an append of `size` bytes. */
static int decode_base(struct cursor *cursor, uint32_t size,
                       struct state_message *message)
{
    struct state_base *base = &message->base;

    if (message->kind != STATE_KIND_WRITE || message->is_move ||
        !message->has_value) {
        return ERR_MALFORMED;
    }
    if (cursor_u64(cursor, &base->seq) != 0 ||
        cursor_u32(cursor, &base->size) != 0 ||
        cursor_u32(cursor, &base->crc) != 0) {
        return ERR_TRUNCATED;
    }
    return base->seq > 0 && base->seq < message->stamp.version.seq &&
                   base->size <= STATE_SIZE_MAX - size
               ? 0
               : ERR_MALFORMED;
}

/* Reads the replica sets, the base, the id and the value. The value is in the
 * message; or in `value`; or elsewhere, if that is NULL. */
static int decode_blocks(struct cursor *cursor, const struct bytes *value,
                         struct layout layout, struct state_message *message)
{
    uint8_t id_size = 0;
    uint32_t value_size = 0;
    int rv;

    if (cursor_u32(cursor, &message->crc) != 0 ||
        cursor_u8(cursor, &id_size) != 0 ||
        cursor_u32(cursor, &value_size) != 0) {
        return ERR_TRUNCATED;
    }
    if (value_size > STATE_SIZE_MAX) {
        return ERR_MALFORMED;
    }
    rv = decode_replica_sets(cursor, layout.has_replica_sets, message);
    if (rv == 0 && layout.has_base) {
        rv = decode_base(cursor, value_size, message);
    }
    if (rv != 0) {
        return rv;
    }
    if (cursor_take(cursor, id_size, &message->id) != 0) {
        return ERR_TRUNCATED;
    }
    if (value == NULL || value->size > 0) {
        message->value = value == NULL ? bytes_of(NULL, value_size) : *value;
        return message->value.size == value_size ? cursor_end(cursor)
                                                 : ERR_MALFORMED;
    }
    return cursor_take(cursor, value_size, &message->value) == 0
               ? cursor_end(cursor)
               : ERR_TRUNCATED;
}

/* Checks a stamp. Epochs are log indexes, which count from 1; only seals have
 * ballots; without a version the stamp is 0. */
static bool is_sound_stamp(const struct state_message *message)
{
    struct state_stamp stamp = message->stamp;

    if (message->kind == STATE_KIND_PROMISE ||
        message->kind == STATE_KIND_READ) {
        return !message->has_version && stamp.version.seq == 0 &&
               (!message->is_move ||
                (stamp.version.epoch == 0 && stamp.ballot == 0));
    }
    if (!message->has_version) {
        return (message->kind != STATE_KIND_WRITE || message->is_copy) &&
               stamp.ballot == 0 && stamp.version.epoch == 0 &&
               stamp.version.seq == 0 && stamp.replica_set == 0;
    }
    return stamp.version.epoch > 0 &&
           (stamp.version.seq == 0 || stamp.ballot == 0);
}

/* Checks the replica sets. Requests are sent to one, and answers tell two. */
static bool is_sound_replica_set(const struct state_message *message)
{
    if (message->is_move &&
        (message->stamp.replica_set == 0 || message->kind == STATE_KIND_READ ||
         !state_kind_is_request(message->kind))) {
        return false;
    }
    if (state_kind_is_request(message->kind) && !message->is_copy) {
        return message->replica_set == 0;
    }
    return message->stamp.replica_set <= message->replica_set &&
           (message->status != STATE_STATUS_STALE_REPLICA_SET ||
            message->replica_set > 0);
}

static bool is_sound_value(const struct state_message *message)
{
    if (!message->has_value) {
        return message->value.size == 0 && message->crc == 0;
    }
    return message->has_version && message->kind != STATE_KIND_WRITE_ACK;
}

/* Checks the fields that each kind may and must have. */
static bool is_sound(const struct state_message *message)
{
    if (!is_sound_stamp(message) || !is_sound_value(message) ||
        !is_sound_replica_set(message) ||
        (message->is_brief && message->kind != STATE_KIND_READ)) {
        return false;
    }
    if (message->is_copy) {
        return message->kind == STATE_KIND_WRITE && !message->is_move &&
               message->base.seq == 0 && message->id.size > 0 &&
               message->status == STATE_STATUS_OK &&
               message->stamp.version.epoch <= message->promised;
    }
    if (state_kind_is_request(message->kind)) {
        return message->id.size > 0 && message->promised == 0 &&
               message->promised_ballot == 0 &&
               message->status == STATE_STATUS_OK;
    }
    /* A replica that stores a version also promises its epoch. */
    return (message->status == STATE_STATUS_NO_BASE
                ? message->kind == STATE_KIND_WRITE_ACK && message->id.size > 0
                : message->id.size == 0) &&
           message->created_epoch == 0 &&
           message->stamp.version.epoch <= message->promised;
}

int state_message_decode(struct bytes bytes, struct state_message *ret_message)
{
    return state_message_decode_pieces(bytes, bytes_of(NULL, 0), ret_message);
}

static int decode(struct bytes head, const struct bytes *value,
                  struct state_message *ret_message)
{
    struct state_message message = {.kind = STATE_KIND_READ};
    struct cursor cursor = cursor_of(head);
    struct layout layout = {.has_replica_sets = false};
    int rv = decode_head(&cursor, &message, &layout);

    if (rv == 0) {
        rv = decode_numbers(&cursor, &message);
    }
    if (rv == 0) {
        rv = decode_blocks(&cursor, value, layout, &message);
    }
    if (rv == 0 && !is_sound(&message)) {
        rv = ERR_MALFORMED;
    }
    if (rv == 0) {
        *ret_message = message;
    }
    return rv;
}

int state_message_decode_pieces(struct bytes head, struct bytes value,
                                struct state_message *ret_message)
{
    return decode(head, &value, ret_message);
}

int state_message_decode_head(struct bytes head,
                              struct state_message *ret_message)
{
    return decode(head, NULL, ret_message);
}

size_t state_message_head_size(struct bytes bytes)
{
    size_t size = STATE_MESSAGE_HEADER_SIZE;

    if (bytes.size < size) {
        return bytes.size;
    }
    if (bytes.data[0] == FORMAT_REPLICA_SETS) {
        size += STATE_MESSAGE_REPLICA_SETS_SIZE;
    }
    if ((bytes.data[FLAGS_AT] & FLAG_BASE) != 0) {
        size += STATE_MESSAGE_BASE_SIZE;
    }
    return size_min(size + bytes.data[ID_SIZE_AT], bytes.size);
}

bool state_message_is_intact(const struct state_message *message)
{
    return !message->has_value ||
           crc32c(message->base.crc, message->value) == message->crc;
}

bool state_message_is_request(struct bytes bytes)
{
    return bytes.size > KIND_AT && bytes.data[KIND_AT] >= STATE_KIND_WRITE &&
           bytes.data[KIND_AT] <= STATE_KIND_READ;
}

bool state_message_lacks_base(struct bytes bytes)
{
    return bytes.size > STATUS_AT &&
           bytes.data[STATUS_AT] == STATE_STATUS_NO_BASE;
}

bool state_message_is_failed_write(struct bytes bytes)
{
    return bytes.size > STATUS_AT &&
           bytes.data[KIND_AT] == STATE_KIND_WRITE_ACK &&
           (bytes.data[STATUS_AT] == STATE_STATUS_NO_SPACE ||
            bytes.data[STATUS_AT] == STATE_STATUS_IO);
}

static void patch_u64(struct buf *buf, size_t offset, uint64_t value)
{
    buf_patch_u32(buf, offset, (uint32_t)(value >> 32));
    buf_patch_u32(buf, offset + 4, (uint32_t)value);
}

void state_message_restamp(struct buf *buf, uint64_t ticket,
                           struct state_stamp stamp)
{
    ensure(buf_error(buf) == 0);
    ensure(buf->size >= STATE_MESSAGE_HEADER_SIZE);
    patch_u64(buf, TICKET_AT, ticket);
    patch_u64(buf, EPOCH_AT, stamp.version.epoch);
    patch_u64(buf, SEQ_AT, stamp.version.seq);
    patch_u64(buf, BALLOT_AT, stamp.ballot);
}

struct bytes state_message_value(const struct buf *buf)
{
    size_t skipped = state_message_head_size(buf_bytes(buf));

    ensure(skipped >= STATE_MESSAGE_HEADER_SIZE);
    return bytes_of(buf->data + skipped, buf->size - skipped);
}
