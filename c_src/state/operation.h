/* SPDX-License-Identifier: Apache-2.0
 * One operation of a coordinator: the replicas that have answered, the newest
 * version among them, and the two messages that it sends. coordinator.c makes
 * the decisions. Private to this folder.
 *
 *   QUERY (PROMISE or READ) --> STORE (WRITE) --> over
 *     ^                           |
 *     +------- BACKOFF <----------+   another seal was ahead, or the state
 *                                     moves to another replica set */
#ifndef QUORATE_STATE_OPERATION_H
#define QUORATE_STATE_OPERATION_H

#include "base/buf.h"
#include "base/heap.h"
#include "base/list.h"
#include "state/coordinator.h"
#include "state/message.h"

#include <stdint.h>

enum operation_phase {
    OPERATION_QUERY,
    OPERATION_STORE,
    OPERATION_BACKOFF,
    OPERATION_OVER,
};

struct operation {
    struct heap_node timer;        /* next retry, or the deadline */
    struct list link;              /* in the finished or the idle ones */
    struct state_request request;  /* id points to `id`; value is empty */
    uint8_t id[STATE_ID_SIZE_MAX]; /* the id's bytes */
    enum operation_phase phase;    /* current phase */
    uint64_t ticket;               /* of this phase; the key in the table */
    uint64_t asked_ms;             /* QUERY: when it began */
    uint32_t retries;              /* of this phase */
    unsigned answered;             /* replicas that succeeded, one bit each */
    unsigned refused;              /* replicas with a higher ballot */
    unsigned failed;               /* replicas with an error */
    bool is_away;                  /* a replica says that the state moves */
    uint64_t again_ms;     /* then: when to ask the same replicas again */
    unsigned damaged;      /* ... because their record is damaged */
    unsigned holds;        /* replicas that have exactly the newest version */
    int failure;           /* the last error */
    uint64_t ballot;       /* SEAL: ballot of this attempt */
    uint64_t ballot_seen;  /* SEAL: greatest promised ballot */
    bool is_for_read;      /* SEAL: it began as a read */
    bool awaits_all;       /* SEAL: a majority agrees, and the others may too */
    bool lacks_base;       /* a replica has refused the append */
    uint64_t promised;     /* the greatest epoch that a replica has promised */
    bool has_newest;       /* `store` holds the newest version */
    bool newest_has_value; /* ... which has a value */
    uint32_t newest_crc;   /* ... with this checksum */
    struct state_stamp newest;   /* its version */
    bool has_lost;               /* a replica has ... */
    struct state_stamp lost;     /* ... this version, its value damaged */
    struct state_replica record; /* with STATE_REPLICA_SET_ANY: of the answer */
    struct state_version
        stored;         /* the version that STORE writes; 0: none yet */
    struct buf query;   /* the encoded PROMISE or READ */
    struct buf store;   /* the encoded WRITE, with the value ... */
    struct bytes value; /* ... or the value is here, */
    struct blob *blob;  /* ... in this blob, which is held; else NULL */
};

/* Checks a request: 0, ERR_LIMIT, ERR_BADARG. */
[[nodiscard]] int operation_check(const struct state_request *request);

void operation_init(struct operation *operation);

/* Prepares an operation for another request. Keeps buffers of up to `keep`
 * bytes. */
void operation_clear(struct operation *operation, size_t keep);
void operation_close(struct operation *operation); /* NULL is allowed */

/* Takes the request, and encodes the messages as far as possible. ERR_NOMEM. */
[[nodiscard]] int operation_prepare(struct operation *operation,
                                    const struct state_request *request);

/* The number of replicas in a majority. */
static inline uint32_t operation_majority(const struct operation *operation)
{
    return operation->request.replica_count / 2 + 1;
}

static inline uint32_t operation_count(unsigned replicas)
{
    return (uint32_t)__builtin_popcount(replicas);
}

/* The number of answers that this phase needs. If some replicas are damaged, a
 * query needs only as many as overlap with every majority: half of an even
 * number. Without damage it needs a majority, and so does the next phase. */
static inline uint32_t operation_needed(const struct operation *operation)
{
    uint32_t majority = operation_majority(operation);

    if (operation->phase == OPERATION_QUERY && operation->request.asks_all) {
        return operation->request.replica_count;
    }
    return operation->phase == OPERATION_QUERY && operation->damaged != 0
               ? operation->request.replica_count - majority + 1
               : majority;
}

/* Returns whether the newest known version has no undamaged value so far. */
static inline bool operation_lacks_newest(const struct operation *operation)
{
    return operation->phase == OPERATION_QUERY && operation->has_lost &&
           (!operation->has_newest ||
            state_stamp_compare(operation->lost, operation->newest) > 0);
}

/* Returns the bit of replica `from`, or 0 if it isn't one. */
unsigned operation_bit(const struct operation *operation, uint64_t from);

/* Returns whether this phase waits for such an answer from the replica
 * `bit`. */
bool operation_awaits(const struct operation *operation, unsigned bit,
                      const struct state_message *answer);

/* Returns whether this phase can get such a refusal. */
bool operation_may_get(const struct operation *operation,
                       const struct state_message *answer);

/* Makes `answer`, which is newer than the newest version so far, the newest
 * one. References or copies its value. ERR_NOMEM: nothing has changed. */
[[nodiscard]] int operation_take_newest(struct operation *operation,
                                        const struct state_message *answer);

/* Makes "no state" the newest version. ERR_NOMEM. */
[[nodiscard]] int operation_take_nothing(struct operation *operation);

/* Directs the operation to the replica set in `request`, for its next phase.
 * ERR_NOMEM: nothing has changed. */
[[nodiscard]] int operation_follow(struct operation *operation,
                                   const struct state_request *request);

/* Begins a phase under a new ticket, without answers. */
void operation_begin_query(struct operation *operation, uint64_t ticket);
void operation_begin_store(struct operation *operation, uint64_t ticket,
                           struct state_stamp stamp, unsigned holds);

/* Releases the value. */
void operation_drop_store(struct operation *operation);

/* The size of the WRITE message with its value. */
static inline size_t operation_store_size(const struct operation *operation)
{
    return operation->store.size + operation->value.size;
}

/* Turns a read into a seal of `epoch`, or with 0 back into a read. Its query
 * has to begin again. ERR_NOMEM: nothing has changed. */
[[nodiscard]] int operation_seal_for_read(struct operation *operation,
                                          uint64_t epoch);

/* Returns the message of this phase. The caller sets `to`. */
struct state_send operation_message(const struct operation *operation);

/* Returns how long replicas may be silent in this phase before they are asked
 * again. */
uint64_t operation_patience_ms(const struct operation *operation);

#endif
