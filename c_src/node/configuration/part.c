/* SPDX-License-Identifier: Apache-2.0
 * The part `configuration`: follows the members' settings in the cluster's
 * configuration, and has its metrics. */
#include "node/configuration/internal.h"
#include "node/shared/metric_read.h"
#include "node/workers/agents.h"

/* --- Settings ------------------------------------------------------------- */

/* A value that this release can't read counts as not set. */
static struct cluster_setting setting_of(const struct node *node,
                                         const char *name)
{
    struct cluster_setting setting = {.is_set = false};
    struct config_item item;
    struct buf nowhere;

    buf_init(&nowhere, 0);
    setting.is_set =
        config_items_find(buf_bytes(&node->machine.config.table),
                          bytes_of_string(name), bytes_of(NULL, 0), &item) &&
        cluster_setting_parse(item.key, item.value, &setting.value, &nowhere) ==
            0;
    return setting;
}

/* Other changes keep the levels that `quorate log level` has set. */
static void follow_log_level(const struct node *node,
                             struct cluster_setting before)
{
    struct cluster_setting now = node->cluster_settings.log_level;

    if (now.is_set != before.is_set || now.value != before.value) {
        log_set_level((enum log_level)NODE_SETTING(node, log_level));
        if (now.is_set) {
            log_note_level_chosen();
        }
    }
}

static void follow(struct node *node)
{
    const struct config_store *store = &node->machine.config;
    struct cluster_setting level = node->cluster_settings.log_level;

    if (node->configuration->followed == store->revision) {
        return;
    }
    node->configuration->followed = store->revision;
#define FOLLOW(name) node->cluster_settings.name = setting_of(node, #name);
    CLUSTER_SETTINGS(FOLLOW)
    follow_log_level(node, level);
    if (node->is_ready) {
        log_line(LOG_INFO, "config_changed", "revision=%llu keys=%u",
                 (unsigned long long)store->revision,
                 (unsigned)config_items_count(buf_bytes(&store->table)));
    }
    config_answer_watchers(node);
}

/* --- Metrics -------------------------------------------------------------- */

static uint64_t count_workers(const struct node *node, bool counts_refusals)
{
    const struct agent *agent;
    size_t position = 0;
    uint64_t count = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        count += counts_refusals ? agent_refuses_config(agent)
                                 : agent_lacks_config(node, agent);
    }
    return count;
}

METRIC_READ(revision, node->machine.config.revision)
METRIC_READ(keys, config_items_count(buf_bytes(&node->machine.config.table)))
METRIC_READ(size, node->machine.config.table.size)
METRIC_READ(refused, node->configuration->refused)
METRIC_READ(refusing, count_workers(node, true))
METRIC_READ(behind, count_workers(node, false))

static const struct metric metrics[] = {
    {"quorate_config_revision", METRIC_GAUGE, METRIC_COUNT,
     "Revision of the cluster's configuration on this member.",
     .read = read_revision},
    {"quorate_config_keys", METRIC_GAUGE, METRIC_COUNT,
     "Values in the cluster's configuration.", .read = read_keys},
    {"quorate_config_size_bytes", METRIC_GAUGE, METRIC_BYTES,
     "Size of the cluster's configuration.", .read = read_size},
    {"quorate_config_changes_refused_total", METRIC_COUNTER, METRIC_COUNT,
     "Changes that a worker's validation refused while this member led.",
     .read = read_refused},
    {"quorate_config_workers_refusing", METRIC_GAUGE, METRIC_COUNT,
     "Attached workers whose callbacks have refused the present values.",
     .read = read_refusing},
    {"quorate_config_workers_behind", METRIC_GAUGE, METRIC_COUNT,
     "Attached workers that are overdue with the present revision.",
     .read = read_behind},
    {0},
};

/* --- The part ------------------------------------------------------------- */

static void open_configuration(struct node *node)
{
    list_init(&node->configuration->watchers);
}

const struct part configuration_part = {
    .name = "configuration",
    .size = sizeof(struct configuration_part),
    .place = offsetof(struct node, configuration),
    .handlers = PART_HANDLERS(config_read_handlers, config_change_handlers,
                              config_report_handlers),
    .metrics = metrics,
    .open = open_configuration,
    .tick = follow, /* after a snapshot */
    .applied = follow};
