/* SPDX-License-Identifier: Apache-2.0
 * The round trips that workers measure to other nodes, for `close_to`
 * (placement/closeness.h). */
#include "base/err.h"
#include "etf/match.h"
#include "node/workers/internal.h"

/* Reads #{Node => Microseconds}. */
static int note_report(struct node *node, struct worker_local *local,
                       struct bytes raw)
{
    struct term_iterator pairs = term_pairs(raw);
    struct round_trip trips[CLOSENESS_NODES_MAX];
    struct bytes peer;
    uint32_t count = 0;

    (void)node;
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

static const struct peer_report round_trips = {.kind = "round_trips",
                                               .note = note_report};

void round_trips_report(struct node *node, const struct agent *agent,
                        struct bytes raw)
{
    if (raw.size > 0) {
        peer_reports_pass(node, &round_trips, agent->worker, raw);
    }
}

int round_trips_receive(struct node *node, struct link *link, struct bytes body,
                        struct blob *shared)
{
    (void)link;
    (void)shared;
    return peer_reports_receive(node, &round_trips, body);
}
