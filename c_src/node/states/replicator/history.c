/* SPDX-License-Identifier: Apache-2.0
 * The calls that read a chain (state/chain.h). Each reads the stored value from
 * a majority, since one replica may be stale, and answers with:
 *
 *   state_history  the list of the versions (records) in the chain
 *   state_at       the state of one version
 *   timers         the timers of the latest version
 *   stored_value   the bytes as they are stored, for an owner that writes them
 *
 * states_fold() computes a version from the chain's patches. A value that is no
 * chain is plain: one state, without history or timers.
 *
 * A handler's steps are `lead` (wait for a current view of the log), `at_read`
 * (start the read of the replicas) and `stored` (answer). */
#include "api/results.h"
#include "api/stored.h"
#include "base/err.h"
#include "etf/build.h"
#include "node/postgres/postgres.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "registry/conflict_copies.h"
#include "registry/options.h"
#include "state/timers.h"

/* `meta` is the call's argument At, which selects a version. Earlier versions
 * exist only with the option `history`, or with `app`, for rollbacks. state_at
 * can read the latest version of any sandbox. */
void states_read_history(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    const struct sandbox *sandbox = request_sandbox(node, request);
    struct chain_at at = {.by = CHAIN_PREVIOUS};

    if (api->meta.size > 0 && stored_read_at(api->meta, &at) != 0) {
        request_badarg(node, request, "at");
    } else if (sandbox != NULL && !sandbox->has_app &&
               !options_have_history(sandbox->options) &&
               (at.by != CHAIN_LATEST || api->type != API_STATE_AT)) {
        request_badarg(node, request, "no_history");
    } else {
        states_recover(node, request);
    }
}

/* The history begins with the first write after the option was set. */
static void answer_history(struct node *node, struct request *request,
                           const struct state_completion *done)
{
    struct buf *result = result_begin(node);
    struct chain chain = {0};
    int rv = done->rv;

    if (rv == 0 && chain_is(done->value)) {
        rv = chain_read(done->value, &chain);
    }
    if (rv != 0) {
        results_put_error_code(result, rv);
    } else if (chain.count == 0) {
        etf_put_nil(term_tagged(result, "ok"));
    } else {
        stored_put_history(term_tagged(result, "ok"), &chain);
    }
    chain_close(&chain);
    request_finish(node, request);
}

static void answer_at(struct node *node, struct request *request,
                      const struct states_folded *folded)
{
    struct buf *result = result_begin(node);
    uint64_t digest = timers_digest(folded->timers);
    struct term_map map;

    if (folded->state.size == 0) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    results_put_ok_tuple(result, 3);
    states_put_bytes(node, folded->state, folded->single);
    map = stored_put_record(result, &folded->record);
    pair_bool(&map, "exact", folded->is_exact);
    if (digest != 0) {
        pair_u64(&map, "timers_digest", digest);
    }
    request_finish(node, request);
}

/* A plain state is the latest version, of an unknown time. */
static void read_at(struct node *node, struct request *request,
                    const struct state_completion *done)
{
    struct states_folded plain = {
        .record = {.version = states_version(request, done),
                   .state_size = (uint32_t)done->value.size + 1},
        .is_exact = true,
        .single = done->blob,
        .state = done->value};

    if (done->rv == 0 && !chain_is(done->value) &&
        stored_read_at(request->api.meta, &plain.at) == 0 &&
        plain.at.by == CHAIN_LATEST) {
        answer_at(node, request, &plain);
    } else {
        states_fold(node, request, done, answer_at);
    }
}

/* After a restore, a server's `delete_after` counts from the end of the
 * restore. If its stored time is `outdated`, the answer has the corrected
 * time. */
static void answer_timers(struct node *node, struct request *request,
                          const struct states_folded *folded)
{
    struct buf *result = result_begin(node);
    struct returned_timers read;

    results_put_ok_tuple(result, 2);
    if (folded->timers.size == 0) {
        term_map_begin(result);
    } else if (timers_read(folded->timers, node->machine.backups.restored_ms,
                           &read) == 0 &&
               read.outdated.size > 0) {
        timers_put(result, folded->timers, &read);
    } else {
        states_put_bytes(node, folded->timers, folded->single);
    }
    request_finish(node, request);
}

static void read_timers(struct node *node, struct request *request,
                        const struct state_completion *done)
{
    if (done->rv == 0 && !chain_is(done->value)) {
        answer_timers(node, request, &(struct states_folded){.single = NULL});
    } else {
        states_fold(node, request, done, answer_timers);
    }
}

/* --- stored_value --------------------------------------------------------- */

/* Returns whether a plain value is unsafe as the beginning of a chain. When a
 * sandbox changes to a chain, its state moves to a new replica set, which plain
 * writes can't reach. A read before the end of that move may miss a plain write
 * that is still acknowledged. */
bool states_may_lack_write(const struct sandbox *sandbox,
                           const struct state_completion *done)
{
    return sandbox->is_chained && !chain_is(done->value) &&
           (sandbox->next != NULL || sandbox->replica_set != done->replica_set);
}

/* A chain begins with this value, so the read waits for the move that ends the
 * plain writes (command/command_change.c). */
static void read_after_move(struct node *node, struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    if (sandbox != NULL && sandbox->is_chained && sandbox->next != NULL) {
        list_append(&node->states->waiting_applied, &request->queue);
    } else {
        states_recover(node, request);
    }
}

/* Reads the sandbox's value, or that of its conflict copy if one is named. */
static void read_value(struct node *node, struct request *request)
{
    const struct copy *copy =
        registry_copy(&node->machine.registry, request->api.copy);
    struct state_request read = {.type = STATE_READ,
                                 .deadline_ms = request->deadline.key,
                                 .user = request->number};
    int rv = ERR_NOT_FOUND;

    if (request->api.copy == 0) {
        read_after_move(node, request);
        return;
    }
    if (copy != NULL && bytes_equal(copy->id, request->api.id)) {
        read.id = registry_key_of_copy(copy);
        read.created_epoch = copy->number;
        rv = states_find_replica_set(node, &read) ? states_start(node, &read)
                                                  : rv;
    }
    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

/* Appends a raw term as a binary in the external format. */
static void put_external(struct node *node, struct bytes bytes,
                         struct blob *blob)
{
    etf_put_binary_head(&node->result.term, 1 + bytes.size);
    etf_put_version(&node->result.term);
    states_put_bytes(node, bytes, blob);
}

/* Answers {ok, State, Options}, both as in a start order. */
static void answer_value(struct node *node, struct request *request,
                         const struct state_completion *done)
{
    const struct sandbox *sandbox = request_sandbox(node, request);
    struct buf *result = result_begin(node);
    struct bytes options;

    if (done->rv != 0 || sandbox == NULL) {
        request_fail(node, request, done->rv != 0 ? done->rv : ERR_NOT_FOUND);
        return;
    }
    if (request->api.copy == 0 && states_may_lack_write(sandbox, done)) {
        /* The options have changed during the read. */
        list_append(&node->states->waiting_applied, &request->queue);
        return;
    }
    if (work_hold_options(node, sandbox, &options) != 0) {
        request_fail(node, request, ERR_STORE);
        return;
    }
    results_put_ok_tuple(result, 3);
    if (done->value.size == 0) {
        etf_put_atom(result, "none");
    } else {
        etf_put_tuple(result, 2);
        stored_put_version(result, states_version(request, done));
        put_external(node, done->value, done->blob);
    }
    put_external(node, options, NULL);
    request_finish(node, request);
}

const struct handler chain_handlers[] = {
    {.type = API_STATE_HISTORY,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = states_read_history,
     .stored = answer_history},
    {.type = API_STATE_AT,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = states_read_history,
     .stored = read_at},
    {.type = API_TIMERS,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = states_recover,
     .stored = read_timers},
    {.type = API_STORED_VALUE,
     .repeat = HANDLER_AGAIN,
     .reads_here = true, /* `peek` saves the way to the leader and back */
     .lead = request_read,
     .at_read = read_value,
     .stored = answer_value},
    {0},
};
