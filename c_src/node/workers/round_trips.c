/* SPDX-License-Identifier: Apache-2.0
 * The round trips that workers measure to other nodes, on their way from
 * keep-alives to all members, for `close_to` (placement/closeness.h). Each
 * report replaces the worker's last one. */
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/workers/internal.h"

/* Reads #{Node => Microseconds}. */
static int note_report(struct node *node, struct bytes name, struct bytes raw)
{
    struct worker *worker = registry_worker(&node->machine.registry, name);
    struct worker_local *local =
        worker == NULL ? NULL : worker_local(node, worker);
    struct term_iterator pairs = term_pairs(raw);
    struct round_trip trips[CLOSENESS_NODES_MAX];
    struct bytes peer;
    uint32_t count = 0;

    while (term_next(&pairs)) {
        if (count == CLOSENESS_NODES_MAX ||
            TERM_MATCH(pairs.key, AS_ATOM(&peer)) != 0 ||
            TERM_MATCH(pairs.value, AS_U32_IN(&trips[count].us, 1,
                                              CLOSENESS_UNKNOWN - 1)) != 0) {
            return ERR_MALFORMED;
        }
        trips[count++].node = members_id_of(peer);
    }
    if (pairs.error != 0) {
        return ERR_MALFORMED;
    }
    closeness_sort(trips, count);
    if (local != NULL) {
        memcpy(local->round_trips, trips, count * sizeof(trips[0]));
        local->round_trip_count = count;
    }
    return 0;
}

void round_trips_report(struct node *node, const struct agent *agent,
                        struct bytes raw)
{
    struct buf *body;

    if (raw.size == 0) {
        return;
    }
    if (note_report(node, agent->worker, raw) != 0) {
        node->counters.unknown_messages++;
        return;
    }
    if (node->machine.version < COMMAND_VERSION_4) {
        return;
    }
    body = result_begin(node);
    TERM_PUT_TUPLE(body, OF_BINARY(agent->worker), OF_RAW(raw));
    links_tell_members(node, "round_trips", body);
}

int round_trips_receive(struct node *node, struct link *link, struct bytes body,
                        struct blob *shared)
{
    struct bytes name;
    struct bytes raw;

    (void)link;
    (void)shared;
    if (TERM_MATCH_TUPLE(body, AS_BINARY(&name), AS_RAW(&raw)) != 0) {
        return ERR_MALFORMED;
    }
    return note_report(node, name, raw);
}
