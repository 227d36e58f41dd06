/* SPDX-License-Identifier: Apache-2.0
 * Converts terms to JSON, with an explicit stack for nested ones. */
#include "json/json.h"

#include "base/ascii.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/limits.h"
#include "etf/term.h"
#include "etf/utf8.h"
#include "settings/text.h"

#include "json/json_exact.h"

/* Of json_put_term(), json_put_data() and json_put_exact(). */
enum style { STYLE_TERM, STYLE_DATA, STYLE_EXACT };

enum level_kind { LEVEL_ARRAY, LEVEL_LIST, LEVEL_OBJECT, LEVEL_RECORD };

/* A container that is being written. */
struct level {
    enum level_kind kind;
    struct etf_reader reader; /* except LIST: next element */
    struct etf_reader names;  /* RECORD: of the next field */
    struct etf_list list;     /* LIST */
    uint32_t left;            /* except LIST: elements left, including keys */
    bool is_first;
    bool is_in_reason;
    const char *shown; /* the fields of a struct; NULL: all */
};

/* What is written of maps, as in json_put_with_keys(). Both may be NULL. */
struct selection {
    const char *fields;
    const char *id_field;
};

/* --- Simple terms --------------------------------------------------------- */

void json_put_string(struct buf *text, struct bytes bytes)
{
    size_t chars;
    bool is_utf8 = utf8_count(bytes, &chars) == 0;

    buf_put_u8(text, '"');
    while (bytes.size > 0) {
        uint32_t character = bytes.data[0];
        size_t size = 1;

        if (is_utf8 && character >= 0x80) {
            size = text_first_character(bytes, &character);
        }
        if (character == '"' || character == '\\') {
            buf_put_u8(text, '\\');
            buf_put_u8(text, (uint8_t)character);
        } else if (!text_is_printable(character) ||
                   (character >= 0x80 && !is_utf8)) {
            buf_printf(text, "\\u%04x", (unsigned)character);
        } else {
            buf_put_bytes(text, bytes_of(bytes.data, size));
        }
        bytes = bytes_of(bytes.data + size, bytes.size - size);
    }
    buf_put_u8(text, '"');
}

void json_put_percent(struct buf *text, struct bytes bytes)
{
    for (size_t i = 0; i < bytes.size; i++) {
        uint8_t byte = bytes.data[i];

        if ((ascii_lower(byte) >= 'a' && ascii_lower(byte) <= 'z') ||
            (byte >= '0' && byte <= '9') || byte == '-' || byte == '_' ||
            byte == '.') {
            buf_put_u8(text, byte);
        } else {
            buf_printf(text, "%%%02X", (unsigned)byte);
        }
    }
}

static int put_integer(struct buf *text, struct etf_reader *reader)
{
    uint64_t natural;
    int64_t integer;

    if (etf_read_u64(reader, &natural) == 0) {
        buf_printf(text, "%llu", (unsigned long long)natural);
        return 0;
    }
    if (etf_read_i64(reader, &integer) == 0) {
        buf_printf(text, "%lld", (long long)integer);
        return 0;
    }
    buf_printf(text, "<integer>");
    return etf_skip(reader);
}

static int put_float(struct buf *text, struct etf_reader *reader)
{
    double value = 0;
    int rv = etf_read_double(reader, &value);

    buf_printf(text, "%.15g", value);
    return rv;
}

static int put_pid(struct buf *text, struct etf_reader *reader)
{
    struct etf_pid pid;
    int rv = etf_read_pid(reader, &pid);

    if (rv == 0) {
        buf_printf(text, "<%.*s.%lu.%lu>", (int)pid.node.size,
                   (const char *)pid.node.data, (unsigned long)pid.id,
                   (unsigned long)pid.serial);
    }
    return rv;
}

/* Appends only the name of a term's type. */
static int put_name(struct buf *text, struct etf_reader *reader,
                    const char *name)
{
    buf_printf(text, "<%s>", name);
    return etf_skip(reader);
}

int json_put_plain(struct buf *text, struct etf_reader *reader)
{
    struct bytes bytes;
    enum etf_type type;
    int rv = etf_peek(reader, &type);

    if (rv != 0) {
        return rv;
    }
    switch (type) {
    case ETF_INTEGER:
        return put_integer(text, reader);
    case ETF_FLOAT:
        return put_float(text, reader);
    case ETF_ATOM:
        if (etf_read_atom(reader, &bytes) != 0) {
            return put_name(text, reader, "atom");
        }
        buf_put_bytes(text, bytes);
        return 0;
    case ETF_BINARY:
        rv = etf_read_binary(reader, &bytes);
        if (rv == 0) {
            buf_put_bytes(text, bytes);
        }
        return rv;
    case ETF_PID:
        return put_pid(text, reader);
    case ETF_REFERENCE:
        return put_name(text, reader, "reference");
    case ETF_PORT:
        return put_name(text, reader, "port");
    case ETF_BIT_BINARY:
        return put_name(text, reader, "bits");
    case ETF_FUN:
        return put_name(text, reader, "fun");
    case ETF_RECORD:
    case ETF_TUPLE:
    case ETF_MAP:
    case ETF_NIL:
    case ETF_STRING:
    case ETF_LIST:
        return ERR_BADARG;
    }
    ensure_unreachable();
}

/* Appends a term as a JSON string. */
static int put_quoted(struct buf *text, struct etf_reader *reader)
{
    struct buf plain;
    int rv;

    buf_init(&plain, text->size_max);
    rv = json_put_plain(&plain, reader);
    rv = rv != 0 ? rv : buf_error(&plain);
    if (rv == 0) {
        json_put_string(text, buf_bytes(&plain));
    }
    buf_close(&plain);
    return rv;
}

static int put_scalar(struct buf *text, struct etf_reader *reader)
{
    struct etf_reader ahead = *reader;
    enum etf_type type = ETF_NIL;
    bool boolean;
    uint64_t natural;
    int64_t integer;
    int rv = etf_peek(reader, &type);

    if (rv != 0) {
        return rv;
    }
    if (etf_take_atom(reader, "undefined")) {
        buf_printf(text, "null");
        return 0;
    }
    if (etf_read_bool(reader, &boolean) == 0) {
        buf_printf(text, boolean ? "true" : "false");
        return 0;
    }
    if (type == ETF_FLOAT || etf_read_u64(&ahead, &natural) == 0 ||
        etf_read_i64(&ahead, &integer) == 0) {
        return json_put_plain(text, reader);
    }
    return put_quoted(text, reader);
}

/* --- Containers ----------------------------------------------------------- */

/* Begins an object, whose first key names the record. */
static int begin_record(struct level *level, struct buf *text)
{
    int rv = etf_read_record(&level->reader, &level->left);

    level->kind = LEVEL_RECORD;
    level->is_first = false;
    buf_printf(text, "{\"__record__\":[");
    rv = rv != 0 ? rv : put_quoted(text, &level->reader);
    buf_put_u8(text, ',');
    rv = rv != 0 ? rv : put_quoted(text, &level->reader);
    buf_put_u8(text, ']');
    level->names = level->reader;
    for (uint32_t i = 0; rv == 0 && i < level->left; i++) {
        rv = etf_skip(&level->reader);
    }
    level->left *= 2;
    return rv;
}

static bool has_keys(const struct level *level)
{
    return level->kind == LEVEL_OBJECT || level->kind == LEVEL_RECORD;
}

/* Begins the container in `raw`. ERR_UNSUPPORTED: an improper list. */
static int begin(struct level *level, enum etf_type type, struct bytes raw,
                 struct buf *text)
{
    uint32_t count = 0;
    int rv;

    *level = (struct level){.reader = etf_reader_of(raw), .is_first = true};
    if (type == ETF_RECORD) {
        return begin_record(level, text);
    }
    if (type == ETF_TUPLE) {
        level->kind = LEVEL_ARRAY;
        rv = etf_read_tuple(&level->reader, &level->left);
    } else if (type == ETF_MAP) {
        level->kind = LEVEL_OBJECT;
        rv = etf_read_map(&level->reader, &count);
        level->left = count * 2;
    } else {
        level->kind = LEVEL_LIST;
        rv = term_is_list(raw) ? etf_list_begin(&level->reader, &level->list)
                               : ERR_UNSUPPORTED;
    }
    if (rv == 0) {
        buf_put_u8(text, level->kind == LEVEL_OBJECT ? '{' : '[');
    }
    return rv;
}

/* Returns a reader before the next element; NULL: the end. */
static struct etf_reader *next_element(struct level *level)
{
    bool has_more = false;

    if (level->kind == LEVEL_LIST) {
        if (etf_list_next(&level->list, &has_more) != 0 || !has_more) {
            return NULL;
        }
        return &level->list.element;
    }
    if (level->left == 0) {
        return NULL;
    }
    level->left--;
    return level->kind == LEVEL_RECORD && level->left % 2 == 1 ? &level->names
                                                               : &level->reader;
}

static bool is_container(enum etf_type type)
{
    return type == ETF_TUPLE || type == ETF_MAP || type == ETF_NIL ||
           type == ETF_STRING || type == ETF_LIST || type == ETF_RECORD;
}

/* Writes an element. A container is only begun, in `inner`. */
static int put_element(struct buf *text, struct etf_reader *reader,
                       struct level *inner, bool *ret_has_begun)
{
    enum etf_type type;
    struct bytes raw;
    int rv = etf_peek(reader, &type);

    *ret_has_begun = false;
    if (rv != 0) {
        return rv;
    }
    if (!is_container(type)) {
        return put_scalar(text, reader);
    }
    rv = etf_read_raw(reader, &raw);
    rv = rv != 0 ? rv : begin(inner, type, raw, text);
    if (rv == ERR_UNSUPPORTED) {
        buf_printf(text, "\"<improper list>\"");
        return 0;
    }
    *ret_has_begun = rv == 0;
    return rv;
}

/* Writes a key, which must be a string in JSON. Containers are only named. */
static int put_key(struct buf *text, struct etf_reader *reader)
{
    enum etf_type type;
    int rv = etf_peek(reader, &type);

    if (rv != 0) {
        return rv;
    }
    if (is_container(type)) {
        buf_printf(text, "\"<term>\"");
        return etf_skip(reader);
    }
    return put_quoted(text, reader);
}

/* Writes the separator before the next element. Returns whether that is a
 * key. */
static bool put_separator(struct buf *text, struct level *level)
{
    bool is_key = has_keys(level) && level->left % 2 == 1;

    if (has_keys(level) && !is_key) {
        buf_put_u8(text, ':');
    } else if (!level->is_first) {
        buf_put_u8(text, ',');
    }
    level->is_first = false;
    return is_key;
}

/* Returns whether the next element is the key of a field that is left out. */
static bool is_left_out(const struct level *level, const char *fields)
{
    struct etf_reader ahead = level->reader;
    enum etf_type type;
    struct bytes name;

    if (fields == NULL || level->kind != LEVEL_OBJECT || level->left % 2 == 0 ||
        etf_peek(&ahead, &type) != 0 || type != ETF_ATOM) {
        return false;
    }
    return etf_read_atom(&ahead, &name) != 0 || name.size == 0 ||
           (memchr(name.data, '@', name.size) == NULL &&
            !text_is_among(name, fields));
}

/* Writes the next term if it has another form in the data of an application. */
static bool put_as_data(struct buf *text, struct etf_reader *reader,
                        enum style style)
{
    if (style == STYLE_EXACT && json_put_raw_binary(text, reader, false)) {
        return true;
    }
    if (etf_take_atom(reader, "nil")) {
        buf_printf(text, "null");
        return true;
    }
    return json_put_number(text, reader);
}

static int put_data_key(struct buf *text, struct etf_reader *reader,
                        enum style style)
{
    size_t size = text->size;

    if (style == STYLE_EXACT && json_put_raw_binary(text, reader, true)) {
        return 0;
    }
    buf_put_u8(text, '"');
    if (json_put_number(text, reader)) {
        buf_put_u8(text, '"');
        return 0;
    }
    buf_truncate(text, size);
    return put_key(text, reader);
}

/* Returns the fields of a struct that may be shown; NULL: all. Elixir's own
 * exceptions hide none, and most of them have no message in a field. */
static const char *shown_fields(struct bytes raw)
{
    static const char of_elixir[] =
        "Elixir.BadArityError Elixir.BadBooleanError Elixir.BadFunctionError "
        "Elixir.BadMapError Elixir.BadStructError Elixir.CaseClauseError "
        "Elixir.Code.LoadError Elixir.ErlangError Elixir.File.CopyError "
        "Elixir.File.Error Elixir.File.LinkError Elixir.File.RenameError "
        "Elixir.FunctionClauseError Elixir.IO.StreamError Elixir.KeyError "
        "Elixir.MatchError Elixir.Protocol.UndefinedError "
        "Elixir.Quorate.Error Elixir.System.EnvError Elixir.TryClauseError "
        "Elixir.URI.Error Elixir.UndefinedFunctionError Elixir.WithClauseError";
    struct bytes name = term_atom(term_get(raw, "__struct__"));

    if (!term_has(raw, "__exception__")) {
        return "__struct__";
    }
    return name.size > 0 && text_is_among(name, of_elixir)
               ? NULL
               : "__struct__ __exception__ message";
}

/* Returns the fields of a map in an application's data that are shown; NULL:
 * all. The blocks of a tape are encoded, and may have megabytes. */
static const char *data_fields(struct etf_reader before)
{
    struct bytes raw;

    if (etf_read_raw(&before, &raw) != 0) {
        return NULL;
    }
    return text_is(term_atom(term_get(raw, "__struct__")),
                   "Elixir.Quorate.Tape")
               ? "__struct__ count bytes"
               : NULL;
}

/* Notes whether a container that has just begun is part of a reason, and which
 * of its fields are shown. */
static void note_reason(struct level *level, bool is_in_reason,
                        enum style style, struct etf_reader before)
{
    struct etf_reader first = level->reader;
    struct bytes raw;

    level->shown = style == STYLE_DATA && level->kind == LEVEL_OBJECT
                       ? data_fields(before)
                       : NULL;
    level->is_in_reason =
        is_in_reason || (style == STYLE_TERM && level->kind == LEVEL_ARRAY &&
                         level->left == 2 &&
                         (etf_take_atom(&first, "failed") ||
                          etf_take_atom(&first, "start_failed")));
    if (is_in_reason && level->kind == LEVEL_OBJECT &&
        etf_read_raw(&before, &raw) == 0 && term_has(raw, "__struct__")) {
        level->shown = shown_fields(raw);
    }
    if (is_in_reason && level->kind == LEVEL_RECORD) {
        level->left = 0; /* as of a struct, only the name */
    }
}

/* Writes "key" into a container that has just begun, if it has an id. */
static void put_id_key(struct buf *text, struct level *level,
                       const char *id_field, struct etf_reader before)
{
    struct bytes raw;
    struct bytes id;

    if (id_field == NULL || level->kind != LEVEL_OBJECT ||
        etf_read_raw(&before, &raw) != 0) {
        return;
    }
    id = term_get_binary(raw, id_field);
    if (id.size > 0) {
        buf_printf(text, "\"key\":\"");
        json_put_percent(text, id);
        buf_put_u8(text, '"');
        level->is_first = false;
    }
}

static int walk(struct buf *text, struct level *levels, size_t level_count,
                struct selection selection, enum style style)
{
    size_t depth = 1;
    int rv = 0;

    while (rv == 0 && depth > 0) {
        struct level *level = &levels[depth - 1];
        struct etf_reader *reader = next_element(level);
        bool has_begun = false;

        if (reader == NULL) {
            buf_put_u8(text, has_keys(level) ? '}' : ']');
            depth--;
        } else if (is_left_out(level, selection.fields) ||
                   is_left_out(level, level->shown)) {
            level->left--;
            rv = etf_skip(reader);
            rv = rv != 0 ? rv : etf_skip(reader);
        } else if (put_separator(text, level)) {
            rv = style == STYLE_TERM ? put_key(text, reader)
                                     : put_data_key(text, reader, style);
        } else if (depth == level_count) {
            rv = ERR_LIMIT;
        } else if (style == STYLE_TERM || !put_as_data(text, reader, style)) {
            struct etf_reader before = *reader;

            rv = put_element(text, reader, &levels[depth], &has_begun);
            if (has_begun) {
                put_id_key(text, &levels[depth], selection.id_field, before);
                note_reason(&levels[depth++], level->is_in_reason, style,
                            before);
            }
        }
    }
    return rv;
}

static int put_term(struct buf *text, struct bytes raw,
                    struct selection selection, enum style style,
                    bool is_reason)
{
    /* An answer has further levels around the deepest value. */
    const size_t level_count = ETF_DEPTH_MAX + ETF_ENVELOPE_DEPTH + 1;
    struct level *levels;
    struct etf_reader reader = etf_reader_of(raw);
    bool has_begun = false;
    int rv;

    levels = mem_alloc_array(level_count, sizeof(*levels));
    if (levels == NULL) {
        return ERR_NOMEM;
    }
    rv = put_element(text, &reader, &levels[0], &has_begun);
    if (rv == 0 && has_begun) {
        note_reason(&levels[0], is_reason, style, etf_reader_of(raw));
        put_id_key(text, &levels[0], selection.id_field, etf_reader_of(raw));
        rv = walk(text, levels, level_count, selection, style);
    }
    mem_free(levels);
    return rv != 0 ? rv : buf_error(text);
}

int json_put_term(struct buf *text, struct bytes raw)
{
    return put_term(text, raw, (struct selection){}, STYLE_TERM, false);
}

int json_put_reason(struct buf *text, struct bytes raw)
{
    return put_term(text, raw, (struct selection){}, STYLE_TERM, true);
}

int json_put_fields(struct buf *text, struct bytes raw, const char *fields)
{
    return json_put_with_keys(text, raw, fields, NULL);
}

int json_put_with_keys(struct buf *text, struct bytes raw, const char *fields,
                       const char *id_field)
{
    return put_term(text, raw, (struct selection){fields, id_field}, STYLE_TERM,
                    false);
}

static int put_data(struct buf *text, struct bytes raw, enum style style)
{
    struct etf_reader reader = etf_reader_of(raw);

    return put_as_data(text, &reader, style)
               ? buf_error(text)
               : put_term(text, raw, (struct selection){}, style, false);
}

int json_put_data(struct buf *text, struct bytes raw)
{
    return put_data(text, raw, STYLE_DATA);
}

int json_put_exact(struct buf *text, struct bytes raw)
{
    return put_data(text, raw, STYLE_EXACT);
}
