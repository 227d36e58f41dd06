/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/health_message.h"

#include "base/ensure.h"
#include "base/err.h"
#include "etf/utf8.h"

enum { FORMAT = 1, NODE_CHARS_MAX = 255 };

void health_message_encode(struct buf *buf,
                           const struct health_message *message)
{
    ensure(message->count <= HEALTH_SAID_MAX);
    buf_put_u8(buf, FORMAT);
    buf_put_u64(buf, message->wall_ms);
    buf_put_block(buf, message->release);
    buf_put_u8(buf, (uint8_t)message->count);
    for (uint32_t i = 0; i < message->count; i++) {
        const struct health_said *said = &message->said[i];

        buf_put_block(buf, said->name);
        buf_put_u8(buf, said->is_critical ? 1 : 0);
        buf_put_u64(buf, said->since_ms);
        buf_put_block(buf, said->about);
        buf_put_block(buf, said->detail);
    }
    buf_put_u8(buf, message->abilities);
    for (size_t i = 0; i < HEALTH_FORECASTS; i++) {
        const struct health_forecast *forecast = &message->forecasts[i];

        buf_put_u64(buf, forecast->used);
        buf_put_u64(buf, forecast->limit);
        buf_put_u64(buf, (uint64_t)forecast->growth_per_day);
        buf_put_u64(buf, forecast->full_in_s);
        buf_put_u16(buf, forecast->hours);
    }
}

/* The name becomes an atom, so only its usual characters are allowed. */
static bool is_name(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] != '_' && (text.data[i] < 'a' || text.data[i] > 'z')) {
            return false;
        }
    }
    return text.size > 0 && text.size <= HEALTH_NAME_SIZE_MAX;
}

/* This one becomes an atom, too. */
static bool is_node(struct bytes text)
{
    size_t chars;

    return utf8_count(text, &chars) == 0 && chars > 0 &&
           chars <= NODE_CHARS_MAX;
}

static int decode_said(struct cursor *cursor, struct health_said *said)
{
    uint8_t is_critical = 0;
    int rv = cursor_block(cursor, &said->name);

    rv = rv == 0 ? cursor_u8(cursor, &is_critical) : rv;
    rv = rv == 0 ? cursor_u64(cursor, &said->since_ms) : rv;
    rv = rv == 0 ? cursor_block(cursor, &said->about) : rv;
    rv = rv == 0 ? cursor_block(cursor, &said->detail) : rv;
    said->is_critical = is_critical != 0;
    return rv == 0 && is_name(said->name) && is_node(said->about) &&
                   said->detail.size <= HEALTH_DETAIL_SIZE_MAX
               ? 0
               : ERR_MALFORMED;
}

static int decode_end(struct cursor *cursor, struct health_message *message)
{
    int rv = cursor_u8(cursor, &message->abilities);

    for (size_t i = 0; rv == 0 && i < HEALTH_FORECASTS; i++) {
        struct health_forecast *forecast = &message->forecasts[i];
        uint64_t growth = 0;

        rv = cursor_u64(cursor, &forecast->used);
        rv = rv == 0 ? cursor_u64(cursor, &forecast->limit) : rv;
        rv = rv == 0 ? cursor_u64(cursor, &growth) : rv;
        rv = rv == 0 ? cursor_u64(cursor, &forecast->full_in_s) : rv;
        rv = rv == 0 ? cursor_u16(cursor, &forecast->hours) : rv;
        forecast->growth_per_day = (int64_t)growth;
    }
    return rv == 0 ? 0 : ERR_MALFORMED;
}

int health_message_decode(struct bytes bytes,
                          struct health_message *ret_message)
{
    struct cursor cursor = cursor_of(bytes);
    struct health_message message = {.count = 0};
    uint8_t format = 0;
    uint8_t count = 0;
    int rv = cursor_u8(&cursor, &format);

    if (rv == 0 && format != FORMAT) {
        return ERR_UNSUPPORTED;
    }
    rv = rv == 0 ? cursor_u64(&cursor, &message.wall_ms) : rv;
    rv = rv == 0 ? cursor_block(&cursor, &message.release) : rv;
    rv = rv == 0 ? cursor_u8(&cursor, &count) : rv;
    if (rv != 0 || count > HEALTH_SAID_MAX ||
        message.release.size > HEALTH_NAME_SIZE_MAX) {
        return ERR_MALFORMED;
    }
    for (; rv == 0 && message.count < count; message.count++) {
        rv = decode_said(&cursor, &message.said[message.count]);
    }
    if (rv == 0 && cursor_left(&cursor) > 0) {
        rv = decode_end(&cursor, &message);
    }
    if (rv == 0) {
        *ret_message = message;
    }
    return rv;
}
