/* SPDX-License-Identifier: Apache-2.0
 * store_manager: start_empty and dismiss. Both record in the database that the
 * states of other clusters hold no cluster of this name, and delete nothing.
 * The calls wait in a list, and the next probe acts for the first of them. */
#include "base/err.h"
#include "node/postgres/internal.h"
#include "takeover/origin.h"

/* Returns the atom of an error, or NULL. The key 0 means all predecessors. */
static const char *find_key(const struct node *node,
                            const struct api_request *api, uint64_t *ret_key)
{
    const struct pg_cluster *row = NULL;
    const char *refusal;

    *ret_key = 0;
    if (api->type == API_STORE_START_EMPTY) {
        const struct standing me = standing_of(node);

        if (!postgres_is_held(node)) {
            return "not_held";
        }
        return origin_forbids_empty_start(&node->postgres->hold.first, &me)
                   ? "original_database"
                   : NULL;
    }
    refusal = adopt_find_row(node, api->id, &row);
    if (refusal != NULL) {
        return refusal;
    }
    *ret_key = row->key;
    return NULL;
}

bool postgres_blocks_new_node(const struct node *node, struct buf *why)
{
    const struct pg_probe *look = &node->postgres->watch.look;

    if (!node->settings->postgres_failover || watch_own_row(node) == NULL) {
        return false;
    }
    for (uint32_t i = 1; i < look->count; i++) {
        const struct pg_cluster *row = &look->clusters[i];

        if (row->is_predecessor) {
            buf_printf(why,
                       "PostgreSQL also has states of the cluster %016llx "
                       "under this name; %s `quorate store dismiss %016llx`",
                       (unsigned long long)row->cluster,
                       row->silent_ms < ACTIVE_MS
                           ? "it is running, so give it another `cluster` "
                             "name, or stop it and run"
                           : "if they are obsolete, run",
                       (unsigned long long)row->key);
            return true;
        }
    }
    if (node->settings->await_restore) {
        buf_printf(
            why,
            "a node with await_restore doesn't take over; remove "
            "QUORATE_AWAIT_RESTORE, or that setting, for the next deployment");
        return true;
    }
    return false;
}

void dismiss_plan(struct node *node, struct pg_probe *probe)
{
    struct postgres *postgres = node->postgres;
    struct request *request;
    const char *refusal;

    /* The heartbeat gets every other probe. */
    if (list_is_empty(&postgres->dismissing) ||
        (probe->action != PG_ACTION_NONE &&
         postgres->watch.look.action == PG_ACTION_DISMISS)) {
        return;
    }
    request = LIST_ENTRY(postgres->dismissing.next, struct request, queue);
    if (!consensus_is_leader(node)) {
        list_remove(&request->queue);
        request_again(node, request);
    } else if (!postgres->watch.has_look || postgres->watch.look.is_stalled) {
        if (watch_is_down(node)) {
            request_fail(node, request, ERR_STORE);
        }
    } else if ((refusal = find_key(node, &request->api, &probe->dismissed)) !=
               NULL) {
        request_refuse(node, request, refusal);
    } else {
        probe->action = PG_ACTION_DISMISS;
        postgres->dismissal = request->number;
    }
}

void dismiss_probed(struct node *node, const struct pg_probe *probe)
{
    struct request *request = requests_find(node, node->postgres->dismissal);

    if (probe->action != PG_ACTION_DISMISS || !probe->has_acted) {
        return;
    }
    /* Also remembered in memory, because a predecessor that is still running
     * invalidates the database's record with its next heartbeat. */
    node->postgres->hold.starts_empty |= probe->dismissed == 0;
    log_line(LOG_WARN, "postgres_dismissed", "key=%016llx",
             (unsigned long long)probe->dismissed);
    if (request != NULL) {
        request_ok(node, request);
    }
}

static void dismiss(struct node *node, struct request *request)
{
    if (node->postgres->store == NULL) {
        request_badarg(node, request, "no_postgres");
    } else {
        list_append(&node->postgres->dismissing, &request->queue);
        node->postgres->watch.wait_ticks = 0;
    }
}

const struct handler dismiss_handlers[] = {
    {.type = API_STORE_START_EMPTY, .lead = request_read, .at_read = dismiss},
    {.type = API_STORE_DISMISS,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = dismiss},
    {0},
};
