/* SPDX-License-Identifier: Apache-2.0
 * The rules of a replica, as a pure decision: its record and a request give an
 * answer and its next record. */
#ifndef QUORATE_STATE_REPLICA_H
#define QUORATE_STATE_REPLICA_H

#include "state/message.h"
#include "state/version.h"

#include <stdint.h>

/* The record of a replica for one id. All zero: none. */
struct state_replica {
    uint64_t promised;        /* lower epochs are refused; 0: no promise */
    uint64_t promised_ballot; /* at that epoch, lower ballots are refused */
    uint64_t replica_set;     /* requests to earlier replica sets are refused */
    struct state_stamp stamp; /* of the stored version */
    bool has_version;         /* something is stored */
    bool has_value;           /* false: the version is "no state" */
    uint32_t crc;             /* of the value */
    uint32_t size;            /* of the value, bytes */
};

struct state_decision {
    enum state_status status;
    bool has_version; /* the stored version counts: it is not a predecessor's */
    bool is_changed;  /* `next` must be durable before the answer */
    bool takes_value; /* the request's value must be stored */
    bool shows_value; /* the answer has the stored value */
    /* Of an append that changes the replica: the bytes to add to the stored
     * value, instead of replacing it. Borrowed from the request. */
    struct bytes piece;
    struct state_replica next; /* the replica afterwards */
};

/* Decides about a request, whose checksum has been verified. */
void state_replica_decide(const struct state_replica *replica,
                          const struct state_message *request,
                          struct state_decision *ret_decision);

/* Returns the record that a copy, or the answer to a read, describes. */
struct state_replica state_replica_of(const struct state_message *message);

/* Makes the answer to `request`. `value` is the stored value (borrowed); it is
 * only used if the decision has `shows_value`. */
void state_replica_answer(const struct state_message *request,
                          const struct state_decision *decision,
                          struct bytes value, struct state_message *ret_answer);

/* Makes the answer of a replica that failed to carry out its decision. */
void state_replica_refuse(const struct state_message *request,
                          enum state_status status,
                          struct state_message *ret_answer);

/* Forgets everything up to `epoch`. False if there is nothing to forget. A
 * promise or a version above `epoch` stays. */
bool state_replica_forget(struct state_replica *replica, uint64_t epoch);

/* Forgets the state, but continues refusing replica sets before `replica_set`,
 * the log entry that removed this replica. False: it has already received
 * something newer than that entry, and nothing has changed. */
bool state_replica_retire(struct state_replica *replica, uint64_t replica_set);

/* Returns whether the record is equivalent to having no record. */
static inline bool state_replica_is_empty(const struct state_replica *replica)
{
    return !replica->has_version && replica->promised == 0 &&
           replica->replica_set == 0;
}

#endif
