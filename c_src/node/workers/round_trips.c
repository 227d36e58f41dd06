/* SPDX-License-Identifier: Apache-2.0
 * The round trips that workers measure to other nodes, on their way from
 * keep-alives to all members, for `close_to` (placement/closeness.h). Each
 * report replaces the worker's last one. */
#include "base/err.h"
#include "etf/writer.h"
#include "node/workers/internal.h"

/* Reads #{Node => Microseconds}, which has `count` pairs. */
static int read_trips(struct etf_reader *reader, struct round_trip *trips,
                      uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct bytes name;
        uint64_t us;

        if (etf_read_atom(reader, &name) != 0 ||
            etf_read_u64(reader, &us) != 0 || us == 0 ||
            us >= CLOSENESS_UNKNOWN) {
            return ERR_MALFORMED;
        }
        trips[i] = (struct round_trip){.node = members_id_of(name),
                                       .us = (uint32_t)us};
    }
    closeness_sort(trips, count);
    return 0;
}

static int note_report(struct node *node, struct bytes name, struct bytes raw)
{
    struct worker *worker = registry_worker(&node->machine.registry, name);
    struct worker_local *local =
        worker == NULL ? NULL : worker_local(node, worker);
    struct etf_reader reader = etf_reader_of(raw);
    struct round_trip trips[CLOSENESS_NODES_MAX];
    uint32_t count;

    if (etf_read_map(&reader, &count) != 0 || count > CLOSENESS_NODES_MAX ||
        read_trips(&reader, trips, count) != 0) {
        return ERR_MALFORMED;
    }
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
    etf_put_tuple(body, 2);
    etf_put_binary(body, agent->worker);
    etf_put_raw(body, raw);
    if (buf_error(body) == 0) {
        loads_send_to_members(node, "round_trips", buf_bytes(body));
    }
}

int round_trips_receive(struct node *node, struct link *link, struct bytes body,
                        struct blob *shared)
{
    struct etf_reader reader = etf_reader_of(body);
    struct bytes name;
    struct bytes raw;

    (void)link;
    (void)shared;
    if (etf_read_tuple_of(&reader, 2) != 0 ||
        etf_read_binary(&reader, &name) != 0 ||
        etf_read_raw(&reader, &raw) != 0) {
        return ERR_MALFORMED;
    }
    return note_report(node, name, raw);
}
