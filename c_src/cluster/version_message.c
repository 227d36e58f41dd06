/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/version_message.h"

#include "base/fields.h"

static const struct field message_fields[] = {
    FIELD_U8_IN(version_message, word, VERSION_KNOWN, VERSION_READY),
    FIELD_U32_IN(version_message, known, 1, UINT32_MAX),
    FIELD_U32(version_message, cluster),
    FIELD_U32(version_message, target),
    FIELD_U64(version_message, term),
    FIELD_BOOL(version_message, is_held),
    {0},
};

void version_message_encode(struct buf *buf,
                            const struct version_message *message)
{
    fields_put(buf, message_fields, message);
    buf_put_u32(buf, message->floor);
}

int version_message_decode(struct bytes bytes,
                           struct version_message *ret_message)
{
    struct fields fields = fields_of(bytes);
    struct version_message message = {0};

    if (!fields_take(&fields, message_fields, &message)) {
        return ERR_MALFORMED;
    }
    message.floor = fields_more(&fields) ? take_u32(&fields) : 0;
    *ret_message = message;
    return 0;
}
