/* SPDX-License-Identifier: Apache-2.0
 * Finds the sandboxes that stay `starting`, or that sleep past their timers. It
 * relies only on the log, so it also finds those whose start order nobody
 * repeats. There may be a million sandboxes, so it checks some in each tick. */
#include "base/numbers.h"
#include "node/monitoring/internal.h"
#include "node/sandboxes/sandboxes.h"
#include "registry/alarms.h"
#include "registry/troubles.h"

enum {
    SANDBOXES_A_TICK = 1000,
    PAUSE_MS = 2000, /* between two iterations */
    SLOW_MS = 20000, /* by the worker's clock */
};

static void count(struct slow_starts_found *found,
                  const struct sandbox *sandbox)
{
    uint32_t age_ms =
        sandbox->status == SANDBOX_STARTING ? registry_age_ms(sandbox) : 0;

    if (age_ms < SLOW_MS || age_ms == UINT32_MAX) {
        return;
    }
    found->count++;
    if (age_ms > found->longest_ms) {
        found->longest_ms = age_ms;
        found->longest = sandboxes_label(sandbox);
    }
}

/* The log forgets the time of an alarm when the sandbox wakes, so a start that
 * takes too long counts whenever the sandbox can have timers. */
static bool is_late(const struct node *node, const struct sandbox *sandbox,
                    uint64_t wall_ms)
{
    uint64_t late_ms = 2 * (uint64_t)node->settings->health_window_ms;

    if (sandbox->status == SANDBOX_STARTING && sandbox->has_timers) {
        uint32_t age_ms = registry_age_ms(sandbox);

        return age_ms != UINT32_MAX && age_ms >= late_ms;
    }
    return sandbox->has_alarm &&
           registry_alarm_ms(&node->machine.registry, sandbox) <
               u64_minus(wall_ms, late_ms);
}

void slow_starts_restart(struct node *node)
{
    node->monitoring->checks.slow_starts = (struct slow_starts){.position = 0};
}

void slow_starts_tick(struct node *node)
{
    struct slow_starts *starts = &node->monitoring->checks.slow_starts;
    uint64_t wall_ms = sys_wall_ms();

    if (node->now_ms < starts->due_ms) {
        return;
    }
    for (uint32_t i = 0; i < SANDBOXES_A_TICK; i++) {
        const struct sandbox *sandbox =
            map_next(&node->machine.registry.sandboxes, &starts->position);

        if (sandbox == NULL) {
            *starts = (struct slow_starts){.due_ms = node->now_ms + PAUSE_MS,
                                           .found = starts->so_far};
            return;
        }
        count(&starts->so_far, sandbox);
        if (is_late(node, sandbox, wall_ms) &&
            starts->so_far.late_count++ == 0) {
            starts->so_far.late = sandboxes_label(sandbox);
        }
    }
}

void check_sandboxes_starting(const struct node *node,
                              struct findings *findings)
{
    const struct slow_starts_found *found =
        &node->monitoring->checks.slow_starts.found;

    if (found->count > 0) {
        findings_add(findings, bytes_of(NULL, 0),
                     "count: %u, the longest for %u s: \"%s\"",
                     (unsigned)found->count,
                     (unsigned)(found->longest_ms / 1000), found->longest.text);
    }
}

/* Other findings explain a cluster that is stopped or being restored. */
void check_wakeups_late(const struct node *node, struct findings *findings)
{
    const struct slow_starts_found *found =
        &node->monitoring->checks.slow_starts.found;

    if (found->late_count > 0 && mode_may_place(&node->machine)) {
        findings_add(findings, bytes_of(NULL, 0),
                     "count: %u, for example: \"%s\"",
                     (unsigned)found->late_count, found->late.text);
    }
}
