/* SPDX-License-Identifier: Apache-2.0
 * store_manager: start_empty and dismiss. Both record in the database that the
 * states of other clusters hold no cluster of this name, and delete nothing.
 * The calls wait in a list, and the next probe acts for the first of them. */
#include "base/err.h"
#include "node/postgres/internal.h"

/* Returns the atom of an error, or NULL. The key 0 means all predecessors. */
static const char *find_key(const struct node *node,
                            const struct api_request *api, uint64_t *ret_key)
{
    const struct pg_cluster *row = NULL;
    const char *refusal;

    *ret_key = 0;
    if (api->type == API_STORE_START_EMPTY) {
        return postgres_is_held(node) ? NULL : "not_held";
    }
    refusal = adopt_find_row(node, api->id, &row);
    if (refusal != NULL) {
        return refusal;
    }
    *ret_key = row->key;
    return NULL;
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
