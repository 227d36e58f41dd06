/* SPDX-License-Identifier: Apache-2.0
 * The coordinator's table of operations, by ticket and by time, and the effects
 * of the current call. It moves operations from phase to phase; coordinator.c
 * decides when. Private to this folder. */
#ifndef QUORATE_STATE_TABLE_H
#define QUORATE_STATE_TABLE_H

#include "base/heap.h"
#include "base/list.h"
#include "base/map.h"
#include "base/rng.h"
#include "state/coordinator.h"
#include "state/operation.h"
#include "state/progress.h"

#include <stddef.h>
#include <stdint.h>

enum {
    TABLE_TICK_OPERATIONS_MAX = 256, /* handled in one call of state_tick() */
    TABLE_SENDS_MAX = TABLE_TICK_OPERATIONS_MAX * STATE_REPLICAS_MAX,
};

struct state_table {
    struct rng rng;                         /* tickets, ballots, backoff */
    state_replica_set_cb *find_replica_set; /* state_follow(); or NULL */
    void *find_replica_set_arg;
    uint64_t next_ticket;    /* counts up */
    struct map by_ticket;    /* struct operation */
    struct heap timers;      /* the same operations */
    struct list finished;    /* borrowed by the caller until the next call */
    struct list idle;        /* ready for use */
    size_t idle_count;       /* operations in `idle` */
    size_t bytes_held;       /* in WRITE messages */
    bool has_waited_in_vain; /* in the last table_await_all() */
    size_t send_count;       /* in `sends` */
    size_t completion_count; /* in `completions` */
    struct progress progress;
    struct state_send sends[TABLE_SENDS_MAX]; /* effects of this call */
    struct state_completion completions[TABLE_TICK_OPERATIONS_MAX];
};

/* Begin and end every call of coordinator.h: the first releases the effects of
 * the previous call, the second returns those of this one. */
void table_begin_call(struct state_table *table);
void table_end_call(const struct state_table *table,
                    struct state_effects *effects);

/* Returns whether `size` more bytes are within the limit for values in
 * memory. */
bool table_has_room(const struct state_table *table, size_t size);

/* Adds an operation for a request, in no phase yet. ERR_NOMEM, ERR_BUSY. */
[[nodiscard]] int table_add(struct state_table *table,
                            const struct state_request *request,
                            struct operation **ret_operation);

/* Returns the operation with this ticket, or NULL. */
struct operation *table_find(const struct state_table *table, uint64_t ticket);

/* Ends an operation. The result of SEAL and READ has the newest value. */
void table_complete(struct state_table *table, struct operation *operation,
                    int status, struct state_version version);

/* Sends the message of this phase to all replicas that have not answered. */
void table_send(struct state_table *table, struct operation *operation,
                uint64_t now_ms);

void table_begin_query(struct state_table *table, struct operation *operation,
                       uint64_t now_ms);
/* `holds` are the replicas that have this version already. */
void table_begin_store(struct state_table *table, struct operation *operation,
                       struct state_stamp stamp, unsigned holds,
                       uint64_t now_ms);
/* Repeats the query a little later, because another seal had a higher ballot,
 * or once the state has another replica set. */
void table_begin_backoff(struct state_table *table, struct operation *operation,
                         uint64_t now_ms);

/* Gives the replicas that have not answered a seal's query a little time;
 * less if the last seal has waited for them in vain, more for a big state. */
void table_await_all(struct state_table *table, struct operation *operation,
                     uint64_t now_ms);

/* Gives the replicas that may have the base of an append a little time. */
void table_await_others(struct state_table *table, struct operation *operation,
                        uint64_t now_ms);

/* Schedules an early check for a new replica set of the state. */
void table_look_soon(struct state_table *table, struct operation *operation,
                     uint64_t now_ms);

/* Postpones an expired deadline, if the request allows that and the
 * operation makes progress. */
void table_extend(const struct state_table *table, struct operation *operation,
                  uint64_t now_ms);

/* Continues an operation whose timer has expired. */
void table_go_on(struct state_table *table, struct operation *operation,
                 uint64_t now_ms);

#endif
