/* SPDX-License-Identifier: Apache-2.0
 * Takes a lock, on the leader: for acquire_lock, or for a write without an
 * epoch.
 *
 * A refusal writes nothing, because the leader applies the rules of the log
 * before it proposes. That is also why only one LOCK of an id is on its way at
 * a time: when a lock ends, all of its standbys ask at once. Calls with `wait`
 * queue meanwhile (queues.c), and no other call goes before them. */
#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/term.h"
#include "etf/writer.h"
#include "node/locks/internal.h"
#include "node/postgres/postgres.h"
#include "node/sandboxes/sandboxes.h"
#include "registry/kept_states.h"
#include "state/chain.h"

enum { ATTEMPTS_MAX = 4 }; /* of a LOCK that the log refuses */

/* A LOCK that isn't applied yet. Its request may end first. */
struct proposal {
    struct list link;
    uint64_t request_number;
    struct bytes id; /* after this structure */
};

static bool is_acquisition(const struct request *request)
{
    return request->api.type == API_ACQUIRE_LOCK;
}

static bool is_proposed(const struct node *node, struct bytes id)
{
    LIST_FOREACH (link, &node->locks->proposals[locks_list_of(node, id)]) {
        if (bytes_equal(LIST_ENTRY(link, struct proposal, link)->id, id)) {
            return true;
        }
    }
    return false;
}

static void applied(struct node *node, void *arg,
                    const struct command_result *result)
{
    struct proposal *proposal = (struct proposal *)arg;
    struct request *request = requests_find(node, proposal->request_number);

    list_remove(&proposal->link);
    if (request != NULL && result != NULL && result->rv == 0) {
        queues_leave(node, request);
    }
    /* Other writers continue to wait, until that lock ends. */
    if (request == NULL || is_acquisition(request) || result == NULL ||
        result->rv != 0) {
        waiting_wake(node, proposal->id);
    }
    mem_free(proposal);
    if (request == NULL) {
        return;
    }
    if (result == NULL) {
        request_again(node, request);
    } else if (result->rv == ERR_EVICTED) {
        request_check_again(node, request);
    } else if (result->rv != 0 &&
               (result->rv != ERR_STALE_REQUEST || request->api.wait_ms > 0) &&
               request->attempts < ATTEMPTS_MAX) {
        request_read(node, request); /* which finds the reason */
    } else {
        handler_of(node, &request->api)->applied(node, request, result);
    }
}

/* The log remembers only the last requests of each member (command/sessions.h),
 * and refuses older ones. A waiter may be older, but this leader knows that it
 * has had no effect. It needs no id, because the log answers its repetition
 * with `timeout` anyway. */
static bool has_outlived_id(struct node *node, const struct request *request)
{
    const struct command command = {.type = COMMAND_LOCK,
                                    .request = request->id};
    struct command_result result;

    return request->api.wait_ms > 0 &&
           command_recall(&node->machine, &command, &result) &&
           result.rv == ERR_STALE_REQUEST;
}

static struct command lock_command(struct node *node,
                                   const struct request *request)
{
    const struct api_request *api = &request->api;
    struct command command = {.type = api->is_ephemeral ? COMMAND_LOCK_EPHEMERAL
                                                        : COMMAND_LOCK,
                              .request = request->id,
                              .id = api->id,
                              .checked = request->checked};

    if (has_outlived_id(node, request)) {
        command.request = (struct request_id){0};
    }
    if (is_acquisition(request)) {
        command.lock.is_acquisition = 1;
        command.lock.ttl_ms = api->ttl_ms;
        command.lock.holder = api->holder;
        command.lock.rf = term_has(api->options, "rf") ? api->rf : 0;
    } else {
        command.lock.ttl_ms = LOCK_TTL_MS_MIN;
        command.lock.holder = bytes_of_string("w\017replicate_state");
    }
    /* An earlier command of the log may still remove the record. */
    command.replica_count =
        (uint8_t)sandboxes_choose_replicas(node, api, command.replicas);
    return command;
}

static void propose(struct node *node, struct request *request)
{
    const struct command command = lock_command(node, request);
    struct proposal *proposal = mem_alloc(sizeof(*proposal) + command.id.size);
    int rv = ERR_NOMEM;

    request->attempts++;
    request->waited_ms = queues_waited_ms(request);
    request_phase(node, request, PHASE_COMMIT);
    if (proposal != NULL) {
        uint8_t *room = (uint8_t *)(proposal + 1);

        proposal->request_number = request->number;
        proposal->id = bytes_copy_to(&room, command.id);
        rv = consensus_propose(node, &command, applied, proposal);
    }
    if (rv == 0) {
        list_append(&node->locks->proposals[locks_list_of(node, command.id)],
                    &proposal->link);
        return;
    }
    mem_free(proposal);
    if (rv == ERR_NOT_LEADER) {
        request_again(node, request);
    } else {
        request_fail(node, request, rv);
    }
}

/* `rv` is an error of command_check_lock(). */
static void refuse(struct node *node, struct request *request, int rv)
{
    if (rv == ERR_IN_USE) {
        contention_gave_up(node, request);
        results_put_locked(
            result_begin(node),
            registry_sandbox(&node->machine.registry, request->api.id));
        request_finish(node, request);
    } else if (rv == ERR_CLOSED) {
        etf_put_binary(
            results_begin_error(result_begin(node), "recovering"),
            bytes_of_string("no lock is granted for 62 s after `quorate "
                            "recover`, because the lost members may have "
                            "granted it; try again then"));
        request_finish(node, request);
    } else if (rv == ERR_FORBIDDEN) {
        request_badarg(node, request, "needs_epoch");
    } else if (rv == ERR_BADARG) {
        request_badarg(node, request, "isolation");
    } else if (rv == ERR_LIMIT) {
        request_refuse(node, request, "too_many_locks");
    } else {
        request_fail(node, request, rv);
    }
}

/* LOCK turns an adopted record (registry/kept_states.h) into that of a lock for
 * good, and only its state tells whether it is a server's. */
static bool must_read_state(const struct node *node,
                            const struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    return sandbox != NULL && kept_is_adopted(sandbox) &&
           !request->has_read_adopted;
}

static void read_state(struct node *node, struct request *request)
{
    struct state_request read = {.type = STATE_READ,
                                 .deadline_ms = request->deadline.key,
                                 .user = request->number};
    int rv;

    ensure(states_find(node, request->api.id, &read));
    request_phase(node, request, PHASE_REPLICAS);
    rv = states_start(node, &read);
    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

static bool is_of_sandbox(struct bytes value)
{
    return chain_is(value) || term_is(term_at(value, 0), "quorate_server") ||
           term_is(term_at(value, 0), "$quorate_tree");
}

void taking_stored(struct node *node, struct request *request,
                   const struct state_completion *done)
{
    if (done->rv != 0) {
        sealing_fail(node, request, done->rv);
    } else if (done->value.size > 0 && is_of_sandbox(done->value)) {
        request_fail(node, request, ERR_EXISTS);
    } else {
        request->has_read_adopted = true;
        request_read(node, request);
    }
}

void taking_follow(struct node *node, struct lock *lock)
{
    if (!lock->sandbox->is_restoring) {
        lock->is_ending = true;
        queues_wake_first(node, lock->sandbox->id);
    }
}

/* Returns whether a waiter may propose its LOCK behind the UNLOCK of this lock.
 * Only one may try: if that UNLOCK is lost, the log refuses the LOCK. */
static bool follows_unlock(struct node *node, const struct request *request)
{
    struct lock *lock = registry_lock(&node->machine.registry, request->api.id);

    if (!lock->is_ending || !queues_may_wait(node, request)) {
        return false;
    }
    lock->is_ending = false;
    return true;
}

/* `has_read`: the registry is known to be current, so a refusal is true. */
static void take(struct node *node, struct request *request, bool has_read)
{
    struct bytes id = request->api.id;
    bool is_behind =
        is_proposed(node, id) || queues_have_earlier(node, request);
    int rv = command_check_lock(&node->machine, id, is_acquisition(request));
    bool must_wait;

    if (rv == ERR_IN_USE && !is_behind && follows_unlock(node, request)) {
        rv = 0;
    }
    must_wait = rv == ERR_IN_USE || (rv == 0 && is_behind);
    if (request->link == NULL &&
        (request->call == NULL || request->api.wait_ms > 0)) {
        request_drop(node, request); /* it is repeated, or was cancelled */
    } else if (!consensus_is_leader(node)) {
        request_again(node, request);
    } else if (long_polls_is_cancelled(request)) {
        long_polls_answer_cancelled(node, request);
    } else if (must_wait && queues_may_wait(node, request)) {
        queues_wait(node, request);
    } else if (must_wait && (rv == 0 || !is_acquisition(request))) {
        waiting_add(node, request);
    } else if (rv != 0 && !has_read) {
        request_read(node, request);
    } else if (rv != 0) {
        refuse(node, request, rv);
    } else if (must_read_state(node, request)) {
        read_state(node, request);
    } else if (!sandboxes_refuse_creation(node, request) &&
               !postgres_holds_creation(node, request)) {
        propose(node, request);
    }
}

void taking_lead(struct node *node, struct request *request)
{
    take(node, request, false);
}

void taking_at_read(struct node *node, struct request *request)
{
    take(node, request, true);
}

/* A repeated call continues only under its first epoch. Under a new one, a
 * write that was carried out could replace a later write. */
struct lock *taking_result(struct node *node, struct request *request,
                           const struct command_result *result)
{
    struct lock *lock = result->rv != 0
                            ? NULL
                            : registry_lock_at(&node->machine.registry,
                                               request->api.id, result->epoch);

    if (lock == NULL) {
        request_fail(node, request,
                     result->rv == 0 || result->rv == ERR_STALE_REQUEST
                         ? ERR_TIMEOUT
                         : ERR_BUSY);
        return NULL;
    }
    if (result->is_repeated) {
        request->waited_ms = 0; /* its deadline began at an unknown time */
    }
    request->epoch = result->epoch;
    request->is_unknown = false;
    return lock;
}
