/* SPDX-License-Identifier: Apache-2.0
 * revert_state, on the leader. The earlier state becomes a conflict copy, and
 * the sandbox restarts with it (command/command_copies.c). Its new owner
 * appends it to the history as a new version, and discards the copy.
 *
 *   read the chain ──> fold ──> KEEP ──> write the copy ──> RESTORE ──> it runs
 *
 * Only RESTORE has the call's request id. So a call that is repeated before it
 * leaves an unused copy at worst, and one that is repeated after it has no
 * second effect. */
#include "api/results.h"
#include "api/stored.h"
#include "base/crc32.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "etf/term.h"
#include "node/workers/internal.h"
#include "registry/conflict_copies.h"
#include "registry/releases.h"
#include "registry/servers.h"

enum {
    ABOUT_SIZE_MAX = 96,
    AHEAD_MS = 30000, /* of a caller's clock; clients check by their own */
};

/* Lives as long as its request. */
struct revert {
    struct list link;
    const struct request *request;
    uint64_t created_epoch; /* of the sandbox that was read */
    struct blob *single;    /* held; the chain of one record, or NULL */
};

static struct revert *revert_of(const struct node *node,
                                const struct request *request)
{
    LIST_FOREACH (link, &node->workers->reverts) {
        struct revert *revert = LIST_ENTRY(link, struct revert, link);

        if (revert->request == request) {
            return revert;
        }
    }
    return NULL;
}

static void forget(struct node *node, struct request *request)
{
    struct revert *revert = revert_of(node, request);

    if (revert != NULL) {
        list_remove(&revert->link);
        blob_release(revert->single);
        mem_free(revert);
    }
    request->forget = NULL;
}

static void restored(struct node *node, struct request *request,
                     const struct command_result *result)
{
    struct sandbox *sandbox = result->sandbox;

    if (result->rv != 0 || sandbox == NULL) {
        request_fail(node, request,
                     result->rv != 0 ? result->rv : ERR_NOT_FOUND);
        return;
    }
    node->workers->reverted += !result->is_repeated;
    if (sandbox->is_restoring) {
        sandboxes_wait(node, request, sandbox);
    } else {
        results_put_ok_sandbox(result_begin(node), sandbox);
        request_finish(node, request);
    }
}

static void kept(struct node *node, struct request *request,
                 const struct command_result *result)
{
    const struct registry *registry = &node->machine.registry;
    const struct sandbox *sandbox = registry_sandbox(registry, request->api.id);
    const struct revert *revert = revert_of(node, request);
    const struct copy *copy =
        result->rv == 0 ? registry_copy(registry, result->epoch) : NULL;

    if (copy == NULL || sandbox == NULL || revert == NULL ||
        sandbox->created_epoch != revert->created_epoch) {
        request_fail(node, request,
                     result->rv == ERR_BUSY ? ERR_BUSY : ERR_NOT_FOUND);
        return;
    }
    conflicts_write(node, request, copy,
                    &(struct state_request){.value = blob_bytes(revert->single),
                                            .blob = revert->single});
}

/* Returns whether a server's state has a higher `vsn` than it has in `needed`.
 * The owner checks the servers that a release doesn't list. */
static bool has_newer_vsn(const struct registry *registry,
                          const struct sandbox *sandbox,
                          const struct release_id *needed, struct bytes state)
{
    const struct app *app =
        releases_app(registry, releases_app_of(sandbox->options));
    const struct release *release =
        release_is(needed, &app->next.id) ? &app->next : &app->current;
    uint32_t name = crc32_ieee(registry_module_of(sandbox));
    struct bytes value;
    uint64_t format;

    if (TERM_MATCH_TUPLE(state, IS_ATOM("quorate_server"),
                         AS_U64_IN(&format, 1, 1), AS_RAW(&value)) != 0 ||
        !term_has(value, "state")) {
        return false;
    }
    for (uint32_t i = 0; i < release->server_count; i++) {
        if (release->servers[i].name == name) {
            return term_get_u64(value, "vsn") > release->servers[i].vsn;
        }
    }
    return false;
}

/* Returns whether the release that the sandbox needs can't read a state. */
static bool is_too_new(const struct node *node, struct bytes id,
                       const struct states_folded *folded)
{
    const struct chain_record *record = &folded->record;
    const struct registry *registry = &node->machine.registry;
    const struct sandbox *sandbox = registry_sandbox(registry, id);
    const struct deployment *origin =
        releases_deployment(registry, record->deployment);
    const struct release_id *needed =
        sandbox == NULL
            ? NULL
            : releases_needed(registry, releases_app_of(sandbox->options), id);

    return needed != NULL &&
           (record->schema > needed->schema ||
            (origin != NULL && origin->changes_schema &&
             release_is(needed, &origin->from)) ||
            has_newer_vsn(registry, sandbox, needed, folded->state));
}

static void keep(struct node *node, struct request *request,
                 const struct states_folded *folded)
{
    struct revert *revert = revert_of(node, request);
    struct command command = {.type = COMMAND_KEEP,
                              .id = request->api.id,
                              .copy.size = blob_bytes(folded->single).size,
                              .copy.time_s = sys_wall_s()};
    struct buf about;
    struct term_map map;

    if (!folded->is_exact && folded->at.by == CHAIN_VERSION) {
        stored_put_version(results_begin_error(result_begin(node), "thinned"),
                           folded->record.version);
        request_finish(node, request);
        return;
    }
    if (is_too_new(node, request->api.id, folded)) {
        request_refuse(node, request, "newer_schema");
        return;
    }
    buf_init(&about, ABOUT_SIZE_MAX);
    map = term_map_begin(&about);
    stored_put_version(pair_key(&map, "revert"), folded->record.version);
    if (request->api.runs_work) {
        pair_bool(&map, "run_work", true);
    } else if (request->api.hold_timers.size == 0) {
        pair_bool(&map, "hold_timers", true);
    } else if (!term_is(request->api.hold_timers, "false")) {
        pair_raw(&map, "hold_timers", request->api.hold_timers);
    }
    if (buf_error(&about) != 0 || revert == NULL) {
        request_fail(node, request, ERR_NOMEM);
    } else {
        blob_release(revert->single);
        revert->single = blob_hold(folded->single);
        command.epoch = revert->created_epoch;
        command.copy.about = buf_bytes(&about);
        command.replica_count = (uint8_t)sandboxes_choose_replicas(
            node, &request->api, command.replicas);
        request_propose(node, request, &command, kept);
    }
    buf_close(&about);
}

static void stored(struct node *node, struct request *request,
                   const struct state_completion *done)
{
    const struct command command = {.type = COMMAND_RESTORE,
                                    .request = request->id,
                                    .id = request->api.id,
                                    .copy.number = request->epoch,
                                    .copy.how = COPY_TAKE};

    if (done->type == STATE_READ) {
        states_fold(node, request, done, keep);
    } else if (done->rv != 0) {
        request_fail(node, request, done->rv);
    } else {
        request_propose(node, request, &command, restored);
    }
}

static bool is_in_future(const struct api_request *api)
{
    struct chain_at at;

    return stored_read_at(api->meta, &at) == 0 && at.by == CHAIN_TIME &&
           at.time_ms > sys_wall_ms() + AHEAD_MS;
}

static void begin(struct node *node, struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);
    struct revert *revert;

    forget(node, request); /* of an earlier attempt */
    if (is_in_future(&request->api)) {
        request_badarg(node, request, "future_time");
        return;
    }
    /* Its history is in a copy that the revert would replace. */
    if (sandbox != NULL &&
        registry_copy_with_state(&node->machine.registry, sandbox) != NULL) {
        states_repeat_later(node, request);
        return;
    }
    revert = sandbox == NULL ? NULL : mem_alloc(sizeof(*revert));
    if (revert == NULL) {
        request_fail(node, request,
                     sandbox == NULL ? ERR_NOT_FOUND : ERR_NOMEM);
        return;
    }
    revert->request = request;
    revert->created_epoch = sandbox->created_epoch;
    list_append(&node->workers->reverts, &revert->link);
    request->forget = forget;
    states_read_history(node, request);
}

const struct handler reverts_handlers[] = {
    {.type = API_REVERT_STATE,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_RESTORE,
     .lead = request_read,
     .at_read = begin,
     .applied = restored,
     .stored = stored},
    {0},
};
