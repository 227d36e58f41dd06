/* SPDX-License-Identifier: Apache-2.0
 * erl/cluster/quorate_neighbours.erl and quorate_bootstrap.erl, which explain
 * the rules. A search for `peers` finds the connected nodes at once, and no
 * node reports clusters that stay apart. */
#include "sim/cluster/nodes/internal.h"

enum {
    TELL_MS = 500,
    TELL_WAITING_MS = 200,
    TELL_APART_MS = 2000,
    TELL_IDLE_MS = 60000,
    ACTIVE_MS = 30000,
    CHOOSE_MS = 200,
    PAUSE_MIN_MS = 1000,
    PAUSE_MAX_MS = 60000,
    WAIT_MIN_MS = 100,
    WAIT_MAX_MS = 5000,
    BOOTSTRAP_MS = 3000,
    PROLONGED_MAX_MS = 30000,
};

/* The nodes whose cluster info has arrived, unless this node lacks its own. */
#define FOREACH_DISCOVERED(each, state)                                   \
    for (typeof(&(state)->others[0]) each = (state)->others;              \
         (state)->look.size > 0 && each < (state)->others + MEMBER_HOSTS; \
         each++)                                                          \
        if (each->look.size > 0)

static struct host *member_of(const struct neighbours *state,
                              const struct neighbour *other)
{
    return &world.hosts[other - state->others];
}

/* Returns the cluster that the node is bound to, or 0. */
static uint64_t bound_cluster(const struct erlang_node *node)
{
    return node->neighbours.waits ? 0 : worker_cluster(node->worker);
}

static void tell_agent(const struct erlang_node *node,
                       const struct lease_event *event)
{
    agent_step_lease(agent_of(node->worker), event);
    host_wake(node->worker, world.now_ms);
}

void neighbours_tell_merged(const struct erlang_node *node, uint64_t source,
                            const struct host *target)
{
    tell_agent(node, &(struct lease_event){
                         .kind = ON_MERGED,
                         .cluster = source,
                         .member = (unsigned)host_index(target) + 1});
}

/* --- What the node knows -------------------------------------------------- */

static enum verdict decide(const struct erlang_node *node,
                           const struct look *other)
{
    const struct look *mine = &node->neighbours.look;
    const uint64_t bound = bound_cluster(node);

    return other->rows != ROWS_SERVE && mine->is_unjoined && bound != 0 &&
                   bound != other->cluster && !look_has_merged(other, bound)
               ? VERDICT_LATER
               : look_decide(mine, other);
}

static void review(struct erlang_node *node)
{
    FOREACH_DISCOVERED(other, &node->neighbours)
    {
        other->verdict = decide(node, &other->look);
    }
}

static bool look(struct erlang_node *node)
{
    struct look fresh;

    (void)look_at(node->member, &fresh);
    fresh.is_new = node->neighbours.waits;
    node->neighbours.look = fresh;
    review(node);
    return fresh.size > 0;
}

static bool is_established(const struct look *look)
{
    return look->cluster != 0 &&
           (look->has_grown || term_u64(look_get(look, "leases")) > 0);
}

static bool exists(const struct look *look)
{
    return is_established(look) ||
           (look->cluster != 0 && !look->is_new && look->has_data);
}

bool neighbours_exist(const struct erlang_node *node)
{
    FOREACH_DISCOVERED(other, &node->neighbours)
    {
        return true;
    }
    return false;
}

bool neighbours_have_other_cluster(const struct erlang_node *node)
{
    FOREACH_DISCOVERED(other, &node->neighbours)
    {
        if (other->verdict != VERDICT_SAME && other->look.cluster != 0) {
            return true;
        }
    }
    return false;
}

static bool has_to_seek(const struct neighbours *state)
{
    return state->look.phase == PHASE_WAITS && state->look.leads &&
           term_count(look_get(&state->look, "host_members")) > 0;
}

/* --- The wait for peers --------------------------------------------------- */

static bool must_join(const struct neighbours *state)
{
    FOREACH_DISCOVERED(other, state)
    {
        if (other->verdict != VERDICT_SAME && exists(&other->look)) {
            return state->waits && world.shape.discovery == DISCOVERY_PEERS;
        }
    }
    return false;
}

static void step_wait(struct erlang_node *node)
{
    struct neighbours *state = &node->neighbours;
    bool has_joined = state->look.rows == ROWS_SERVE &&
                      term_count(look_get(&state->look, "ancestors")) > 0;
    bool has_target = state->is_merging;

    FOREACH_DISCOVERED(other, state)
    {
        has_joined |=
            other->verdict == VERDICT_SAME && is_established(&other->look);
        has_target |=
            other->verdict == VERDICT_MERGES || is_established(&other->look);
    }
    if (has_joined ||
        (world.now_ms >= state->started_ms + BOOTSTRAP_MS +
                             (has_target ? PROLONGED_MAX_MS : 0) &&
         !must_join(state))) {
        trace("%s ends its wait for peers", node->worker->name);
        state->waits = false;
        node->is_disk_unused = false;
        tell_agent(node, &(struct lease_event){.kind = ON_BIND});
    }
}

/* --- Merging -------------------------------------------------------------- */

static const struct neighbour *best_target(const struct neighbours *state)
{
    const struct neighbour *best = NULL;

    FOREACH_DISCOVERED(other, state)
    {
        if (other->verdict == VERDICT_MERGES &&
            (!must_join(state) || exists(&other->look)) &&
            (best == NULL || look_ranks_after(&best->look, &other->look))) {
            best = other;
        }
    }
    return best;
}

static void consider(struct erlang_node *node)
{
    struct neighbours *state = &node->neighbours;

    if (state->is_merging || state->choose_ms != NEVER) {
        return;
    }
    if (best_target(state) != NULL || has_to_seek(state)) {
        state->choose_ms = world.now_ms + CHOOSE_MS + state->pause_ms;
    } else if (state->look.phase == PHASE_STOPS && state->look.leads) {
        steps_resume(node->member, &state->look);
    }
}

static void tell_soon(struct erlang_node *node)
{
    node->neighbours.tell_ms = world.now_ms;
    node->neighbours.active_until_ms = world.now_ms + ACTIVE_MS;
    node->neighbours_process.due_ms = 0;
}

static uint64_t doubled(uint64_t ms, uint64_t min_ms, uint64_t max_ms)
{
    return u64_min(u64_max(2 * ms, min_ms), max_ms);
}

static void run_merge(struct erlang_node *node)
{
    struct neighbours *state = &node->neighbours;

    (node->merge.target != NULL ? steps_run : steps_seek)(node);
    if (node->merge.result == MERGE_WAITS) {
        state->pause_ms = doubled(state->pause_ms, WAIT_MIN_MS, WAIT_MAX_MS);
    } else if (node->merge.result == MERGE_RESUMED) {
        state->pause_ms = doubled(state->pause_ms, PAUSE_MIN_MS, PAUSE_MAX_MS);
    } else {
        state->pause_ms = 0;
    }
    state->is_merging = false;
    tell_soon(node);
}

static void choose(struct erlang_node *node)
{
    struct neighbours *state = &node->neighbours;
    const struct neighbour *target;

    state->choose_ms = NEVER;
    (void)look(node);
    target = best_target(state);
    if (target == NULL && !has_to_seek(state)) {
        return;
    }
    node->merge =
        (struct merge){.node = node, .own = node->member, .mine = state->look};
    if (target != NULL) {
        node->merge.target = member_of(state, target);
        node->merge.theirs = target->look;
    }
    state->is_merging = true;
    process_spawn(&node->merge_process, run_merge);
}

/* --- Sending the cluster info --------------------------------------------- */

static void introduce(struct erlang_node *node)
{
    const struct neighbours *state = &node->neighbours;
    const struct neighbour *peer = NULL;
    uint32_t count = 0;

    FOREACH_DISCOVERED(other, state)
    {
        if (other->verdict == VERDICT_SAME && other->look.has_quorum &&
            !state->look.has_quorum && draw(++count) == 0) {
            peer = other;
        }
    }
    if (peer != NULL) {
        const unsigned number = (unsigned)(peer - state->others) + 1;

        tell_agent(node, &(struct lease_event){
                             .kind = ON_KNOW,
                             .members = {.at = {number}, .count = 1}});
        (void)call_once(node->member, "cluster_merger:introduce",
                        LIST(look_get(&peer->look, "identity")), LOOK_MS, NULL);
    }
}

static void follow_member(const struct erlang_node *node)
{
    const struct look *mine = &node->neighbours.look;
    const uint64_t bound = bound_cluster(node);

    if (mine->rows == ROWS_SERVE && bound != 0 && bound != mine->cluster &&
        !agent_has_lease(agent_of(node->worker))) {
        neighbours_tell_merged(node, bound, node->member);
    }
}

static uint64_t delay_ms(const struct neighbours *state)
{
    const struct look *mine = &state->look;
    uint64_t ms = TELL_IDLE_MS;

    if (state->waits || mine->rows == ROWS_LAPSED) {
        return TELL_WAITING_MS;
    }
    if (mine->size == 0 || world.now_ms < state->active_until_ms ||
        has_to_seek(state) || term_u64(look_get(mine, "awaits")) > 0 ||
        term_is(look_get(mine, "awaits_init"), "true")) {
        return TELL_MS;
    }
    FOREACH_DISCOVERED(other, state)
    {
        if (other->verdict != VERDICT_SAME) {
            ms = u64_min(ms, other->verdict == VERDICT_APART ? TELL_APART_MS
                                                             : TELL_MS);
        }
    }
    return ms;
}

/* A message may ask for the next time while this waits for the member. */
static void tell(struct erlang_node *node)
{
    struct neighbours *state = &node->neighbours;

    state->tell_ms = NEVER;
    if (look(node)) {
        state->told = state->look;
        for (size_t i = 0; i < MEMBER_HOSTS; i++) {
            state->others[i].is_unsent = state->others[i].run != 0;
        }
        introduce(node);
        follow_member(node);
        if (state->waits) {
            step_wait(node);
        }
        consider(node);
    }
    state->tell_ms = u64_min(state->tell_ms, world.now_ms + delay_ms(state));
}

static void receive(struct erlang_node *node, size_t from,
                    const struct look *info)
{
    struct neighbour *other = &node->neighbours.others[from];

    if (other->look.size == 0 || other->look.cluster != info->cluster) {
        tell_soon(node);
    } else {
        node->neighbours.has_news = true;
        node->neighbours_process.due_ms = 0;
    }
    other->look = *info;
    if (node->neighbours.look.size > 0) {
        other->verdict = decide(node, info);
    }
}

void neighbours_exchange(struct erlang_node *node)
{
    const size_t own = host_index(node->member);

    for (size_t i = 0; i < MEMBER_HOSTS; i++) {
        struct erlang_node *peer = platform_node(i);
        struct neighbour *other = &node->neighbours.others[i];

        if (other->run != 0 && other->run != worker_run(peer->worker)) {
            other->run = 0;
            other->look.size = 0;
            other->is_unsent = false;
        }
        if (peer == node || !platform_carries(node, peer)) {
            continue;
        }
        if (other->run == 0) {
            other->run = peer->run;
            tell_soon(node);
        }
        if (other->is_unsent && peer->neighbours.others[own].run == node->run) {
            other->is_unsent = false;
            receive(peer, own, &node->neighbours.told);
        }
    }
}

void neighbours_member_ready(struct erlang_node *node)
{
    const struct look *mine = &node->neighbours.look;

    if (mine->size > 0 && (mine->rows != ROWS_NONE ||
                           term_is(look_get(mine, "awaits_init"), "true"))) {
        tell_soon(node);
    }
}

/* --- The process ---------------------------------------------------------- */

static void run(struct erlang_node *node)
{
    struct neighbours *state = &node->neighbours;

    while (node->run != 0) {
        process_collect_garbage();
        if (world.now_ms >= state->choose_ms) {
            choose(node);
        } else if (world.now_ms >= state->tell_ms) {
            tell(node);
        } else if (state->has_news) {
            state->has_news = false;
            consider(node);
        } else {
            process_sleep_until(u64_min(state->choose_ms, state->tell_ms));
        }
    }
}

/* Only with `peers` does a file say that a directory still counts as empty. */
void neighbours_start(struct erlang_node *node)
{
    const bool waits =
        world.shape.discovery != DISCOVERY_NONE &&
        (node->member->member_id == 0 ||
         (node->is_disk_unused && world.shape.discovery == DISCOVERY_PEERS));

    node->is_disk_unused = waits;
    node->neighbours = (struct neighbours){
        .choose_ms = NEVER, .waits = waits, .started_ms = world.now_ms};
    tell_soon(node);
    if (waits) {
        tell_agent(node, &(struct lease_event){.kind = ON_BIND,
                                               .cluster = LEASE_UNDECIDED});
    }
    process_spawn(&node->neighbours_process, run);
}
