/* SPDX-License-Identifier: Apache-2.0 */
#include "capacity/trends.h"

#include "base/ensure.h"
#include "base/err.h"
#include "settings/value.h"

#include <inttypes.h>
#include <stdlib.h>

#define HEAD "quorate capacity 1\n"

enum {
    HOUR_S = 3600,
    DAY_HOURS = 24,
    DAYS = TRENDS_HOURS / DAY_HOURS,
    /* Pairs of the same hour on different days. If there are fewer than
     * DAY_HOURS of them, then there are fewer than 48 hours with data, and all
     * their pairs fit as well. */
    SLOPES_MAX = DAY_HOURS * DAYS * (DAYS - 1) / 2,
    STORAGE_LEVEL_HOURS = 3,
    PEAK_LEVEL_DAYS = 7,
    SOON_HOURS = 7 * DAY_HOURS,
    NEVER_HOURS = 365 * DAY_HOURS,
};

const char *capacity_resource_name(enum capacity_resource resource)
{
    static const char *const names[CAPACITY_RESOURCES] = {
        "disk", "states", "cpu", "memory", "slots", "sandboxes", "names"};

    return names[resource];
}

/* The others follow the users' activity, and are full at their daily peak. */
static bool is_storage(enum capacity_resource resource)
{
    return resource == CAPACITY_DISK || resource == CAPACITY_STATES;
}

/* --- The trend ------------------------------------------------------------ */

/* Returns the maxima of `age` hours ago, or NULL. */
static const uint64_t *maxima_at(const struct trends *trends, size_t age)
{
    size_t slot = (size_t)((trends->hour - age) % TRENDS_SLOTS);

    return age <= trends->hour && trends->is_known[slot] ? trends->maxima[slot]
                                                         : NULL;
}

static int compare(const void *one, const void *other)
{
    double a = *(const double *)one;
    double b = *(const double *)other;

    return (a > b) - (a < b);
}

/* Collects the slopes between hours that are a multiple of `step` apart. The
 * current hour is left out, since its maximum may be yet to come. */
static size_t find_slopes(const struct trends *trends,
                          enum capacity_resource resource, size_t step,
                          double ret_slopes[SLOPES_MAX])
{
    size_t count = 0;

    for (size_t age = 1; age <= TRENDS_HOURS; age++) {
        const uint64_t *later = maxima_at(trends, age);

        for (size_t apart = step; later != NULL && age + apart <= TRENDS_HOURS;
             apart += step) {
            const uint64_t *earlier = maxima_at(trends, age + apart);

            if (earlier != NULL) {
                ensure(count < SLOPES_MAX);
                ret_slopes[count++] =
                    ((double)later[resource] - (double)earlier[resource]) /
                    (double)apart;
            }
        }
    }
    return count;
}

/* The newest hours with data among `age`, `age + step`, and so on. */
struct some_hours {
    size_t age;
    size_t step;
    size_t count_max;
};

/* Moves these hours along the slope to the present, and finds their median.
 * False: there are none. */
static bool find_median(const struct trends *trends,
                        enum capacity_resource resource, double slope,
                        struct some_hours hours, double *ret_median)
{
    double levels[PEAK_LEVEL_DAYS] = {0};
    size_t count = 0;

    ensure(hours.count_max <= PEAK_LEVEL_DAYS);
    for (size_t age = hours.age; age <= TRENDS_HOURS && count < hours.count_max;
         age += hours.step) {
        const uint64_t *maxima = maxima_at(trends, age);

        if (maxima != NULL) {
            /* A growing value has its maximum at the end of the hour. */
            levels[count++] =
                (double)maxima[resource] + slope * (double)(age - 1);
        }
    }
    qsort(levels, count, sizeof(levels[0]), compare);
    *ret_median = levels[count == 0 ? 0 : (count - 1) / 2];
    return count > 0;
}

/* Storage takes the last three hours, and so soon follows a cleanup. The others
 * take the second highest hour of a typical day; or the third highest, while
 * one day's outliers have no other day against them. */
static double find_level(const struct trends *trends,
                         enum capacity_resource resource, double slope)
{
    size_t rank = trends->hours < 2 * DAY_HOURS ? 3 : 2;
    double levels[DAY_HOURS] = {0};
    size_t count = 0;

    if (is_storage(resource)) {
        ensure(find_median(trends, resource, slope,
                           (struct some_hours){1, 1, STORAGE_LEVEL_HOURS},
                           &levels[0]));
        return levels[0];
    }
    for (size_t age = 1; age <= DAY_HOURS; age++) {
        if (find_median(trends, resource, slope,
                        (struct some_hours){age, DAY_HOURS, PEAK_LEVEL_DAYS},
                        &levels[count])) {
            count++;
        }
    }
    qsort(levels, count, sizeof(levels[0]), compare);
    return levels[count - size_min(rank, count)];
}

static struct trend_line fit(const struct trends *trends,
                             enum capacity_resource resource)
{
    double slopes[SLOPES_MAX] = {0};
    size_t count = find_slopes(trends, resource, DAY_HOURS, slopes);
    double slope;

    if (count < DAY_HOURS) {
        count = find_slopes(trends, resource, 1, slopes);
    }
    ensure(count > 0);
    qsort(slopes, count, sizeof(slopes[0]), compare);
    slope = (slopes[(count - 1) / 2] + slopes[count / 2]) / 2;
    return (struct trend_line){.slope = slope,
                               .level = find_level(trends, resource, slope)};
}

static void fit_all(struct trends *trends)
{
    trends->hours = 0;
    for (size_t age = 1; age <= TRENDS_HOURS; age++) {
        if (maxima_at(trends, age) != NULL) {
            trends->hours++;
        }
    }
    for (size_t i = 0;
         trends->hours >= TRENDS_HOURS_MIN && i < CAPACITY_RESOURCES; i++) {
        trends->lines[i] = fit(trends, (enum capacity_resource)i);
    }
}

/* --- Measurements --------------------------------------------------------- */

/* Makes `hour` the current one. If the clock was set back, the hours that are
 * in the future now are dropped. */
static void move_to(struct trends *trends, uint64_t hour)
{
    uint64_t first = hour < trends->hour ? hour : trends->hour;
    uint64_t distance = hour + trends->hour - 2 * first;

    for (uint64_t i = 1; i <= distance && i <= TRENDS_SLOTS; i++) {
        trends->is_known[(first + i) % TRENDS_SLOTS] = false;
    }
    trends->hour = hour;
}

static void record(struct trends *trends, const uint64_t *used)
{
    size_t slot = (size_t)(trends->hour % TRENDS_SLOTS);

    for (size_t i = 0; i < CAPACITY_RESOURCES; i++) {
        if (!trends->is_known[slot] || trends->maxima[slot][i] < used[i]) {
            trends->maxima[slot][i] = used[i];
        }
    }
    trends->is_known[slot] = true;
}

void trends_add(struct trends *trends, uint64_t now_s,
                const uint64_t used[CAPACITY_RESOURCES])
{
    if (now_s / HOUR_S != trends->hour) {
        move_to(trends, now_s / HOUR_S);
        fit_all(trends);
    }
    record(trends, used);
}

/* --- Forecasts ------------------------------------------------------------ */

struct health_forecast trends_forecast(const struct trends *trends,
                                       enum capacity_resource resource,
                                       uint64_t now_s, uint64_t used,
                                       uint64_t limit)
{
    const struct trend_line *line = &trends->lines[resource];
    struct health_forecast forecast = {.used = used,
                                       .limit = limit,
                                       .full_in_s = HEALTH_NEVER_FULL,
                                       .hours = trends->hours};
    double level;
    double left;

    if (trends->hours < TRENDS_HOURS_MIN) {
        return forecast;
    }
    forecast.growth_per_day = (int64_t)(line->slope * DAY_HOURS);
    if (limit == 0 || forecast.growth_per_day <= 0) {
        return forecast;
    }
    level = line->level +
            line->slope * ((double)now_s / HOUR_S - (double)trends->hour);
    left = (double)limit - (level > (double)used ? level : (double)used);
    if (left / line->slope < NEVER_HOURS) {
        forecast.full_in_s =
            left <= 0 ? 0 : (uint64_t)(left / line->slope * HOUR_S);
    }
    return forecast;
}

bool trends_is_full_soon(enum capacity_resource resource,
                         const struct health_forecast *forecast)
{
    /* Within less than two days, a busy morning looks like a trend. */
    size_t hours_min = is_storage(resource) ? TRENDS_HOURS_MIN : 2 * DAY_HOURS;

    return forecast->hours >= hours_min &&
           forecast->full_in_s / HOUR_S <
               size_min(SOON_HOURS, (size_t)2 * forecast->hours);
}

void trends_put_time(struct buf *text, uint64_t time_s)
{
    uint64_t hours = (time_s + HOUR_S / 2) / HOUR_S;

    if (hours < 2) {
        buf_printf(text, "%s", hours == 0 ? "under an hour" : "about an hour");
    } else if (hours / DAY_HOURS < 2) {
        buf_printf(text, "about %" PRIu64 " hours", hours);
    } else {
        buf_printf(text, "about %" PRIu64 " days",
                   (hours + DAY_HOURS / 2) / DAY_HOURS);
    }
}

/* --- The file ------------------------------------------------------------- */

void trends_print(struct buf *text, const struct trends *trends)
{
    buf_printf(text, HEAD);
    for (size_t age = TRENDS_SLOTS; age-- > 0;) {
        const uint64_t *maxima = maxima_at(trends, age);

        if (maxima == NULL) {
            continue;
        }
        buf_printf(text, "%" PRIu64, trends->hour - age);
        for (size_t i = 0; i < CAPACITY_RESOURCES; i++) {
            buf_printf(text, " %" PRIu64, maxima[i]);
        }
        buf_put_u8(text, '\n');
    }
}

/* Returns the text before the next `end`, or all of it, and skips both. */
static struct bytes take_until(struct bytes *text, uint8_t end)
{
    size_t size = 0;
    struct bytes taken;

    while (size < text->size && text->data[size] != end) {
        size++;
    }
    taken = bytes_of(text->data, size);
    size += size < text->size ? 1 : 0;
    *text = bytes_of(text->data + size, text->size - size);
    return taken;
}

/* Further columns are of a later release. */
static int parse_line(struct trends *trends, struct bytes line)
{
    /* A day's growth must fit into 63 bits. */
    const uint64_t number_max = INT64_MAX / (DAY_HOURS + 1);
    uint64_t numbers[1 + CAPACITY_RESOURCES] = {0};
    struct buf ignored;

    buf_init(&ignored, 0);
    for (size_t i = 0; i < 1 + CAPACITY_RESOURCES; i++) {
        if (value_number(take_until(&line, ' '), 0, number_max, &numbers[i],
                         &ignored) != 0) {
            return ERR_MALFORMED;
        }
    }
    move_to(trends, numbers[0]);
    record(trends, numbers + 1);
    return 0;
}

int trends_parse(struct trends *trends, struct bytes text)
{
    size_t head_size = size_min(text.size, strlen(HEAD));
    int rv = 0;

    memset(trends, 0, sizeof(*trends));
    if (!bytes_is(bytes_of(text.data, head_size), HEAD)) {
        return ERR_MALFORMED;
    }
    text = bytes_of(text.data + head_size, text.size - head_size);
    while (rv == 0 && text.size > 0) {
        rv = parse_line(trends, take_until(&text, '\n'));
    }
    if (rv != 0) {
        memset(trends, 0, sizeof(*trends));
    }
    fit_all(trends);
    return rv;
}
