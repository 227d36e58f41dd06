/* SPDX-License-Identifier: Apache-2.0
 * The calls by which owners read and write the states of their sandboxes. A
 * write starts only if its epoch is the owner's by the log. coordinator.c then
 * takes it to a majority of the replicas, and this file turns the result into
 * the answer.
 *
 * A value is plain (one term) or a chain, from whose patches states_fold()
 * computes the state. Writes begin in states_write(), reads in read_state(),
 * and both end in states_completed(). get_state reads only this member's
 * replica, and recover_state a majority. Calls that need more of the log wait
 * in `waiting_applied`. */
#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "command/backup_record.h"
#include "etf/writer.h"
#include "node/journal/recorder.h"
#include "node/spans/spans.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "registry/evicted.h"
#include "registry/locks.h"
#include "registry/lost_states.h"
#include "registry/tables.h"

/* If all replicas agree on a state, a seal leaves its old version on disk. The
 * new owner is still given the version {sealed epoch, 0}, so readers must get
 * that version too. */
struct state_version states_version(const struct request *request,
                                    const struct state_completion *done)
{
    if (done->version.epoch < request->sealed_epoch) {
        return (struct state_version){.epoch = request->sealed_epoch};
    }
    return done->version;
}

void states_put_bytes(struct node *node, struct bytes bytes, struct blob *blob)
{
    if (blob != NULL && bytes.size >= STATE_SHARED_MIN) {
        result_splice(node, bytes, blob);
    } else {
        etf_put_raw(&node->result.term, bytes);
    }
}

static void answer_state(struct node *node, struct request *request,
                         struct bytes state, struct blob *blob,
                         struct state_version version)
{
    if (state.size == 0) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    results_begin_state(result_begin(node));
    states_put_bytes(node, state, blob);
    results_end_state(&node->result.term, version.epoch, version.seq);
    request_finish(node, request);
}

static void answer_folded(struct node *node, struct request *request,
                          const struct states_folded *folded)
{
    /* A conflict copy without a state is returned as the atom `undefined`. */
    static const uint8_t undefined[] = {119, 9,   'u', 'n', 'd', 'e',
                                        'f', 'i', 'n', 'e', 'd'};

    answer_state(node, request,
                 folded->state.size == 0 && request->api.type == API_COPY
                     ? bytes_of(undefined, sizeof(undefined))
                     : folded->state,
                 folded->single, folded->stored);
}

void states_fail_write(struct node *node, struct request *request,
                       const struct state_completion *done)
{
    struct buf *result = result_begin(node);

    ensure(done->rv != 0);
    if (done->rv == ERR_STALE_EPOCH) {
        results_put_stale_epoch(result, done->version.epoch);
    } else if (done->rv == ERR_STALE_VERSION) {
        results_put_stale_version(result, done->version.epoch,
                                  done->version.seq);
    } else {
        results_put_error_code(result, done->rv);
    }
    request_finish(node, request);
}

static void answer_written(struct node *node, struct request *request,
                           struct state_version version)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    recorder_acknowledged(node, request->api.id, version);
    if (request->api.type == API_DELETE_STATE) {
        results_put_ok(result_begin(node));
    } else {
        results_put_replicated(result_begin(node), version.epoch, version.seq,
                               sandbox == NULL ? 0 : sandbox->replica_count);
    }
    request_finish(node, request);
}

/* The command may get lost. Each write and each seal repeats it. */
void states_note_lock_saved(struct node *node, const struct sandbox *sandbox)
{
    const struct command command = {
        .type = COMMAND_SAVED, .id = sandbox->id, .epoch = sandbox->epoch};

    if (postgres_stores(sandbox) ? !sandbox->has_run : !sandbox->has_state) {
        consensus_submit(node, &command);
    }
}

/* Notes that the sandbox has a state. node/workers/agent_input.c later puts
 * that into the log (`has_state`), so that a lost state can be told from
 * none. */
static void note_saved(struct node *node, const struct request *request,
                       const struct state_completion *done)
{
    struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    if (sandbox != NULL && sandbox->epoch == done->version.epoch) {
        sandbox->has_shown_state = true;
        if (sandbox->is_lock) {
            states_note_lock_saved(node, sandbox);
        }
    }
}

/* Returns whether a majority lacks a state that the log knows of. */
static bool lacks_state(const struct node *node, struct request *request,
                        const struct state_completion *done)
{
    const struct sandbox *sandbox;

    if (done->type != STATE_READ || done->rv != 0 || done->has_value ||
        !request->expects_state) {
        return false;
    }
    sandbox = request_sandbox(node, request);
    return sandbox != NULL && lost_state_if_absent(sandbox);
}

/* Reports a lost state only after a second read. The replicas may have applied
 * the sandbox's removal before this member, and the second read begins after
 * this member has caught up. get_state expects only a recorded loss. */
static void answer_lost(struct node *node, struct request *request)
{
    if (request->lacks_state || request->api.type == API_GET_STATE) {
        request_fail(node, request, ERR_STATE_LOST);
    } else {
        request->lacks_state = true;
        request_read(node, request);
    }
}

/* Returns whether a plain write has ended because its sandbox got a chain. */
static bool is_overtaken(const struct node *node, const struct request *request,
                         const struct state_completion *done)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    return done->type == STATE_WRITE && done->rv == ERR_NOT_FOUND &&
           sandbox != NULL && sandbox->is_chained &&
           sandbox->created_epoch <= request->api.epoch;
}

/* The outcome is unknown: if a minority has stored this write, the chain may
 * begin with it. A caller that chose the seq can recognize its write there, and
 * gets not_owner. Other callers get timeout. */
static void answer_overtaken(struct node *node, struct request *request)
{
    request_refuse(node, request,
                   request->api.has_seq ? "not_owner" : "timeout");
}

/* A cluster that is stopped for a final backup seals its states against late
 * writes, but not evicted states. So no write is acknowledged for a sandbox
 * that is evicted, or may have been (`is_marked`). */
static bool may_miss_backup(const struct node *node, struct bytes id)
{
    const struct registry *registry = &node->machine.registry;
    const struct sandbox *sandbox;

    if (!mode_is_stopped(&node->machine)) {
        return false;
    }
    sandbox = registry_sandbox(registry, id);
    return sandbox != NULL
               ? sandbox->status == SANDBOX_SLEEPING && sandbox->is_marked
               : evicted_may_have(registry, id);
}

void states_completed(struct node *node, const struct state_completion *done)
{
    struct request *request = requests_find(node, done->user);
    struct state_completion of_copy = *done;

    if (request == NULL || !request_accepts_read(node, request, done)) {
        return;
    }
    if (lacks_state(node, request, done)) {
        answer_lost(node, request);
        return;
    }
    if (request->writes_state && done->type == STATE_WRITE && done->rv == 0) {
        note_saved(node, request, done);
    }
    /* The state came with a merge, and was read from a conflict copy. */
    if (request->reads_copy) {
        if (!merged_take(node, request, &of_copy)) {
            return;
        }
        done = &of_copy;
    }
    if (handler_of(node, &request->api)->stored != NULL) {
        (void)result_begin(node);
        handler_of(node, &request->api)->stored(node, request, done);
    } else if (is_overtaken(node, request, done)) {
        answer_overtaken(node, request);
    } else if (done->rv != 0) {
        states_fail_write(node, request, done);
    } else if (request->writes_state &&
               may_miss_backup(node, request->api.id)) {
        request_fail(node, request, ERR_TIMEOUT); /* its outcome is unknown */
    } else if (done->type == STATE_WRITE) {
        answer_written(node, request, done->version);
    } else if (chain_is(done->value)) {
        states_fold(node, request, done, answer_folded);
    } else {
        answer_state(node, request, done->value, done->blob,
                     states_version(request, done));
    }
}

void states_address(struct state_request *request, struct bytes key,
                    struct replica_set set)
{
    request->id = key;
    request->created_epoch = set.created_epoch;
    request->replica_set = set.number;
    request->replica_count = set.count;
    for (size_t i = 0; i < set.count; i++) {
        request->replicas[i] = set.replicas[i];
    }
}

bool states_find(const struct node *node, struct bytes key,
                 struct state_request *request)
{
    struct replica_set set;

    if (!registry_find_replica_set(&node->machine.registry, key, &set)) {
        return false;
    }
    states_address(request, key, set);
    return true;
}

/* A set of evicted states moves without writing them again, so their records
 * keep the number of the earlier set. That can only have happened to a write's
 * state if its epoch has no owner any more (test/sim/models/late_writes.py). */
static bool may_be_late(const struct sandbox *sandbox,
                        const struct state_request *write)
{
    return write->type == STATE_WRITE && sandbox != NULL &&
           write->replica_set > write->epoch &&
           (sandbox->epoch != write->epoch ||
            (sandbox->worker == NULL && sandbox->status != SANDBOX_LOCKED));
}

bool states_find_replica_set(void *arg, struct state_request *request)
{
    const struct registry *registry =
        &((const struct node *)arg)->machine.registry;
    const struct sandbox *sandbox = registry_sandbox(registry, request->id);
    struct replica_set replica_set;

    /* A plain write must not reach the replica set in which a chain begins. */
    if ((request->is_plain && sandbox != NULL && sandbox->is_chained) ||
        !registry_find_replica_set(registry, request->id, &replica_set) ||
        replica_set.created_epoch != request->created_epoch) {
        return false;
    }
    states_address(request, request->id, replica_set);
    request->checks_seq = may_be_late(sandbox, request);
    return true;
}

/* Without `seq`, a write that has timed out could overwrite a later one. */
static bool refuses_holder(struct node *node, struct request *request,
                           const struct sandbox *sandbox)
{
    if (!request->api.has_seq) {
        request_badarg(node, request, "seq");
        return true;
    }
    if (sandbox->status != SANDBOX_LOCKED || sandbox->is_restoring ||
        !lock_option_of(sandbox->options).was_acquired) {
        request_refuse(node, request, "expired");
        return true;
    }
    if (lock_is_ephemeral(sandbox)) {
        request_badarg(node, request, "ephemeral");
        return true;
    }
    return false;
}

void states_write(struct node *node, struct request *request,
                  struct state_request *write)
{
    const struct api_request *api = &request->api;
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, api->id);
    int rv;

    /* Epochs grow with the log. If this member hasn't applied the epoch yet,
     * the call waits for it. Otherwise the epoch is in the registry, or was
     * never granted. */
    if ((sandbox == NULL || sandbox->epoch < api->epoch) &&
        consensus_applied_epoch(node) < api->epoch) {
        list_append(&node->states->waiting_applied, &request->queue);
        return;
    }
    if (sandbox == NULL) {
        request_fail(node, request,
                     node_may_miss_epochs(node) ? ERR_NO_QUORUM
                                                : ERR_NOT_FOUND);
        return;
    }
    if (sandbox->epoch != api->epoch) {
        results_put_stale_epoch(result_begin(node), sandbox->epoch);
        request_finish(node, request);
        return;
    }
    if (sandbox->is_lock && refuses_holder(node, request, sandbox)) {
        return;
    }
    if (may_miss_backup(node, api->id)) {
        results_put_stale_epoch(result_begin(node),
                                node->machine.backups.since);
        request_finish(node, request);
        return;
    }
    if (sandbox->is_chained != api->is_chain) {
        /* A plain write would drop the history and the timers. A chain may come
         * before this member has applied the change of the options. */
        request_refuse(node, request, api->is_chain ? "busy" : "not_owner");
        return;
    }
    if (states_pause_delays(node, request)) {
        list_append(&node->states->pause.held, &request->queue);
        return;
    }
    request->writes_state = true;
    write->type = STATE_WRITE;
    write->is_plain = !api->is_chain;
    write->epoch = api->epoch;
    write->seq = api->has_seq ? api->seq : 0;
    write->blob = request->blob;
    write->has_crc = request->has_crc;
    write->crc = request->crc;
    write->deadline_ms = request->deadline.key;
    write->user = request->number;
    states_address(write, api->id, registry_replica_set_of(sandbox));
    write->checks_seq = may_be_late(sandbox, write);
    request_phase(node, request, PHASE_REPLICAS);
    rv = states_start(node, write);
    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

static void states_replicate(struct node *node, struct request *request)
{
    /* An empty value is a deleted state; no term is empty. */
    struct state_request write = {.is_brief = true,
                                  .value = request->api.type == API_DELETE_STATE
                                               ? bytes_of(NULL, 0)
                                               : request->api.state};

    states_write(node, request, &write);
}

/* Starts the waiting calls again; those that still have to wait return to the
 * list. */
void states_applied(struct node *node)
{
    struct list again;
    struct list *first;

    if (list_is_empty(&node->states->waiting_applied)) {
        return;
    }
    list_init(&again);
    list_append_all(&again, &node->states->waiting_applied);
    while ((first = list_take_first(&again)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);
        const struct handler *handler = handler_of(node, &request->api);

        ensure(handler->start != NULL || handler->at_read != NULL);
        (handler->start != NULL ? handler->start : handler->at_read)(node,
                                                                     request);
    }
}

/* A member that is no replica may still have a standby's copy, which must not
 * be read. */
static bool is_replica(const struct node *node, const struct sandbox *sandbox)
{
    const struct replica_set set = registry_replica_set_of(sandbox);

    return replica_set_names(&set, node->self->id);
}

/* Returns whether a read that finds nothing has to report a lost state. An
 * owner that restores a conflict copy only reads the value that it is about to
 * replace, so that value may be missing. */
static bool expects_state(const struct request *request,
                          const struct sandbox *sandbox)
{
    if (request->api.type == API_GET_STATE) {
        return lost_state_is_recorded(sandbox);
    }
    return lost_state_if_absent(sandbox) &&
           !(sandbox->is_restoring && request->api.type == API_STORED_VALUE);
}

/* Reads a state from a majority, or with `is_own` only from this member's
 * replica, whatever its replica set. */
static void read_state(struct node *node, struct request *request, bool is_own)
{
    const struct sandbox *sandbox = request_sandbox(node, request);
    struct state_request read = {.type = STATE_READ,
                                 .id = request->api.id,
                                 .replica_set = STATE_REPLICA_SET_ANY,
                                 .replicas = {node->self->id},
                                 .replica_count = 1,
                                 .deadline_ms = request->deadline.key,
                                 .user = request->number};
    int rv;

    if (sandbox == NULL) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    /* Its state may be unwritten, and the restore may end before the answer. */
    if (mode_is_restoring(&node->machine) && backup_is_importing(sandbox)) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    read.created_epoch = sandbox->created_epoch;
    request->expects_state = false;
    if (merged_find(node, request, sandbox, &read)) {
        ensure(states_find_replica_set(node, &read));
    } else if (!is_own || postgres_stores(sandbox) ||
               lost_state_is_recorded(sandbox)) {
        bool is_sealed =
            !sandbox->is_lock && (sandbox->status == SANDBOX_RUNNING ||
                                  sandbox->status == SANDBOX_SLEEPING);

        request->expects_state = expects_state(request, sandbox);
        request->sealed_epoch = is_sealed ? sandbox->epoch : 0;
        states_address(&read, read.id, registry_replica_set_of(sandbox));
    } else if (request->evicted != NULL && !is_replica(node, sandbox)) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    /* The lookup of an evicted sandbox may already have shown that there is no
     * state. */
    if (request_found_no_state(request)) {
        states_completed(
            node, &(struct state_completion){.user = read.user,
                                             .type = STATE_READ,
                                             .replica_set = read.replica_set});
        return;
    }
    /* The read of an evicted state must not write back: it fails if the
     * replicas disagree. */
    read.needs_agreement = request->evicted != NULL;
    request_phase(node, request, PHASE_REPLICAS);
    rv = states_start(node, &read);
    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

void states_recover(struct node *node, struct request *request)
{
    read_state(node, request, false);
}

static void states_get(struct node *node, struct request *request)
{
    read_state(node, request, true);
}

/* Answers from this member's replica. False: the value is too big for the
 * loop's thread, or a chain, or there may be a newer one that it can't see. */
static bool answer_own(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, api->id);
    struct buf value;
    uint64_t epoch;
    uint64_t seq;
    int rv;

    if (sandbox == NULL) {
        results_put_error_code(result, ERR_NOT_FOUND);
        return true;
    }
    if (postgres_stores(sandbox) || sandbox->is_restoring ||
        lost_state_is_recorded(sandbox)) {
        return false;
    }
    if (!is_replica(node, sandbox)) {
        results_put_error_code(result, ERR_NOT_FOUND);
        return true;
    }
    buf_init(&value, STATE_SHARED_MIN);
    rv = state_db_get(node->states->db, sandbox->id, sandbox->created_epoch,
                      &epoch, &seq, &value);
    if (rv == ERR_LIMIT || rv == ERR_BUSY ||
        (rv == 0 && chain_is(buf_bytes(&value)))) {
        buf_close(&value);
        return false;
    }
    if (rv != 0 || value.size == 0) {
        results_put_error_code(result, rv != 0 ? rv : ERR_NOT_FOUND);
    } else {
        results_put_state(result, buf_bytes(&value), epoch, seq);
    }
    buf_close(&value);
    return true;
}

const struct handler states_handlers[] = {
    {.type = API_REPLICATE_STATE, .start = states_replicate},
    {.type = API_DELETE_STATE, .start = states_replicate},
    {.type = API_GET_STATE, .try_answer = answer_own, .start = states_get},
    {.type = API_RECOVER_STATE,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = states_recover},
    {0},
};
