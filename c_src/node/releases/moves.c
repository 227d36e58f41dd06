/* SPDX-License-Identifier: Apache-2.0
 * Moves the sandboxes of a deployment to the release that they need, as a drain
 * does: pinned ones last, and those that fit nowhere are retried. A move counts
 * for `max_parallel` until the sandbox runs again, so a release that can't
 * start takes down no more sandboxes than that.
 *
 * A sandbox of a reverted deployment that fits nowhere is stopped: all writes
 * that it acknowledged from now on would be dropped. */
#include "node/releases/internal.h"
#include "node/scheduling/scheduling.h"
#include "registry/relocations.h"

enum {
    EXAMINED_MAX = 10000,    /* per turn */
    TRIED_MAX = 128,         /* per turn */
    SLOT_MS = 15000,         /* for a sandbox to run again */
    REST_MS = 100,           /* between two passes */
    BACK_PARALLEL_MIN = 128, /* of a rollback */
};

static bool is_under_way(const struct node *node, const struct move_slot *slot)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, id_buf_bytes(&slot->id));

    return sandbox != NULL && node->now_ms < slot->until_ms &&
           !registry_status_is_idle(sandbox->status) &&
           (sandbox->status != SANDBOX_RUNNING ||
            scheduler_is_moving(node, sandbox));
}

/* A server may wait for its jobs for minutes before it leaves. If one never
 * leaves, `progress_deadline` ends the deployment or pauses it. */
static void renew_slot(const struct node *node, struct move_slot *slot)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, id_buf_bytes(&slot->id));

    if (sandbox != NULL && sandbox->status == SANDBOX_RUNNING &&
        sandbox->is_moving) {
        slot->until_ms = node->now_ms + SLOT_MS;
    }
}

/* A rollback waits for no job, and has no deadline of its own. */
static void free_slots(const struct node *node, struct moves *moves,
                       bool goes_back)
{
    for (uint32_t i = moves->count; i > 0; i--) {
        if (!goes_back) {
            renew_slot(node, &moves->slots[i - 1]);
        }
        if (!is_under_way(node, &moves->slots[i - 1])) {
            moves->count--;
            memmove(&moves->slots[i - 1], &moves->slots[moves->count],
                    sizeof(moves->slots[0]));
        }
    }
}

static bool has_to_move(const struct node *node, const struct moves *moves,
                        const struct deployment *deployment,
                        const struct sandbox *sandbox)
{
    const struct sandbox_local *local = sandbox->user_data;

    if (!sandbox->has_app || sandbox->worker == NULL ||
        sandbox->status == SANDBOX_STOPPING ||
        scheduler_is_moving(node, sandbox)) {
        return false;
    }
    if (deployment_is_rolled_back(deployment)) {
        return sandbox->deployment == deployment->number;
    }
    return sandbox->deployment != deployment->number &&
           sandbox->status == SANDBOX_RUNNING &&
           (!sandbox->is_pinned || moves->takes_pinned) &&
           (local == NULL || local->move_after_ms <= node->now_ms) &&
           releases_choose(deployment->share, sandbox->id) &&
           census_is_of(deployment, sandbox);
}

static void move(struct node *node, struct moves *moves,
                 struct sandbox *sandbox)
{
    const struct registry *registry = &node->machine.registry;
    const struct command stop = {.type = COMMAND_DEPLOY_SETTLE,
                                 .id = sandbox->id,
                                 .epoch = sandbox->epoch};
    struct move_slot *slot = &moves->slots[moves->count];

    if (scheduler_move(node, sandbox) == 0) {
        slot->until_ms = node->now_ms + SLOT_MS;
        id_buf_set(&slot->id, sandbox->id);
        moves->count++;
        moves->has_moved = true;
    } else if (releases_is_reverted(registry, sandbox->deployment) &&
               registry->relocation_count < REGISTRY_RELOCATIONS_MAX) {
        consensus_submit(node, &stop);
    }
}

void moves_turn(struct node *node, struct rollout *rollout,
                const struct deployment *deployment)
{
    const struct registry *registry = &node->machine.registry;
    bool goes_back = deployment_is_rolled_back(deployment);
    uint32_t parallel = deployment->rules.max_parallel;
    struct moves *moves = &rollout->moves;
    uint32_t tried = 0;

    if (goes_back && parallel < BACK_PARALLEL_MIN) {
        parallel = BACK_PARALLEL_MIN;
    }
    free_slots(node, moves, goes_back);
    if (node->now_ms < moves->due_ms || deployment->is_paused ||
        (!goes_back && rollout->stage.has_census &&
         rollout->census.left == 0) ||
        (deployment->phase != DEPLOYMENT_REVERTED &&
         releases_count_workers(registry, bytes_of_string(deployment->app),
                                goes_back ? &deployment->from
                                          : &deployment->to) == 0)) {
        return;
    }
    for (int i = 0;
         i < EXAMINED_MAX && tried < TRIED_MAX && moves->count < parallel;
         i++) {
        struct sandbox *sandbox =
            map_next(&registry->sandboxes, &moves->position);

        if (sandbox == NULL) {
            moves->position = 0;
            moves->due_ms = node->now_ms + REST_MS;
            moves->takes_pinned = !moves->has_moved;
            moves->has_moved = false;
            return;
        }
        if (has_to_move(node, moves, deployment, sandbox)) {
            tried++;
            move(node, moves, sandbox);
        }
    }
}
