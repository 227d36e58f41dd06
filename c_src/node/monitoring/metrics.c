/* SPDX-License-Identifier: Apache-2.0
 * Metrics of the process. */
#include "base/version.h"
#include "io/http_server.h"
#include "node/links/links.h"
#include "node/monitoring/internal.h"
#include "node/shared/metric_read.h"

#include <sys/resource.h>

static uint64_t cpu_us(void)
{
    struct rusage usage;

    (void)getrusage(RUSAGE_SELF, &usage); /* cannot fail */
    return (uint64_t)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1000000 +
           (uint64_t)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
}

METRIC_READ(uptime, node->now_ms - node->started_ms)
METRIC_READ(disk_hung, disk_watch_is_hung(node))
METRIC_READ(dir_missing, node->is_dir_missing)

static void read_memory(const void *source, struct metric_values *values)
{
    (void)source;
    metric_value(values, sys_resident_bytes());
}

static void read_cpu(const void *source, struct metric_values *values)
{
    (void)source;
    metric_value(values, cpu_us());
}

static void read_build(const void *source, struct metric_values *values)
{
    const struct bytes version = bytes_of_string(version_release);

    (void)source;
    metric_labelled(values, &version, 1);
}

static void read_certificate(const void *source, struct metric_values *values)
{
    uint64_t until = links_certificate_expiry_s((const struct node *)source);

    if (until != 0) {
        metric_value(values, until);
    }
}

static void read_disk_free(const void *source, struct metric_values *values)
{
    const struct disk_space *disk =
        &((const struct node *)source)->monitoring->disk;

    if (disk->size_bytes != 0) {
        metric_value(values, disk->free_bytes);
    }
}

static void read_disk_size(const void *source, struct metric_values *values)
{
    const struct disk_space *disk =
        &((const struct node *)source)->monitoring->disk;

    if (disk->size_bytes != 0) {
        metric_value(values, disk->size_bytes);
    }
}

static void read_http(const void *source, struct metric_values *values)
{
    const struct node *node = (const struct node *)source;

    if (node->monitoring->http != NULL) {
        metric_value(values,
                     http_server_counters(node->monitoring->http)->requests);
    }
}

const struct metric monitoring_metrics[] = {
    {"quorate_build_info", METRIC_GAUGE, METRIC_COUNT,
     "Always 1; the label has the release of this member.", .read = read_build,
     .labels = {"version"}},
    {"quorate_uptime_seconds", METRIC_GAUGE, METRIC_MILLISECONDS,
     "Time since the start of this member.", .read = read_uptime,
     .status = "uptime_ms"},
    {"quorate_memory_bytes", METRIC_GAUGE, METRIC_BYTES,
     "Resident memory of this process.", .read = read_memory,
     .status = "memory_bytes", .is_main = true},
    {"quorate_cpu_seconds_total", METRIC_COUNTER, METRIC_MICROSECONDS,
     "CPU time used by this process.", .read = read_cpu, .is_main = true},
    {"quorate_certificate_expiry_timestamp_seconds", METRIC_GAUGE,
     METRIC_SECONDS,
     "Unix time at which the certificate of this member expires.",
     .read = read_certificate},
    {"quorate_disk_free_bytes", METRIC_GAUGE, METRIC_BYTES,
     "Free space on the disk of the data directory.", .read = read_disk_free},
    {"quorate_disk_size_bytes", METRIC_GAUGE, METRIC_BYTES,
     "Size of the disk of the data directory.", .read = read_disk_size},
    {"quorate_disk_hung", METRIC_GAUGE, METRIC_COUNT,
     "1 while a write or flush has been waiting for the disk for 10 s or more.",
     .read = read_disk_hung},
    {"quorate_data_dir_missing", METRIC_GAUGE, METRIC_COUNT,
     "1 while the data directory is deleted, replaced or mounted over.",
     .read = read_dir_missing},
    {"quorate_http_requests_total", METRIC_COUNTER, METRIC_COUNT,
     "HTTP requests answered.", .read = read_http},
    {"quorate_health_findings", METRIC_GAUGE, METRIC_COUNT,
     "Findings of this member for each health check that has any. `planned` is "
     "`true` while a rolling restart or an upgrade can explain them.",
     .read = checks_read_findings, .labels = {"check", "severity", "planned"}},
    {"quorate_alerts", METRIC_GAUGE, METRIC_COUNT,
     "Alerts that are `pending`, `firing`, or `resolved` and not delivered "
     "yet. Only with a receiver of alerts, as the next three.",
     .read = alerts_read_count, .labels = {"status"}},
    {"quorate_alerts_dropped_total", METRIC_COUNTER, METRIC_COUNT,
     "Times that an alert was dropped because there were 256 already.",
     .read = alerts_read_dropped},
    {"quorate_alert_requests_sent_total", METRIC_COUNTER, METRIC_COUNT,
     "Requests that receivers of alerts have accepted.",
     .read = alerts_read_sent, .labels = {"receiver"}},
    {"quorate_alert_requests_failed_total", METRIC_COUNTER, METRIC_COUNT,
     "Requests to receivers of alerts that have failed.",
     .read = alerts_read_failed, .labels = {"receiver"}},
    {"quorate_capacity_used_ratio", METRIC_GAUGE, METRIC_PERMILLE,
     "Share of a resource that is in use, if it has a limit.",
     .read = capacity_read_used, .labels = {"resource"}},
    {"quorate_capacity_full_in_seconds", METRIC_GAUGE, METRIC_SECONDS,
     "Time until a resource is full at its present trend; absent without a "
     "forecast within a year.",
     .read = capacity_read_full_in, .labels = {"resource"}},
    {"quorate_capacity_failover_unplaced", METRIC_GAUGE, METRIC_COUNT,
     "Sandboxes that would not fit after the worst loss of one `worker` or one "
     "`zone`.",
     .read = capacity_read_missing, .labels = {"loss"}},
    {0},
};
