/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/config_values.h"

#include "base/err.h"
#include "config/text.h"
#include "config/value.h"
#include "etf/keys.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "registry/config_items.h"

#include "json/json_read.h"

#define OPENING_QUOTE      "\xe2\x80\x9c"
#define OPENING_APOSTROPHE "\xe2\x80\x98"
#define NO_BREAK_SPACE     "\xc2\xa0"

/* The file that is being read. */
struct source {
    const char *name;
    struct bytes text;
    struct bytes section; /* of the last line [section] */
};

void config_values_init(struct config_values *input)
{
    input->count = 0;
    buf_init(&input->pairs, CONFIG_SIZE_MAX);
    buf_init(&input->error, SETTINGS_ERROR_SIZE_MAX);
}

void config_values_close(struct config_values *input)
{
    buf_close(&input->pairs);
    buf_close(&input->error);
}

static int fail(struct config_values *input, struct bytes about,
                const char *why)
{
    value_put_quoted(&input->error, about);
    buf_printf(&input->error, ": %s", why);
    return ERR_BADARG;
}

static bool begins(struct bytes text, const char *start)
{
    return bytes_is(bytes_of(text.data, size_min(text.size, strlen(start))),
                    start);
}

static struct bytes from(struct bytes text, size_t offset)
{
    return offset == 0 ? text
                       : bytes_of(text.data + offset, text.size - offset);
}

/* Returns the offset of the first such byte, or the size. */
static size_t find(struct bytes text, const char *bytes)
{
    size_t i = 0;

    while (i < text.size &&
           (text.data[i] == 0 || strchr(bytes, text.data[i]) == NULL)) {
        i++;
    }
    return i;
}

/* Text that was copied from a web page may have no-break spaces. */
static struct bytes trimmed(struct bytes text)
{
    for (;;) {
        text = text_trimmed(text);
        if (begins(text, NO_BREAK_SPACE)) {
            text = from(text, 2);
        } else if (text.size >= 2 &&
                   begins(from(text, text.size - 2), NO_BREAK_SPACE)) {
            text.size -= 2;
        } else {
            return text;
        }
    }
}

/* Returns the offset of the first byte that is not part of a text, or the
 * size. */
static size_t find_invalid(struct bytes text)
{
    size_t i = 0;

    while (i < text.size) {
        uint32_t character;
        size_t size = text_first_character(from(text, i), &character);

        if (character == TEXT_NO_CHARACTER || character == 0) {
            break;
        }
        i += size;
    }
    return i;
}

/* --- Pairs ---------------------------------------------------------------- */

/* Each pair is a cell of a list: a tag and a count, then the tuple. */
static bool next_key(struct etf_reader *pairs, struct bytes *ret_key)
{
    struct bytes head;

    return cursor_take(&pairs->cursor, 1 + 4, &head) == 0 &&
           etf_read_tuple_of(pairs, 2) == 0 &&
           etf_read_binary(pairs, ret_key) == 0 && etf_skip(pairs) == 0;
}

void config_values_each_key(const struct config_values *input,
                            void (*visit)(struct bytes key))
{
    struct etf_reader pairs = etf_reader_of(buf_bytes(&input->pairs));
    struct bytes key;

    while (next_key(&pairs, &key)) {
        visit(key);
    }
}

static bool has_key(const struct config_values *input, struct bytes key)
{
    struct etf_reader pairs = etf_reader_of(buf_bytes(&input->pairs));
    struct bytes present;

    while (next_key(&pairs, &present)) {
        if (bytes_equal(present, key)) {
            return true;
        }
    }
    return false;
}

static int add_term(struct config_values *input, struct bytes key,
                    struct bytes term)
{
    if (!config_key_is_valid(key)) {
        return fail(input, key,
                    "a key has 1 to 255 ASCII characters, without blanks");
    }
    if (has_key(input, key)) {
        return fail(input, key, "this key is set twice; remove one value");
    }
    if (term.size > CONFIG_VALUE_SIZE_MAX) {
        return fail(input, key, "the value is larger than 64 KiB");
    }
    if (etf_keys_differ(term, 1) != 0) {
        return fail(input, key, "an object in the value has a key twice");
    }
    etf_put_list(&input->pairs, 1);
    etf_put_tuple(&input->pairs, 2);
    etf_put_binary(&input->pairs, key);
    etf_put_raw(&input->pairs, term);
    return buf_error(&input->pairs) == 0 && ++input->count <= CONFIG_KEYS_MAX
               ? 0
               : fail(input, key, "the values exceed 512 KiB or 4,096 keys");
}

/* In a file a `#` after a blank begins a comment. */
static struct bytes without_comment(struct bytes text)
{
    for (size_t i = 1; i < text.size; i++) {
        if (text.data[i] == '#' &&
            (text.data[i - 1] == ' ' || text.data[i - 1] == '\t')) {
            text.size = i;
        }
    }
    return trimmed(text);
}

/* Returns why the value is invalid, or NULL. `ret_rest`: what follows it. */
static const char *put_json(struct buf *term, struct bytes text,
                            struct bytes *ret_rest)
{
    struct json_reader reader = {.rest = cursor_of(text),
                                 .why = "the value is too large"};

    if (json_read_value(&reader, term) != 0) {
        return reader.why;
    }
    *ret_rest = bytes_of(reader.rest.next, cursor_left(&reader.rest));
    return NULL;
}

static const char *put_value(struct buf *term, struct bytes text, bool is_line)
{
    struct bytes plain = is_line ? without_comment(text) : text;
    struct bytes rest = bytes_of(NULL, 0);
    const char *why = NULL;

    if (begins(text, OPENING_QUOTE) || begins(text, OPENING_APOSTROPHE)) {
        return "typographic quotes; use plain quotes";
    }
    if (begins(text, "'")) {
        size_t size = find(from(text, 1), "'");

        if (size == text.size - 1) {
            return "the closing quote is missing";
        }
        etf_put_binary(term, bytes_of(text.data + 1, size));
        rest = from(text, size + 2);
    } else if (text.size > 0 && find(text, "\"[{") == 0) {
        why = put_json(term, text, &rest);
    } else if (json_is_number(plain) || bytes_is(plain, "null")) {
        why = put_json(term, plain, &rest);
    } else if (text_is(plain, "true") || text_is(plain, "false")) {
        etf_put_bool(term, text_is(plain, "true"));
    } else {
        etf_put_binary(term, plain);
    }
    rest = trimmed(rest);
    if (why == NULL && rest.size > 0 && !(is_line && begins(rest, "#"))) {
        return "something follows the value; put a text in quotes";
    }
    return why;
}

static int add(struct config_values *input, struct bytes key, struct bytes text,
               bool is_line)
{
    struct buf term;
    const char *why;
    int rv;

    buf_init(&term, (size_t)16 * CONFIG_FILE_SIZE_MAX);
    why = put_value(&term, trimmed(text), is_line);
    if (why == NULL && buf_error(&term) != 0) {
        why = err_text(buf_error(&term));
    }
    rv = why != NULL ? fail(input, key, why)
                     : add_term(input, key, buf_bytes(&term));
    buf_close(&term);
    return rv;
}

int config_values_add(struct config_values *input, struct bytes key,
                      struct bytes value)
{
    return find_invalid(value) < value.size
               ? fail(input, key, "the value is not UTF-8")
               : add(input, trimmed(key), value, false);
}

/* --- Files ---------------------------------------------------------------- */

/* Puts "FILE:LINE: " before the error. */
static void put_place(struct config_values *input, const struct source *source,
                      const uint8_t *at)
{
    struct buf why = input->error;
    uint32_t line = 1;

    for (const uint8_t *next = source->text.data; next < at; next++) {
        line += *next == '\n' ||
                (*next == '\r' && (next + 1 == at || next[1] != '\n'));
    }
    buf_init(&input->error, why.size_max);
    buf_printf(&input->error, "%s:%u: ", source->name, line);
    buf_put_bytes(&input->error, buf_bytes(&why));
    buf_close(&why);
}

static int add_in_section(struct config_values *input,
                          const struct source *source, struct bytes name,
                          struct bytes value)
{
    struct buf key;
    int rv;

    buf_init(&key, source->text.size);
    if (source->section.size > 0 && name.size > 0) {
        buf_put_bytes(&key, source->section);
        buf_put_u8(&key, '.');
    }
    buf_put_bytes(&key, name);
    rv = add(input, buf_bytes(&key), value, true);
    buf_close(&key);
    return rv;
}

static int add_line(struct config_values *input, struct source *source,
                    struct bytes line)
{
    struct bytes header = without_comment(line);
    struct bytes name;
    struct bytes value;

    if (begins(line, "[") && header.data[header.size - 1] == ']') {
        source->section = trimmed(bytes_of(header.data + 1, header.size - 2));
        return config_key_is_valid(source->section) &&
                       find(source->section, "[]\"") == source->section.size
                   ? 0
                   : fail(input, line, "a section is one name in brackets");
    }
    if (begins(line, "export ") && !begins(trimmed(from(line, 6)), "=")) {
        line = from(line, strlen("export "));
    }
    name = bytes_of(line.data, find(line, "="));
    if (name.size == line.size) {
        return fail(input, line,
                    "there is no '='; write `key = value`, or a JSON object");
    }
    value = from(line, name.size + 1);
    name = trimmed(name);
    if (name.size > 2 && name.data[0] == '"' &&
        name.data[name.size - 1] == '"') {
        name = bytes_of(name.data + 1, name.size - 2);
    }
    if (begins(trimmed(value), "#") && !begins(value, "#")) {
        return fail(input, name,
                    "is this a value or a comment? Put the value in quotes");
    }
    if (value.size > 0 && value.data[value.size - 1] == '\\') {
        return fail(input, name,
                    "a line can't be continued; put a value that ends with a "
                    "backslash in single quotes");
    }
    return add_in_section(input, source, name, value);
}

static int add_lines(struct config_values *input, struct source *source)
{
    struct bytes rest = source->text;
    int rv = 0;

    while (rv == 0 && rest.size > 0) {
        size_t size = find(rest, "\r\n");
        struct bytes line = trimmed(bytes_of(rest.data, size));

        rest = from(rest, size_min(size + 1, rest.size));
        if (line.size > 0 && find(line, "#;!") > 0 && !begins(line, "//")) {
            rv = add_line(input, source, line);
        }
        if (rv != 0) {
            put_place(input, source, line.data);
        }
    }
    return rv;
}

static int add_members(struct config_values *input, struct bytes map)
{
    struct etf_reader reader = etf_reader_of(map);
    uint32_t pairs = 0;
    int rv = etf_read_map(&reader, &pairs);

    for (; rv == 0 && pairs > 0; pairs--) {
        struct bytes key;
        struct bytes term;

        rv = etf_read_binary(&reader, &key);
        rv = rv != 0 ? rv : etf_read_raw(&reader, &term);
        rv = rv != 0 ? rv : add_term(input, key, term);
    }
    return rv;
}

static int add_object(struct config_values *input, const struct source *source)
{
    struct json_reader reader = {.rest = cursor_of(source->text),
                                 .why = "the file is too large"};
    struct buf term;
    int rv;

    buf_init(&term, CONFIG_FILE_SIZE_MAX);
    rv = json_read_value(&reader, &term);
    if (rv == 0 && !json_read_end(&reader)) {
        reader.why = "something follows the JSON object";
        rv = ERR_MALFORMED;
    }
    if (rv == 0) {
        buf_printf(&input->error, "%s: ", source->name);
        rv = add_members(input, buf_bytes(&term));
    } else {
        put_place(input, source, reader.rest.next);
        buf_printf(&input->error, "%s", reader.why);
    }
    buf_close(&term);
    return rv == 0 ? 0 : ERR_BADARG;
}

static int add_text(struct config_values *input, struct source *source)
{
    struct json_reader reader = {.rest = cursor_of(source->text)};
    size_t invalid = find_invalid(source->text);

    if (invalid < source->text.size) {
        put_place(input, source, source->text.data + invalid);
        buf_printf(&input->error, "this is not UTF-8; save the file as UTF-8");
        return ERR_BADARG;
    }
    return !json_read_end(&reader) && *reader.rest.next == '{'
               ? add_object(input, source)
               : add_lines(input, source);
}

int config_values_add_file(struct config_values *input, const char *name,
                           struct bytes content)
{
    struct source source = {.name = name};
    uint32_t count = input->count;
    struct buf decoded;
    int rv;

    buf_init(&decoded, (size_t)2 * CONFIG_FILE_SIZE_MAX);
    if (text_decode(content, &decoded, &source.text) != 0) {
        buf_printf(&input->error, "%s: incomplete UTF-16; save it as UTF-8",
                   name);
        rv = ERR_BADARG;
    } else {
        rv = add_text(input, &source);
    }
    buf_close(&decoded);
    if (rv != 0) {
        return rv;
    }
    buf_clear(&input->error);
    if (input->count == count) {
        buf_printf(&input->error, "%s has no values", name);
        return ERR_BADARG;
    }
    return 0;
}
