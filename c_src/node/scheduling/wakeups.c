/* SPDX-License-Identifier: Apache-2.0
 * Wakes sleeping sandboxes whose alarms are due (registry/alarms.h). The
 * owner's clock decides when a timer fires, so a leader whose clock is ahead
 * only wakes them early. */
#include "io/sys.h"
#include "node/consensus/member_clocks.h"
#include "node/scheduling/internal.h"
#include "registry/alarms.h"

enum {
    WAKEUPS_MAX = 256, /* in a turn */
    AGAIN_MS = 2000,   /* until a lost proposal is repeated */
    /* With more placements under way, restart_limit.c paces the rest. */
    AT_ONCE_MAX = 32,
    OUTVOTED_MS = 30000,
};

/* A clock that is far ahead would fill the workers with sandboxes that have
 * nothing to do yet. */
static uint64_t time_for(const struct node *node, const struct alarm *next)
{
    uint64_t own_ms = sys_wall_ms();
    struct majority_time most;

    if (next->attempt.key > own_ms) {
        return own_ms;
    }
    most = member_clocks_majority(node);
    return most.count > 0 && own_ms > most.latest_ms + OUTVOTED_MS
               ? most.latest_ms
               : own_ms;
}

void wakeups_turn(struct node *node)
{
    struct registry *registry = &node->machine.registry;
    struct alarm *alarm = registry_next_alarm(registry);
    uint64_t now_ms = alarm == NULL ? 0 : time_for(node, alarm);

    for (uint32_t i = 0;
         i < WAKEUPS_MAX && alarm != NULL && alarm->attempt.key <= now_ms;
         i++) {
        const struct command command = {.type = COMMAND_WAKE,
                                        .id = alarm->sandbox->id};

        if (consensus_propose(node, &command, NULL, NULL) != 0) {
            return;
        }
        node->scheduling->wakeups++;
        registry_postpone_alarm(registry, alarm, now_ms + AGAIN_MS);
        if (registry->unplaced_count + node->scheduling->places_in_flight +
                node->scheduling->restarts.moved_count <
            AT_ONCE_MAX) {
            scheduler_place_waking(node, alarm->sandbox, 0);
        }
        alarm = registry_next_alarm(registry);
    }
}
