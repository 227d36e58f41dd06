/* SPDX-License-Identifier: Apache-2.0
 * The encoding of commands. command_table.h lists the fields of each command,
 * for encoding, decoding and validation.
 *
 *   length (32 bits) | type (8) | request id | fields
 *
 * All numbers are big-endian, bytes are blocks. The top bit of the type says
 * that there is a request id: member, session, number (64 bits each), none of
 * them 0. */
#include "base/ensure.h"
#include "base/err.h"
#include "command/command.h"
#include "command/command_fields.h"

enum { HAS_REQUEST = 0x80 /* in the type */ };

_Static_assert((int)COMMAND_TYPE_LAST < (int)HAS_REQUEST, "a type has 7 bits");

#define LIST(...)              \
    (const struct field[])     \
    {                          \
        __VA_ARGS__, NO_FIELDS \
    }
#define FIELDS(name, number, since, apply, fields, ...) \
    [COMMAND_##name] = LIST fields,

/* By type; each list ends with FIELD_END. */
static const struct field *const fields_of[] = {COMMAND_TABLE(FIELDS)};

static const void *field_at(const struct command *command,
                            const struct field *field)
{
    return (const uint8_t *)command + field->offset;
}

static bool in_range(const struct field *field, uint64_t value)
{
    return value >= field->min && value <= field->max;
}

static bool field_is_valid(const struct command *command,
                           const struct field *field)
{
    const void *at = field_at(command, field);
    struct bytes bytes;
    uint64_t u64;
    uint32_t u32;

    switch (field->kind) {
    case FIELD_BYTES:
        memcpy(&bytes, at, sizeof(bytes));
        return in_range(field, bytes.size);
    case FIELD_U8:
        return in_range(field, *(const uint8_t *)at);
    case FIELD_U32:
        memcpy(&u32, at, sizeof(u32));
        return in_range(field, u32);
    case FIELD_U64:
        memcpy(&u64, at, sizeof(u64));
        return in_range(field, u64);
    case FIELD_REPLICAS:
        return registry_replicas_are_valid(command->replicas,
                                           command->replica_count);
    case FIELD_END:
        break;
    }
    unreachable();
}

static bool type_is_known(unsigned type)
{
    return type >= 1 && type <= COMMAND_TYPE_LAST;
}

uint32_t command_since(enum command_type type)
{
#define SINCE(name, number, since, ...) [COMMAND_##name] = (since),
    static const uint32_t versions[] = {COMMAND_TABLE(SINCE)};
#undef SINCE

    return versions[type];
}

/* A request id is complete or empty, and OPEN_SESSION has none. */
static bool request_is_valid(const struct command *command)
{
    const struct request_id *id = &command->request;

    if (id->member == 0 && id->session == 0 && id->number == 0) {
        return true;
    }
    return id->member != 0 && id->session != 0 && id->number != 0 &&
           command->type != COMMAND_OPEN_SESSION;
}

int command_validate(const struct command *command)
{
    ensure(type_is_known(command->type));
    if (!request_is_valid(command)) {
        return ERR_LIMIT;
    }
    for (const struct field *field = fields_of[command->type];
         field->kind != FIELD_END; field++) {
        if (!field_is_valid(command, field)) {
            return ERR_LIMIT;
        }
    }
    return 0;
}

static void put_field(struct buf *batch, const struct command *command,
                      const struct field *field)
{
    const void *at = field_at(command, field);
    struct bytes bytes;
    uint64_t u64;
    uint32_t u32;

    switch (field->kind) {
    case FIELD_BYTES:
        memcpy(&bytes, at, sizeof(bytes));
        buf_put_block(batch, bytes);
        return;
    case FIELD_U8:
        buf_put_u8(batch, *(const uint8_t *)at);
        return;
    case FIELD_U32:
        memcpy(&u32, at, sizeof(u32));
        buf_put_u32(batch, u32);
        return;
    case FIELD_U64:
        memcpy(&u64, at, sizeof(u64));
        buf_put_u64(batch, u64);
        return;
    case FIELD_REPLICAS:
        for (size_t i = 0; i < command->replica_count; i++) {
            buf_put_u64(batch, command->replicas[i]);
        }
        return;
    case FIELD_END:
        break;
    }
    unreachable();
}

static void put_type(struct buf *batch, const struct command *command)
{
    const struct request_id *id = &command->request;

    if (id->number == 0) {
        buf_put_u8(batch, (uint8_t)command->type);
        return;
    }
    buf_put_u8(batch, (uint8_t)((unsigned)command->type | HAS_REQUEST));
    buf_put_u64(batch, id->member);
    buf_put_u64(batch, id->session);
    buf_put_u64(batch, id->number);
}

void command_encode(struct buf *batch, const struct command *command)
{
    size_t start = batch->size;

    if (buf_error(batch) != 0) {
        return;
    }
    if (command_validate(command) != 0) {
        batch->error = ERR_LIMIT;
        return;
    }
    buf_put_u32(batch, 0); /* the length, known at the end */
    put_type(batch, command);
    for (const struct field *field = fields_of[command->type];
         field->kind != FIELD_END; field++) {
        put_field(batch, command, field);
    }
    if (buf_error(batch) != 0) {
        batch->size = start;
        return;
    }
    buf_patch_u32(batch, start, (uint32_t)(batch->size - start - 4));
}

static int take_replicas(struct cursor *cursor, struct command *command)
{
    if (command->replica_count > REGISTRY_REPLICAS_MAX) {
        return ERR_MALFORMED;
    }
    for (size_t i = 0; i < command->replica_count; i++) {
        int rv = cursor_u64(cursor, &command->replicas[i]);

        if (rv != 0) {
            return rv;
        }
    }
    return 0;
}

static int take_field(struct cursor *cursor, struct command *command,
                      const struct field *field)
{
    uint8_t *at = (uint8_t *)command + field->offset;
    struct bytes bytes;
    uint64_t u64;
    uint32_t u32;
    int rv;

    switch (field->kind) {
    case FIELD_BYTES:
        rv = cursor_block(cursor, &bytes);
        if (rv == 0) {
            memcpy(at, &bytes, sizeof(bytes));
        }
        return rv;
    case FIELD_U8:
        return cursor_u8(cursor, at);
    case FIELD_U32:
        rv = cursor_u32(cursor, &u32);
        if (rv == 0) {
            memcpy(at, &u32, sizeof(u32));
        }
        return rv;
    case FIELD_U64:
        rv = cursor_u64(cursor, &u64);
        if (rv == 0) {
            memcpy(at, &u64, sizeof(u64));
        }
        return rv;
    case FIELD_REPLICAS:
        return take_replicas(cursor, command);
    case FIELD_END:
        break;
    }
    unreachable();
}

static int take_type(struct cursor *cursor, struct command *command)
{
    struct request_id id = {0};
    uint8_t byte;
    unsigned type;
    int rv = cursor_u8(cursor, &byte);

    if (rv == 0 && (byte & HAS_REQUEST) != 0) {
        rv = cursor_u64(cursor, &id.member);
        rv = rv == 0 ? cursor_u64(cursor, &id.session) : rv;
        rv = rv == 0 ? cursor_u64(cursor, &id.number) : rv;
        if (id.number == 0) {
            return ERR_MALFORMED;
        }
    }
    if (rv != 0) {
        return rv;
    }
    type = byte & ~(unsigned)HAS_REQUEST;
    if (!type_is_known(type)) {
        return ERR_MALFORMED;
    }
    *command = (struct command){.type = (enum command_type)type, .request = id};
    return 0;
}

/* Decodes one command, which must fill `block`. */
static int decode_block(struct bytes block, struct command *command)
{
    struct cursor cursor = cursor_of(block);

    if (take_type(&cursor, command) != 0) {
        return ERR_MALFORMED;
    }
    for (const struct field *field = fields_of[command->type];
         field->kind != FIELD_END; field++) {
        if (take_field(&cursor, command, field) != 0) {
            return ERR_MALFORMED;
        }
    }
    if (cursor_end(&cursor) != 0 || command_validate(command) != 0) {
        return ERR_MALFORMED;
    }
    return 0;
}

int command_decode(struct cursor *batch, struct command *ret_command)
{
    struct cursor cursor = *batch;
    struct command command;
    struct bytes block;
    int rv;

    if (cursor_left(&cursor) == 0) {
        return ERR_NOT_FOUND;
    }
    rv = cursor_block(&cursor, &block);
    if (rv != 0) {
        return rv;
    }
    rv = decode_block(block, &command);
    if (rv != 0) {
        return rv;
    }
    *batch = cursor;
    *ret_command = command;
    return 0;
}
