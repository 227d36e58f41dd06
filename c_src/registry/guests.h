/* SPDX-License-Identifier: Apache-2.0
 * Cluster merges (docs/start/three-nodes.md). The source cluster, named guest
 * here, transfers its sandboxes and stops. The target cluster is named the
 * host:
 *
 *   host   RECEIVE ──> OPEN ──BRING, BRING, ...──ADMIT──> ADMITTED
 *                        └──DISMISS, a newer attempt────> REFUSED
 *   guest  SUSPEND ──> STOPS ──DEPART──> WAITS ──> its members join the host
 *                        └──────REMAIN─────┴────> it works on
 *
 * What a guest brings is kept apart from the sandboxes of the host until ADMIT.
 * Plain tables: command_guests.c decides what may change. */
#ifndef QUORATE_REGISTRY_GUESTS_H
#define QUORATE_REGISTRY_GUESTS_H

#include "base/attr.h"
#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"
#include "registry/conflict_copies.h"
#include "registry/registry.h"

#include <stdbool.h>
#include <stdint.h>

enum {
    GUESTS_MAX = 256,     /* clusters that are remembered */
    GUESTS_OPEN_MAX = 64, /* at the same time */
    GUESTS_ADMITTED_MAX = 128,
    GUESTS_SANDBOXES_MAX = 16 * 1024, /* brought, and not admitted yet */
    /* Bytes of their specifications and options. They are in each snapshot
     * until they are admitted. */
    GUESTS_SIZE_MAX = 32 * 1024 * 1024,
    GUESTS_SIZE_MAX_3 = 2 * 1024 * 1024, /* before cluster version 4 */
    GUESTS_WARD_SIZE = 16,               /* number and attempt */
    GUESTS_WARDS_SIZE_MAX = GUESTS_MAX * GUESTS_WARD_SIZE,
};

enum guest_answer {
    GUEST_OPEN,
    GUEST_ADMITTED, /* for good: the cluster doesn't exist any more */
    GUEST_REFUSED,  /* this attempt; a newer one may follow */
};

/* A sandbox that a guest has brought. */
struct guest_sandbox {
    struct list link; /* in guest->sandboxes */
    /* Its state, id, and epoch in the guest. The replicas have the state under
     * the key of a copy. */
    struct copy copy;
    struct bytes spec; /* memory after this structure, as id and about */
    struct bytes options;
    struct resources need;
    uint8_t priority;
    bool has_run;
};

struct guest {
    uint64_t cluster; /* its number */
    uint64_t attempt; /* grows */
    enum guest_answer answer;
    struct list sandboxes; /* of struct guest_sandbox, in the order of BRING */
    struct map by_id;      /* the same ones */
    size_t expected;       /* while a snapshot is restored: their number */
};

struct guests {
    struct guest *items[GUESTS_MAX]; /* owned; the oldest first */
    uint32_t count;
    uint32_t sandbox_count; /* of all guests */
    uint64_t size;          /* of their specifications and options */
};

enum going_phase {
    GOING_NOT,
    GOING_STOPS, /* may still remain */
    GOING_WAITS, /* the host decides */
};

/* The going over of this cluster. */
struct going {
    enum going_phase phase;
    uint64_t cluster; /* of the host */
    uint64_t attempt;
    /* This cluster has, or once had, several voters. Of two such clusters none
     * goes over, and of others it is the host, whatever comes later: otherwise
     * clusters could go over in a circle. */
    bool has_grown;
    uint64_t agreed; /* it may go over into this one all the same; 0: none */
};

/* Returns the guest of this number, or NULL. */
struct guest *guests_find(const struct guests *guests, uint64_t cluster);

/* Adds a guest. If the table is full, the oldest refused one is forgotten;
 * ERR_LIMIT: there is none; ERR_NOMEM. */
int guests_add(struct guests *guests, uint64_t cluster, uint64_t attempt,
               struct guest **ret_guest) MUST_USE;

/* Forgets the oldest admitted guest; there must be one. */
void guests_forget_oldest(struct guests *guests);

/* Adds a sandbox of an open guest, with copies of all bytes. The guest must not
 * have one of this id. ERR_LIMIT, ERR_NOMEM. */
int guests_bring(struct guests *guests, struct guest *guest,
                 const struct guest_sandbox *values) MUST_USE;

struct guest_sandbox *guest_sandbox(const struct guest *guest, struct bytes id);

/* Removes a sandbox; the caller frees it by mem_free(). */
void guests_take(struct guests *guests, struct guest *guest,
                 struct guest_sandbox *sandbox);

void guests_close(struct guests *guests);
void guests_check(const struct guests *guests); /* the invariants */

#endif
