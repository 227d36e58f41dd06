/* SPDX-License-Identifier: Apache-2.0
 * Finds out when all states are in the store that choice.c wants. The leader
 * checks the states in two ways:
 *
 *   a pass   of node/states/repair/ visits each state in the registry, moves it
 *            if it is misplaced, and reports it here
 *   a sweep  of node/eviction/ reads the evicted sandboxes, and loads the
 *            misplaced ones, so that a pass finds them
 *
 * The migration is done when a whole sweep is over, and a pass after it has
 * found nothing to move. */
#include "node/postgres/internal.h"

void migration_reconsider(struct node *node)
{
    node->postgres->migration.is_due = true;
    node->postgres->migration.must_repeat = true;
}

/* A sweep that has already begun may have skipped a state that is
 * misplaced now, so it doesn't count. */
void migration_reconsider_all(struct node *node)
{
    struct migration *migration = &node->postgres->migration;

    migration->sweeps_needed =
        migration->sweep.passes + 1 +
        (migration->sweep.after_size > 0 || migration->sweep.pending > 0);
    migration_reconsider(node);
}

static bool is_entry_misplaced(const struct node *node,
                               const struct entry *entry)
{
    const struct sandbox sandbox =
        entry_sandbox(&node->machine.registry, entry);

    return choice_is_misplaced(node, &sandbox);
}

/* Returns how many evicted sandboxes are not in the target of the migration. */
static uint64_t count_evicted_behind(const struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    enum state_store target = node->machine.database.target;

    if (evicted == NULL || target == STORE_ANY) {
        return 0;
    }
    return evicted
        ->counts[target == STORE_POSTGRES ? ENTRIES_MEMBERS : ENTRIES_DATABASE];
}

static bool is_sweeping(const struct node *node)
{
    const struct migration *migration = &node->postgres->migration;

    return count_evicted_behind(node) > 0 &&
           migration->sweep.passes < migration->sweeps_needed;
}

/* Evicted states are loaded, moved like all others, and evicted again. */
void migration_tick(struct node *node)
{
    struct migration *migration = &node->postgres->migration;

    if (node->postgres->is_leading && is_sweeping(node)) {
        bool is_in = node->machine.database.target == STORE_POSTGRES;

        migration_reconsider(node);
        migration->sweep.wants = is_entry_misplaced;
        migration->sweep.skips[ENTRIES_DATABASE] = is_in;
        migration->sweep.skips[ENTRIES_MEMBERS] = !is_in;
        if (postgres_is_available(node)) {
            eviction_sweep(node, &migration->sweep);
        }
    }
}

bool postgres_is_migrating(const struct node *node)
{
    return node->postgres->migration.is_due && node->machine.database.key != 0;
}

void postgres_pass_state(struct node *node, struct bytes key,
                         const struct replica_set *replica_set)
{
    struct migration *migration = &node->postgres->migration;

    if (!postgres_is_migrating(node)) {
        return;
    }
    if (postgres_misplaced(node, key, replica_set) != STORE_ANY) {
        migration->must_repeat = true;
    } else if (choice_store_of(replica_set) != node->machine.database.target) {
        migration->staying++;
    }
}

/* Ends the migration if this pass has found no misplaced state. A
 * pass can miss states while the registry's table grows, so the number of
 * states in the other store must also be explained. */
void postgres_end_pass(struct node *node)
{
    struct migration *migration = &node->postgres->migration;
    enum state_store target = node->machine.database.target;
    uint64_t others = target == STORE_POSTGRES ? postgres_count_others(node)
                                               : postgres_count(node);

    migration->is_due &=
        migration->must_repeat || is_sweeping(node) ||
        node->machine.registry.is_incomplete ||
        (target != STORE_ANY &&
         others > migration->staying + count_evicted_behind(node));
    migration->must_repeat = false;
    migration->staying = 0;
}
