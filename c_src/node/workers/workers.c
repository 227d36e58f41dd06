/* SPDX-License-Identifier: Apache-2.0
 * The part `workers`: the order in which its files handle events. */
#include "api/results.h"
#include "base/err.h"
#include "etf/writer.h"
#include "node/membership/membership.h"
#include "node/workers/internal.h"
#include "node/workers/unreachable.h"

void workers_begin_turn(struct node *node)
{
    watchdog_turn(node);
}

void workers_turn(struct node *node)
{
    reconcile_turn(node);
}

void workers_end_turn(struct node *node)
{
    renewals_look_ahead(node);
    early_seals_turn(node);
    seals_turn(node);
}

static void open_workers(struct node *node)
{
    agents_init(node);
    orders_init(node);
    seals_init(node);
    list_init(&node->workers->early_seals);
    readoption_init(node);
    provisional_init(node);
    list_init(&node->workers->reports);
    list_init(&node->workers->surveys);
    list_init(&node->workers->reverts);
}

static void close_workers(struct node *node)
{
    readoption_leave(node);
    evicted_reports_close(node);
    surveys_close(node);
    agents_close(node);
    seals_close(node);
    early_seals_close(node);
    freed_names_close(&node->workers->freed_names);
}

static void tick(struct node *node)
{
    agents_tick(node);
    loads_tick(node);
    unreachable_tick(node);
    orders_tick(node);
    fenced_tick(node);
    readoption_tick(node);
    evicted_reports_tick(node);
    release_updates_tick(node);
    surveys_tick(node);
    if (consensus_is_leader(node) && consensus_is_caught_up(node)) {
        conflicts_tick(node);
        servers_tick(node);
        tasks_tick(node);
        usage_tick(node);
        codes_tick(node);
    }
}

static void link_up(struct node *node, struct link *link)
{
    if (role_may(link->role, RIGHT_AGENT)) {
        agents_link_up(node, link);
    }
}

static void link_down(struct node *node, struct link *link)
{
    agents_link_down(node, link);
    provisional_link_down(node, link);
}

/* An agent gets its lease first, then its orders, and at last the end of its
 * duplicates. */
static void on_event(struct node *node, const struct command_event *event)
{
    config_updates_event(node, event);
    name_updates_event(node, event);
    loads_event(node, event);
    checkpoints_event(node, event);
    agents_event(node, event);
    zone_labels_event(node, event);
    surveys_event(node, event);
    reconcile_event(node, event);
    early_seals_event(node, event);
    orders_event(node, event);
    readoption_event(node, event);
    conflicts_event(node, event);
}

static void state_leaves(struct node *node)
{
    orders_leave(node);
    readoption_leave(node);
}

static void state_restored(struct node *node)
{
    freed_names_clear(&node->workers->freed_names);
    agents_restored(node);
}

/* --- Messages and calls --------------------------------------------------- */

static int receive_running(struct node *node, struct link *link,
                           struct bytes id, struct blob *shared)
{
    (void)link;
    (void)shared;
    if (id.size == 0 || id.size > REGISTRY_ID_SIZE_MAX) {
        return ERR_MALFORMED;
    }
    conflicts_ask_agents(node, id);
    return 0;
}

static const struct member_message messages[] = {
    {.kind = "exited", .receive = worker_exits_receive},
    {.kind = "load", .receive = loads_receive},
    {.kind = "round_trips", .receive = round_trips_receive},
    {.kind = "unreachable", .receive = unreachable_receive},
    {.kind = "running", .is_binary = true, .receive = receive_running},
    {.kind = "ask", .receive = surveys_receive_ask},
    {.kind = "answer", .receive = surveys_receive_answer},
    {.kind = NULL},
};

static void put_workers(struct node *node, const struct api_request *api,
                        struct buf *result)
{
    const struct registry *registry = &node->machine.registry;
    struct worker *worker;
    size_t position = 0;

    (void)api;
    etf_put_list(result, (uint32_t)registry->workers.count);
    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        const struct member *member =
            members_by_id(&node->members, worker->member);
        const struct worker_local *local = worker_local(node, worker);
        struct results_worker view = {
            .worker = worker,
            .member = member == NULL ? bytes_of(NULL, 0) : member->name,
            .is_up = worker->lease != 0,
            .silent_ms = worker_silence(node, worker),
        };

        if (local != NULL) {
            view.load = local->load;
            view.load_age_ms = worker_load_age(node, worker);
        }
        results_put_worker(result, &view);
    }
    etf_put_nil(result);
}

static const struct handler workers_handlers[] = {
    {.type = API_WORKERS, .answer = put_workers},
    {0},
};

const struct part workers_part = {
    .name = "workers",
    .size = sizeof(struct workers),
    .metrics = workers_metrics,
    .place = offsetof(struct node, workers),
    .handlers = PART_HANDLERS(workers_handlers, conflicts_handlers,
                              checkpoints_handlers, differences_handlers,
                              reverts_handlers, codes_handlers),
    .messages = messages,
    .agent_message = agents_receive,
    .open = open_workers,
    .close = close_workers,
    .tick = tick,
    .link_up = link_up,
    .link_down = link_down,
    .member_up = loads_member_up,
    .before_event = readoption_before,
    .event = on_event,
    .refused = agents_command_refused,
    .applied = config_updates_follow,
    .leader_known = orders_leader_changed,
    .state_leaves = state_leaves,
    .state_restored = state_restored,
    .members_changed = agents_tell_members,
    .expelled = agents_leave,
    .keeps_link = attach_keeps_link,
    .without_quorum = provisional_begin};
