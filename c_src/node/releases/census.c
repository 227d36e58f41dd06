/* SPDX-License-Identifier: Apache-2.0
 * One pass over all sandboxes serves all deployments. It takes several turns,
 * so it may miss a sandbox, or count it twice, if the table changes. Nothing
 * that is safe depends on these counts, and the next pass corrects them. */
#include "etf/term.h"
#include "node/releases/internal.h"
#include "registry/database.h"

enum {
    EXAMINED_MAX = 10000, /* per turn */
    SETTLED_MAX = 256,    /* per turn */
    REST_MS = 200,
    REST_FACTOR = 4, /* times as long as the pass took */
    CLEAN_PASSES = 2,
};

bool census_is_of(const struct deployment *deployment,
                  const struct sandbox *sandbox)
{
    return sandbox->has_app && sandbox->status != SANDBOX_STOPPING &&
           bytes_is(releases_app_of(sandbox->options), deployment->app) &&
           !releases_has_ended(sandbox);
}

static void count_chosen(const struct census_subject *subject,
                         const struct sandbox *sandbox, struct census *census)
{
    bool is_deployed = subject->deployment->number != 0 &&
                       sandbox->deployment == subject->deployment->number;
    uint64_t slow_order = sandbox->worker != NULL ? subject->placed_order
                                                  : subject->unplaced_order;

    census->chosen++;
    census->in_database +=
        database_is_among(sandbox->replicas, sandbox->replica_count);
    if (sandbox->status == SANDBOX_SLEEPING) {
        census->sleeping++;
    } else if (sandbox->worker != NULL && !is_deployed) {
        census->left++;
        census->old++;
        census->unsaved += !term_has(sandbox->options, "checkpoint");
    } else if (sandbox->status == SANDBOX_RUNNING) {
        census->running++;
    } else if (sandbox->status == SANDBOX_FAILED) {
        census->waiting += is_deployed;
    } else {
        census->waiting +=
            sandbox->failures > 0 || sandbox->list_order <= slow_order;
    }
}

void census_count(const struct census_subject *subject,
                  const struct sandbox *sandbox, struct census *census)
{
    if (!census_is_of(subject->deployment, sandbox)) {
        return;
    }
    census->total++;
    if (releases_choose(subject->deployment->share, sandbox->id)) {
        count_chosen(subject, sandbox, census);
    } else if (!registry_status_is_idle(sandbox->status)) {
        census->old++;
        census->old_waiting += sandbox->failures > 0;
    }
}

/* Only the ids tell which are chosen, so this takes the share of them. */
void census_add_evicted(const struct registry *registry,
                        const struct deployment *deployment, uint64_t counted,
                        struct census *census)
{
    uint64_t count = u64_minus(
        evicted_tally(registry, TALLY_APP, bytes_of_string(deployment->app)),
        counted);
    uint64_t chosen =
        (count * deployment->share + RELEASE_SHARE_ALL - 1) / RELEASE_SHARE_ALL;

    if (count > 0) {
        census->total += count;
        census->chosen += chosen;
        census->sleeping += chosen;
        census->in_database +=
            u64_min(chosen, registry->evicted->counts[ENTRIES_DATABASE]);
        census->is_estimated |= deployment->share < RELEASE_SHARE_ALL;
    }
}

/* --- Evicted sandboxes of ended deployments ------------------------------- */

static bool is_reverted(const struct node *node, const struct entry *entry)
{
    return releases_is_reverted(&node->machine.registry, entry->deployment);
}

/* Their timers go back with their states, so they have to wake. After other
 * ends they are settled when a call loads them. */
static void load_reverted(struct node *node)
{
    const struct registry *registry = &node->machine.registry;

    for (uint32_t i = 0; i < registry->releases->deployment_count; i++) {
        if (releases_revert_evicted(registry,
                                    &registry->releases->deployments[i])) {
            node->releases->sweep.wants = is_reverted;
            eviction_sweep(node, &node->releases->sweep);
            return;
        }
    }
}

void census_event(struct node *node, const struct command_event *event)
{
    const struct registry *registry = &node->machine.registry;
    const struct sandbox *sandbox = event->type == EVENT_LOADED
                                        ? registry_sandbox(registry, event->key)
                                        : NULL;

    if (sandbox != NULL && releases_to_settle(registry, sandbox) != NULL) {
        node->releases->pass.clean_count = 0;
    }
}

/* --- The pass ------------------------------------------------------------- */

static void begin_pass(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct releases_part *part = node->releases;

    part->pass.began_ms = node->now_ms;
    part->pass.order_before = part->pass.order;
    part->pass.order = registry->list_order_last;
    part->pass.clean_count++;
    for (size_t i = 0; i < RELEASE_APPS_MAX; i++) {
        if (part->rollouts[i] != NULL) {
            part->rollouts[i]->counting = (struct census){.total = 0};
            part->rollouts[i]->stage.is_counting = true;
        }
    }
}

static void end_pass(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct releases_part *part = node->releases;

    part->pass.position = 0;
    part->pass.due_ms = node->now_ms + REST_MS +
                        REST_FACTOR * (node->now_ms - part->pass.began_ms);
    for (size_t i = 0; i < RELEASE_APPS_MAX; i++) {
        struct rollout *rollout = part->rollouts[i];

        if (rollout != NULL && rollout->stage.is_counting) {
            rollout->census = rollout->counting;
            census_add_evicted(registry,
                               releases_deployment(registry, rollout->number),
                               0, &rollout->census);
            rollout_counted(node, rollout);
        }
    }
}

static void count_for_all(const struct node *node,
                          const struct sandbox *sandbox)
{
    const struct releases_part *part = node->releases;

    for (size_t i = 0; i < RELEASE_APPS_MAX; i++) {
        struct rollout *rollout = part->rollouts[i];

        if (rollout != NULL) {
            const struct census_subject subject = {
                releases_deployment(&node->machine.registry, rollout->number),
                rollout->stage.placed_order == 0 ? UINT64_MAX
                                                 : rollout->stage.placed_order,
                part->pass.order_before};

            census_count(&subject, sandbox, &rollout->counting);
        }
    }
}

static bool settle(struct node *node, const struct sandbox *sandbox)
{
    const struct command command = {.type = COMMAND_DEPLOY_SETTLE,
                                    .id = sandbox->id,
                                    .epoch = sandbox->epoch};

    if (releases_to_settle(&node->machine.registry, sandbox) == NULL) {
        return false;
    }
    node->releases->pass.clean_count = 0;
    consensus_submit(node, &command);
    return true;
}

void census_turn(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct releases_part *part = node->releases;
    uint32_t settled = 0;

    load_reverted(node);
    if (part->pass.revision != registry->releases->revision) {
        part->pass.revision = registry->releases->revision;
        part->pass.clean_count = 0;
        part->pass.due_ms = 0;
    } else if (releases_have_active(registry) || registry->is_incomplete) {
        part->pass.clean_count = 0;
    }
    if (part->pass.position == 0) {
        if (part->pass.clean_count >= CLEAN_PASSES ||
            node->now_ms < part->pass.due_ms) {
            return;
        }
        begin_pass(node);
    }
    for (int i = 0; i < EXAMINED_MAX && settled < SETTLED_MAX; i++) {
        const struct sandbox *sandbox =
            map_next(&registry->sandboxes, &part->pass.position);

        if (sandbox == NULL) {
            end_pass(node);
            return;
        }
        if (sandbox->has_app) {
            count_for_all(node, sandbox);
            settled += settle(node, sandbox);
        }
    }
}
