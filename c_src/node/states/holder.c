/* SPDX-License-Identifier: Apache-2.0
 * This member as a holder of entries: opens its store, runs the rounds, moves,
 * cleanup and repair at each tick, and reports their state to metrics and
 * health checks. A member that is no holder runs the same code, since it may
 * become one. */
#include "node/states/entries/entries.h"
#include "node/states/evicted/evicted.h"
#include "node/states/internal.h"

enum { CALLS_MAX = 256 * 1024 };

/* `unreachable` counts the evicted sandboxes on the members whose state or
 * entry can't be read, since most replicas or most holders are not
 * connected. */
struct states_entries states_entries(const struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    const struct entry_db_status status =
        entry_db_status(node->states->holder.db);
    struct states_entries entries = {.count = status.head.count,
                                     .used_size = status.used_size,
                                     .damaged =
                                         node->states->holder.scrub.damaged,
                                     .trouble = status.trouble};

    for (uint32_t i = 0; evicted != NULL && i < evicted->set_count; i++) {
        const struct evicted_set *set = &evicted->sets[i];

        if (set->count > 0 && !database_is_among(set->replicas, set->count) &&
            !(replica_sets_has_majority(node, set->replicas, set->count) &&
              replica_sets_has_majority(node, evicted->holders.replicas,
                                        evicted->holders.count))) {
            entries.unreachable += set->states;
        }
    }
    return entries;
}

void holder_tick(struct node *node)
{
    entry_calls_expire(node);
    entry_jobs_tick(node);
    if (!node->is_ready) {
        return;
    }
    /* Without holders there are no entries that this member could lack. */
    if (entry_holders(node)->count == 0) {
        node->states->holder.round.is_current = true;
        return;
    }
    entry_rounds_tick(node);
    evicted_moves_tick(node);
    evicted_cleanup_tick(node);
    entry_repair_tick(node);
}

static void wake(void *arg)
{
    loop_wake(((const struct node *)arg)->loop);
}

static void note_damaged(void *arg, struct bytes id)
{
    damaged_note(&((struct node *)arg)->states->damaged_entries, id, false);
}

void holder_init(struct node *node)
{
    struct holder *holder = &node->states->holder;

    map_init(&holder->tickets, CALLS_MAX, 0);
    list_init(&holder->calls);
    list_init(&holder->jobs);
    buf_init(&holder->cleanup.inventory, INVENTORY_SIZE_MAX);
    buf_init(&holder->cleanup.suspects.all, UINT32_MAX);
    buf_init(&holder->cleanup.suspects.ids, UINT32_MAX);
    (void)pthread_mutex_init(&node->states->damaged_entries.lock, NULL);
}

int holder_open(struct node *node, struct buf *error)
{
    const struct entry_db_config config = {
        .dir = node->settings->data_dir,
        .size_max = node->settings->state_map_size,
        .instance = rng_next(&node->rng),
        .never_paces = !node->settings->pace_commits,
        .ready = wake,
        .damaged = note_damaged,
        .arg = node};

    /* Tickets match answers to requests. They begin at a random number, since
     * an answer may be for the process before a restart. */
    node->states->holder.ticket = rng_next(&node->rng) / 2;
    return entry_db_open(&config, error, &node->states->holder.db);
}

void holder_close(struct node *node)
{
    struct holder *holder = &node->states->holder;

    entry_db_close(holder->db);
    holder->db = NULL;
    entry_jobs_close(node);
    evicted_compare_close(node);
    buf_close(&holder->cleanup.inventory);
    suspects_close(node);
    buf_close(&holder->repair.newest);
    map_close(&holder->tickets);
}
