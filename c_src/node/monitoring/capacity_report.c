/* SPDX-License-Identifier: Apache-2.0
 * Capacity as users see it: quorate:capacity(), findings and metrics. */
#include "base/numbers.h"
#include "etf/build.h"
#include "node/monitoring/internal.h"
#include "node/monitoring/limits.h"
#include "node/monitoring/tolerance.h"
#include "node/postgres/postgres.h"
#include "node/states/states.h"
#include "registry/records.h"

static_assert((int)CAPACITY_CPU == (int)HEALTH_FORECASTS,
              "members exchange the forecasts of their storage");

enum {
    ROWS_MAX =
        MEMBERS_MAX * HEALTH_FORECASTS + CAPACITY_RESOURCES + LIMITS_COUNT,
    SAMPLE_MIN = 200, /* sandboxes, for their average size */
    TIME_SIZE_MAX = 64,
};

/* --- quorate:capacity() --------------------------------------------------- */

struct row {
    const char *resource;
    struct bytes member; /* empty: the cluster */
    struct health_forecast forecast;
};

static void put_row(struct buf *result, const struct row *row)
{
    const struct health_forecast *forecast = &row->forecast;
    bool is_known = forecast->hours >= TRENDS_HOURS_MIN;
    struct term_map map = term_map_begin(result);

    pair_atom(&map, "resource", row->resource);
    pair_optional_atom(&map, "member", row->member);
    pair_u64(&map, "used", forecast->used);
    pair_u64_if(&map, "limit", forecast->limit != 0, forecast->limit);
    pair_atom(&map, "trend",
              !is_known                      ? "unknown"
              : forecast->growth_per_day > 0 ? "growing"
                                             : "steady");
    pair_key(&map, "growth_per_day");
    if (is_known) {
        etf_put_i64(result, forecast->growth_per_day);
    } else {
        etf_put_atom(result, "undefined");
    }
    pair_u64_if(&map, "full_in_ms", forecast->full_in_s != HEALTH_NEVER_FULL,
                forecast->full_in_s * 1000);
    pair_u64(&map, "hours", forecast->hours);
}

/* Adds a row for each member that has reported its storage. */
static size_t add_members(const struct node *node,
                          enum capacity_resource resource, struct row *rows)
{
    const struct member *member;
    size_t count = 0;

    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        const struct neighbour *neighbour = neighbour_of(node, member);

        if (member == node->self) {
            rows[count++] =
                (struct row){capacity_resource_name(resource), member->name,
                             capacity_forecast(node, resource)};
        } else if (member->is_up && neighbour != NULL && neighbour->has_said &&
                   neighbour->said.forecasts[resource].limit != 0) {
            rows[count++] =
                (struct row){capacity_resource_name(resource), member->name,
                             neighbour->said.forecasts[resource]};
        }
    }
    return count;
}

static void put_resources(struct buf *result, const struct node *node)
{
    const struct limits limits = limits_measure(node);
    struct row rows[ROWS_MAX];
    size_t count = 0;

    for (size_t i = 0; i < CAPACITY_RESOURCES; i++) {
        enum capacity_resource resource = (enum capacity_resource)i;

        if (i < HEALTH_FORECASTS) {
            count += add_members(node, resource, &rows[count]);
        } else {
            rows[count++] = (struct row){capacity_resource_name(resource),
                                         bytes_of(NULL, 0),
                                         capacity_forecast(node, resource)};
        }
    }
    for (size_t i = 0; i < LIMITS_COUNT; i++) {
        const struct limit *limit = &limits.list[i];

        rows[count++] = (struct row){limit->resource,
                                     limit->is_of_member ? node->self->name
                                                         : bytes_of(NULL, 0),
                                     {.used = limit->used,
                                      .limit = limit->max,
                                      .full_in_s = HEALTH_NEVER_FULL}};
    }
    etf_put_list(result, (uint32_t)count);
    for (size_t i = 0; i < count; i++) {
        put_row(result, &rows[i]);
    }
    etf_put_nil(result);
}

/* Returns how much of a disk's free space the fuller file will get, if states
 * and entries keep the proportion that they have on this member. */
static uint64_t share_of_disk(const struct node *node,
                              const struct health_forecast *disk)
{
    struct states_file file = states_file(node);
    uint64_t percent = 100 * (file.used_size + 1) / (file.total_size + 1);

    return u64_minus(disk->limit, disk->used) / 100 * percent;
}

/* Returns how many states of the present average size fill the first disk or
 * state store; 0: unknown. Those in PostgreSQL take no space here. */
static uint64_t find_disk_limit(const struct node *node)
{
    uint64_t count = u64_minus(evicted_count_all(&node->machine.registry),
                               postgres_count(node));
    struct row stores[MEMBERS_MAX];
    struct row disks[MEMBERS_MAX];
    size_t store_count = add_members(node, CAPACITY_STATES, stores);
    size_t disk_count = add_members(node, CAPACITY_DISK, disks);
    uint64_t more = UINT64_MAX;

    for (size_t i = 0; count >= SAMPLE_MIN && i < store_count; i++) {
        const struct health_forecast *store = &stores[i].forecast;
        uint64_t free_size = u64_minus(store->limit, store->used);

        for (size_t j = 0; j < disk_count; j++) {
            const struct health_forecast *disk = &disks[j].forecast;

            if (bytes_equal(disks[j].member, stores[i].member)) {
                free_size = u64_min(free_size, share_of_disk(node, disk));
            }
        }
        if (store->used >= count) {
            more = u64_min(more, free_size / (store->used / count));
        }
    }
    return more == UINT64_MAX ? 0 : count + more;
}

static void put_eviction(struct node *node, struct buf *result)
{
    struct term_map map = term_map_begin(result);
    uint64_t limit = find_disk_limit(node);
    const struct record_counts counts =
        records_count(&node->machine.registry, RECORDS_SANDBOXES);

    pair_u64(&map, "sandboxes", counts.all);
    pair_u64(&map, "evicted", counts.evicted);
    pair_u64_if(&map, "disk_limit", limit != 0, limit);
    capacity_put_obstacles(node, &map);
}

static const char *lost_part(const struct failover_outcome *outcome)
{
    return outcome->is_zone ? "zone" : "worker";
}

static bool is_same_zone(const struct failover_outcome *outcome,
                         const struct fatal_loss *loss)
{
    return outcome->is_zone && loss->level == SPREAD_ZONE &&
           location_domain_of(bytes_of_string(outcome->name)) == loss->domain;
}

static void put_outcome(struct buf *result, const char *without,
                        const char *name,
                        const struct failover_outcome *outcome,
                        bool keeps_majority)
{
    struct term_map map = term_map_begin(result);

    pair_atom(&map, "without", without);
    pair_string(&map, "name", name);
    pair_bool(&map, "fits",
              keeps_majority && outcome->no_capacity == 0 &&
                  outcome->no_worker == 0);
    pair_bool(&map, "majority", keeps_majority);
    pair_u64(&map, "sandboxes", outcome->sandboxes);
    pair_u64(&map, "no_capacity", outcome->no_capacity);
    pair_u64(&map, "no_worker", outcome->no_worker);
    pair_u64(&map, "unchecked", outcome->unchecked);
}

/* A zone without workers and a host have a row only if their loss is fatal. */
static void put_failover(const struct node *node, struct buf *result)
{
    static const struct failover_outcome no_sandboxes = {.sandboxes = 0};
    const struct failover_report *report = &node->monitoring->capacity.report;
    const struct fatal_losses fatal = tolerance_find_fatal(node);
    bool has_row[sizeof(fatal.list) / sizeof(fatal.list[0])] = {false};
    struct term_list rows = term_list_begin(result);

    for (size_t i = 0; i < report->count; i++) {
        const struct failover_outcome *outcome = &report->outcomes[i];
        bool keeps_majority = true;

        for (size_t j = 0; j < fatal.count; j++) {
            if (is_same_zone(outcome, &fatal.list[j])) {
                keeps_majority = false;
                has_row[j] = true;
            }
        }
        put_outcome(term_list_add(&rows), lost_part(outcome), outcome->name,
                    outcome, keeps_majority);
    }
    for (size_t j = 0; j < fatal.count; j++) {
        if (!has_row[j]) {
            put_outcome(term_list_add(&rows),
                        tolerance_level_name(fatal.list[j].level),
                        fatal.list[j].name, &no_sandboxes, false);
        }
    }
    term_list_end(&rows);
}

static void put_capacity(struct node *node, const struct api_request *api,
                         struct buf *result)
{
    const struct capacity *capacity = &node->monitoring->capacity;
    const struct tolerance tolerance = tolerance_of(node);
    struct term_map map;

    (void)api;
    capacity_refresh(node);
    map = term_map_begin(result);
    pair_optional_atom(&map, "member", node->self->name);
    put_resources(pair_key(&map, "resources"), node);
    put_failover(node, pair_key(&map, "failover"));
    pair_u64_if(&map, "failover_age_ms", capacity->report_ms != 0,
                node->now_ms - capacity->report_ms);
    put_eviction(node, pair_key(&map, "eviction"));
    tolerance_put(&map, &tolerance);
}

const struct handler capacity_handlers[] = {
    {.type = API_CAPACITY, .answer = put_capacity},
    {0},
};

/* --- Findings ------------------------------------------------------------- */

static void find_full_soon(const struct node *node, struct findings *findings,
                           struct bytes about, size_t first, size_t end)
{
    if (node->monitoring->capacity.trends.hours < TRENDS_HOURS_MIN) {
        return;
    }
    for (size_t i = first; i < end; i++) {
        enum capacity_resource resource = (enum capacity_resource)i;
        struct health_forecast forecast = capacity_forecast(node, resource);
        struct buf time;

        if (!trends_is_full_soon(resource, &forecast)) {
            continue;
        }
        buf_init(&time, TIME_SIZE_MAX);
        trends_put_time(&time, forecast.full_in_s);
        findings_add(findings, about, "%s: full in %.*s",
                     capacity_resource_name(resource), (int)time.size,
                     time.size == 0 ? "" : (const char *)time.data);
        buf_close(&time);
    }
}

void check_storage_full_soon(const struct node *node, struct findings *findings)
{
    find_full_soon(node, findings, node->self->name, 0, HEALTH_FORECASTS);
}

void check_cluster_full_soon(const struct node *node, struct findings *findings)
{
    find_full_soon(node, findings, bytes_of(NULL, 0), HEALTH_FORECASTS,
                   CAPACITY_RESOURCES);
}

/* A sandbox that only one worker may run is a choice, and so only a note. */
void check_label_on_one_worker(const struct node *node,
                               struct findings *findings)
{
    const struct failover_report *report = &node->monitoring->capacity.report;

    for (size_t i = 0; i < report->sole_worker_count; i++) {
        const struct failover_sole_worker *sole = &report->sole_workers[i];

        findings_add(findings, bytes_of_string(sole->name), "%s; sandboxes: %u",
                     sole->labels, (unsigned)sole->sandboxes);
    }
}

void check_no_spare_capacity(const struct node *node, struct findings *findings)
{
    const struct failover_report *report = &node->monitoring->capacity.report;

    for (size_t i = 0; i < report->count; i++) {
        const struct failover_outcome *outcome = &report->outcomes[i];

        if (outcome->no_capacity > 0) {
            findings_add(findings, bytes_of(NULL, 0),
                         "%u of %u sandboxes would not fit without %s %s",
                         (unsigned)outcome->no_capacity,
                         (unsigned)outcome->sandboxes, lost_part(outcome),
                         outcome->name);
        }
    }
}

/* --- Metrics -------------------------------------------------------------- */

static void read_forecasts(const struct node *node,
                           struct metric_values *values, bool is_time)
{
    for (size_t i = 0; i < CAPACITY_RESOURCES; i++) {
        enum capacity_resource resource = (enum capacity_resource)i;
        struct health_forecast forecast = capacity_forecast(node, resource);
        const struct bytes name =
            bytes_of_string(capacity_resource_name(resource));

        if (is_time && forecast.full_in_s != HEALTH_NEVER_FULL) {
            metric_labelled(values, &name, forecast.full_in_s);
        } else if (!is_time && forecast.limit != 0) {
            metric_labelled(values, &name,
                            (uint64_t)(1000 * (double)forecast.used /
                                       (double)forecast.limit));
        }
    }
}

void capacity_read_used(const void *source, struct metric_values *values)
{
    read_forecasts((const struct node *)source, values, false);
}

void capacity_read_full_in(const void *source, struct metric_values *values)
{
    read_forecasts((const struct node *)source, values, true);
}

void capacity_read_missing(const void *source, struct metric_values *values)
{
    const struct failover_report *report =
        &((const struct node *)source)->monitoring->capacity.report;
    const struct bytes worker = bytes_of_string("worker");
    const struct bytes zone = bytes_of_string("zone");
    uint32_t most = 0;

    if (report->count > 0) {
        metric_labelled(values, &worker, report->outcomes[0].no_capacity);
    }
    for (size_t i = 1; i < report->count; i++) {
        if (most < report->outcomes[i].no_capacity) {
            most = report->outcomes[i].no_capacity;
        }
    }
    if (report->count > 1) {
        metric_labelled(values, &zone, most);
    }
}
