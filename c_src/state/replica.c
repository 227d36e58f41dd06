/* SPDX-License-Identifier: Apache-2.0 */
#include "state/replica.h"

#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/numbers.h"
#include "state/mutation.h"

#ifdef RAFT_MUTATIONS
enum state_mutation state_mutation;
#endif

/* Returns whether the promise allows this request. */
static enum state_status check_promise(const struct state_replica *replica,
                                       const struct state_message *request)
{
    uint64_t epoch = request->stamp.version.epoch;

    if (epoch < replica->promised) {
        return STATE_STATUS_STALE_EPOCH;
    }
    /* Ballots order the seals of one epoch. The owner's own writes follow any
     * seal. */
    if (epoch == replica->promised && request->stamp.version.seq == 0 &&
        request->stamp.ballot < replica->promised_ballot) {
        return STATE_STATUS_STALE_BALLOT;
    }
    return STATE_STATUS_OK;
}

static void promise(struct state_decision *decision, uint64_t epoch,
                    uint64_t ballot)
{
    struct state_replica *next = &decision->next;

    if (epoch > next->promised ||
        (epoch == next->promised && ballot > next->promised_ballot)) {
        next->promised = epoch;
        next->promised_ballot = ballot;
        decision->is_changed = true;
    }
}

static bool is_same_value(const struct state_replica *replica,
                          const struct state_message *request)
{
    return replica->has_value == request->has_value &&
           replica->crc == request->crc &&
           replica->size == request->base.size + request->value.size;
}

/* Finds the bytes of an append that the replica lacks. False: it has neither
 * the base nor a later version that the append passes through. */
static bool find_piece(const struct state_message *request,
                       struct state_decision *decision)
{
    const struct state_replica *replica = &decision->next;
    struct state_version stored = replica->stamp.version;
    size_t known = (size_t)replica->size - request->base.size;

    if (STATE_IS_MUTATED(BASE_UNCHECKED)) {
        decision->piece = request->value;
        return true;
    }
    if (!decision->has_version || !replica->has_value ||
        stored.epoch != request->stamp.version.epoch ||
        stored.seq < request->base.seq ||
        stored.seq > request->stamp.version.seq ||
        replica->size < request->base.size || known > request->value.size ||
        replica->crc !=
            crc32c(request->base.crc, bytes_of(request->value.data, known))) {
        return false;
    }
    if (known < request->value.size) {
        decision->piece =
            bytes_of(request->value.data + known, request->value.size - known);
    }
    return true;
}

static void decide_write(const struct state_message *request,
                         struct state_decision *decision)
{
    struct state_replica *next = &decision->next;

    if (!request->is_move) {
        decision->status = check_promise(next, request);
    }
    if (decision->status != STATE_STATUS_OK) {
        return;
    }
    if (decision->has_version) {
        int order = state_stamp_compare(request->stamp, next->stamp);

        if (order < 0 || (order == 0 && !is_same_value(next, request))) {
            decision->status = STATE_STATUS_STALE_VERSION;
            return;
        }
        if (order == 0) {
            return;
        }
    }
    if (request->base.seq != 0 && !find_piece(request, decision)) {
        decision->status = STATE_STATUS_NO_BASE;
        return;
    }
    promise(decision, request->stamp.version.epoch, request->stamp.ballot);
    next->stamp = request->stamp;
    next->replica_set = request->stamp.replica_set;
    next->has_version = true;
    next->has_value = request->has_value;
    next->crc = request->crc;
    next->size = request->base.size + (uint32_t)request->value.size;
    decision->has_version = true;
    decision->is_changed = true;
    decision->takes_value = request->base.seq == 0;
}

static void decide_promise(const struct state_message *request,
                           struct state_decision *decision)
{
    struct state_replica *next = &decision->next;

    if (request->is_move) {
        decision->is_changed = request->stamp.replica_set > next->replica_set &&
                               !STATE_IS_MUTATED(HOME_UNWRITTEN);
        next->replica_set = request->stamp.replica_set;
        return;
    }
    decision->status = check_promise(next, request);
    if (decision->status == STATE_STATUS_OK) {
        promise(decision, request->stamp.version.epoch, request->stamp.ballot);
    }
}

struct state_replica state_replica_of(const struct state_message *message)
{
    return (struct state_replica){.promised = message->promised,
                                  .promised_ballot = message->promised_ballot,
                                  .replica_set = message->replica_set,
                                  .stamp = message->stamp,
                                  .has_version = message->has_version,
                                  .has_value = message->has_value,
                                  .crc = message->crc,
                                  .size = (uint32_t)message->value.size};
}

static void decide_merge(const struct state_message *request,
                         struct state_decision *decision)
{
    const struct state_replica old = decision->next;

    if (decision->has_version &&
        state_stamp_compare(request->stamp, old.stamp) <= 0) {
        return;
    }
    decision->next = state_replica_of(request);
    decision->next.replica_set = u64_max(old.replica_set, request->replica_set);
    promise(decision, old.promised, old.promised_ballot);
    decision->has_version = request->has_version;
    decision->is_changed = true;
    decision->takes_value = true;
}

void state_replica_decide(const struct state_replica *replica,
                          const struct state_message *request,
                          struct state_decision *ret_decision)
{
    if (request->is_copy && request->created_epoch == 0) {
        *ret_decision =
            (struct state_decision){.is_changed = true,
                                    .takes_value = true,
                                    .next = state_replica_of(request)};
        return;
    }
    *ret_decision = (struct state_decision){
        .has_version = replica->has_version &&
                       replica->stamp.version.epoch >= request->created_epoch,
        .next = *replica};
    /* A predecessor with the same id had its last replica set before this
     * creation epoch. */
    if (replica->replica_set <= request->created_epoch) {
        ret_decision->next.replica_set = 0;
    }
    /* Its late read or move may have stored this sandbox's version again. */
    if (ret_decision->has_version &&
        replica->stamp.replica_set <= request->created_epoch) {
        ret_decision->next.stamp.replica_set = 0;
    }
    if (request->is_copy) {
        decide_merge(request, ret_decision);
        return;
    }
    if (request->stamp.replica_set < ret_decision->next.replica_set &&
        !STATE_IS_MUTATED(OLD_HOME_SERVES)) {
        ret_decision->status = STATE_STATUS_STALE_REPLICA_SET;
        return;
    }
    switch (request->kind) {
    case STATE_KIND_WRITE:
        decide_write(request, ret_decision);
        break;
    case STATE_KIND_PROMISE:
        decide_promise(request, ret_decision);
        break;
    case STATE_KIND_READ:
        break;
    case STATE_KIND_WRITE_ACK:
    case STATE_KIND_PROMISE_ACK:
    case STATE_KIND_READ_ACK:
        ensure_unreachable();
    }
    /* Answers to writes, and refusals, have no value. */
    ret_decision->shows_value = request->kind != STATE_KIND_WRITE &&
                                !request->is_brief &&
                                ret_decision->status == STATE_STATUS_OK &&
                                ret_decision->has_version && replica->has_value;
}

void state_replica_answer(const struct state_message *request,
                          const struct state_decision *decision,
                          struct bytes value, struct state_message *ret_answer)
{
    const struct state_replica *replica = &decision->next;

    *ret_answer =
        (struct state_message){.kind = state_kind_answer(request->kind),
                               .status = decision->status,
                               .ticket = request->ticket,
                               .promised = replica->promised,
                               .promised_ballot = replica->promised_ballot,
                               .replica_set = replica->replica_set,
                               .has_version = decision->has_version};
    if (decision->has_version) {
        ret_answer->stamp = replica->stamp;
        if (ret_answer->replica_set < replica->stamp.replica_set) {
            ret_answer->replica_set = replica->stamp.replica_set;
        }
    }
    if (decision->status == STATE_STATUS_NO_BASE) {
        ret_answer->id = request->id;
    }
    if (decision->shows_value) {
        ensure(value.size == replica->size);
        ret_answer->has_value = true;
        ret_answer->crc = replica->crc;
        ret_answer->value = value;
    }
}

void state_replica_refuse(const struct state_message *request,
                          enum state_status status,
                          struct state_message *ret_answer)
{
    *ret_answer =
        (struct state_message){.kind = state_kind_answer(request->kind),
                               .status = status,
                               .ticket = request->ticket};
}

bool state_replica_forget(struct state_replica *replica, uint64_t epoch)
{
    bool is_forgotten = false;

    if (replica->has_version && replica->stamp.version.epoch <= epoch) {
        *replica =
            (struct state_replica){.promised = replica->promised,
                                   .promised_ballot = replica->promised_ballot,
                                   .replica_set = replica->replica_set};
        is_forgotten = true;
    }
    if (replica->promised > 0 && replica->promised <= epoch) {
        ensure(!replica->has_version);
        *replica = (struct state_replica){.replica_set = replica->replica_set};
        is_forgotten = true;
    }
    if (replica->replica_set > 0 && replica->replica_set <= epoch &&
        !replica->has_version) {
        replica->replica_set = 0;
        is_forgotten = true;
    }
    return is_forgotten;
}

bool state_replica_retire(struct state_replica *replica, uint64_t replica_set)
{
    /* What has a greater epoch may be of a later sandbox with the same id, and
     * what has a later replica set came with a later entry. */
    if (replica->promised > replica_set ||
        replica->replica_set >= replica_set ||
        (!replica->has_version && replica->promised == 0)) {
        return false;
    }
    *replica = (struct state_replica){.replica_set = replica_set};
    return true;
}
