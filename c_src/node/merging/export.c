/* SPDX-License-Identifier: Apache-2.0
 * Exports the source cluster's sandboxes and conflict copies during a merge. A
 * sandbox is exported twice: by `peek` while it runs, and by `take` or
 * `take_changed` once it has no owner. */
#include "api/merge.h"
#include "api/results.h"
#include "api/stored.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/build.h"
#include "node/merging/internal.h"
#include "registry/locks.h"
#include "registry/lost_states.h"
#include "registry/tables.h"

/* --- Stopped sandboxes ---------------------------------------------------- */

/* Reads the state for a request, and has the replicas refuse all earlier
 * epochs: nothing is acknowledged here after the export. */
struct taking {
    struct list link; /* in merging->takings */
    struct states_task states;
    uint64_t request; /* its number */
    bool is_of_copy;  /* whose versions are not those of the sandbox */
};

static void forget(struct taking *taking)
{
    list_remove(&taking->link);
    mem_free(taking);
}

void merging_export_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->merging->takings)) != NULL) {
        mem_free(LIST_ENTRY(first, struct taking, link));
    }
}

/* Appends `{ok, Record, Epoch`, of a tuple with this many further elements. */
static void put_sandbox(struct buf *result, const struct sandbox *sandbox,
                        const struct state_completion *done, uint32_t further)
{
    results_put_ok_tuple(result, 3 + further);
    merge_put_record(result, sandbox, done->has_value && done->value.size > 0);
    etf_put_u64(result, sandbox->epoch);
}

/* Appends [State], or []. */
static void put_state(struct node *node, struct buf *result,
                      const struct state_completion *done)
{
    if (!done->has_value || done->value.size == 0) {
        etf_put_nil(result);
        return;
    }
    stored_put_head(term_cons(result), done->value);
    if (done->blob != NULL) {
        result_splice(node, done->value, done->blob);
    } else {
        etf_put_raw(result, done->value);
    }
    etf_put_nil(result);
}

/* Returns whether the seal has found the version that the caller has seen. That
 * was on a majority, so no other value ever has its number. */
static bool is_unchanged(const struct api_request *api,
                         const struct state_completion *done)
{
    const struct state_version seen = {.epoch = api->epoch, .seq = api->seq};

    return api->type == API_MERGE_TAKE_CHANGED &&
           state_version_compare(done->found, seen) == 0;
}

/* The target would start a sandbox with a lost state as a new sandbox. */
static int check_read(const struct sandbox *sandbox,
                      const struct state_completion *done)
{
    if (done->rv != 0 || sandbox == NULL) {
        return done->rv != 0 ? done->rv : ERR_NOT_FOUND;
    }
    return !done->has_value && lost_state_if_absent(sandbox) ? ERR_STATE_LOST
                                                             : 0;
}

/* Answers {ok, Record, Epoch, [State] or unchanged}; of a conflict copy
 * {ok, [State]}. */
static void taken(struct node *node, struct states_task *states,
                  const struct state_completion *done)
{
    struct taking *taking = LIST_ENTRY(states, struct taking, states);
    struct request *request = requests_find(node, taking->request);
    bool is_of_copy = taking->is_of_copy;
    const struct sandbox *sandbox;
    struct buf *result;
    bool has_record;
    int rv;

    forget(taking);
    if (request == NULL) {
        return;
    }
    has_record = request->api.type != API_MERGE_TAKE_COPY;
    sandbox = registry_sandbox(&node->machine.registry, request->api.id);
    rv = has_record ? check_read(sandbox, done) : done->rv;
    if (rv != 0) {
        request_fail(node, request, rv);
        return;
    }
    result = result_begin(node);
    if (has_record) {
        put_sandbox(result, sandbox, done, 1);
    } else {
        results_put_ok_tuple(result, 2);
    }
    if (!is_of_copy && is_unchanged(&request->api, done)) {
        etf_put_atom(result, "unchanged");
    } else {
        put_state(node, result, done);
    }
    request_finish(node, request);
}

static void start_taking(struct node *node, struct request *request,
                         struct state_request *seal)
{
    struct taking *taking = mem_alloc(sizeof(*taking));
    int rv;

    if (taking == NULL) {
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    node->merging->suspended_ms = node->now_ms; /* the merge makes progress */
    list_init(&taking->link);
    list_append(&node->merging->takings, &taking->link);
    taking->states.done = taken;
    taking->request = request->number;
    taking->is_of_copy = registry_id_is_reserved(seal->id);
    seal->type = STATE_SEAL;
    seal->deadline_ms = request->deadline.key;
    seal->user = (uint64_t)(uintptr_t)&taking->states;
    rv = states_start(node, seal);
    if (rv != 0) {
        forget(taking);
        request_fail(node, request, rv);
    }
}

/* It was written once, under its number. */
static void fill_seal_of_copy(const struct copy *copy,
                              struct state_request *seal)
{
    states_address(seal, registry_key_of_copy(copy),
                   registry_replica_set_of_copy(copy));
    seal->epoch = copy->number + 1;
}

static void take(struct node *node, struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);
    struct state_request seal = {0};
    const struct copy *copy;

    if (!mode_is_merging(&node->machine) || sandbox == NULL ||
        sandbox->worker != NULL) {
        request_fail(node, request, sandbox == NULL ? ERR_NOT_FOUND : ERR_BUSY);
        return;
    }
    copy = registry_copy_with_state(&node->machine.registry, sandbox);
    if (copy == NULL) {
        states_address(&seal, sandbox->id, registry_replica_set_of(sandbox));
        /* The entry that suspended the cluster may have granted an epoch. */
        seal.epoch =
            u64_max(command_epoch(&node->machine, node->machine.applied_index),
                    sandbox->epoch + 1);
    } else {
        fill_seal_of_copy(copy, &seal);
    }
    start_taking(node, request, &seal);
}

/* --- Running sandboxes ---------------------------------------------------- */

/* Answers {ok, Record, Epoch, [State], Version}. */
static void peeked(struct node *node, struct request *request,
                   const struct state_completion *done)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);
    int rv = check_read(sandbox, done);
    struct buf *result;

    if (rv != 0) {
        request_fail(node, request, rv);
        return;
    }
    result = result_begin(node);
    put_sandbox(result, sandbox, done, 2);
    put_state(node, result, done);
    TERM_PUT_TUPLE(result, OF_U64(done->version.epoch),
                   OF_U64(done->version.seq));
    request_finish(node, request);
}

/* A sandbox that is about to start with a copy gets another state in any case.
 * An ephemeral lock would soon be removed, which restarts the merge. */
static void peek(struct node *node, struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);
    struct state_request read = {.type = STATE_READ,
                                 .deadline_ms = request->deadline.key,
                                 .user = request->number};
    int rv;

    if (sandbox == NULL || sandbox->is_restoring ||
        lock_is_ephemeral(sandbox)) {
        request_fail(node, request,
                     sandbox == NULL ? ERR_NOT_FOUND : ERR_IN_USE);
        return;
    }
    states_address(&read, sandbox->id, registry_replica_set_of(sandbox));
    rv = states_start(node, &read);
    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

/* --- Conflict copies ------------------------------------------------------ */

/* Appends [{Id, Copy, Epoch}]. Those that sandboxes are to start with are
 * exported with the sandboxes. */
static void put_copies(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    (void)api;
    LIST_FOREACH (link, &node->machine.registry.copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (copy->kind != COPY_MOVES) {
            TERM_PUT_TUPLE(term_cons(result), OF_BINARY(copy->id),
                           OF_U64(copy->number), OF_U64(copy->epoch));
        }
    }
    etf_put_nil(result);
}

static void take_copy(struct node *node, struct request *request)
{
    const struct copy *copy =
        registry_copy(&node->machine.registry, request->api.copy);
    struct state_request seal = {0};

    if (copy == NULL || !bytes_equal(copy->id, request->api.id)) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    if (!mode_is_merging(&node->machine)) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    fill_seal_of_copy(copy, &seal);
    start_taking(node, request, &seal);
}

const struct handler export_handlers[] = {
    {.type = API_MERGE_PEEK,
     .repeat = HANDLER_AGAIN,
     .start = peek,
     .stored = peeked},
    {.type = API_MERGE_TAKE, .repeat = HANDLER_AGAIN, .start = take},
    {.type = API_MERGE_TAKE_CHANGED, .repeat = HANDLER_AGAIN, .start = take},
    {.type = API_MERGE_COPIES, .answer = put_copies},
    {.type = API_MERGE_TAKE_COPY, .repeat = HANDLER_AGAIN, .start = take_copy},
    {0},
};
