/* SPDX-License-Identifier: Apache-2.0 */
#include "settings/timestamp.h"

#include "base/ensure.h"
#include "settings/text.h"

#include <stdio.h>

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

/* --- Printing ------------------------------------------------------------- */

#define YEAR_0_S     INT64_C(-62167219200)
#define YEAR_10000_S INT64_C(253402300800)

/* Returns YYYYMMDD for the days since the year 0. Years are counted from March
 * of the year -400, so that a leap day is the last day of its period. */
static size_t date_of(size_t days)
{
    static const struct {
        size_t days, years, count_max;
    } periods[] = {
        {146097, 400, 26}, {36524, 100, 3}, {1461, 4, 24}, {365, 1, 3}};
    size_t year = 0;
    size_t month;

    days += periods[0].days - (31 + 29);
    for (size_t i = 0; i < sizeof(periods) / sizeof(periods[0]); i++) {
        size_t count = size_min(days / periods[i].days, periods[i].count_max);

        year += count * periods[i].years;
        days -= count * periods[i].days;
    }
    month = (5 * days + 2) / 153; /* five months have 153 days */
    days -= (153 * month + 2) / 5;
    return (year + (month >= 10) - 400) * 10000 + ((month + 2) % 12 + 1) * 100 +
           days + 1;
}

struct timestamp timestamp_text(int64_t time, enum timestamp_form form)
{
    int digits = form == TIMESTAMP_US ? 6 : form == TIMESTAMP_MS ? 3 : 0;
    int64_t per_s = digits == 6 ? 1000000 : digits == 3 ? 1000 : 1;
    const char *dash = form == TIMESTAMP_BASIC ? "" : "-";
    const char *colon = form == TIMESTAMP_BASIC ? "" : ":";
    struct timestamp stamp = {""};

    if (time >= YEAR_0_S * per_s && time < YEAR_10000_S * per_s) {
        int64_t since = time - YEAR_0_S * per_s;
        size_t date = date_of((size_t)(since / per_s / 86400));
        unsigned second = (unsigned)(since / per_s % 86400);
        int size =
            snprintf(stamp.text, sizeof(stamp.text),
                     "%04zu%s%02zu%s%02zuT%02u%s%02u%s%02u%s%.*uZ",
                     date / 10000, dash, date / 100 % 100, dash, date % 100,
                     second / 3600, colon, second / 60 % 60, colon, second % 60,
                     digits > 0 ? "." : "", digits, (unsigned)(since % per_s));

        ensure(size < (int)sizeof(stamp.text));
    }
    return stamp;
}
