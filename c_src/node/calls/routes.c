/* SPDX-License-Identifier: Apache-2.0
 * Chooses where a call is answered: by this member, the leader, or the next
 * leader. While this cluster merges into another one (registry/merges.h),
 * calls wait for the end of that. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/calls/internal.h"

/* How long calls wait for a leader, in election timeouts since the last
 * majority or the start. */
enum { ELECTIONS_WAITED = 3, ELECTIONS_WAITED_TOGETHER = 10 };

static struct link *leader_link(const struct node *node)
{
    return links_member(node, consensus_leader(node));
}

/* Returns whether calls should wait for the next leader. Reachable voters will
 * elect one, maybe after several elections. If too many voters are known to be
 * gone, waiting is useless. */
static bool may_have_leader_soon(const struct node *node)
{
    uint64_t seen_ms = node->calls->quorum_seen_ms;
    uint64_t elections = 0;

    if (seen_ms < node->started_ms) {
        seen_ms = node->started_ms; /* the members may start together */
    }
    switch (parts_majority(node)) {
    case MAJORITY_THERE:
        elections = ELECTIONS_WAITED_TOGETHER;
        break;
    case MAJORITY_IN_DOUBT:
        elections = ELECTIONS_WAITED;
        break;
    case MAJORITY_GONE:
        break;
    }
    return node->now_ms <
           seen_ms + elections * node->settings->election_timeout_ms;
}

/* Refuses a call for lack of a majority, unless a part can answer it without
 * one. */
static void refuse(struct node *node, struct request *request)
{
    if (request->is_unknown) {
        request_fail(node, request, ERR_TIMEOUT);
    } else if (!parts_without_quorum(node, request)) {
        request_fail(node, request, ERR_NO_QUORUM);
    }
}

/* A call that may have been carried out waits for a leader until its timeout.
 * That of a long poll is too far away: its caller should ask another member. */
static bool outwaits_outage(const struct request *request)
{
    return request->is_unknown && !request_is_long_poll(request);
}

/* Lets a call wait for a leader. */
static void park(struct node *node, struct request *request)
{
    if (!outwaits_outage(request) && !may_have_leader_soon(node)) {
        refuse(node, request);
        return;
    }
    request->is_parked = true;
    request_phase(node, request, PHASE_AWAIT_LEADER);
    list_append(&node->calls->waiting_leader, &request->queue);
}

void request_fail_or_park(struct node *node, struct request *request, int err)
{
    if (request->is_unknown && retries_may(node, request)) {
        park(node, request);
    } else {
        request_fail(node, request, request->is_unknown ? ERR_TIMEOUT : err);
    }
}

/* With `postgres_failover`, a cluster has to find out which sandboxes exist,
 * and may have to adopt them. Until then an id would look new, and a listing
 * would be incomplete. While the registry is incomplete, a call about one id
 * has that id adopted (evicted.c), so only listings wait. */
bool routes_lacks_sandboxes(const struct node *node,
                            const struct api_request *api)
{
    const struct database *database = &node->machine.database;
    bool is_listing = api->type == API_SANDBOXES || api->type == API_LOCKS;

    if (node->machine.registry.is_incomplete) {
        return is_listing && api->worker.size == 0;
    }
    return node->settings->postgres_failover &&
           (database->key == 0 || database->is_adopting) &&
           (api->id.size > 0 || is_listing) &&
           api->function->right != RIGHT_MANAGE;
}

/* Returns whether a successor may have made the answer wrong. Operators can
 * still inspect and manage the cluster. */
static bool may_be_superseded(const struct node *node,
                              const struct api_request *api)
{
    enum security_right right = api->function->right;

    return !node_may_serve(node, 0) && api->route != API_LOCAL &&
           api->type != API_STATUS && right != RIGHT_MANAGE &&
           right != RIGHT_AGENT &&
           (right != RIGHT_READ || api->route == API_READ || api->id.size > 0);
}

/* Returns true if the call waits for the database, or has failed. */
static bool awaits_database(struct node *node, struct request *request)
{
    if (!routes_lacks_sandboxes(node, &request->api) &&
        !may_be_superseded(node, &request->api)) {
        return false;
    }
    if (node->is_database_down && consensus_has_quorum(node)) {
        request_fail_or_park(node, request, ERR_STORE);
    } else {
        park(node, request);
    }
    return true;
}

/* Returns whether a new cluster has its members, so that its leader is about to
 * complete the bootstrap. */
static bool has_first_members(const struct node *node)
{
    uint32_t count = members_up(&node->members);

    /* Spare members, and those without a vote, count as well. */
    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        count += link->member == NULL && link->join_ms != 0;
    }
    return count >= node->machine.awaited_members &&
           count >= node->settings->cluster_size && !node_is_unfounded(node) &&
           !mode_is_merging(&node->machine);
}

void request_await_members(struct node *node, struct request *request)
{
    if (has_first_members(node)) {
        park(node, request);
    } else {
        request_fail(node, request, ERR_NO_QUORUM);
    }
}

/* Returns whether any member answers the call after a linearizable read. During
 * a merge the states may be in use in the other cluster already. */
static bool is_read(const struct node *node, const struct request *request)
{
    return request->api.route == API_READ ||
           (handler_of(node, &request->api)->reads_here &&
            !mode_is_merging(&node->machine));
}

static void go_on_after_read(struct node *node, struct request *request)
{
    if (awaits_database(node, request)) {
        return;
    }
    if (is_read(node, request) && request->api.type != API_STATUS &&
        node_awaits_members(node)) {
        /* Other nodes may be another new cluster, with a majority as well. */
        request_await_members(node, request);
    } else {
        request_at_read(node, request);
    }
}

static void was_read(struct node *node, struct consensus_read *read, int rv)
{
    struct request *request =
        LIST_ENTRY(&read->link, struct request, read.link);

    if (rv == 0) {
        go_on_after_read(node, request);
    } else if (rv == ERR_TIMEOUT) {
        /* The entry was committed, but doesn't arrive here. */
        request_fail(node, request,
                     request->is_unknown ? ERR_TIMEOUT : ERR_NO_QUORUM);
    } else if (is_read(node, request)) {
        request_retry_read(node, request);
    } else if (request->id.number != 0) {
        request_again(node, request);
    } else {
        request_fail(node, request, ERR_NO_QUORUM);
    }
}

void request_read(struct node *node, struct request *request)
{
    if (request->is_unknown) {
        request->read.index_min = consensus_settle(node);
    }
    request_phase(node, request, PHASE_READ);
    request->read.done = was_read;
    consensus_read(node, &request->read);
}

static bool is_creation(const struct node *node, const struct api_request *api)
{
    enum command_type command = handler_of(node, api)->command;

    return command == COMMAND_CLAIM || command == COMMAND_REGISTER ||
           command == COMMAND_LOCK || api->type == API_BACKUP_IMPORT;
}

static void lead(struct node *node, struct request *request)
{
    if (command_may_begin(&node->machine) && is_creation(node, &request->api) &&
        parts_delay_creations(node)) {
        park(node, request);
    } else {
        handler_of(node, &request->api)->lead(node, request);
    }
}

/* Continues a repeated call, after everything was applied that the log had when
 * the call arrived. */
static void lead_again(struct node *node, struct request *request)
{
    if (!retries_answer(node, request)) {
        request->is_unknown = false;
        request->attempts = 0;
        lead(node, request);
    }
}

/* A forwarded call may have waited here while this member lost the leadership
 * and won it again. Its sender repeats it in the new term, and may answer that
 * it had no effect, so this attempt must not have one (retries.c). */
static bool drops_outdated(struct node *node, struct request *request)
{
    if (request->call != NULL || request->id.number == 0 ||
        request->forward_term == consensus_term(node)) {
        return false;
    }
    if (request->link != NULL) {
        forwards_decline(node, request->link, request->forward_number, true);
    }
    request_drop(node, request);
    return true;
}

void request_at_read(struct node *node, struct request *request)
{
    const struct handler *handler = handler_of(node, &request->api);

    if (request->call == NULL && request->link == NULL) {
        /* The member that forwarded it repeats it, maybe with another leader.
         * So this attempt must not change anything any more. */
        request_drop(node, request);
        return;
    }
    if (drops_outdated(node, request) ||
        evicted_holds(node, request, request_at_read)) {
        return;
    }
    if (request->is_unknown) {
        lead_again(node, request);
        return;
    }
    if (starts_hold(node, request)) {
        return;
    }
    if (handler->at_read != NULL) {
        handler->at_read(node, request);
        return;
    }
    handler->answer(node, &request->api, result_begin(node));
    request_finish(node, request);
}

/* Returns whether the call is one of those that make a new cluster complete. */
static bool is_about_members(const struct request *request)
{
    return request->api.function->right == RIGHT_MANAGE;
}

/* Starts a call again, now that this member has applied the log. */
static void caught_up(struct node *node, struct consensus_read *read, int rv)
{
    struct request *request =
        LIST_ENTRY(&read->link, struct request, read.link);

    if (request->call == NULL && request->link == NULL) {
        request_drop(node, request); /* as in request_at_read() */
    } else if (rv == ERR_TIMEOUT) {
        request_fail(node, request, ERR_NO_QUORUM);
    } else if (rv != 0) {
        park(node, request);
    } else {
        request_start(node, request);
    }
}

static void start_as_leader(struct node *node, struct request *request)
{
    if (request->is_unknown) {
        request_read(node, request);
    } else if (consensus_has_quorum(node) && !consensus_is_caught_up(node)) {
        /* Handlers decide by the registry, such as where a state is stored.
         * That of a new leader is out of date, or empty after a restart. */
        request_phase(node, request, PHASE_READ);
        request->read.done = caught_up;
        consensus_read(node, &request->read);
    } else if (node_awaits_members(node) && !is_about_members(request)) {
        request_await_members(node, request);
    } else if (consensus_has_quorum(node) && !mode_is_merging(&node->machine)) {
        if (!evicted_holds(node, request, request_start) &&
            !starts_hold(node, request)) {
            lead(node, request);
        }
    } else {
        park(node, request);
    }
}

/* Begins a linearizable read. Any member can answer, once the leader has told
 * it which index to apply first. */
static void start_read(struct node *node, struct request *request)
{
    if (!mode_has_departed(&node->machine) &&
        (consensus_is_leader(node) || leader_link(node) != NULL)) {
        request_read(node, request);
    } else {
        request_retry_read(node, request);
    }
}

void request_retry_read(struct node *node, struct request *request)
{
    if (request->api.type == API_STATUS) {
        /* A member reports its status with or without a majority. */
        request_fail(node, request, ERR_NO_QUORUM);
    } else {
        park(node, request);
    }
}

/* Returns whether a call needs the cluster's log. The others concern the member
 * itself: its status, its links, or the cluster that it is to join. */
static bool needs_log(const struct api_request *api)
{
    static const bool listed[API_TYPES] = {
        [API_SANDBOXES] = true,     [API_LOCKS] = true,
        [API_REPLICA_SETS] = true,  [API_ASK_ABOUT_JOBS] = true,
        [API_CHANGE_JOBS] = true,   [API_BACKUP_EXPORT] = true,
        [API_BACKUP_STORED] = true, [API_MERGE_COPIES] = true,
        [API_MERGE_SUSPEND] = true, [API_MERGE_DEPART] = true,
        [API_MERGE_REMAIN] = true,  [API_MERGE_STAY] = true};
    enum api_route route = api->function->route;

    return listed[api->type] || api->id.size > 0 || route == API_LEADER ||
           (route == API_READ && api->type != API_STATUS);
}

/* Returns true if a member that isn't ready has answered from memory, or lets
 * the call wait for a leader, like other calls right after a start. */
static bool answers_early(struct node *node, struct request *request)
{
    if (!absence_needs_log(node, &request->api) ||
        !handler_answer(node, &request->api, result_begin(node))) {
        return false;
    }
    if (absence_is_premature(node, &request->api)) {
        result_end(node);
        park(node, request);
    } else {
        request_finish(node, request);
    }
    return true;
}

void request_start(struct node *node, struct request *request)
{
    const struct handler *handler = handler_of(node, &request->api);
    struct link *leader;

    if (drops_outdated(node, request)) {
        return;
    }
    /* After a start or a join, the floor may be among the entries to come. */
    if (!node_is_at_floor(node) && needs_log(&request->api)) {
        park(node, request);
        return;
    }
    if (request->api.wait_ms > 0 && !long_polls_admit(node, request)) {
        request_fail(node, request,
                     request->is_unknown ? ERR_TIMEOUT : ERR_BUSY);
        return;
    }
    if (awaits_database(node, request) || answers_early(node, request)) {
        return;
    }
    if (is_read(node, request)) {
        start_read(node, request);
        return;
    }
    if (handler->start != NULL) {
        if (!evicted_holds(node, request, request_start)) {
            handler->start(node, request);
        }
        return;
    }
    if (request->api.route == API_LOCAL) { /* it needs evicted entries */
        request_at_read(node, request);
        return;
    }
    request->is_handled_here = false;
    retries_give_id(node, request);
    if (consensus_is_leader(node)) {
        start_as_leader(node, request);
        return;
    }
    if (request->call == NULL) {
        request_again(node, request);
        return;
    }
    leader = leader_link(node);
    if (leader == NULL || consensus_term(node) <= request->refused_term) {
        park(node, request);
    } else {
        forwards_pass(node, request, leader);
    }
}

/* Returns whether this member keeps the call. A leader that refuses a command
 * is overloaded, or transfers the leadership. */
static bool is_to_wait(const struct node *node, const struct request *request)
{
    return !node->is_stopping &&
           (consensus_is_leader(node) ||
            (request->call != NULL && retries_may(node, request)));
}

void request_again(struct node *node, struct request *request)
{
    if (is_to_wait(node, request)) {
        request->is_unknown = request->id.number != 0;
        park(node, request);
    } else if (request->call != NULL) {
        request_fail(node, request, ERR_NO_QUORUM);
    } else {
        if (request->link != NULL) {
            forwards_decline(node, request->link, request->forward_number,
                             true);
        }
        request_drop(node, request);
    }
}

/* Takes back the calls that were forwarded to a lost or deposed leader, and
 * sends them to the next one. `member` 0: all calls forwarded in another
 * term. */
static void take_back(struct node *node, uint64_t member)
{
    struct list lost;
    struct list *first;
    struct request *request;
    size_t position = 0;

    list_init(&lost);
    while ((request = map_next(&node->calls->requests, &position)) != NULL) {
        if (request->passed_to != 0 &&
            (member == 0 ? request->passed_term != consensus_term(node) &&
                               retries_may(node, request)
                         : request->passed_to == member)) {
            list_remove(&request->queue);
            list_append(&lost, &request->queue);
        }
    }
    while ((first = list_take_first(&lost)) != NULL) {
        request = LIST_ENTRY(first, struct request, queue);
        request->passed_to = 0;
        request->is_unknown = request->id.number != 0;
        if (!retries_may(node, request)) {
            request_fail(node, request, ERR_TIMEOUT);
        } else {
            park(node, request);
        }
    }
}

void routes_member_lost(struct node *node, uint64_t member)
{
    take_back(node, member);
}

/* Sends waiting calls to the current leader. */
static void start_parked(struct node *node)
{
    bool has_leader = consensus_is_leader(node) || leader_link(node) != NULL;
    struct list again;
    struct list *first;
    bool may_wait;

    if (list_is_empty(&node->calls->waiting_leader)) {
        return;
    }
    may_wait = may_have_leader_soon(node);
    list_init(&again);
    list_append_all(&again, &node->calls->waiting_leader);
    while ((first = list_take_first(&again)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);

        if (has_leader && consensus_term(node) > request->refused_term) {
            request->is_parked = false;
            request_start(node, request);
        } else if (!outwaits_outage(request) && !may_wait) {
            refuse(node, request);
        } else {
            list_append(&node->calls->waiting_leader, first);
        }
    }
}

void requests_turn(struct node *node)
{
    uint64_t leader = consensus_leader(node);
    uint64_t term = consensus_term(node);

    audited_turn(node);
    long_polls_turn(node);
    if (leader == 0 || !node_is_at_floor(node) ||
        (leader == node->calls->routed_leader &&
         term == node->calls->routed_term)) {
        return;
    }
    if (consensus_is_leader(node) || leader_link(node) != NULL) {
        node->calls->routed_leader = leader;
        node->calls->routed_term = term;
        take_back(node, 0);
        start_parked(node);
        parts_leader_known(node);
    }
}

void routes_tick(struct node *node)
{
    if (consensus_has_quorum(node)) {
        node->calls->quorum_seen_ms = node->now_ms;
    } else if (consensus_has_stuck_reads(node) && !may_have_leader_soon(node)) {
        consensus_fail_stuck_reads(node);
    }
    start_parked(node);
}
