/* SPDX-License-Identifier: Apache-2.0
 * Checks each request to this member's replicas against the log, before the
 * store gets it. The store knows only a state's record (its version and
 * promises), which may be deleted, damaged, or a standby's copy.
 * replica_refuses() rejects outdated requests, also those of this member.
 * replica_submit() drops outdated moves and requests that have to wait, and
 * tells the store whether a write may replace (mend) a damaged record.
 *
 * The number of a replica set comes from the log entry that named it, like an
 * epoch. A number above last_epoch() thus means that this member has not
 * applied that entry yet. */
#include "state/replica.h"

#include "base/ensure.h"
#include "base/err.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "state/message.h"

static uint64_t last_epoch(const struct node *node)
{
    return command_epoch(&node->machine, node->machine.applied_index);
}

/* Returns whether a request belongs to the newest move of its state. */
static bool is_newest_move(const struct node *node,
                           const struct state_message *request)
{
    struct replica_set replica_set;

    return registry_find_replica_set(&node->machine.registry, request->id,
                                     &replica_set) &&
           replica_set.created_epoch == request->created_epoch &&
           (replica_set.next != NULL
                ? replica_set.next->number
                : replica_set.number) == request->stamp.replica_set;
}

/* Returns whether a request belongs to a move that a newer move has replaced,
 * or whose state was removed. Its copy overrides promises, and its replica set
 * has a higher number than the first set of a later sandbox with the same id.
 */
static bool is_outdated_move(const struct node *node,
                             const struct state_message *request)
{
    return request->is_move && request->stamp.replica_set <= last_epoch(node) &&
           !is_newest_move(node, request);
}

/* Returns whether a move may overwrite a damaged record. The record's promises
 * are unreadable, so the move must be at least as new as any move that this
 * member can have promised. Promises from before this member's start were for
 * moves that are in its log, once it has caught up (`is_ready`). `seen` is the
 * newest move that has reached it since its start. */
static bool is_newer_copy(const struct node *node,
                          const struct state_message *request)
{
    uint64_t seen = node->states->replica_set_seen;

    ensure(request->is_move);
    return node->is_ready &&
           (request->stamp.replica_set > last_epoch(node)
                ? request->stamp.replica_set >= seen
                : seen <= last_epoch(node) && is_newest_move(node, request));
}

/* Returns whether a write may replace a damaged record. With one or two
 * replicas there is no majority without this one. */
static bool may_mend(const struct node *node,
                     const struct state_message *request)
{
    const struct sandbox *sandbox;

    if (request->kind != STATE_KIND_WRITE) {
        return false;
    }
    if (request->is_move) {
        return is_newer_copy(node, request);
    }
    sandbox = registry_sandbox(&node->machine.registry, request->id);
    return sandbox != NULL && sandbox->replica_count <= 2 &&
           sandbox->epoch <= request->stamp.version.epoch;
}

/* Returns whether, by this member's log, a request is meant for other replicas.
 * The stored record can't show that: a takeover doesn't change the leaver's
 * records, and a standby's copy looks like a replica. */
static bool is_misdirected(const struct node *node,
                           const struct state_message *request)
{
    struct replica_set replica_set;

    return !request->is_move &&
           request->stamp.replica_set != STATE_REPLICA_SET_ANY &&
           registry_find_replica_set(&node->machine.registry, request->id,
                                     &replica_set) &&
           replica_set.created_epoch == request->created_epoch &&
           (request->stamp.replica_set < replica_set.number ||
            (request->stamp.replica_set == replica_set.number &&
             !replica_set_has(&replica_set, node->self->id)));
}

/* Returns whether a request is for an earlier sandbox with the same id. Its
 * epoch doesn't show that: a late read finds the version of the present
 * sandbox, and writes it back under its own replica set. */
static bool is_for_predecessor(const struct node *node,
                               const struct state_message *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->id);

    return sandbox != NULL && request->created_epoch < sandbox->created_epoch;
}

/* Returns whether a request has to wait. Changes wait while a successor copies
 * this member's records, and until this member has caught up after its start,
 * since the log may have a takeover that it hasn't applied yet. Until then a
 * learner, whose replicas may have been taken over, also answers no read for a
 * majority. */
static bool is_frozen(const struct node *node,
                      const struct state_message *request)
{
    if (request->kind != STATE_KIND_READ) {
        return !node->is_ready || node->machine.takeover.from == node->self->id;
    }
    return !node->is_ready &&
           request->stamp.replica_set != STATE_REPLICA_SET_ANY &&
           membership_roles(consensus_membership(node), node->self->id) ==
               ROLE_LEARNER;
}

int replica_submit(struct node *node, uint64_t from, struct bytes head,
                   struct bytes value, struct blob *blob)
{
    struct state_db_log log = {.epoch = last_epoch(node),
                               .is_read_only = node->is_dir_missing,
                               .may_place = true};
    struct state_message request;

    if (state_message_decode_pieces(head, value, &request) == 0) {
        /* Copies are only written locally, and don't come this way. */
        if (request.is_copy) {
            return ERR_MALFORMED;
        }
        if (is_frozen(node, &request) || is_outdated_move(node, &request)) {
            return 0; /* the coordinator repeats it */
        }
        if (request.kind != STATE_KIND_READ &&
            request.stamp.replica_set > node->states->replica_set_asked) {
            node->states->replica_set_asked = request.stamp.replica_set;
        }
        if (request.is_move &&
            request.stamp.replica_set > node->states->replica_set_seen) {
            node->states->replica_set_seen = request.stamp.replica_set;
        }
        log.may_mend = may_mend(node, &request);
        /* The rounds that copy entries slow down while callers write. */
        if (request.kind != STATE_KIND_READ && !request.is_move) {
            node->states->holder.round.has_writes = true;
            node->states->holder.in_use_until_ms =
                mode_is_restoring(&node->machine)
                    ? 0
                    : node->now_ms + HOLDER_IN_USE_MS;
        }
    }
    return state_db_submit_shared(node->states->db, from, head, value, blob,
                                  log);
}

/* Refuses a request of an ended ownership, or for other replicas. */
static void refuse(struct node *node, uint64_t to,
                   const struct state_message *request,
                   enum state_status status)
{
    struct state_message answer;
    struct buf message;

    ensure(status == STATE_STATUS_STALE_REPLICA_SET ||
           status == STATE_STATUS_STALE_EPOCH);
    state_replica_refuse(request, status, &answer);
    if (status == STATE_STATUS_STALE_REPLICA_SET) {
        answer.replica_set =
            request->stamp.replica_set + 1; /* the sender asks its log */
    } else {
        answer.promised = last_epoch(node);
    }
    buf_init(&message, STATE_MESSAGE_HEAD_SIZE_MAX);
    if (state_message_encode(&answer, &message) == 0) {
        coordinator_refuse(node, to, buf_bytes(&message));
    }
    buf_close(&message);
}

/* Returns true if the request was refused, or dropped for its sender to repeat.
 * A replica forgets its promises when its sandbox is removed, so only the log
 * can stop a late request of an earlier owner. */
bool replica_refuses(struct node *node, uint64_t from, struct bytes head,
                     struct bytes value)
{
    struct state_message request;

    if (state_message_decode_pieces(head, value, &request) != 0) {
        return false;
    }
    if (is_misdirected(node, &request)) {
        refuse(node, from, &request, STATE_STATUS_STALE_REPLICA_SET);
        return true;
    }
    if (request.kind == STATE_KIND_READ) {
        return false;
    }
    if (!node->is_ready) {
        return true;
    }
    if (request.is_move) {
        return false; /* replica_submit() checks it */
    }
    if (command_is_epoch_over(&node->machine, request.id,
                              request.stamp.version.epoch)) {
        /* If the sandbox may be evicted, the sender may already know of its
         * load. So the request is only dropped, and the sender repeats it. */
        if (!evicted_may_have(&node->machine.registry, request.id)) {
            refuse(node, from, &request, STATE_STATUS_STALE_EPOCH);
        }
        return true;
    }
    if (is_for_predecessor(node, &request)) {
        refuse(node, from, &request, STATE_STATUS_STALE_REPLICA_SET);
        return true;
    }
    return false;
}
