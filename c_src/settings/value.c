/* SPDX-License-Identifier: Apache-2.0
 * Parsers of the types of settings. Each takes the whole text, or refuses
 * it. */
#include "settings/value.h"

#include "base/err.h"
#include "base/numbers.h"
#include "settings/text.h"

#include <inttypes.h>
#include <stdckdint.h>
#include <string.h>

enum {
    QUOTED_SIZE_MAX = 64, /* bytes of a text quoted in a message */
    PORT_MAX = 65535,
    FRACTION_DIGITS_MAX = 6,
    SIZE_GRAIN = 4096 /* bytes; sizes are multiples of it */
};

static bool is_digit(uint8_t character)
{
    return character >= '0' && character <= '9';
}

static bool is_letter(uint8_t character)
{
    return (character >= 'a' && character <= 'z') ||
           (character >= 'A' && character <= 'Z');
}

/* Returns the first `size` bytes of a text. */
static struct bytes head_of(struct bytes text, size_t size)
{
    return bytes_of(text.data, size);
}

static void copy_text(char *target, struct bytes text)
{
    memcpy(target, text.data, text.size);
    target[text.size] = '\0';
}

/* Return the position of the first or last such character; text.size: none. */
static size_t first_of(struct bytes text, char character)
{
    size_t i = 0;

    while (i < text.size && text.data[i] != (uint8_t)character) {
        i++;
    }
    return i;
}

static size_t last_of(struct bytes text, char character)
{
    for (size_t i = text.size; i > 0; i--) {
        if (text.data[i - 1] == (uint8_t)character) {
            return i - 1;
        }
    }
    return text.size;
}

void value_put_quoted(struct buf *buf, struct bytes text)
{
    size_t size = 0;

    buf_put_u8(buf, '\'');
    while (size < text.size && size < QUOTED_SIZE_MAX) {
        struct bytes rest = text_from(text, size);
        uint32_t character;
        size_t next = text_first_character(rest, &character);

        buf_put_bytes(buf, text_is_printable(character) ? head_of(rest, next)
                                                        : bytes_of_string("?"));
        size += next;
        if (size >= 3 && memcmp(text.data + size - 3, "://", 3) == 0) {
            break;
        }
    }
    buf_printf(buf, size < text.size ? "...'" : "'");
}

/* Appends "'TEXT' REST", and returns ERR_BADARG. */
static int refuse(struct buf *error, struct bytes text, const char *rest)
{
    value_put_quoted(error, text);
    buf_printf(error, " %s", rest);
    return ERR_BADARG;
}

/* Parses the leading digits, and returns their count. 0: no digits, or a number
 * beyond 64 bits. */
static size_t leading_number(struct bytes text, uint64_t *ret_number)
{
    uint64_t number = 0;
    size_t i = 0;

    for (; i < text.size && is_digit(text.data[i]); i++) {
        uint64_t digit = (uint64_t)(text.data[i] - '0');

        if (!u64_add_digit(&number, digit)) {
            return 0;
        }
    }
    *ret_number = number;
    return i;
}

int value_number(struct bytes text, uint64_t min, uint64_t max,
                 uint64_t *ret_number, struct buf *error)
{
    uint64_t number = 0;
    size_t digits = leading_number(text, &number);

    if (digits == 0 || digits != text.size || number < min || number > max) {
        value_put_quoted(error, text);
        buf_printf(error,
                   " is invalid; give a whole number from %" PRIu64
                   " to %" PRIu64,
                   min, max);
        return ERR_BADARG;
    }
    *ret_number = number;
    return 0;
}

/* --- Amounts with units --------------------------------------------------- */

struct unit {
    const char *name; /* NULL ends a list */
    uint64_t factor;
};

/* Takes the leading letters of a text, and returns their factor; 0: unknown. */
static uint64_t take_unit(struct bytes *text, const struct unit *units)
{
    size_t size = 0;

    while (size < text->size && is_letter(text->data[size])) {
        size++;
    }
    while (units->name != NULL && !text_is(head_of(*text, size), units->name)) {
        units++;
    }
    *text = text_trimmed(text_from(*text, size));
    return units->factor;
}

/* Takes "64GiB" or "1.5 s" from the beginning of a text, and adds it to *sum.
 * Also false if it overflows, or is not a whole number of the smallest unit. */
static bool take_amount(struct bytes *text, const struct unit *units,
                        uint64_t *sum)
{
    uint64_t whole = 0;
    uint64_t fraction = 0;
    uint64_t divisor = 1;
    uint64_t factor;
    size_t digits = leading_number(*text, &whole);

    if (digits == 0) {
        return false;
    }
    *text = text_from(*text, digits);
    if (text->size > 0 && text->data[0] == '.') {
        digits = leading_number(text_from(*text, 1), &fraction);
        if (digits == 0 || digits > FRACTION_DIGITS_MAX) {
            return false;
        }
        *text = text_from(*text, digits + 1);
        for (; digits > 0; digits--) {
            divisor *= 10;
        }
    }
    *text = text_trimmed(*text);
    factor = take_unit(text, units);
    return factor != 0 && fraction * factor % divisor == 0 &&
           !ckd_mul(&whole, whole, factor) && !ckd_add(sum, *sum, whole) &&
           !ckd_add(sum, *sum, fraction * factor / divisor);
}

/* Parses one or more amounts, such as "1h30m". */
static bool parse_amounts(struct bytes text, const struct unit *units,
                          uint64_t *ret_sum)
{
    bool is_valid;

    *ret_sum = 0;
    do {
        is_valid = take_amount(&text, units, ret_sum);
    } while (is_valid && text.size > 0);
    return is_valid;
}

bool value_is_digits(struct bytes text)
{
    uint64_t number;

    return text.size > 0 && leading_number(text, &number) == text.size;
}

int value_size(struct bytes text, uint64_t min, uint64_t max,
               uint64_t *ret_size, struct buf *error)
{
#define UNIT(letter, shift)                                                 \
    {letter, UINT64_C(1) << (shift)}, {letter "B", UINT64_C(1) << (shift)}, \
        {letter "i", UINT64_C(1) << (shift)},                               \
    {                                                                       \
        letter "iB", UINT64_C(1) << (shift)                                 \
    }
    static const struct unit units[] = {{"B", 1},      UNIT("K", 10),
                                        UNIT("M", 20), UNIT("G", 30),
                                        UNIT("T", 40), {NULL, 0}};
#undef UNIT
    uint64_t size = 0;
    bool is_size = value_is_digits(text) ? leading_number(text, &size) > 0
                                         : parse_amounts(text, units, &size);

    if (is_size && size >= min && size <= max && size % SIZE_GRAIN == 0) {
        *ret_size = size;
        return 0;
    }
    value_put_quoted(error, text);
    buf_printf(error,
               " is invalid; give a size such as 64GiB, from %" PRIu64
               "MiB to %" PRIu64 "MiB, a multiple of %d bytes",
               min >> 20, max >> 20, (int)SIZE_GRAIN);
    return ERR_BADARG;
}

#define SECOND_US UINT64_C(1000000)

/* The first name of each factor is used in messages. */
static const struct unit time_units[] = {{"d", 86400 * SECOND_US},
                                         {"h", 3600 * SECOND_US},
                                         {"m", 60 * SECOND_US},
                                         {"min", 60 * SECOND_US},
                                         {"s", SECOND_US},
                                         {"sec", SECOND_US},
                                         {"ms", 1000},
                                         {"us", 1},
                                         {"day", 86400 * SECOND_US},
                                         {"days", 86400 * SECOND_US},
                                         {"hour", 3600 * SECOND_US},
                                         {"hours", 3600 * SECOND_US},
                                         {"minute", 60 * SECOND_US},
                                         {"minutes", 60 * SECOND_US},
                                         {"second", SECOND_US},
                                         {"seconds", SECOND_US},
                                         {NULL, 0}};

void value_put_duration(struct buf *buf, uint64_t us)
{
    const struct unit *unit = time_units;

    while (us % unit->factor != 0) {
        unit++;
    }
    buf_printf(buf, "%" PRIu64 "%s", us / unit->factor,
               us == 0 ? "" : unit->name);
}

int value_duration(struct bytes text, enum value_time_unit unit, uint64_t min,
                   uint64_t max, uint64_t *ret_count, struct buf *error)
{
    uint64_t unit_us = unit == VALUE_MS ? 1000 : 1;
    uint64_t count = 0;
    bool is_duration;

    if (value_is_digits(text)) {
        is_duration = leading_number(text, &count) > 0;
    } else {
        is_duration =
            parse_amounts(text, time_units, &count) && count % unit_us == 0;
        count /= unit_us;
    }
    if (is_duration && count >= min && count <= max) {
        *ret_count = count;
        return 0;
    }
    value_put_quoted(error, text);
    buf_printf(error, " is invalid; give a duration from ");
    value_put_duration(error, min * unit_us);
    buf_printf(error, " to ");
    value_put_duration(error, max * unit_us);
    buf_printf(error, " (units: %sms, s, m, h, d)",
               unit == VALUE_MS ? "" : "us, ");
    return ERR_BADARG;
}

/* --- Words, names, addresses ---------------------------------------------- */

int value_bool(struct bytes text, bool *ret_bool, struct buf *error)
{
    static const char *const words[][2] = {
        {"true", "false"}, {"yes", "no"}, {"on", "off"}, {"1", "0"}};

    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (text_is(text, words[i][0]) || text_is(text, words[i][1])) {
            *ret_bool = text_is(text, words[i][0]);
            return 0;
        }
    }
    return refuse(error, text, "is invalid; give true or false");
}

/* Returns the index of a text among names; `count`: none of them. */
static size_t place_among(struct bytes text, const char *const *names,
                          size_t count)
{
    size_t i = 0;

    while (i < count && !text_is(text, names[i])) {
        i++;
    }
    return i;
}

int value_word(struct bytes text, const char *const words[],
               const char *refusal, uint32_t *ret_place, struct buf *error)
{
    uint32_t count = 0;
    size_t place;

    while (words[count] != NULL) {
        count++;
    }
    place = place_among(text, words, count);
    if (place < count) {
        *ret_place = (uint32_t)place;
        return 0;
    }
    value_put_quoted(error, text);
    buf_printf(error, " %s; give ", refusal);
    for (uint32_t i = 0; i < count; i++) {
        buf_printf(error, "%s%s", words[i],
                   i + 2 < count    ? ", "
                   : i + 2 == count ? " or "
                                    : "");
    }
    return ERR_BADARG;
}

/* Returns whether the text only has letters, digits and characters of `others`,
 * and isn't empty. */
static bool is_word(struct bytes text, const char *others)
{
    for (size_t i = 0; i < text.size; i++) {
        uint8_t character = text.data[i];

        if (!is_letter(character) && !is_digit(character) &&
            (character == 0 || strchr(others, character) == NULL)) {
            return false;
        }
    }
    return text.size > 0;
}

int value_name(struct bytes text, char *ret_name, struct buf *error)
{
    size_t at = first_of(text, '@');

    if (text.size > SETTINGS_NAME_SIZE_MAX || at == text.size ||
        !is_word(head_of(text, at), "_-.") ||
        !is_word(text_from(text, at + 1), "_-.:")) {
        return refuse(
            error, text,
            "is not a node name; give NAME@HOST, such as q1@127.0.0.1");
    }
    copy_text(ret_name, text);
    return 0;
}

int value_path(struct bytes text, char *ret_path, struct buf *error)
{
    if (text.size == 0 || text.size > SETTINGS_PATH_SIZE_MAX ||
        first_of(text, '\0') != text.size) {
        return refuse(error, text, "is not a path; give a file name");
    }
    if (text.data[0] == '~') {
        return refuse(error, text,
                      "is invalid: only a shell expands ~; give the full path");
    }
    copy_text(ret_path, text);
    return 0;
}

/* Returns the host without the brackets of an IPv6 address. */
static bool address_host(struct bytes text, struct bytes *ret_host)
{
    if (text.size > 2 && text.data[0] == '[' &&
        text.data[text.size - 1] == ']') {
        *ret_host = bytes_of(text.data + 1, text.size - 2);
        return is_word(*ret_host, ":.%");
    }
    *ret_host = text;
    return is_word(text, "_-.");
}

int value_address(struct bytes text, uint16_t port_min,
                  struct settings_address *ret_address, struct buf *error)
{
    static const char advice[] = "is not an address; give ADDR:PORT, such as "
                                 "127.0.0.1:4370 or [::1]:4370";
    size_t colon = last_of(text, ':');
    struct bytes host;
    struct bytes digits;
    uint64_t port = 0;

    if (colon == text.size || text.size > SETTINGS_ADDRESS_SIZE_MAX ||
        !address_host(head_of(text, colon), &host)) {
        return refuse(error, text, advice);
    }
    digits = text_from(text, colon + 1);
    if (digits.size == 0 || leading_number(digits, &port) != digits.size) {
        return refuse(error, text, advice);
    }
    if (port < port_min || port > PORT_MAX) {
        value_put_quoted(error, text);
        buf_printf(error, " has an invalid port; give one from %d to %d",
                   (int)port_min, (int)PORT_MAX);
        return ERR_BADARG;
    }
    copy_text(ret_address->text, text);
    copy_text(ret_address->host, host);
    ret_address->port = (uint16_t)port;
    return 0;
}

int value_member(struct bytes text, struct settings_member *ret_member,
                 struct buf *error)
{
    size_t equals = first_of(text, '=');
    struct settings_member member = {.name = ""};
    int rv;

    if (equals == text.size) {
        return refuse(error, text,
                      "is not a member address; give NAME@HOST=ADDR:PORT, such "
                      "as q1@127.0.0.1=127.0.0.1:4370");
    }
    rv = value_name(head_of(text, equals), member.name, error);
    if (rv != 0) {
        return rv;
    }
    rv = value_address(text_from(text, equals + 1), 1, &member.address, error);
    if (rv != 0) {
        return rv;
    }
    *ret_member = member;
    return 0;
}

/* Splits PATTERN=REST. The pattern can have the characters of a node name, and
 * stars. */
static int split_rule(struct bytes text, char *ret_pattern,
                      struct bytes *ret_rest, const char *advice,
                      struct buf *error)
{
    size_t equals = first_of(text, '=');
    struct bytes pattern = head_of(text, equals);
    size_t at = first_of(pattern, '@');

    if (equals == text.size || pattern.size > SETTINGS_NAME_SIZE_MAX ||
        !is_word(pattern, "_-.:@*") || at != last_of(pattern, '@') ||
        (at == pattern.size && first_of(pattern, '*') == pattern.size)) {
        return refuse(error, text, advice);
    }
    copy_text(ret_pattern, pattern);
    *ret_rest = text_from(text, equals + 1);
    return 0;
}

int value_peer_cookie(struct bytes text,
                      struct settings_peer_cookie *ret_cookie,
                      struct buf *error)
{
    static const char advice[] =
        "is invalid; give PATTERN=PATH, such as app*@*=/etc/quorate/app";
    struct bytes path;
    int rv = split_rule(text, ret_cookie->pattern, &path, advice, error);

    return rv != 0 ? rv : value_path(path, ret_cookie->file, error);
}

int value_role(struct bytes text, struct settings_role_rule *ret_rule,
               struct buf *error)
{
    static const char advice[] =
        "is invalid; give PATTERN=ROLE, such as app*@*=client; a role is "
        "member, worker or client";
    static const char *const names[] = {
        [SETTINGS_ROLE_CLIENT] = "client",
        [SETTINGS_ROLE_WORKER] = "worker",
        [SETTINGS_ROLE_MEMBER] = "member",
    };
    enum { COUNT = sizeof(names) / sizeof(names[0]) };
    struct bytes role;
    int rv = split_rule(text, ret_rule->pattern, &role, advice, error);
    size_t place = rv == 0 ? place_among(role, names, COUNT) : COUNT;

    if (rv == 0 && place < COUNT) {
        ret_rule->role = (enum settings_role)place;
        return 0;
    }
    return rv != 0 ? rv : refuse(error, text, advice);
}
