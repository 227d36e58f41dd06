/* SPDX-License-Identifier: Apache-2.0
 * Counts what keeps sandboxes in the registry, some in each tick. A pass may
 * miss a sandbox, or count it twice, if the table grows. */
#include "etf/build.h"
#include "node/eviction/eviction.h"
#include "node/monitoring/internal.h"

enum { SANDBOXES_A_TICK = 2000, PAUSE_MS = 10000 };

static const char *const reasons[OBSTACLES] = {
    [OBSTACLE_AWAKE] = "awake",           [OBSTACLE_FAILED] = "failed",
    [OBSTACLE_MOVING] = "state_moving",   [OBSTACLE_ALARM] = "timer_soon",
    [OBSTACLE_DEPLOYMENT] = "deployment", [OBSTACLE_BUCKET] = "bucket",
};

/* Returns why nothing is evicted, or NULL. */
static const char *find_general_reason(const struct node *node)
{
    return node->settings->evict ? NULL : "turned_off";
}

static void count_some(struct node *node)
{
    struct obstacle_counts *counts = &node->monitoring->capacity.obstacles;
    const struct registry *registry = &node->machine.registry;
    uint64_t soon_ms = eviction_soon_ms(node);

    if (counts->position == 0) {
        counts->counting = (struct obstacle_pass){0};
    }
    for (int i = 0; i <= SANDBOXES_A_TICK; i++) {
        const struct sandbox *sandbox =
            map_next(&registry->sandboxes, &counts->position);
        enum evicted_obstacle obstacle;

        if (sandbox == NULL) {
            counts->counted = counts->counting;
            counts->position = 0;
            counts->due_ms = node->now_ms + PAUSE_MS;
            return;
        }
        obstacle = evicted_obstacle(registry, sandbox, soon_ms);
        if (sandbox->is_lock) {
            counts->counting.evictable_locks += obstacle == OBSTACLE_NONE;
        } else {
            counts->counting.sandboxes[obstacle]++;
        }
    }
}

void capacity_count_obstacles(struct node *node)
{
    if (node->now_ms >= node->monitoring->capacity.obstacles.due_ms) {
        count_some(node);
    }
}

uint64_t capacity_evictable(const struct node *node)
{
    const struct obstacle_pass *counted =
        &node->monitoring->capacity.obstacles.counted;

    return find_general_reason(node) != NULL
               ? 0
               : counted->sandboxes[OBSTACLE_NONE] + counted->evictable_locks;
}

void capacity_put_obstacles(struct node *node, struct term_map *map)
{
    struct obstacle_counts *counts = &node->monitoring->capacity.obstacles;

    if (node->machine.registry.sandboxes.count <= SANDBOXES_A_TICK) {
        counts->position = 0;
        count_some(node);
    }
    pair_u64(
        map, "evictable",
        u64_minus(capacity_evictable(node), counts->counted.evictable_locks));
    pair_key(map, "not_evictable");
    for (size_t i = 0; i < OBSTACLES; i++) {
        const char *reason =
            i == OBSTACLE_NONE ? find_general_reason(node) : reasons[i];

        if (reason != NULL && counts->counted.sandboxes[i] > 0) {
            struct term_map row = term_map_begin(term_cons(map->buf));

            pair_atom(&row, "reason", reason);
            pair_u64(&row, "sandboxes", counts->counted.sandboxes[i]);
        }
    }
    etf_put_nil(map->buf);
}
