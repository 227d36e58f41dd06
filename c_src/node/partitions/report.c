/* SPDX-License-Identifier: Apache-2.0
 * Compares reachable nodes with the expected ones. Expected are the members,
 * the workers with a lease, and the nodes of `expected_nodes`, until
 * set_expected_nodes replaces them. A member that has left isn't expected.
 * Missing are members that this one can't reach, and workers of which no member
 * on this side has a sign of life. */
#include "api/partition_report.h"
#include "api/results.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/match.h"
#include "etf/writer.h"
#include "node/membership/membership.h"
#include "node/partitions/internal.h"

static_assert((int)SETTINGS_NODES_MAX <= (int)API_NODES_MAX,
              "find_names() has room for either list");

/* --- Workers -------------------------------------------------------------- */

static bool is_agent_heard(const struct node *node, const struct agent *agent)
{
    uint64_t silence_ms = u64_minus(node->now_ms, agent->sign_ms);

    return agent->link != NULL &&
           (silence_ms < PARTITIONS_WORKER_MS ||
            (silence_ms < REACH_STOPPED_MS && agent->acked_ms != 0 &&
             u64_minus(node->now_ms, agent->acked_ms) < REACH_ANSWERED_MS));
}

/* Returns whether a worker with a lease is reached. A worker of another member
 * counts as reached while that member is heard, even indirectly. */
static bool is_reached(const struct node *node, const struct worker *worker)
{
    const struct reach *reach = &node->partitions->reach;
    const struct agent *agent;

    if (worker->member == node->self->id) {
        agent = agents_find(node, worker->name);
        return agent != NULL && is_agent_heard(node, agent);
    }
    for (uint32_t i = 0; i < reach->count; i++) {
        if (reach->peers[i].id == worker->member) {
            return (reach->matrix.known & (1U << i)) != 0;
        }
    }
    return false;
}

/* An iterator over all expected nodes that are not members. */
struct walk {
    size_t position;
    struct term_iterator set;
    uint32_t configured; /* position in the setting */
    bool is_among_set;
};

static struct walk walk_begin(const struct node *node)
{
    return (struct walk){.set = term_elements(node->partitions->expected)};
}

static bool next_named(const struct node *node, struct walk *walk,
                       struct bytes *ret_name)
{
    const struct settings *settings = node->settings;

    if (node->partitions->expected.size > 0) {
        return term_next(&walk->set) &&
               TERM_MATCH(walk->set.value, AS_ATOM(ret_name)) == 0;
    }
    if (walk->configured == settings->expected_nodes_count) {
        return false;
    }
    *ret_name =
        bytes_of_string(settings->expected_nodes[walk->configured++].name);
    return true;
}

static bool next_of_set(const struct node *node, struct walk *walk,
                        struct bytes *ret_name)
{
    walk->is_among_set = true;
    while (next_named(node, walk, ret_name)) {
        const struct worker *worker =
            registry_worker(&node->machine.registry, *ret_name);

        if ((worker == NULL || worker->lease == 0) &&
            members_by_name(&node->members, *ret_name) == NULL) {
            return true;
        }
    }
    return false;
}

static bool walk_next(const struct node *node, struct walk *walk,
                      struct bytes *ret_name, bool *ret_is_reached)
{
    const struct worker *worker;

    while (!walk->is_among_set &&
           (worker = map_next(&node->machine.registry.workers,
                              &walk->position)) != NULL) {
        if (worker->lease != 0) {
            *ret_name = worker->name;
            *ret_is_reached = is_reached(node, worker);
            return true;
        }
    }
    *ret_is_reached = false;
    return next_of_set(node, walk, ret_name);
}

void partitions_each_missing(const struct node *node,
                             partitions_missing_cb *missing, void *arg)
{
    struct walk walk = walk_begin(node);
    struct bytes name;
    bool is_there;

    while (walk_next(node, &walk, &name, &is_there)) {
        if (!is_there) {
            missing(arg, name, !walk.is_among_set);
        }
    }
}

/* --- Members -------------------------------------------------------------- */

static uint16_t links_of(const struct reach *reach, uint64_t id)
{
    const struct reach_peer *peer = reach_peer(reach, id);

    return peer == NULL ? 0 : reach->matrix.links[peer - reach->peers];
}

bool partitions_reaches(const struct node *node, const struct member *member)
{
    const struct reach *reach = &node->partitions->reach;
    const struct reach_peer *peer = reach_peer(reach, member->id);

    return peer != NULL && (links_of(reach, node->self->id) &
                            (1U << (peer - reach->peers))) != 0;
}

bool partitions_next_apart(const struct node *node, uint32_t *position,
                           const struct member **ret_one,
                           const struct member **ret_other)
{
    const struct reach *reach = &node->partitions->reach;
    uint16_t near = links_of(reach, node->self->id);

    /* All pairs, one number for each. */
    for (; *position < reach->count * reach->count; (*position)++) {
        uint32_t i = *position / reach->count;
        uint32_t j = *position % reach->count;

        if (i < j && (near & (1U << i)) != 0 && (near & (1U << j)) != 0 &&
            (reach->matrix.links[i] & (1U << j)) == 0) {
            *ret_one = members_by_id(&node->members, reach->peers[i].id);
            *ret_other = members_by_id(&node->members, reach->peers[j].id);
            (*position)++;
            return *ret_one != NULL && *ret_other != NULL;
        }
    }
    return false;
}

/* The reports of a member that has just connected may not have arrived yet. */
static bool is_newly_up(const struct node *node, const struct member *member)
{
    return node->now_ms - member->changed_ms < REACH_ROW_MS;
}

uint32_t partitions_failure_tolerance(const struct node *node)
{
    const struct reach *reach = &node->partitions->reach;
    const struct membership *now = consensus_membership(node);
    uint32_t majority = now->voter_count / 2 + 1;
    uint32_t together = 0;
    uint16_t settled = 0;
    struct reach_view view = {.group_count = 0};

    for (uint32_t i = 0; i < now->voter_count; i++) {
        const struct member *member =
            members_by_id(&node->members, now->voters[i]);
        const struct reach_peer *peer = reach_peer(reach, now->voters[i]);

        if (member == NULL || !member->is_up || member_store_fails(member)) {
            continue;
        }
        if (peer == NULL || is_newly_up(node, member)) {
            together++;
        } else {
            settled |= (uint16_t)(1U << (peer - reach->peers));
        }
    }
    if (settled != 0) {
        reach_groups(reach->matrix.links, settled, &view);
        together += (uint32_t)__builtin_popcount(view.groups[0]);
    }
    return together > majority ? together - majority : 0;
}

/* --- Pictures ------------------------------------------------------------- */

/* Returns the members that have left, as bits of the matrix. */
static uint16_t find_left(const struct node *node)
{
    const struct reach *reach = &node->partitions->reach;
    uint16_t left = 0;

    for (uint32_t i = 0; i < reach->count; i++) {
        if (membership_has_left(node, reach->peers[i].id)) {
            left |= (uint16_t)(1U << i);
        }
    }
    return left;
}

void report_picture(struct node *node, struct partitions_picture *ret_picture)
{
    const struct reach *reach = &node->partitions->reach;
    uint32_t members =
        reach->count - (uint32_t)__builtin_popcount(find_left(node));
    struct partitions_picture picture = {.matrix = reach->matrix,
                                         .expected = members};
    struct walk walk = walk_begin(node);
    struct reach_view view;
    struct bytes name;
    bool is_there;

    reach_view(reach, &view);
    while (walk_next(node, &walk, &name, &is_there)) {
        picture.expected++;
        if (!is_there) {
            picture.missing_workers++;
            picture.missing_hash += members_id_of(name);
        }
    }
    picture.verdict = partition_verdict_of(u32_minus(members, view.together) +
                                               picture.missing_workers,
                                           picture.expected);
    picture.has_quorum = consensus_can_write(node);
    *ret_picture = picture;
}

/* --- Reports -------------------------------------------------------------- */

/* Finds the time in milliseconds until the first worker here stops its
 * sandboxes, unless a renewal is committed. False: no workers. */
static bool find_deadline(struct node *node, uint64_t *ret_ms)
{
    struct agent *agent;
    size_t position = 0;
    bool has_one = false;

    while ((agent = agents_next(node, &position)) != NULL) {
        struct worker *worker =
            registry_worker(&node->machine.registry, agent->worker);
        const struct worker_local *local =
            worker == NULL || worker->lease != agent->lease ||
                    worker->lease == 0
                ? NULL
                : worker_local(node, worker);
        uint64_t end_ms;
        uint64_t left_ms;

        if (local == NULL) {
            continue;
        }
        end_ms = local->renewed_ms + node->settings->ttl_owner_ms;
        left_ms = u64_minus(end_ms, node->now_ms);
        if (!has_one || left_ms < *ret_ms) {
            *ret_ms = left_ms;
        }
        has_one = true;
    }
    return has_one;
}

struct names {
    struct bytes *all;
    size_t count;
    struct bytes *missing;
    size_t missing_count;
};

static void add_name(struct names *names, struct bytes name, bool is_missing)
{
    names->all[names->count++] = name;
    if (is_missing) {
        names->missing[names->missing_count++] = name;
    }
}

static void fill_names(struct node *node, const struct reach_view *view,
                       struct names *names)
{
    const struct reach *reach = &node->partitions->reach;
    struct walk walk = walk_begin(node);
    struct bytes name;
    bool is_there;

    for (uint32_t i = 0; i < reach->count; i++) {
        const struct member *member =
            members_by_id(&node->members, reach->peers[i].id);

        if (member != NULL && !membership_has_left(node, member->id)) {
            add_name(names, member->name, (view->missing & (1U << i)) != 0);
        }
    }
    while (walk_next(node, &walk, &name, &is_there)) {
        add_name(names, name, !is_there);
    }
}

/* Returns ERR_NOMEM, also in `result`. */
static int find_names(struct node *node, const struct reach_view *view,
                      struct names *names, struct buf *result)
{
    size_t most = MEMBERS_MAX + REGISTRY_WORKERS_MAX + API_NODES_MAX;

    *names =
        (struct names){.all = mem_alloc_array(most, sizeof(struct bytes)),
                       .missing = mem_alloc_array(most, sizeof(struct bytes))};
    if (names->all == NULL || names->missing == NULL) {
        mem_free(names->all);
        mem_free(names->missing);
        result->error = ERR_NOMEM;
        return ERR_NOMEM;
    }
    fill_names(node, view, names);
    return 0;
}

static void close_names(struct names *names)
{
    mem_free(names->all);
    mem_free(names->missing);
}

void report_put(struct node *node, struct buf *result)
{
    const struct partitions *partitions = node->partitions;
    const struct reach *reach = &partitions->reach;
    struct partition_report report = {
        .verdict = partition_verdict_name(
            (enum partition_verdict)partitions->picture.verdict),
        .since_ms = u64_minus(node->now_ms, partitions->since_ms),
        .has_quorum = partitions->picture.has_quorum != 0,
        .member_count = reach->count,
        .one_way = reach->matrix.one_way};
    struct reach_view view;
    struct names names;

    reach_view(reach, &view);
    if (find_names(node, &view, &names, result) != 0) {
        return;
    }
    for (uint32_t i = 0; i < reach->count; i++) {
        const struct reach_peer *peer = &reach->peers[i];
        const struct member *member = members_by_id(&node->members, peer->id);

        report.members[i].name =
            member == NULL ? bytes_of(NULL, 0) : member->name;
        report.members[i].has_rtt =
            reach_rtt(peer, &report.members[i].rtt_last_us,
                      &report.members[i].rtt_median_us);
    }
    report.expected = names.all;
    report.expected_count = names.count;
    report.missing = names.missing;
    report.missing_count = names.missing_count;
    report.groups = view.groups;
    report.group_count = view.group_count;
    report.unheard = (uint16_t)(view.unheard & ~find_left(node));
    report.has_deadline =
        !report.has_quorum && find_deadline(node, &report.deadline_ms);
    partition_report_put(result, &report);
    close_names(&names);
}

void report_put_expected(struct node *node, struct buf *result)
{
    struct reach_view view;
    struct names names;

    reach_view(&node->partitions->reach, &view);
    if (find_names(node, &view, &names, result) == 0) {
        results_put_nodes(result, names.all, names.count);
        close_names(&names);
    }
}

int report_expect(struct node *node, struct bytes nodes)
{
    uint8_t *copy = mem_alloc(nodes.size);

    if (copy == NULL) {
        return ERR_NOMEM;
    }
    memcpy(copy, nodes.data, nodes.size);
    mem_free((void *)(uintptr_t)node->partitions->expected.data);
    node->partitions->expected = bytes_of(copy, nodes.size);
    return 0;
}

/* --- Calls ---------------------------------------------------------------- */

static void put_expectation(struct node *node, const struct api_request *api,
                            struct buf *result)
{
    int rv = report_expect(node, api->nodes);

    if (rv == 0) {
        results_put_ok(result);
    } else {
        results_put_error_code(result, rv);
    }
}

static void put_verdict(struct node *node, const struct api_request *api,
                        struct buf *result)
{
    (void)api;
    etf_put_atom(result, partition_verdict_name(partitions_verdict(node)));
}

static void put_report(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    (void)api;
    report_put(node, result);
}

static void put_expected(struct node *node, const struct api_request *api,
                         struct buf *result)
{
    (void)api;
    report_put_expected(node, result);
}

const struct handler report_handlers[] = {
    {.type = API_DETECT_PARTITION, .answer = put_verdict},
    {.type = API_PARTITION_REPORT, .answer = put_report},
    {.type = API_EXPECTED_NODES, .answer = put_expected},
    {.type = API_SET_EXPECTED_NODES, .answer = put_expectation},
    {.type = API_SUBSCRIBE, .answer = subscribers_add},
    {.type = API_UNSUBSCRIBE, .answer = subscribers_remove},
    {0},
};
