/* SPDX-License-Identifier: Apache-2.0
 * The part `releases`: its log lines and metrics. */
#include "node/releases/internal.h"
#include "node/shared/metric_read.h"

static const struct releases *table_of(const struct node *node)
{
    static const struct releases empty = {.revision = 0};

    return node->machine.registry.releases == NULL
               ? &empty
               : node->machine.registry.releases;
}

/* --- Metrics -------------------------------------------------------------- */

/* Passes a value for each application; 0 without an active deployment. */
#define READ_BY_APP(metric, expression)                                       \
    static void read_##metric(const void *source,                             \
                              struct metric_values *values)                   \
    {                                                                         \
        const struct node *node = (const struct node *)source;                \
                                                                              \
        for (uint32_t i = 0; i < table_of(node)->app_count; i++) {            \
            struct bytes app = bytes_of_string(table_of(node)->apps[i].name); \
            const struct deployment *latest =                                 \
                releases_latest(&node->machine.registry, app);                \
                                                                              \
            metric_labelled(values, &app,                                     \
                            latest != NULL && deployment_is_active(latest)    \
                                ? (expression)                                \
                                : 0);                                         \
        }                                                                     \
    }

READ_BY_APP(share,
            latest->phase == DEPLOYMENT_OPEN ? (latest->share + 9) / 10 : 0)
READ_BY_APP(owners, latest->owners)
METRIC_READ(finished, table_of(node)->finished_count)
METRIC_READ(rolled_back, table_of(node)->rolled_back_count)

static void read_workers(const void *source, struct metric_values *values)
{
    const struct node *node = (const struct node *)source;
    const struct registry *registry = &node->machine.registry;

    for (uint32_t i = 0; i < table_of(node)->app_count; i++) {
        const struct app *app = &table_of(node)->apps[i];
        struct bytes labels[] = {bytes_of_string(app->name),
                                 bytes_of_string("current")};

        metric_labelled(
            values, labels,
            releases_count_workers(registry, labels[0], &app->current.id));
        labels[1] = bytes_of_string("new");
        metric_labelled(
            values, labels,
            releases_open(registry, labels[0]) == NULL
                ? 0
                : releases_count_workers(registry, labels[0], &app->next.id));
    }
}

static const struct metric metrics[] = {
    {"quorate_deployment_share_ratio", METRIC_GAUGE, METRIC_PERMILLE,
     "Share of an application's sandboxes that its open deployment has chosen.",
     .read = read_share, .labels = {"app"}},
    {"quorate_deployment_sandboxes", METRIC_GAUGE, METRIC_COUNT,
     "Sandboxes on the new release, during a deployment or its rollback.",
     .read = read_owners, .labels = {"app"}},
    {"quorate_release_workers", METRIC_GAUGE, METRIC_COUNT,
     "Workers with the current release of an application, and with the new "
     "release of its open deployment.",
     .read = read_workers, .labels = {"app", "release"}},
    {"quorate_deployments_finished_total", METRIC_COUNTER, METRIC_COUNT,
     "Deployments that this cluster has finished.", .read = read_finished},
    {"quorate_deployments_rolled_back_total", METRIC_COUNTER, METRIC_COUNT,
     "Deployments that this cluster has rolled back.",
     .read = read_rolled_back},
    {0},
};

/* --- The part ------------------------------------------------------------- */

static void log_deployment(const struct node *node,
                           const struct deployment *deployment)
{
    log_line(deployment->has_failed ? LOG_WARN : LOG_INFO,
             deployment->has_failed ? "deployment_failed"
                                    : "deployment_changed",
             "deployment=%llu app=%s to=%s status=%s share=%u.%02u "
             "reason=\"%s\"",
             (unsigned long long)deployment->number, deployment->app,
             deployment->to.vsn, report_status_name(node, deployment),
             (unsigned)deployment->share / 100,
             (unsigned)deployment->share % 100, deployment->reason);
}

/* Logs the deployments that have changed, except while the log is replayed. */
static void tick(struct node *node)
{
    const struct releases *releases = table_of(node);
    struct releases_part *part = node->releases;
    uint64_t before_ms = part->logged_ms;

    for (uint32_t i = 0; i < releases->deployment_count; i++) {
        const struct deployment *deployment = &releases->deployments[i];

        if (deployment->changed_ms > before_ms && node->is_ready) {
            log_deployment(node, deployment);
        }
        if (deployment->changed_ms > part->logged_ms) {
            part->logged_ms = deployment->changed_ms;
        }
    }
}

static void open_releases(struct node *node)
{
    list_init(&node->releases->tallies);
}

static void close_releases(struct node *node)
{
    tallies_close(node);
    rollouts_reset(node);
}

const struct part releases_part = {.name = "releases",
                                   .size = sizeof(struct releases_part),
                                   .place = offsetof(struct node, releases),
                                   .handlers = PART_HANDLERS(releases_handlers),
                                   .metrics = metrics,
                                   .open = open_releases,
                                   .close = close_releases,
                                   .tick = tick,
                                   .event = rollouts_event,
                                   .role_changed = rollouts_reset,
                                   .state_leaves = rollouts_reset};
