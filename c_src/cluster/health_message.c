/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/health_message.h"

#include "base/ensure.h"
#include "base/fields.h"
#include "etf/utf8.h"

enum { FORMAT = 1, NODE_CHARS_MAX = 255 };

static const struct field said_fields[] = {
    FIELD_BYTES(health_said, name, 1, HEALTH_NAME_SIZE_MAX),
    FIELD_BOOL(health_said, is_critical),
    FIELD_U64(health_said, since_ms),
    FIELD_BYTES(health_said, about, 1, UINT32_MAX),
    FIELD_BYTES(health_said, detail, 0, HEALTH_DETAIL_SIZE_MAX),
    {0},
};

static const struct field message_fields[] = {
    FIELD_U64(health_message, wall_ms),
    FIELD_BYTES(health_message, release, 0, HEALTH_NAME_SIZE_MAX),
    FIELD_LIST(health_message, said, count, 0, said_fields),
    {0},
};

static const struct field forecast_fields[] = {
    FIELD_U64(health_forecast, used),
    FIELD_U64(health_forecast, limit),
    FIELD_U64(health_forecast, growth_per_day),
    FIELD_U64(health_forecast, full_in_s),
    FIELD_U16(health_forecast, hours),
    {0},
};

static const struct field later_fields[] = {
    FIELD_U8(health_message, abilities),
    FIELD_ARRAY(health_message, forecasts, forecast_fields),
    {0},
};

static const struct field note_fields[] = {
    FIELD_LIST(health_message, notes, note_count, 0, said_fields),
    {0},
};

void health_message_encode(struct buf *buf,
                           const struct health_message *message)
{
    ensure(message->count <= HEALTH_SAID_MAX);
    ensure(message->note_count <= HEALTH_NOTES_MAX);
    buf_put_u8(buf, FORMAT);
    fields_put(buf, message_fields, message);
    fields_put(buf, later_fields, message);
    if (message->note_count > 0) {
        fields_put(buf, note_fields, message);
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
    return true;
}

/* This one becomes an atom, too. */
static bool is_node(struct bytes text)
{
    size_t chars;

    return utf8_count(text, &chars) == 0 && chars > 0 &&
           chars <= NODE_CHARS_MAX;
}

static void require_atoms(struct fields *fields, const struct health_said *list,
                          uint32_t count)
{
    for (uint32_t i = 0; fields->rv == 0 && i < count; i++) {
        fields_require(fields, is_name(list[i].name) && is_node(list[i].about));
    }
}

int health_message_decode(struct bytes bytes,
                          struct health_message *ret_message)
{
    struct fields fields = fields_of(bytes);
    struct health_message message = {0};

    if (take_u8(&fields) != FORMAT && fields.rv == 0) {
        return ERR_UNSUPPORTED;
    }
    fields_take(&fields, message_fields, &message);
    require_atoms(&fields, message.said, message.count);
    if (fields_more(&fields)) {
        fields_take(&fields, later_fields, &message);
    }
    if (fields_more(&fields)) {
        fields_take(&fields, note_fields, &message);
        require_atoms(&fields, message.notes, message.note_count);
    }
    if (fields.rv != 0) {
        return ERR_MALFORMED;
    }
    *ret_message = message;
    return 0;
}
