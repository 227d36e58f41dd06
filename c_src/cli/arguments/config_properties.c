/* SPDX-License-Identifier: Apache-2.0
 * Reads what java.util.Properties writes. A line that Java would read in a
 * surprising way is refused. */
#include "cli/arguments/config_formats.h"
#include "settings/text.h"

#include <ctype.h>

static bool is_continued(struct bytes line)
{
    size_t count = 0;

    while (count < line.size && line.data[line.size - 1 - count] == '\\') {
        count++;
    }
    return count % 2 == 1;
}

/* Appends a string of JSON, which has the same escapes with letters. */
static const char *put_string(struct buf *json, struct bytes text)
{
    buf_put_u8(json, '"');
    for (size_t i = 0; i < text.size; i++) {
        bool is_escaped = text.data[i] == '\\' && i + 1 < text.size;
        uint8_t byte;

        i += is_escaped;
        byte = text.data[i];
        if (is_escaped && isalnum(byte) && strchr("tnrfu", byte) == NULL) {
            return "an invalid escape; write a backslash as \\\\";
        }
        if (byte == '"' || byte == '\\' || (is_escaped && isalnum(byte))) {
            buf_put_u8(json, '\\');
        }
        buf_put_u8(json, byte);
    }
    buf_put_u8(json, '"');
    return NULL;
}

static const char *split(struct bytes line, struct buf *key, struct buf *value)
{
    size_t i = 0;

    for (; i < line.size && line.data[i] != '=' && line.data[i] != ':'; i++) {
        if (line.data[i] == '\\' && i + 1 < line.size) {
            i++;
            if (isalnum(line.data[i])) {
                return "a key has only printable ASCII characters";
            }
        }
        buf_put_u8(key, line.data[i]);
    }
    if (i == line.size) {
        return "there is no '='; write `key = value`";
    }
    line = text_unindented(text_from(line, i + 1));
    if (text_find(line, "\"'[{") > 0) {
        if (text_find_comment(line, "#;") < line.size) {
            return "properties have no comment after a value; move it to its "
                   "own line, or write \\# or \\;";
        }
        if (text_find(line, "\\") < line.size) {
            return put_string(value, line);
        }
    }
    buf_put_bytes(value, line);
    return NULL;
}

const char *config_properties_entry(struct bytes *rest, struct buf *key,
                                    struct buf *value)
{
    bool has_more = true;
    struct bytes line;
    struct buf joined;
    const char *why;

    buf_init(&joined, rest->size);
    while (has_more && text_next_line(rest, &line)) {
        has_more = is_continued(line);
        line.size -= has_more;
        buf_put_bytes(&joined, text_unindented(line));
    }
    why = buf_error(&joined) != 0 ? "out of memory"
                                  : split(buf_bytes(&joined), key, value);
    buf_close(&joined);
    return why;
}
