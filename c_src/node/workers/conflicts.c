/* SPDX-License-Identifier: Apache-2.0
 * Conflict copies: the last states of duplicates, saved by their agents before
 * they end them (docs/guides/conflicts.md). The log has a record of each copy.
 * Replicas store its state, like that of a sandbox, under the key of the
 * copy. */
#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "etf/build.h"
#include "node/consensus/member_clocks.h"
#include "node/workers/internal.h"
#include "registry/conflict_copies.h"

enum {
    COPY_AGE_MAX_S = 7 * 24 * 3600,
    COPY_SEQ = 1, /* a copy is written once */
};

/* Fills in an operation on the state of a copy. `key` is a buffer of the
 * caller, needed until states_start() returns. */
static void fill(struct state_request *state, const struct request *request,
                 const struct copy *copy, uint8_t key[REGISTRY_COPY_KEY_SIZE])
{
    registry_copy_key(copy->number, key);
    states_address(state, bytes_of(key, REGISTRY_COPY_KEY_SIZE),
                   registry_replica_set_of_copy(copy));
    state->deadline_ms = request->deadline.key;
    state->user = request->number;
}

/* --- Saving copies -------------------------------------------------------- */

void conflicts_write(struct node *node, struct request *request,
                     const struct copy *copy, const struct state_request *write)
{
    uint8_t key[REGISTRY_COPY_KEY_SIZE];
    struct state_request filled = *write;
    int rv;

    filled.type = STATE_WRITE;
    filled.epoch = copy->number;
    filled.seq = COPY_SEQ;
    request->epoch = copy->number;
    fill(&filled, request, copy, key);
    rv = states_start(node, &filled);
    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

static void conflicts_kept(struct node *node, struct request *request,
                           const struct command_result *result)
{
    const struct state_request write = {.value = request->api.state,
                                        .blob = request->blob,
                                        .has_crc = request->has_crc,
                                        .crc = request->crc};
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);
    const struct copy *copy;
    int rv = result->rv;

    if (rv == ERR_STALE_EPOCH && sandbox == NULL) {
        rv = ERR_NOT_FOUND; /* removed since the first attempt */
    }
    if (rv == ERR_STALE_EPOCH) {
        results_put_stale_epoch(result_begin(node), sandbox->epoch);
        request_finish(node, request);
        return;
    }
    copy =
        rv == 0 ? registry_copy(&node->machine.registry, result->epoch) : NULL;
    if (copy == NULL) {
        request_fail(node, request, rv != 0 ? rv : ERR_NOT_FOUND);
        return;
    }
    conflicts_write(node, request, copy, &write);
}

static void conflicts_stored(struct node *node, struct request *request,
                             const struct state_completion *done)
{
    /* ERR_STALE_VERSION: an earlier attempt of this call has written it. */
    if (done->rv != 0 && done->rv != ERR_STALE_VERSION) {
        request_fail(node, request, done->rv);
        return;
    }
    results_put_ok_tuple(result_begin(node), 2);
    etf_put_u64(&node->result.term, request->epoch);
    request_finish(node, request);
}

static void conflicts_keep(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    struct command command = {.type = COMMAND_KEEP,
                              .request = request->id,
                              .id = api->id,
                              .epoch = api->epoch,
                              .copy.about = api->meta,
                              .copy.size = api->state.size,
                              .copy.time_s = sys_wall_s()};

    command.replica_count =
        (uint8_t)sandboxes_choose_replicas(node, api, command.replicas);
    request_propose(node, request, &command, conflicts_kept);
}

/* --- Reading, restoring and discarding copies ----------------------------- */

static void conflicts_read(struct node *node, struct request *request)
{
    const struct copy *copy =
        registry_copy(&node->machine.registry, request->api.copy);
    struct state_request read = {.type = STATE_READ};
    uint8_t key[REGISTRY_COPY_KEY_SIZE];
    int rv;

    if (copy == NULL || !bytes_equal(copy->id, request->api.id)) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    fill(&read, request, copy, key);
    rv = states_start(node, &read);
    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

static void conflicts_changed(struct node *node, struct request *request,
                              const struct command_result *result)
{
    struct sandbox *sandbox = result->sandbox;

    if (result->rv == ERR_STALE_EPOCH && sandbox != NULL) {
        results_put_stale_epoch(result_begin(node), sandbox->epoch);
        request_finish(node, request);
    } else if (result->rv == ERR_IN_USE && sandbox != NULL) {
        results_put_locked(result_begin(node), sandbox);
        request_finish(node, request);
    } else if (result->rv != 0 || request->api.type != API_RESTORE_COPY) {
        request_acknowledge(node, request, result);
    } else if (sandbox == NULL) {
        request_fail(node, request, ERR_NOT_FOUND);
    } else if (sandbox->is_restoring) {
        sandboxes_wait(node, request, sandbox);
    } else {
        results_put_ok_sandbox(result_begin(node), sandbox);
        request_finish(node, request);
    }
}

static void conflicts_change(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    struct command command = {.type = handler_of(node, api)->command,
                              .request = request->id,
                              .id = api->id,
                              .epoch = api->epoch,
                              .copy.number = api->copy,
                              .copy.how = (uint8_t)api->how};

    if (api->type == API_RESTORED) {
        command.copy.outcome = api->meta;
    }
    request_propose(node, request, &command, conflicts_changed);
}

/* --- Duplicates ----------------------------------------------------------- */

void conflicts_not_owner(struct node *node, const struct agent *agent,
                         const struct command *running,
                         const struct sandbox *sandbox)
{
    struct buf *body = result_begin(node);
    struct term_map map = term_map_begin(body);

    pair_binary(&map, "id", running->id);
    pair_atom(&map, "mode",
              sandbox == NULL ? "none" : registry_mode_name(sandbox->mode));
    pair_u64(&map, "epoch", running->epoch);
    pair_atom(&map, "reason", "not_owner");
    pair_key(&map, "owner_epoch");
    if (sandbox == NULL) {
        etf_put_atom(body, "none");
    } else {
        etf_put_u64(body, sandbox->epoch);
    }
    agent_order(node, agent, "stop", &map);
    log_line(LOG_WARN, "not_owner", "worker=%.*s epoch=%llu owner_epoch=%llu",
             (int)agent->worker.size, agent->worker.data,
             (unsigned long long)running->epoch,
             (unsigned long long)(sandbox == NULL ? 0 : sandbox->epoch));
}

void conflicts_ask_agents(struct node *node, struct bytes id)
{
    struct agent *agent;
    size_t position = 0;

    while ((agent = map_next(&node->workers->agents, &position)) != NULL) {
        struct term_map map = agent_body(node, agent);

        pair_binary(&map, "id", id);
        agent_send(node, agent, "running");
    }
}

static void conflicts_look(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;

    if (registry_sandbox(&node->machine.registry, api->id) == NULL) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member != node->self) {
            links_send_member(node, member->id, "running", api->id);
        }
    }
    conflicts_ask_agents(node, api->id);
    request_ok(node, request);
}

/* --- Events and ticks ----------------------------------------------------- */

void conflicts_event(struct node *node, const struct command_event *event)
{
    const struct copy *copy = event->copy;
    uint8_t key[REGISTRY_COPY_KEY_SIZE];

    if (event->type == EVENT_COPY_KEPT && copy->kind != COPY_MOVES) {
        log_line(
            LOG_INFO, "conflict_copy_kept", "copy=%llu epoch=%llu size=%llu",
            (unsigned long long)copy->number, (unsigned long long)copy->epoch,
            (unsigned long long)copy->size);
    }
    if (event->type != EVENT_COPY_DROPPED) {
        return;
    }
    if (copy->kind != COPY_MOVES) {
        log_line(LOG_INFO, "conflict_copy_dropped", "copy=%llu",
                 (unsigned long long)copy->number);
    }
    registry_copy_key(copy->number, key);
    if (states_forget(node, bytes_of(key, sizeof(key)), copy->number,
                      event->index) != 0) {
        log_line(LOG_WARN, "state_left_behind", "copy=%llu",
                 (unsigned long long)copy->number);
    }
}

static const struct copy *oldest_duplicate(const struct registry *registry)
{
    if (registry->duplicate_count == 0) {
        return NULL;
    }
    LIST_FOREACH (link, &registry->copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (copy->kind == COPY_OF_DUPLICATE) {
            return copy;
        }
    }
    ensure_unreachable();
}

void conflicts_tick(struct node *node)
{
    const struct copy *oldest = oldest_duplicate(&node->machine.registry);
    struct command command = {.type = COMMAND_DISCARD};
    uint64_t since_s = node->machine.backups.restored_ms / 1000;
    uint64_t now_s;

    /* A restore counts its copies, and their time starts again at its end. */
    if (oldest == NULL || mode_is_restoring(&node->machine)) {
        return;
    }
    since_s = oldest->time_s > since_s ? oldest->time_s : since_s;
    now_s = member_clocks_majority(node).earliest_ms / 1000;
    /* A clock that was set back must not delete copies. */
    if (oldest->restore_epoch == 0 && now_s > since_s &&
        now_s - since_s > COPY_AGE_MAX_S) {
        command.id = oldest->id;
        command.copy.number = oldest->number;
        consensus_submit(node, &command);
    }
}

const struct handler conflicts_handlers[] = {
    {.type = API_KEEP_COPY,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_KEEP,
     .lead = conflicts_keep,
     .applied = conflicts_kept,
     .stored = conflicts_stored},
    {.type = API_RESTORE_COPY,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_RESTORE,
     .lead = conflicts_change,
     .applied = conflicts_changed},
    {.type = API_DISCARD_COPY,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_DISCARD,
     .lead = conflicts_change,
     .applied = conflicts_changed},
    {.type = API_DISCARD_COPIES,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_DISCARD_ALL,
     .lead = conflicts_change,
     .applied = conflicts_changed},
    {.type = API_RESTORED,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_RESTORED,
     .lead = conflicts_change,
     .applied = conflicts_changed},
    {.type = API_COPY,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = conflicts_read},
    {.type = API_RESOLVE_DUPLICATES,
     .repeat = HANDLER_AGAIN,
     .lead = conflicts_look},
    {0},
};
