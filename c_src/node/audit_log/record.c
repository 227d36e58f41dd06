/* SPDX-License-Identifier: Apache-2.0
 * A record is a JSON object on one line. Its texts are printable ASCII without
 * JSON's escapes: other bytes become %XX, and a quote becomes an apostrophe. So
 * a line is safe on a terminal, and is read back without a JSON parser. */
#include "etf/build.h"
#include "node/audit_log/internal.h"

#define COUNT_KEY ",\"count\":"

enum { COUNT_DIGITS_MAX = 19 };

static const char *const names[AUDIT_FIELDS] = {
    [AUDIT_TIME] = "time",         [AUDIT_MEMBER] = "member",
    [AUDIT_CALL] = "call",         [AUDIT_PEER] = "peer",
    [AUDIT_ADDRESS] = "address",   [AUDIT_ROLE] = "role",
    [AUDIT_SERIAL] = "serial",     [AUDIT_CERTIFICATE] = "certificate",
    [AUDIT_FUNCTION] = "function", [AUDIT_ARGUMENTS] = "arguments",
    [AUDIT_RESULT] = "result"};

static bool is_plain(uint8_t byte)
{
    return byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\';
}

void audit_put_field(struct buf *line, enum audit_field field,
                     struct bytes value)
{
    size_t size = 0;

    buf_printf(line, "%s\"%s\":\"", field == 0 ? "{" : ",", names[field]);
    for (size_t i = 0; i < value.size; i++) {
        uint8_t byte = value.data[i] == '"' ? '\'' : value.data[i];
        bool is_escaped = !is_plain(byte) || byte == '%';

        size += is_escaped ? 3 : 1;
        if (size > AUDIT_VALUE_SIZE_MAX - 3) {
            buf_printf(line, "...");
            break;
        }
        if (is_escaped) {
            buf_printf(line, "%%%02X", (unsigned)byte);
        } else {
            buf_put_u8(line, byte);
        }
    }
    buf_put_u8(line, '"');
}

void audit_put_count(struct buf *line, uint64_t count)
{
    buf_printf(line, COUNT_KEY "%llu}\n", (unsigned long long)count);
}

static bool take(struct cursor *rest, const char *text)
{
    struct bytes next;

    return cursor_take(rest, strlen(text), &next) == 0 && bytes_is(next, text);
}

static bool take_value(struct cursor *rest, struct bytes *ret_value)
{
    size_t size = 0;

    while (size < cursor_left(rest) && is_plain(rest->next[size])) {
        size++;
    }
    return size <= AUDIT_VALUE_SIZE_MAX &&
           cursor_take(rest, size, ret_value) == 0 && take(rest, "\"");
}

bool audit_parse(struct bytes line, struct audit_record *ret_record)
{
    struct cursor rest = cursor_of(line);
    size_t digits = 0;

    for (int i = 0; i < AUDIT_FIELDS; i++) {
        if (!take(&rest, i == 0 ? "{\"" : ",\"") || !take(&rest, names[i]) ||
            !take(&rest, "\":\"") ||
            !take_value(&rest, &ret_record->fields[i])) {
            return false;
        }
    }
    if (!take(&rest, COUNT_KEY)) {
        return false;
    }
    ret_record->count = 0;
    while (digits < COUNT_DIGITS_MAX && cursor_left(&rest) > 0 &&
           *rest.next >= '0' && *rest.next <= '9') {
        ret_record->count =
            ret_record->count * 10 + (uint64_t)(*rest.next++ - '0');
        digits++;
    }
    return digits > 0 && take(&rest, "}") && cursor_left(&rest) == 0;
}

void audit_put_term(struct buf *term, const struct audit_record *record)
{
    struct term_map map = term_map_begin(term);

    for (int i = 0; i < AUDIT_FIELDS; i++) {
        pair_optional_binary(&map, names[i], record->fields[i]);
    }
    pair_u64(&map, "count", record->count);
}
