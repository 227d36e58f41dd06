/* SPDX-License-Identifier: Apache-2.0
 * Reads the configuration file: lines of `name = value`. A `#` at the start of
 * a line or after a blank begins a comment. There are no quotes, sections or
 * continued lines. The file can be UTF-8, or UTF-16 with a byte-order mark,
 * with line ends of Unix or Windows. */
#include "base/err.h"
#include "settings/settings.h"
#include "settings/text.h"
#include "settings/value.h"

/* Two bytes of UTF-16 take at most three in UTF-8. */
enum { DECODED_SIZE_MAX = 2 * SETTINGS_FILE_SIZE_MAX };

struct place {
    const char *file_name;
    const uint8_t *line_start;
    uint32_t line; /* from 1 */
};

/* Appends "FILE:LINE:COLUMN: " for a byte in the current line. */
static void put_place(struct buf *error, const struct place *place,
                      const uint8_t *at)
{
    buf_printf(error, "%s:%u:%zu: ", place->file_name, place->line,
               (size_t)(at - place->line_start) + 1);
}

static bool is_blank(uint8_t character)
{
    return character == ' ' || character == '\t';
}

/* Returns the line without its comment. A `#` within a word belongs to the
 * word. */
static struct bytes without_comment(struct bytes line)
{
    for (size_t i = 0; i < line.size; i++) {
        if (line.data[i] == '#' && (i == 0 || is_blank(line.data[i - 1]))) {
            line.size = i;
        }
    }
    return line;
}

/* Returns the first control character, or NULL. */
static const uint8_t *find_control(struct bytes line)
{
    for (size_t i = 0; i < line.size; i++) {
        uint8_t character = line.data[i];

        if ((character < ' ' && character != '\t') || character == 0x7f) {
            return line.data + i;
        }
    }
    return NULL;
}

/* Splits "name = value". */
static int split(const struct place *place, struct bytes line,
                 struct bytes *ret_name, struct bytes *ret_value,
                 struct buf *error)
{
    size_t equals = 0;

    while (equals < line.size && line.data[equals] != '=') {
        equals++;
    }
    if (equals == line.size) {
        put_place(error, place, line.data);
        value_put_quoted(error, line);
        buf_printf(error, " has no '='; write `name = value`, or `# comment`");
        return ERR_MALFORMED;
    }
    *ret_name = text_trimmed(bytes_of(line.data, equals));
    *ret_value =
        text_trimmed(bytes_of(line.data + equals + 1, line.size - equals - 1));
    if (ret_name->size == 0 || ret_value->size == 0) {
        put_place(error, place, line.data + equals);
        buf_printf(error, "there is no %s '='; write `name = value`",
                   ret_name->size == 0 ? "name before" : "value after");
        return ERR_MALFORMED;
    }
    return 0;
}

/* Returns whether an earlier line has set the same setting. Lists can be
 * repeated. `seen` has an element for each setting. */
static bool is_repeated(struct bytes name, bool *seen)
{
    const struct setting *setting = settings_find(name);
    size_t count;
    bool was_seen;

    if (setting == NULL || setting_is_list(setting)) {
        return false;
    }
    seen += setting - settings_schema(&count);
    was_seen = *seen;
    *seen = true;
    return was_seen;
}

static int take_line(struct settings *settings, const struct place *place,
                     struct bytes line, bool *seen, struct buf *error)
{
    const uint8_t *control = find_control(line);
    struct bytes name;
    struct bytes value;
    const uint8_t *at;
    size_t error_size = error->size;
    int rv;

    if (control != NULL) {
        put_place(error, place, control);
        buf_printf(error, "a control character (0x%02x); %s", *control,
                   *control == 0 ? "save the file as UTF-8" : "remove it");
        return ERR_MALFORMED;
    }
    line = text_trimmed(without_comment(line));
    if (line.size == 0) {
        return 0;
    }
    rv = split(place, line, &name, &value, error);
    if (rv != 0) {
        return rv;
    }
    if (text_find_comment(line, ";") < line.size) {
        put_place(error, place, line.data + text_find_comment(line, ";"));
        buf_printf(error, "a comment begins with '#', not with ';'");
        return ERR_MALFORMED;
    }
    if (is_repeated(name, seen)) {
        put_place(error, place, name.data);
        value_put_quoted(error, name);
        buf_printf(error, " is set twice; remove one of the lines");
        return ERR_EXISTS;
    }
    at = settings_find(name) == NULL ? name.data : value.data;
    put_place(error, place, at);
    rv = settings_set(settings, SETTINGS_FILE, name, value, error);
    if (rv == 0) {
        error->size = error_size;
    }
    return rv;
}

static bool is_line_end(uint8_t byte)
{
    return byte == '\n' || byte == '\r';
}

/* Lines can end with LF, CR LF or CR. */
static int take_lines(struct settings *settings, const char *file_name,
                      struct bytes text, struct buf *error)
{
    const uint8_t *end = text.size == 0 ? text.data : text.data + text.size;
    struct place place = {.file_name = file_name, .line_start = text.data};
    bool seen[SETTINGS_COUNT] = {false};

    while (place.line_start < end) {
        const uint8_t *next = place.line_start;
        struct bytes line;
        int rv;

        place.line++;
        while (next < end && !is_line_end(*next)) {
            next++;
        }
        line = bytes_of(place.line_start, (size_t)(next - place.line_start));
        if (next + 1 < end && next[0] == '\r' && next[1] == '\n') {
            next++;
        }
        rv = take_line(settings, &place, line, seen, error);
        if (rv != 0) {
            return rv;
        }
        place.line_start = next == end ? end : next + 1;
    }
    return 0;
}

int settings_parse_file(struct settings *settings, const char *file_name,
                        struct bytes text, struct buf *error)
{
    struct buf decoded;
    int rv;

    if (text.size > SETTINGS_FILE_SIZE_MAX) {
        buf_printf(error, "%s: the file has more than %d bytes; shorten it",
                   file_name, (int)SETTINGS_FILE_SIZE_MAX);
        return ERR_LIMIT;
    }
    buf_init(&decoded, DECODED_SIZE_MAX);
    rv = text_decode(text, &decoded, &text);
    if (rv == 0) {
        rv = take_lines(settings, file_name, text, error);
    } else {
        buf_printf(error, "%s: %s; save the file as UTF-8", file_name,
                   rv == ERR_MALFORMED ? "incomplete UTF-16" : err_text(rv));
    }
    buf_close(&decoded);
    return rv;
}
