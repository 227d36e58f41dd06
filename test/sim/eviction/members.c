/* SPDX-License-Identifier: Apache-2.0
 * A member has three of the production parts. Its ticks and turns leave out the
 * work for sandboxes in the registry, which sandboxes.c does in single steps.
 */
#include "node/membership/membership.h"
#include "node/postgres/internal.h"
#include "node/states/disk/disk.h"
#include "sim/eviction/world.h"

void host_start(struct host *host)
{
    static const struct part *parts[] = {NULL, &postgres_part, &eviction_part,
                                         NULL};
    static struct settings settings;
    static struct part states;
    struct node *node = &host->node;

    if (parts[0] == NULL) {
        settings_init(&settings);
        settings.sleeping_max = 0;
        states = states_part;
        states.applied = NULL;
        parts[0] = &states;
    }
    world_trace("member %d starts", (int)host->id);
    *node = (struct node){.settings = &settings, .now_ms = world.now_ms};
    rng_init(&node->rng, rng_next(&world.rng));
    members_init(&node->members);
    for (uint64_t id = 1; id <= HOSTS; id++) {
        const struct directory_entry entry = {.id = id,
                                              .name = {(char)('0' + id)}};

        must(members_add(&node->members, &entry, NULL));
    }
    node->self = members_by_id(&node->members, host->id);
    sim_load_snapshot(host);
    must(parts_open(node, parts));
    node->states->db = (struct state_db *)host;
    node->states->holder.db = host->entries;
    node->states->holder.ticket = rng_next(&node->rng) / 2;
    node->postgres->store = (struct pg_store *)host;
    host->applied = host->restored_index;
    host->ready_index = world.index;
    host->is_running = true;
    sim_follow(host);
    hosts_link();
}

void host_crash(struct host *host)
{
    struct node *node = &host->node;

    world_trace("member %d crashes", (int)host->id);
    node->is_stopping = true;
    node->states->db = NULL;
    node->states->holder.db = NULL;
    node->postgres->store = NULL;
    parts_close(node);
    parts_free(node);
    command_machine_close(&node->machine);
    members_close(&node->members);
    node->is_ready = false;
    host->is_running = false;
    host->run++;
    hosts_link();
}

void host_turn(struct host *host)
{
    entry_rounds_turn(&host->node);
    eviction_turn(&host->node);
    postgres_release(&host->node);
    holder_check_invariants(&host->node);
    eviction_check_invariants(&host->node);
}

void host_tick(struct host *host)
{
    struct node *node = &host->node;

    parts_role_changed(node);
    if (node->postgres->watch.generation != node->machine.database.generation) {
        node->postgres->watch.generation = node->machine.database.generation;
        row_entries_rescan(node);
    }
    node->postgres->row_entries.is_paused = false;
    scan_tick(node);
    evicted_tasks_tick(node);
    deletion_tick(node);
    holder_tick(node);
    eviction_part.tick(node);
    host_turn(host);
}

/* --- Links ---------------------------------------------------------------- */

static void link_to(struct host *host, const struct host *peer)
{
    struct node *node = &host->node;
    struct member *member = members_by_id(&node->members, peer->id);
    bool is_up =
        peer == host || (peer->is_running && !host->is_cut[peer->id - 1] &&
                         !peer->is_cut[host->id - 1]);

    member->flags = peer->flags;
    if (members_set_up(&node->members, member, is_up, world.now_ms)) {
        (is_up ? parts_member_up : parts_member_down)(node, member);
    }
}

void hosts_link(void)
{
    for (size_t i = 0; i < HOSTS; i++) {
        for (size_t j = 0; world.hosts[i].is_running && j < HOSTS; j++) {
            link_to(&world.hosts[i], &world.hosts[j]);
        }
    }
}

struct link *links_member(const struct node *node, uint64_t member_id)
{
    static struct link any;

    return members_by_id(&node->members, member_id)->is_up ? &any : NULL;
}

static void receive(struct event *event)
{
    struct node *node = &event->host->node;

    if (links_member(node, event->from) != NULL) {
        must(holder_receive(node, event->from, event->bytes, NULL));
    }
}

void states_to_member(struct node *node, const struct state_send *send)
{
    if (links_member(node, send->to) != NULL) {
        world_schedule(&world.hosts[send->to - 1], node->self->id - 1,
                       (struct event){.happen = receive,
                                      .from = node->self->id,
                                      .bytes = send->message});
    }
}

/* --- Parts that are left out ---------------------------------------------- */

bool membership_has_standbys(const struct node *node)
{
    (void)node;
    return true;
}

bool membership_is_outdated(const struct node *node)
{
    return host_of(node)->is_outdated;
}

void membership_give_up(struct node *node)
{
    if (!host_of(node)->has_gone_back) {
        world_fail("a member with intact files gives up");
    }
    host_of(node)->is_outdated = true;
}

uint64_t membership_leaving(const struct node *node)
{
    (void)node;
    return 0;
}

void loop_wake(struct loop *loop)
{
    (void)loop;
}

void log_write(const char *file, enum log_level level, const char *event,
               const char *format, ...)
{
    (void)level;
    (void)format;
    world_trace("%s: %s", file, event);
}
