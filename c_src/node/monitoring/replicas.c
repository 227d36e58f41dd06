/* SPDX-License-Identifier: Apache-2.0
 * Counts the sandboxes without a reachable majority of replicas. There may be a
 * million sandboxes, so it checks some in each tick, and only while a member is
 * missing. */
#include "node/monitoring/internal.h"
#include "node/states/states.h"

enum {
    SANDBOXES_A_TICK = 1000,
    PAUSE_MS = 5000, /* between two iterations */
};

static bool is_out_of_reach(const struct node *node, const uint64_t *replicas,
                            uint8_t count)
{
    uint32_t there = 0;

    for (uint32_t i = 0; i < count; i++) {
        const struct member *member =
            members_by_id(&node->members, replicas[i]);

        there += replicas[i] == DATABASE_REPLICA ||
                 (member != NULL && member->is_up);
    }
    return count > 0 && there <= count / 2U;
}

static uint64_t count_evicted(const struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    uint64_t count = 0;

    if (evicted == NULL) {
        return 0;
    }
    if (is_out_of_reach(node, evicted->holders.replicas,
                        evicted->holders.count)) {
        return evicted->counts[ENTRIES_MEMBERS];
    }
    for (uint32_t i = 0; i < evicted->set_count; i++) {
        const struct evicted_set *set = &evicted->sets[i];

        count +=
            is_out_of_reach(node, set->replicas, set->count) ? set->states : 0;
    }
    return count;
}

void replicas_restart(struct node *node)
{
    node->monitoring->checks.replicas = (struct replicas){.position = 0};
}

void replicas_hurry(struct node *node)
{
    node->monitoring->checks.replicas.due_ms = 0;
}

void replicas_tick(struct node *node)
{
    struct replicas *replicas = &node->monitoring->checks.replicas;
    const struct map *sandboxes = &node->machine.registry.sandboxes;

    if (members_up(&node->members) == members_expected(&node->members)) {
        replicas_restart(node);
        return;
    }
    if (node->now_ms < replicas->due_ms) {
        return;
    }
    for (uint32_t i = 0; i < SANDBOXES_A_TICK; i++) {
        const struct sandbox *sandbox =
            map_next(sandboxes, &replicas->position);

        if (sandbox == NULL) {
            *replicas = (struct replicas){.due_ms = node->now_ms + PAUSE_MS,
                                          .count = replicas->counted +
                                                   count_evicted(node)};
            return;
        }
        replicas->counted +=
            is_out_of_reach(node, sandbox->replicas, sandbox->replica_count);
    }
}

void check_replicas_missing(const struct node *node, struct findings *findings)
{
    uint64_t count = node->monitoring->checks.replicas.count;

    if (count > 0) {
        findings_add(findings, bytes_of(NULL, 0), "count: %llu",
                     (unsigned long long)count);
    }
}

void check_replicas_incomplete(const struct node *node,
                               struct findings *findings)
{
    uint64_t count = replica_sets_count_lacking(node);

    if (count > 0) {
        findings_add(findings, bytes_of(NULL, 0), "count: %llu",
                     (unsigned long long)count);
    }
}

void check_replicas_stale(const struct node *node, struct findings *findings)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        struct states_lag lag = states_lag(node, member);

        if (lag.count == UINT64_MAX) {
            lag.count = registry_states_at(&node->machine.registry, member->id);
        }
        if (lag.has_stale && lag.count > 0) {
            findings_add(findings, member->name,
                         "left to check or repair: %llu",
                         (unsigned long long)lag.count);
        }
    }
}
