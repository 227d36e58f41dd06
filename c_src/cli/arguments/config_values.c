/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/arguments/config_values.h"

#include "base/err.h"
#include "cli/arguments/config_formats.h"
#include "etf/build.h"
#include "etf/keys.h"
#include "etf/term.h"
#include "registry/config_items.h"
#include "settings/text.h"
#include "settings/value.h"

#include "json/json_read.h"
#include <ctype.h>

#define OPENING_QUOTE      "\xe2\x80\x9c"
#define OPENING_APOSTROPHE "\xe2\x80\x98"

enum format { ARGUMENT, UNKNOWN, ENV, INI, PROPERTIES, TOML };

/* The file that is being read. */
struct source {
    const char *name;
    struct bytes text;
    enum format format;
    struct buf section; /* of the last line [section] */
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

/* Returns the offset of the first byte that is not part of a text, or the
 * size. */
static size_t find_invalid(struct bytes text)
{
    size_t i = 0;

    while (i < text.size) {
        uint32_t character;
        size_t size = text_first_character(text_from(text, i), &character);

        if (character == TEXT_NO_CHARACTER || character == 0) {
            break;
        }
        i += size;
    }
    return i;
}

/* --- Pairs ---------------------------------------------------------------- */

void config_values_each_key(const struct config_values *input,
                            void (*visit)(struct bytes key))
{
    TERM_FOREACH (pair, buf_bytes(&input->pairs)) {
        visit(term_binary(term_at(pair, 0)));
    }
}

static bool has_key(const struct config_values *input, struct bytes key)
{
    TERM_FOREACH (pair, buf_bytes(&input->pairs)) {
        if (bytes_equal(term_binary(term_at(pair, 0)), key)) {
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
    TERM_PUT_TUPLE(term_cons(&input->pairs), OF_BINARY(key), OF_RAW(term));
    return buf_error(&input->pairs) == 0 && ++input->count <= CONFIG_KEYS_MAX
               ? 0
               : fail(input, key, "the values exceed 512 KiB or 4,096 keys");
}

/* --- Values --------------------------------------------------------------- */

/* Returns the characters that begin a comment after a value and a blank. */
static const char *comment_marks(enum format format)
{
    return format == INI ? "#;" : format == ARGUMENT ? "" : "#";
}

static struct bytes without_comment(struct bytes text, const char *marks)
{
    return text_trimmed(bytes_of(text.data, text_find_comment(text, marks)));
}

static bool is_boolean(struct bytes text)
{
    return text_is(text, "true") || text_is(text, "false");
}

/* Returns whether properties or TOML give a text another meaning. */
static bool depends_on_format(struct bytes text)
{
    bool is_number = text_find(text, "_") < text.size && text.data[0] != '_';

    for (size_t i = 0; i < text.size; i++) {
        struct bytes rest = text_from(text, i);

        if (text_begins(rest, "\\:") || text_begins(rest, "\\=") ||
            (text_begins(rest, "\\u") && rest.size >= 6 &&
             isxdigit(rest.data[2]) && isxdigit(rest.data[3]))) {
            return true;
        }
        is_number = is_number && strchr(i == 0 ? "+-123456789" : "0123456789_.",
                                        text.data[i]) != NULL;
    }
    return is_number;
}

/* Returns why a value without quotes has two readings, or NULL. */
static const char *find_ambiguity(struct bytes text, enum format format)
{
    const struct bytes head = bytes_of(text.data, text_find(text, ";#"));
    size_t exponent = text_find(text, "eE");

    /* 1e6 is a number, but 1234e56 is more likely a commit. */
    if (json_is_number(text) && exponent < text.size &&
        text_find(text, ".+-") == text.size &&
        (exponent > 1 || text.size > strlen("1e100"))) {
        return "is this a number or a text? Put a text in quotes, and write a "
               "number as 12.0e3";
    }
    if (format == ARGUMENT) {
        return NULL;
    }
    /* Not a list such as 80;443. */
    if (head.size < text.size && (is_boolean(text_trimmed(head)) ||
                                  (json_is_number(text_trimmed(head)) &&
                                   !isdigit(text.data[text.size - 1])))) {
        return "is this a text, or a value with a comment? Put a text in "
               "quotes, and begin a comment with a blank and #";
    }
    if (format == UNKNOWN &&
        (text_find_comment(text, ";") < text.size || depends_on_format(text))) {
        return "its meaning depends on the format; put a text in single "
               "quotes, or end the file's name with .env, .ini, .properties or "
               ".toml";
    }
    return NULL;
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

static const char *put_value(struct buf *term, struct bytes text,
                             enum format format)
{
    struct bytes plain = without_comment(text, comment_marks(format));
    struct bytes rest = bytes_of(NULL, 0);
    const char *why = NULL;

    if (text_begins(text, OPENING_QUOTE) ||
        text_begins(text, OPENING_APOSTROPHE)) {
        return "typographic quotes; use plain quotes";
    }
    if (text_begins(text, "'")) {
        size_t size = text_find(text_from(text, 1), "'");

        if (size == text.size - 1) {
            return "the closing quote is missing";
        }
        etf_put_binary(term, bytes_of(text.data + 1, size));
        rest = text_from(text, size + 2);
    } else if (text.size > 0 && text_find(text, "\"[{") == 0) {
        why = put_json(term, text, &rest);
    } else if ((why = find_ambiguity(plain, format)) != NULL) {
        return why;
    } else if (json_is_number(plain) || bytes_is(plain, "null")) {
        why = put_json(term, plain, &rest);
    } else if (is_boolean(plain)) {
        etf_put_bool(term, text_is(plain, "true"));
    } else {
        etf_put_binary(term, plain);
    }
    rest = text_trimmed(rest);
    if (why == NULL && text_find(rest, comment_marks(format)) > 0) {
        return "something follows the value; put a text in quotes";
    }
    return why;
}

static int add(struct config_values *input, struct bytes key, struct bytes text,
               enum format format)
{
    struct buf term;
    const char *why;
    int rv;

    buf_init(&term, (size_t)16 * CONFIG_FILE_SIZE_MAX);
    why = put_value(&term, text_trimmed(text), format);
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
               : add(input, text_trimmed(key), value, ARGUMENT);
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
        buf_put_bytes(&key, buf_bytes(&source->section));
        buf_put_u8(&key, '.');
    }
    buf_put_bytes(&key, name);
    rv = add(input, buf_bytes(&key), value,
             source->format == TOML || source->format == PROPERTIES
                 ? ARGUMENT
                 : source->format);
    buf_close(&key);
    return rv;
}

static int begin_section(struct config_values *input, struct source *source,
                         struct bytes name, struct bytes line)
{
    buf_clear(&source->section);
    buf_put_bytes(&source->section, name);
    return config_key_is_valid(buf_bytes(&source->section)) &&
                   text_find(name, "[]\"") == name.size
               ? 0
               : fail(input, line, "a section is one name in brackets");
}

static int add_line(struct config_values *input, struct source *source,
                    struct bytes line)
{
    struct bytes header = without_comment(line, "#;");
    struct bytes name;
    struct bytes value;

    if (text_begins(line, "[") && header.data[header.size - 1] == ']') {
        return begin_section(
            input, source,
            text_trimmed(bytes_of(header.data + 1, header.size - 2)), line);
    }
    if (text_begins(line, "export ") &&
        !text_begins(text_trimmed(text_from(line, 6)), "=")) {
        line = text_from(line, strlen("export "));
    }
    name = bytes_of(line.data, text_find(line, "="));
    if (name.size == line.size) {
        return fail(input, line,
                    "there is no '='; write `key = value`, or a JSON object");
    }
    value = text_from(line, name.size + 1);
    name = text_unquoted(text_trimmed(name));
    if (text_find_comment(value, comment_marks(source->format)) < value.size &&
        without_comment(value, comment_marks(source->format)).size == 0) {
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

/* Takes the entry of TOML or properties that begins with `line`. */
static int add_entry(struct config_values *input, struct source *source,
                     struct bytes line, struct bytes *ret_rest)
{
    struct buf key;
    struct buf value;
    const char *why;
    int rv;

    *ret_rest =
        text_from(source->text, (size_t)(line.data - source->text.data));
    buf_init(&key, CONFIG_FILE_SIZE_MAX);
    buf_init(&value, CONFIG_FILE_SIZE_MAX);
    why = source->format == TOML
              ? config_toml_entry(ret_rest, &key, &value)
              : config_properties_entry(ret_rest, &key, &value);
    if (why != NULL || buf_error(&key) != 0 || buf_error(&value) != 0) {
        rv = fail(input, key.size > 0 ? text_trimmed(buf_bytes(&key)) : line,
                  why != NULL ? why : "the value is too large");
    } else if (source->format == TOML && value.size == 0) {
        rv = begin_section(input, source, buf_bytes(&key), line);
    } else {
        rv = add_in_section(input, source, text_trimmed(buf_bytes(&key)),
                            buf_bytes(&value));
    }
    buf_close(&key);
    buf_close(&value);
    return rv;
}

static int add_lines(struct config_values *input, struct source *source)
{
    struct bytes rest = source->text;
    struct bytes line;
    int rv = 0;

    while (rv == 0 && text_next_line(&rest, &line)) {
        line = text_trimmed(line);
        if (line.size == 0 || text_find(line, "#;!") == 0 ||
            text_begins(line, "//")) {
            continue;
        }
        rv = source->format == TOML ||
                     (source->format == PROPERTIES && !text_begins(line, "["))
                 ? add_entry(input, source, line, &rest)
                 : add_line(input, source, line);
        if (rv != 0) {
            put_place(input, source, line.data);
        }
    }
    return rv;
}

static int add_members(struct config_values *input, struct bytes map)
{
    struct term_iterator pairs = term_pairs(map);

    while (term_next(&pairs)) {
        pairs.error = add_term(input, term_binary(pairs.key), pairs.value);
    }
    return pairs.error;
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

/* The last known ending counts, as in .env.production or app.ini.example. */
static enum format format_of(const char *path)
{
    static const char *const endings[] = {[ENV] = "env",
                                          [INI] = "ini",
                                          [PROPERTIES] = "properties",
                                          [TOML] = "toml"};
    const char *name = strrchr(path, '/');
    enum format format = UNKNOWN;

    for (const char *dot = strchr(name == NULL ? path : name, '.'); dot != NULL;
         dot = strchr(dot + 1, '.')) {
        for (enum format i = ENV; i <= TOML; i++) {
            format =
                text_is(bytes_of(dot + 1, strcspn(dot + 1, ".")), endings[i])
                    ? i
                    : format;
        }
    }
    return format;
}

int config_values_add_file(struct config_values *input, const char *name,
                           struct bytes content)
{
    struct source source = {.name = name, .format = format_of(name)};
    uint32_t count = input->count;
    struct buf decoded;
    int rv;

    buf_init(&source.section, CONFIG_FILE_SIZE_MAX);
    buf_init(&decoded, (size_t)2 * CONFIG_FILE_SIZE_MAX);
    if (text_decode(content, &decoded, &source.text) != 0) {
        buf_printf(&input->error, "%s: incomplete UTF-16; save it as UTF-8",
                   name);
        rv = ERR_BADARG;
    } else {
        rv = add_text(input, &source);
    }
    buf_close(&source.section);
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
