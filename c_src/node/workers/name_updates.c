/* SPDX-License-Identifier: Apache-2.0
 * Tells agents which names were freed. Their nodes remember who has a name,
 * for as long as the lease that a renewal gives. So each renewal comes with
 * what was freed since the one before.
 *
 *   agent --- keepalive: names => Index ----------------------> member
 *         <-- renewed:   names => {Index, [{Name, Epoch}]} ---
 *
 * The agent says what it knows, so nothing is missing after a lost message or
 * at another member. */
#include "base/ensure.h"
#include "etf/build.h"
#include "node/workers/internal.h"

void name_updates_event(struct node *node, const struct command_event *event)
{
    struct freed_names *freed = &node->workers->freed_names;
    const struct worker *worker = event->worker;

    freed_names_reach(freed, event->index);
    if (event->type == EVENT_LEASE_ENDED) {
        freed_names_add(freed, event->index, 0, worker->name);
    } else if (event->type == EVENT_NAME_REMOVED && worker->lease != 0) {
        freed_names_add(freed, event->index, event->name->epoch,
                        event->name->name);
    }
}

static void put_row(struct buf *body, const struct freed_name *row)
{
    etf_put_tuple(body, 2);
    if (row->epoch == 0) {
        etf_put_atom_bytes(body, row->name);
        etf_put_u64(body, row->index);
    } else {
        /* Its atoms may be unknown on that node, and should stay so. */
        agent_put_opaque(body, row->name);
        etf_put_u64(body, row->epoch);
    }
}

void name_updates_put(struct node *node, const struct agent *agent,
                      struct term_map *map, uint64_t index)
{
    const struct freed_names *freed = &node->workers->freed_names;
    uint32_t count;

    ensure(index > 0);
    pair_key(map, "names");
    etf_put_tuple(map->buf, 2);
    /* The entry that renews the lease may free more names. */
    etf_put_u64(map->buf, index - 1);
    if (!freed_names_after(freed, agent->names_index, &count)) {
        etf_put_atom(map->buf, "all");
        return;
    }
    etf_put_list(map->buf, count);
    for (uint32_t i = 0; i < count; i++) {
        put_row(map->buf, freed_names_at(freed, i));
    }
    etf_put_nil(map->buf);
}
