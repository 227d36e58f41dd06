/* SPDX-License-Identifier: Apache-2.0
 * The ids, and the bytes of their states. A state is the number of its write,
 * or that and a padding. The sandboxes' ids follow those of the locks. */
#ifndef QUORATE_TEST_SIM_CLUSTER_VALUES_H
#define QUORATE_TEST_SIM_CLUSTER_VALUES_H

#include "sim/cluster/world.h"

enum id_use {
    ID_HELD,    /* a lock */
    ID_DELETED, /* a lock whose id is also deleted */
    ID_UNOWNED, /* written without an epoch, until its first acquisition */
    ID_PLAIN,   /* a sandbox */
    ID_SERVER,  /* with timers, and with `app` if the plan deploys */
    ID_AVAILABLE,
    ID_STOPPED, /* a sandbox that is removed, and created again */
    ID_HISTORY, /* a sandbox whose state is reverted */
};

/* Among the sandboxes: one that is first created without a majority. */
enum { AVAILABLE_LATE = 6 };

/* A version of a state. A plain state has only its number. */
struct record {
    uint64_t epoch;
    uint64_t seq;
    uint64_t number;   /* 0: it has no state */
    uint64_t timer_ms; /* Unix time; 0: none */
    uint64_t deployment;
    uint32_t schema;
};

size_t id_count(void);
enum id_use id_use(size_t id);
const char *id_name(size_t id);
bool id_is_sandbox(size_t id);
bool id_may_be_deleted(size_t id);
bool id_has_app(size_t id);

uint32_t values_schema(uint32_t release);
void values_put(struct buf *out, uint64_t number);
uint64_t values_number(struct bytes state);
/* Appends these records of a chain, and its beginning if `from` is 0. */
void values_put_chain(struct buf *out, const struct record *chain, size_t from,
                      size_t to);
/* Reads the newest records of a stored value, the oldest first. Returns their
 * count. */
size_t values_read(struct bytes value, struct record *chain, size_t max);
/* Returns the bytes of a binary, without the version of an external term. */
struct bytes values_opaque(struct bytes binary);

#endif
