/* SPDX-License-Identifier: Apache-2.0
 * `quorate capacity`: when resources will be full, and whether the sandboxes
 * would fit without a worker or a zone. */
#include "capacity/trends.h"
#include "cli/commands.h"

#include <math.h>

static void put_size(struct buf *text, double bytes)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB"};
    size_t unit = 0;

    for (; fabs(bytes) >= 1000 && unit < 4; unit++) {
        bytes /= 1024;
    }
    buf_printf(text, "%.*f %s", unit > 0 && fabs(bytes) < 100 ? 1 : 0, bytes,
               units[unit]);
}

static void cell_amount(struct buf *text, struct bytes row, const char *path)
{
    struct bytes resource = term_get(row, "resource");
    struct bytes amount = cell_get(row, path);

    if (!term_has_type(amount, ETF_INTEGER)) {
        buf_put_u8(text, '-');
    } else if (term_is(resource, "disk") || term_is(resource, "states") ||
               term_is(resource, "config_bytes") ||
               term_is(resource, "call_bytes")) {
        put_size(text, term_double(amount));
    } else if (term_is(resource, "memory")) {
        put_size(text, term_double(amount) * 1024 * 1024);
    } else if (term_is(resource, "cpu")) {
        buf_printf(text, "%.1f cores", term_double(amount) / 1000);
    } else {
        cell_plain(text, row, path);
    }
}

static bool has_trend(struct bytes resource)
{
    for (int i = 0; i < CAPACITY_RESOURCES; i++) {
        if (term_is(resource,
                    capacity_resource_name((enum capacity_resource)i))) {
            return true;
        }
    }
    return false;
}

static void cell_forecast(struct buf *text, struct bytes row, const char *path)
{
    if (term_is(term_get(row, "limit"), "undefined")) {
        buf_printf(text, "no limit");
    } else if (!has_trend(term_get(row, "resource"))) {
        buf_put_u8(text, '-');
    } else if (term_is(term_get(row, "trend"), "unknown")) {
        buf_printf(text, "too little data");
    } else if (term_is(term_get(row, "trend"), "steady")) {
        buf_printf(text, "not growing");
    } else if (term_is(cell_get(row, path), "undefined")) {
        buf_printf(text, "over a year");
    } else {
        trends_put_time(text, term_u64(cell_get(row, path)) / 1000);
    }
}

static const struct column resources[] = {
    {"RESOURCE", "resource", cell_value},
    {"MEMBER", "member", cell_value},
    {"USED", "used", cell_amount},
    {"LIMIT", "limit", cell_amount},
    {"PER_DAY", "growth_per_day", cell_amount},
    {"FULL_IN", "full_in_ms", cell_forecast},
    {0},
};

static const struct column failovers[] = {
    {"WITHOUT", "without", cell_value},
    {"NAME", "name", cell_value},
    {"FITS", "fits", cell_value},
    {"SANDBOXES", "sandboxes", cell_value},
    {"NO_CAPACITY", "no_capacity", cell_value},
    {"NO_WORKER", "no_worker", cell_value},
    {"UNCHECKED", "unchecked", cell_value},
    {"MAJORITY", "majority", cell_value},
    {0},
};

static const struct column obstacles[] = {
    {"NOT_EVICTABLE", "reason", cell_value},
    {"SANDBOXES", "sandboxes", cell_value},
    {0},
};

static void describe_eviction(struct buf *text, struct bytes eviction)
{
    uint64_t limit = term_get_u64(eviction, "disk_limit");

    buf_printf(text, "\nsandboxes: %llu, evicted: %llu, evictable: %llu\n",
               (unsigned long long)term_get_u64(eviction, "sandboxes"),
               (unsigned long long)term_get_u64(eviction, "evicted"),
               (unsigned long long)term_get_u64(eviction, "evictable"));
    if (limit > 0) {
        buf_printf(text, "the members have space for about %llu of this size\n",
                   (unsigned long long)limit);
    }
    if (!term_has_type(term_get(eviction, "not_evictable"), ETF_NIL)) {
        buf_put_u8(text, '\n');
        render_table(text, obstacles, term_get(eviction, "not_evictable"));
    }
}

/* An empty table is left out. */
static void describe(struct buf *text, struct bytes answer)
{
    if (!term_has_type(term_get(answer, "resources"), ETF_NIL)) {
        render_table(text, resources, term_get(answer, "resources"));
    }
    if (!term_has_type(term_get(answer, "failover"), ETF_NIL)) {
        buf_printf(text, "%s", text->size > 0 ? "\n" : "");
        render_table(text, failovers, term_get(answer, "failover"));
    }
    health_describe_tolerance(text, answer);
    if (term_get_u64(term_get(answer, "eviction"), "sandboxes") > 0) {
        describe_eviction(text, term_get(answer, "eviction"));
    }
}

const struct question capacity_question = {
    .module = "quorate",
    .function = "capacity",
    .name = "capacity",
    .describe = describe,
};
