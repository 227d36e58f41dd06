/* SPDX-License-Identifier: Apache-2.0
 * The port mapper's protocol. Requests have a 16-bit length in front, answers
 * have none. */
#include "dist/epmd.h"

#include "base/ensure.h"
#include "base/fields.h"
#include "dist/node_name.h"

enum {
    ALIVE2_REQ = 120,
    ALIVE2_X_RESP = 118,
    ALIVE2_RESP = 121,
    PORT2_REQ = 122,
    PORT2_RESP = 119,
    PROTOCOL_TCP_IP4 = 0,
};

void epmd_encode_alive(struct buf *out, struct bytes alive, uint16_t port)
{
    ensure(alive.size > 0);
    ensure(alive.size <= NODE_NAME_SIZE_MAX);

    buf_put_u16(out, (uint16_t)(13 + alive.size));
    buf_put_u8(out, ALIVE2_REQ);
    buf_put_u16(out, port);
    buf_put_u8(out, EPMD_HIDDEN);
    buf_put_u8(out, PROTOCOL_TCP_IP4);
    buf_put_u16(out, EPMD_VERSION);
    buf_put_u16(out, EPMD_VERSION);
    buf_put_u16(out, (uint16_t)alive.size);
    buf_put_bytes(out, alive);
    buf_put_u16(out, 0);
}

int epmd_decode_alive(struct bytes input, uint32_t *ret_creation,
                      size_t *ret_used)
{
    struct fields fields = fields_of(input);
    uint8_t tag = take_u8(&fields);
    uint32_t creation;

    fields_require(&fields, tag == ALIVE2_X_RESP || tag == ALIVE2_RESP);
    if (take_u8(&fields) != 0) {
        return ERR_REFUSED;
    }
    creation = tag == ALIVE2_RESP ? take_u16(&fields) : take_u32(&fields);
    if (fields.rv == 0) {
        *ret_creation = creation;
        *ret_used = input.size - cursor_left(&fields.cursor);
    }
    return fields.rv;
}

void epmd_encode_port(struct buf *out, struct bytes alive)
{
    ensure(alive.size > 0);
    ensure(alive.size <= NODE_NAME_SIZE_MAX);

    buf_put_u16(out, (uint16_t)(1 + alive.size));
    buf_put_u8(out, PORT2_REQ);
    buf_put_bytes(out, alive);
}

/* The part after the result byte. */
static void take_node(struct fields *fields, struct epmd_node *ret_node)
{
    uint16_t size;

    ret_node->port = take_u16(fields);
    ret_node->type = take_u8(fields);
    ret_node->protocol = take_u8(fields);
    ret_node->version_high = take_u16(fields);
    ret_node->version_low = take_u16(fields);
    size = take_u16(fields);
    fields_require(fields, size > 0 && size <= NODE_NAME_SIZE_MAX);
    ret_node->alive = take_bytes(fields, size);
    size = take_u16(fields);
    fields_require(fields, size <= EPMD_RESPONSE_MAX);
    take_bytes(fields, size); /* the field Extra */
}

int epmd_decode_port(struct bytes input, struct epmd_node *ret_node,
                     size_t *ret_used)
{
    struct fields fields = fields_of(input);
    struct epmd_node node;

    fields_require(&fields, take_u8(&fields) == PORT2_RESP);
    if (take_u8(&fields) != 0) {
        return ERR_NOT_FOUND;
    }
    take_node(&fields, &node);
    if (!fields_require(&fields, node.port != 0)) {
        return fields.rv;
    }
    if (node.version_high < EPMD_VERSION || node.version_low > EPMD_VERSION) {
        return ERR_UNSUPPORTED;
    }
    *ret_node = node;
    *ret_used = input.size - cursor_left(&fields.cursor);
    return 0;
}
