/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/state_at.h"

#include "base/err.h"
#include "config/value.h"
#include "etf/writer.h"

#include <ctype.h>
#include <strings.h>
#include <time.h>

/* Reads `least` to `most` digits. */
static bool take_digits(struct cursor *text, size_t least, size_t most,
                        uint64_t *ret_number)
{
    size_t count = 0;

    *ret_number = 0;
    while (count < most && cursor_left(text) > 0 && isdigit(*text->next)) {
        *ret_number = 10 * *ret_number + (uint64_t)(*text->next++ - '0');
        count++;
    }
    return count >= least;
}

/* Reads one of these characters. */
static bool take_any(struct cursor *text, const char *characters)
{
    if (cursor_left(text) == 0 || *text->next == 0 ||
        strchr(characters, *text->next) == NULL) {
        return false;
    }
    text->next++;
    return true;
}

static bool take_field(struct cursor *text, const char *before, int *ret_field)
{
    uint64_t number = 0;
    bool is_read = take_any(text, before) && take_digits(text, 2, 2, &number);

    *ret_field = (int)number;
    return is_read;
}

/* Reads [:SS[.FRACTION]]. */
static bool take_seconds(struct cursor *text, int *ret_seconds, int *ret_ms)
{
    int worth = 100;
    uint64_t digit;

    if (cursor_left(text) == 0 || *text->next != ':') {
        return true;
    }
    if (!take_field(text, ":", ret_seconds)) {
        return false;
    }
    if (take_any(text, ".,")) {
        for (; take_digits(text, 1, 1, &digit); worth /= 10) {
            *ret_ms += (int)digit * worth;
        }
    }
    return true;
}

/* Reads Z, or an offset such as +01:00. */
static bool take_zone(struct cursor *text, int *ret_east_minutes)
{
    int sign = cursor_left(text) > 0 && *text->next == '-' ? -1 : 1;
    uint64_t minutes = 0;
    int hours = 0;

    if (!take_any(text, "Zz")) {
        if (!take_field(text, "+-", &hours) || hours > 23) {
            return false;
        }
        (void)take_any(text, ":");
        if (cursor_left(text) > 0 && !take_digits(text, 2, 2, &minutes)) {
            return false;
        }
    }
    *ret_east_minutes = sign * (60 * hours + (int)minutes);
    return minutes < 60 && cursor_left(text) == 0;
}

static bool read_time(struct bytes word, uint64_t *ret_ms)
{
    struct cursor text = cursor_of(word);
    struct tm given = {0};
    struct tm normal;
    uint64_t year;
    int east_minutes = 0;
    int ms = 0;
    int64_t seconds;

    if (!take_digits(&text, 4, 4, &year) ||
        !take_field(&text, "-", &given.tm_mon) ||
        !take_field(&text, "-", &given.tm_mday) ||
        !take_field(&text, "Tt ", &given.tm_hour) ||
        !take_field(&text, ":", &given.tm_min) ||
        !take_seconds(&text, &given.tm_sec, &ms) ||
        !take_zone(&text, &east_minutes)) {
        return false;
    }
    given.tm_year = (int)year - 1900;
    given.tm_mon--;
    normal = given;
    seconds = (int64_t)timegm(&normal) - 60 * (int64_t)east_minutes;
    *ret_ms = (uint64_t)seconds * 1000 + (uint64_t)ms;
    /* timegm() would make March of the 30th of February. */
    return seconds >= 0 && normal.tm_mon == given.tm_mon &&
           normal.tm_mday == given.tm_mday && normal.tm_min == given.tm_min;
}

/* A number without a unit could be meant as a version. */
static bool read_age(struct bytes word, uint64_t now_ms, uint64_t *ret_ms)
{
    struct buf no_text;
    uint64_t age_ms;

    buf_init(&no_text, 0);
    if (word.size == 0 || !isalpha(word.data[word.size - 1]) ||
        value_duration(word, VALUE_MS, 0, now_ms, &age_ms, &no_text) != 0) {
        return false;
    }
    *ret_ms = now_ms - age_ms;
    return true;
}

static bool is_word(struct bytes word, const char *name)
{
    return word.size == strlen(name) &&
           strncasecmp((const char *)word.data, name, word.size) == 0;
}

int state_at_put(struct buf *out, struct bytes word, uint64_t now_ms,
                 struct buf *error)
{
    struct cursor text = cursor_of(word);
    uint64_t epoch;
    uint64_t number;

    if (is_word(word, "latest") || is_word(word, "previous")) {
        etf_put_atom(out, is_word(word, "latest") ? "latest" : "previous");
    } else if (take_digits(&text, 1, 19, &epoch) && take_any(&text, ".") &&
               take_digits(&text, 1, 19, &number) && cursor_left(&text) == 0) {
        etf_put_tuple(out, 2);
        etf_put_u64(out, epoch);
        etf_put_u64(out, number);
    } else if (read_time(word, &number) || read_age(word, now_ms, &number)) {
        etf_put_tuple(out, 2);
        etf_put_atom(out, "time");
        etf_put_u64(out, number);
    } else {
        buf_printf(error, "give a version as `quorate state history` shows it, "
                          "`previous`, an age such as 10m, or a time with its "
                          "zone such as 2026-03-01T12:00:00Z");
        return ERR_BADARG;
    }
    return 0;
}
