/* SPDX-License-Identifier: Apache-2.0 */
#include "settings/timestamp.h"

#include "settings/text.h"

enum { FIRST_YEAR = 1970 };

static bool take_any(struct bytes *text, const char *characters)
{
    bool is_there = text->size > 0 && text_find(*text, characters) == 0;

    *text = text_from(*text, is_there ? 1 : 0);
    return is_there;
}

/* Takes an optional separator and a number of `digits` digits, or nothing. */
static bool take_field(struct bytes *text, const char *separators, int digits,
                       int max, int64_t *ret_field)
{
    struct bytes rest = *text;
    int64_t field = 0;

    (void)take_any(&rest, separators);
    for (int i = 0; i < digits; i++) {
        if (rest.size == 0 || rest.data[0] < '0' || rest.data[0] > '9') {
            return false;
        }
        field = 10 * field + (rest.data[0] - '0');
        rest = text_from(rest, 1);
    }
    if (field <= max) {
        *text = rest;
        *ret_field = field;
    }
    return field <= max;
}

static int64_t leap_days_until(int64_t year)
{
    return year / 4 - year / 100 + year / 400;
}

static bool take_date(struct bytes *text, int64_t *ret_days)
{
    int64_t lengths[] = {0, 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    int64_t year = 0;
    int64_t month = 0;
    int64_t day = 0;

    if (!take_field(text, "", 4, 9999, &year) ||
        !take_field(text, "-", 2, 12, &month) ||
        !take_field(text, "-", 2, 31, &day)) {
        return false;
    }
    lengths[2] += leap_days_until(year) - leap_days_until(year - 1);
    *ret_days = 365 * (year - FIRST_YEAR) + leap_days_until(year - 1) -
                leap_days_until(FIRST_YEAR) + day - 1;
    for (int64_t i = 1; i < month; i++) {
        *ret_days += lengths[i];
    }
    return day >= 1 && day <= lengths[month];
}

static bool take_clock(struct bytes *text, int64_t *ret_ms)
{
    int64_t hours = 0;
    int64_t minutes = 0;
    int64_t seconds = 0;
    int64_t digit = 0;

    if (!take_field(text, "", 2, 23, &hours) ||
        !take_field(text, ":", 2, 59, &minutes)) {
        return false;
    }
    *ret_ms = 0;
    if (take_field(text, ":", 2, 59, &seconds) && take_any(text, ".,")) {
        for (int worth = 100; take_field(text, "", 1, 9, &digit); worth /= 10) {
            *ret_ms += digit * worth;
        }
    }
    *ret_ms += ((hours * 60 + minutes) * 60 + seconds) * 1000;
    return true;
}

/* A name after an offset, as in "-0500 EST", adds nothing. */
static bool read_zone(struct bytes text, int64_t *ret_east_minutes)
{
    int sign = text_begins(text, "-") ? -1 : 1;
    int64_t hours = 0;
    int64_t minutes = 0;

    if (!take_any(&text, "+-")) {
        return text_is(text, "Z") || text_is(text, "UTC") ||
               text_is(text, "GMT");
    }
    if (!take_field(&text, "", 2, 23, &hours)) {
        return false;
    }
    (void)take_field(&text, ":", 2, 59, &minutes);
    *ret_east_minutes = sign * (60 * hours + minutes);
    if (text.size > 3 && take_any(&text, " ")) {
        while (text.size > 0 && text.data[0] >= 'A' && text.data[0] <= 'Z') {
            text = text_from(text, 1);
        }
    }
    return text.size == 0;
}

bool timestamp_read(struct bytes text, uint64_t *ret_ms)
{
    int64_t days = 0;
    int64_t ms = 0;
    int64_t east_minutes = 0;

    text = text_trimmed(text);
    if (!take_date(&text, &days) || !take_any(&text, "Tt ") ||
        !take_clock(&text, &ms) ||
        !read_zone(text_trimmed(text), &east_minutes)) {
        return false;
    }
    ms += (days * 24 * 60 - east_minutes) * 60000;
    *ret_ms = (uint64_t)ms;
    return ms >= 0;
}
