/* SPDX-License-Identifier: Apache-2.0
 * The encoding of commands. command_table.h lists the fields of each command,
 * for encoding, decoding and validation.
 *
 *   length (32 bits) | type (8) | request id | fields | checked (64), unless 0
 *
 * All numbers are big-endian, bytes are blocks. The top bit of the type says
 * that there is a request id: member, session, number (64 bits each), none of
 * them 0. */
#include "base/ensure.h"
#include "base/err.h"
#include "command/command.h"
#include "command/command_fields.h"

enum { HAS_REQUEST = 0x80 /* in the type */ };

static_assert((int)COMMAND_TYPE_LAST < (int)HAS_REQUEST, "a type has 7 bits");

#define LIST(...)              \
    (const struct field[])     \
    {                          \
        __VA_ARGS__, NO_FIELDS \
    }
#define FIELDS(name, number, since, apply, fields, ...) \
    [COMMAND_##name] = LIST fields,

/* The fields of each type. */
static const struct field *const tables[] = {COMMAND_TABLE(FIELDS)};

static const struct field request_fields[] = {
    FIELD_U64_IN(request_id, member, 1, UINT64_MAX),
    FIELD_U64_IN(request_id, session, 1, UINT64_MAX),
    FIELD_U64_IN(request_id, number, 1, UINT64_MAX),
    {0},
};

static bool field_is_valid(const struct command *command,
                           const struct field *field)
{
    uint64_t value;

    if (field->min == 0 && field->max == UINT64_MAX) {
        return true;
    }
    if (field->item == replica_item) {
        return registry_replicas_are_valid(command->replicas,
                                           command->replica_count);
    }
    value = field_value(field, command);
    return value >= field->min && value <= field->max;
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
    for (const struct field *field = tables[command->type];
         field->encoding != ENCODING_END; field++) {
        if (!field_is_valid(command, field)) {
            return ERR_LIMIT;
        }
    }
    return 0;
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
    if (command->request.number == 0) {
        buf_put_u8(batch, (uint8_t)command->type);
    } else {
        buf_put_u8(batch, (uint8_t)((unsigned)command->type | HAS_REQUEST));
        fields_put(batch, request_fields, &command->request);
    }
    fields_put(batch, tables[command->type], command);
    if (command->checked != 0 && command_needs_check(command->type)) {
        buf_put_u64(batch, command->checked);
    }
    if (buf_error(batch) != 0) {
        batch->size = start;
        return;
    }
    buf_patch_u32(batch, start, (uint32_t)(batch->size - start - 4));
}

/* Decodes one command, which must fill `block`. */
static int decode_block(struct bytes block, struct command *command)
{
    struct fields fields = fields_of(block);
    uint8_t byte = take_u8(&fields);
    unsigned type = byte & ~(unsigned)HAS_REQUEST;

    if (!type_is_known(type)) {
        return ERR_MALFORMED;
    }
    *command = (struct command){.type = (enum command_type)type};
    if ((byte & HAS_REQUEST) != 0) {
        fields_take(&fields, request_fields, &command->request);
    }
    fields_take(&fields, tables[type], command);
    if (fields_more(&fields) && command_needs_check(command->type)) {
        command->checked = take_u64(&fields);
        fields_require(&fields, command->checked != 0);
    }
    return fields_end(&fields) && request_is_valid(command) &&
                   registry_replicas_are_valid(command->replicas,
                                               command->replica_count)
               ? 0
               : ERR_MALFORMED;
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
