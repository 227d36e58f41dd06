/* SPDX-License-Identifier: Apache-2.0
 * Parses the values of options. settings/value.h has the types that settings
 * use, too. */
#include "base/err.h"
#include "cli/arguments/arguments.h"
#include "registry/registry.h"
#include "settings/text.h"
#include "settings/value.h"

#include <ctype.h>
#include <string.h>

enum { TIMEOUT_MAX_MS = 3600000 };

int arguments_copy(struct options_local *local, struct bytes text,
                   const char **ret_text, struct buf *error)
{
    char *copy = local->copies + local->copies_size;

    if (text.size >= sizeof(local->copies) - local->copies_size) {
        buf_printf(error, "the arguments are longer than %zu bytes",
                   sizeof(local->copies));
        return ERR_LIMIT;
    }
    if (text.size > 0) {
        memcpy(copy, text.data, text.size);
    }
    copy[text.size] = '\0';
    local->copies_size += text.size + 1;
    *ret_text = copy;
    return 0;
}

int arguments_lower(struct options_local *local, const char **text,
                    struct buf *error)
{
    size_t i = local->copies_size;
    int rv = arguments_copy(local, text_trimmed(bytes_of_string(*text)), text,
                            error);

    for (; i < local->copies_size; i++) {
        local->copies[i] = (char)tolower((unsigned char)local->copies[i]);
    }
    return rv;
}

static int trim(struct options_local *local, const char **text,
                struct buf *error)
{
    struct bytes trimmed = text_trimmed(bytes_of_string(*text));

    return trimmed.size == strlen(*text)
               ? 0
               : arguments_copy(local, trimmed, text, error);
}

static int check_id(const char *id, struct buf *error)
{
    size_t size = strlen(id);

    if (size == 0 || size > REGISTRY_ID_SIZE_MAX) {
        buf_printf(error, "a sandbox id has 1 to %d bytes; this one has %zu",
                   (int)REGISTRY_ID_SIZE_MAX, size);
        return ERR_BADARG;
    }
    return 0;
}

/* The command's placeholders in the help, "ID NAME@HOST", say what each word
 * is. An id is taken as it is, since it may contain any byte. */
int arguments_check_words(struct options *options, struct buf *error)
{
    struct options_local *local = &options->local;
    const char *operand = cli_command(options->command)->operand;
    int rv = 0;

    for (size_t i = 0; rv == 0 && operand != NULL && i < local->word_count;
         i++) {
        struct bytes kind = bytes_of(operand, strcspn(operand, " "));

        if (bytes_is(kind, "ID")) {
            rv = check_id(local->words[i], error);
        } else if (strncmp(operand, "NAME@", 5) == 0) {
            rv = trim(local, &local->words[i], error);
            rv = rv != 0 ? rv
                         : text_check(bytes_of_string(local->words[i]), error);
        }
        operand += operand[kind.size] == ' ' ? kind.size + 1 : 0;
    }
    return rv;
}

static int parse_output(struct bytes value, enum options_output *ret_output,
                        struct buf *error)
{
    if (text_is(value, "table")) {
        *ret_output = OPTIONS_TABLE;
    } else if (text_is(value, "json")) {
        *ret_output = OPTIONS_JSON;
    } else {
        value_put_quoted(error, value);
        buf_printf(error, " is not an output format; give table or json");
        return ERR_BADARG;
    }
    return 0;
}

static int parse_wait(struct bytes value, enum options_wait *ret_wait,
                      struct buf *error)
{
    static const char *const names[] = {[OPTIONS_WAIT_READY] = "ready",
                                        [OPTIONS_WAIT_QUORUM] = "quorum",
                                        [OPTIONS_WAIT_REPLICAS] = "replicas",
                                        [OPTIONS_WAIT_TOLERANCE] = "tolerance",
                                        [OPTIONS_WAIT_STARTS] = "starts"};

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (text_is(value, names[i])) {
            *ret_wait = (enum options_wait)i;
            return 0;
        }
    }
    value_put_quoted(error, value);
    buf_printf(error, " is not a condition; give ready, quorum, replicas, "
                      "tolerance or starts");
    return ERR_BADARG;
}

/* Parses NAME@HOST[=ADDR:PORT]. */
static int parse_target(struct bytes value, struct options_target *ret_target,
                        struct buf *error)
{
    struct settings_member member;
    struct options_target target = {.has_address = false};
    int rv;

    if (value.size == 0 || memchr(value.data, '=', value.size) == NULL) {
        rv = value_name(value, target.name, error);
    } else {
        rv = value_member(value, &member, error);
        if (rv == 0) {
            memcpy(target.name, member.name, sizeof(target.name));
            target.address = member.address;
            target.has_address = true;
        }
    }
    if (rv == 0) {
        *ret_target = target;
    }
    return rv;
}

/* Checks that a text is one of the words in "member|worker|client". */
static int check_word(struct bytes value, const struct cli_option *option,
                      struct buf *error)
{
    const char *word = option->argument;
    size_t error_size = error->size;

    value_put_quoted(error, value);
    buf_printf(error, " is not a %s; give ", option->name);
    for (;;) {
        size_t size = strcspn(word, "|");
        const char *next = word + size + 1;

        if (value.size == size && memcmp(value.data, word, size) == 0) {
            error->size = error_size;
            return 0;
        }
        buf_put_bytes(error, bytes_of((const uint8_t *)word, size));
        if (word[size] == '\0') {
            return ERR_BADARG;
        }
        buf_printf(error, strchr(next, '|') == NULL ? " or " : ", ");
        word = next;
    }
}

/* Adds a value of an option that can be repeated. */
static int add_text(const char *text, const char **texts, size_t texts_max,
                    size_t *count, struct buf *error)
{
    if (*count == texts_max) {
        buf_printf(error, "given too often; the maximum is %zu", texts_max);
        return ERR_LIMIT;
    }
    texts[(*count)++] = text;
    return 0;
}

/* Checks a path, and borrows its text. */
static int set_path(const char *text, const char **ret_text, struct buf *error)
{
    char path[SETTINGS_PATH_SIZE_MAX + 1];
    int rv = value_path(bytes_of_string(text), path, error);

    if (rv == 0) {
        *ret_text = text;
    }
    return rv;
}

/* Adds a node to the words after the command. */
static int add_node(struct options_local *local, const char *text,
                    struct buf *error)
{
    char name[SETTINGS_NAME_SIZE_MAX + 1];
    int rv = value_name(bytes_of_string(text), name, error);

    return rv != 0 ? rv
                   : add_text(text, local->words, OPTIONS_WORDS_MAX,
                              &local->word_count, error);
}

/* Sets an option that has its own field. */
static int set_field(struct options_local *local,
                     const struct cli_option *option, const char *text,
                     struct buf *error)
{
    void *field = (char *)local + option->offset;
    uint64_t number = 0;
    int rv = 0;

    if (option->kind == CLI_KIND_PATH) {
        return set_path(text, field, error);
    }
    if (option->kind == CLI_KIND_FLAG) {
        *(uint32_t *)field = ++local->flag_count;
        return 0;
    }
    if (option->kind == CLI_KIND_TEXT || option->kind == CLI_KIND_WORD) {
        if (option->kind == CLI_KIND_WORD) {
            rv = arguments_lower(local, &text, error);
            rv =
                rv != 0 ? rv : check_word(bytes_of_string(text), option, error);
        }
        *(const char **)field = text;
        return rv;
    }
    rv = value_number(bytes_of_string(text), 1, option->max, &number, error);
    if (rv == 0 && option->kind == CLI_KIND_INDEX) {
        *(uint64_t *)field = number;
    } else if (rv == 0) {
        *(uint32_t *)field = (uint32_t)number;
    }
    return rv;
}

int arguments_set_option(struct options *options, enum cli_option_id id,
                         const char *text, struct buf *error)
{
    const struct cli_option *option = cli_option(id);
    struct options_local *local = &options->local;
    struct bytes value = text_trimmed(bytes_of_string(text));
    uint64_t timeout_ms;
    int rv = text_check(value, error);

    rv = rv != 0 ? rv : trim(local, &text, error);
    if (rv != 0) {
        return rv;
    }
    switch (option->kind) {
    case CLI_KIND_PATH:
    case CLI_KIND_TEXT:
    case CLI_KIND_WORD:
    case CLI_KIND_NUMBER:
    case CLI_KIND_INDEX:
    case CLI_KIND_FLAG:
        return set_field(local, option, text, error);
    case CLI_KIND_NODE:
        return add_node(local, text, error);
    case CLI_KIND_IDS:
        return add_text(text, local->sandbox_ids, OPTIONS_WORDS_MAX,
                        &local->sandbox_count, error);
    case CLI_KIND_SAN:
        return add_text(text, local->sans, OPTIONS_SANS_MAX, &local->san_count,
                        error);
    case CLI_KIND_CONFIG:
        return value_path(value, options->config_file, error);
    case CLI_KIND_OUTPUT:
        return parse_output(value, &options->output, error);
    case CLI_KIND_WAIT:
        return parse_wait(value, &options->wait, error);
    case CLI_KIND_TARGET:
        return parse_target(value, &options->target, error);
    case CLI_KIND_TIMEOUT:
        rv = value_duration(value, VALUE_MS, 1, TIMEOUT_MAX_MS, &timeout_ms,
                            error);
        if (rv == 0) {
            options->timeout_ms = (uint32_t)timeout_ms;
            options->timeout_has_unit = !value_is_digits(value);
        }
        return rv;
    case CLI_KIND_NONE:
        break;
    }
    return 0;
}
