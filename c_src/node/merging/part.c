/* SPDX-License-Identifier: Apache-2.0
 * The part `merging`: its periodic work and its log events. */
#include "io/sys.h"
#include "node/merging/internal.h"

enum { BEGIN_MS = 1000 };

bool merging_has_grown(const struct node *node)
{
    return node->machine.outgoing.has_grown ||
           (consensus_membership(node)->voter_count > 1 &&
            !node_awaits_members(node));
}

/* Notes in the log that this cluster has several voters. */
static void grow(struct node *node)
{
    const struct command command = {.type = COMMAND_GROW};

    if (consensus_is_leader(node) && !node->merging->is_growing &&
        !node->machine.outgoing.has_grown && merging_has_grown(node)) {
        node->merging->is_growing =
            consensus_propose(node, &command, NULL, NULL) == 0;
    }
}

/* Returns seconds since 1970 * 2^20. The fraction tells the older of two
 * clusters that began in one second. */
static uint64_t wall_epoch(void)
{
    uint64_t ms = sys_wall_ms();

    return (ms / 1000 << 20) + (ms % 1000 << 10);
}

/* Epochs of a cluster that nobody has used begin at this time. */
static void begin(struct node *node)
{
    const struct command command = {.type = COMMAND_BEGIN,
                                    .cluster.epoch_base = wall_epoch()};

    if (!node->merging->has_begun && consensus_is_leader(node) &&
        command_may_begin(&node->machine)) {
        node->merging->has_begun =
            consensus_propose(node, &command, NULL, NULL) == 0;
    }
}

static bool delays_creations(const struct node *node)
{
    return command_may_begin(&node->machine) && !node->merging->has_begun;
}

bool merging_is_beginning(const struct node *node)
{
    return consensus_is_leader(node) && command_may_begin(&node->machine) &&
           consensus_membership(node)->voter_count == 1 &&
           node->now_ms - node->started_ms < BEGIN_MS;
}

static void tick(struct node *node)
{
    begin(node);
    founding_tick(node);
    bootstrap_tick(node);
    grow(node);
    target_tick(node);
    source_tick(node);
    cluster_info_tick(node);
}

static void open_merging(struct node *node)
{
    list_init(&node->merging->takings);
}

static void role_changed(struct node *node)
{
    node->merging->is_growing = false;
    node->merging->has_begun = false;
}

static void on_event(struct node *node, const struct command_event *event)
{
    unsigned long long cluster = (unsigned long long)event->cluster;

    if (event->type == EVENT_SOURCE_ADMITTED) {
        log_line(LOG_INFO, "cluster_taken_over", "cluster=%016llx", cluster);
    } else if (event->type == EVENT_SOURCE_REFUSED) {
        log_line(LOG_INFO, "cluster_not_taken_over", "cluster=%016llx",
                 cluster);
    } else if (event->type == EVENT_MERGE_PHASE) {
        log_line(LOG_INFO, "cluster_goes_over", "into=%016llx phase=%s",
                 cluster,
                 !mode_is_merging(&node->machine)                 ? "remains"
                 : node->machine.outgoing.phase == MERGE_STOPPING ? "stops"
                                                                  : "waits");
    }
}

const struct part merging_part = {
    .name = "merging",
    .size = sizeof(struct merging),
    .place = offsetof(struct node, merging),
    .handlers = PART_HANDLERS(target_handlers, source_handlers, export_handlers,
                              cluster_info_handlers, founding_handlers),
    .metrics = merging_metrics,
    .open = open_merging,
    .close = merging_export_close,
    .tick = tick,
    .event = on_event,
    .role_changed = role_changed,
    .delays_creations = delays_creations};
