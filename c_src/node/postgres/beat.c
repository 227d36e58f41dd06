/* SPDX-License-Identifier: Apache-2.0
 * What the leader's heartbeat tells the database, and which rows it lets go. */
#include "base/ensure.h"
#include "node/postgres/internal.h"

enum {
    HORIZON_MS = 60000, /* how long tombstones stay at least */
    ABANDONED_MS = 24 * 3600 * 1000,
};

/* Returns a cluster whose rows are of no use any more: it was merged into this
 * one, or it has been gone for a day and had no states. */
static const struct pg_cluster *find_ended(const struct node *node)
{
    const struct pg_probe *look = &node->postgres->watch.look;

    for (uint32_t i = 1; i < look->count; i++) {
        const struct pg_cluster *row = &look->clusters[i];
        const struct merge_source *source =
            merge_sources_find(&node->machine.sources, row->cluster);

        if ((row->merges_into == node->postgres->cluster && source != NULL &&
             source->answer == SOURCE_ADMITTED) ||
            (row->states == 0 && row->silent_ms > ABANDONED_MS)) {
            return row;
        }
    }
    return NULL;
}

void beat_plan(struct node *node, struct pg_probe *probe)
{
    const struct pg_cluster *own = watch_own_row(node);
    struct watch *watch = &node->postgres->watch;
    const struct pg_cluster *ended = find_ended(node);
    struct pg_cluster *subject = &probe->subject;

    ensure(probe->action == PG_ACTION_BEAT);
    /* The rows of a merged cluster are dropped only after its sandboxes have
     * got rows in this cluster. */
    if (ended != NULL && watch->look.action == PG_ACTION_BEAT &&
        node->postgres->row_entries.has_scanned &&
        row_entries_are_current(node)) {
        probe->action = PG_ACTION_DROP;
        *subject = *ended;
        return;
    }
    probe->leader = node->postgres->place;
    subject->states = postgres_count(node);
    subject->elsewhere = postgres_count_others(node);
    if (mode_is_adopting(&node->machine) && own != NULL) {
        subject->states = own->states;
        subject->elsewhere = own->elsewhere;
    }
    if (mode_is_merging(&node->machine)) {
        subject->merges_into = node->machine.outgoing.cluster;
    }
    /* An adoption needs the tombstones of the sandboxes that were removed. */
    if (node->now_ms >= watch->horizon_ms &&
        !node->machine.registry.is_incomplete) {
        probe->horizon = watch->horizon;
        watch->horizon = subject->epoch - 1;
        watch->horizon_ms = node->now_ms + HORIZON_MS;
    }
}
