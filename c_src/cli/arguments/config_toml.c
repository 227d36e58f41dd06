/* SPDX-License-Identifier: Apache-2.0
 * Rewrites the values of TOML as JSON, whose reader then checks their
 * structure. Dates and times become strings. What has no such simple form is
 * refused. */
#include "cli/arguments/config_formats.h"
#include "settings/text.h"

#include "json/json.h"
#include "json/json_read.h"
#include <ctype.h>
#include <errno.h>
#include <stdlib.h>

enum { NUMBER_SIZE_MAX = 128 };

/* With the first byte of a no-break space. */
#define WORD_ENDS "\xc2 \t\r\n#,=[]{}\"'"

static struct bytes take(struct bytes *rest, size_t size)
{
    struct bytes taken = bytes_of(rest->data, size);

    *rest = text_from(*rest, size);
    return taken;
}

static bool is_at(struct bytes rest, const char *characters)
{
    return rest.size > 0 && text_find(bytes_of(rest.data, 1), characters) == 0;
}

static bool take_any(struct bytes *rest, const char *characters)
{
    return take(rest, is_at(*rest, characters) ? 1 : 0).size > 0;
}

static void skip_space(struct bytes *rest, bool spans_lines)
{
    do {
        *rest = text_unindented(*rest);
        if (is_at(*rest, "#")) {
            (void)take(rest, text_find(*rest, "\r\n"));
        }
    } while (spans_lines && take_any(rest, "\r\n"));
}

/* The result has its quotes. */
static const char *take_string(struct bytes *rest, struct bytes *ret_string)
{
    if (text_begins(*rest, "\"\"\"") || text_begins(*rest, "'''")) {
        return "multi-line strings are not supported; write one line with \\n";
    }
    for (size_t i = 1; i < rest->size && !is_at(text_from(*rest, i), "\r\n");
         i++) {
        if (rest->data[i] == rest->data[0]) {
            *ret_string = take(rest, i + 1);
            return NULL;
        }
        i += rest->data[0] == '"' && rest->data[i] == '\\';
    }
    return "the closing quote is missing";
}

static const char *take_key(struct bytes *rest, struct buf *key)
{
    for (;;) {
        struct bytes part = bytes_of(NULL, 0);

        skip_space(rest, false);
        if (!is_at(*rest, "\"'")) {
            part = take(rest, text_find(*rest, WORD_ENDS "."));
        } else if (take_string(rest, &part) == NULL) {
            part = text_unquoted(part);
        }
        if (part.size == 0 || text_find(part, "\\") < part.size) {
            return "a key is missing, or has an escape";
        }
        buf_put_bytes(key, part);
        skip_space(rest, false);
        if (!take_any(rest, ".")) {
            return NULL;
        }
        buf_put_u8(key, '.');
    }
}

/* --- Values --------------------------------------------------------------- */

/* In `shape`, 0 stands for any digit. */
static bool begins_like(struct bytes text, const char *shape)
{
    size_t i = 0;

    while (i < text.size && shape[i] != '\0' &&
           (isdigit(text.data[i]) ? '0' : text.data[i]) == shape[i]) {
        i++;
    }
    return shape[i] == '\0';
}

static bool put_number(struct buf *json, struct bytes word)
{
    char digits[NUMBER_SIZE_MAX + 1] = "";
    int base = text_begins(word, "0x")   ? 16
               : text_begins(word, "0o") ? 8
               : text_begins(word, "0b") ? 2
                                         : 10;
    size_t size = 0;
    char *end = NULL;

    if (word.size > NUMBER_SIZE_MAX) {
        return false;
    }
    word = text_from(word, base != 10 ? 2 : (size_t)begins_like(word, "+0"));
    for (size_t i = 0; i < word.size; i++) {
        if (word.data[i] != '_' || i == 0 || i + 1 == word.size ||
            !isxdigit(word.data[i - 1]) || !isxdigit(word.data[i + 1])) {
            digits[size++] = (char)word.data[i];
        }
    }
    if (base == 10) {
        /* With a fraction, 12e3 is a number for config_values.c too. */
        size_t whole = strcspn(digits, ".eE");

        buf_printf(json, "%.*s%s%s", (int)whole, digits,
                   whole < size && digits[whole] != '.' ? ".0" : "",
                   digits + whole);
        return json_is_number(bytes_of(digits, size));
    }
    errno = 0;
    buf_printf(json, "%llu", strtoull(digits, &end, base));
    return isxdigit((unsigned char)digits[0]) && *end == '\0' && errno == 0;
}

static const char *put_word(struct buf *json, struct bytes *rest)
{
    size_t date =
        begins_like(*rest, "0000-00-00 00:") ? sizeof("0000-00-00") : 0;
    struct bytes word =
        take(rest, date + text_find(text_from(*rest, date), WORD_ENDS));

    skip_space(rest, false);
    if (is_at(*rest, "=") && text_find(word, ".") < word.size) {
        return "dotted keys in an inline table are not supported; use a "
               "[table]";
    }
    if (is_at(*rest, "=") || begins_like(word, "0000-00-00") ||
        begins_like(word, "00:00")) {
        json_put_string(json, word);
    } else if (bytes_is(word, "true") || bytes_is(word, "false")) {
        buf_put_bytes(json, word);
    } else if (!put_number(json, word)) {
        return "this is not a finite number or a boolean; in TOML a text needs "
               "quotes";
    }
    return NULL;
}

static const char *put_string(struct buf *json, struct bytes *rest)
{
    struct bytes string = bytes_of(NULL, 0);
    const char *why = take_string(rest, &string);

    if (text_begins(string, "'")) {
        json_put_string(json, text_unquoted(string));
    } else {
        buf_put_bytes(json, string);
    }
    return why;
}

static const char *put_value(struct buf *json, struct bytes *rest)
{
    const char *why = NULL;
    int depth = 0;

    do {
        skip_space(rest, depth > 0);
        if (rest->size == 0 || (depth == 0 && is_at(*rest, "\r\n]},="))) {
            return depth > 0 ? "a closing bracket is missing"
                             : "the value is missing";
        }
        buf_put_u8(json, ' ');
        depth += is_at(*rest, "[{") - is_at(*rest, "]}");
        if (take_any(rest, "=")) {
            buf_put_u8(json, ':');
        } else if (is_at(*rest, "[]{},")) {
            buf_put_bytes(json, take(rest, 1));
        } else {
            why = is_at(*rest, "\"'") ? put_string(json, rest)
                                      : put_word(json, rest);
        }
    } while (why == NULL && depth > 0);
    return why;
}

const char *config_toml_entry(struct bytes *rest, struct buf *key,
                              struct buf *value)
{
    bool is_header = take_any(rest, "[");
    const char *why =
        is_at(*rest, "[")
            ? "arrays of tables are not supported; write key = [{...}, {...}]"
            : take_key(rest, key);

    if (why == NULL && !take_any(rest, is_header ? "]" : "=")) {
        why = "write `key = value` or `[table]`";
    }
    if (why == NULL && !is_header) {
        why = put_value(value, rest);
    }
    skip_space(rest, false);
    return why == NULL && rest->size > 0 && !is_at(*rest, "\r\n")
               ? "something follows the value; a comment begins with #"
               : why;
}
