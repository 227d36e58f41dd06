/* SPDX-License-Identifier: Apache-2.0
 * The agents attached to this member (node/workers/README.md), as other
 * parts see them. internal.h has the rest. */
#ifndef QUORATE_NODE_WORKERS_AGENTS_H
#define QUORATE_NODE_WORKERS_AGENTS_H

#include "io/loop.h"
#include "node/links/links.h"
#include "node/workers/reconcile.h"
#include "node/workers/workers.h"
#include "placement/load.h"

enum {
    AGENT_HEAVIEST_SIZE_MAX = 32 * 1024, /* bytes */
    CERTIFICATE_FILE_SIZE = 224,
};

/* Watches the link of a silent agent, to tell a hung worker from a broken
 * link. */
struct silence_watch {
    const struct link *link; /* NULL: heard recently */
    uint64_t packets;        /* received before the silence began */
    bool has_answered;       /* its TCP acknowledges */
    bool has_lost;           /* a packet stays unacknowledged */
};

/* What a worker has made of the cluster's configuration (config_updates.c). */
struct agent_config {
    uint64_t applied;   /* the revision that its callbacks have finished */
    uint64_t behind_ms; /* since when it has made no progress; 0: up to date */
    char refusing[64];  /* modules whose callbacks have failed, printable */
};

/* The certificate of a worker's node that expires first. */
struct agent_certificate {
    uint64_t expiry_s;                /* Unix time; 0: none expires soon */
    char file[CERTIFICATE_FILE_SIZE]; /* printable */
};

struct agent {
    struct node *node;
    struct bytes worker; /* node name; owned, the map's key */
    uint8_t incarnation[REGISTRY_INCARNATION_SIZE];
    struct bytes pid;      /* raw term; owned */
    struct link *link;     /* NULL: not connected */
    uint64_t lease;        /* 0: not granted yet */
    uint64_t attach_clock; /* in its attach message, which it identifies */
    uint64_t clock;        /* latest reading of its clock, ms */
    /* Arrival of that reading. Not by the turn's clock, which a pause can leave
     * so far behind that a valid lease would seem to be over. */
    uint64_t heard_ms;
    uint64_t asked_clock;    /* reading in the last proposed renewal */
    uint64_t asked_heard_ms; /* arrival of that reading */
    uint64_t renewed_ms;    /* arrival of the keep-alive with the last committed
                               renewal; its lease counts from there */
    uint64_t probed_ms;     /* first unanswered probe; 0: none */
    uint64_t probe_sent_ms; /* last probe */
    struct silence_watch silence;
    uint64_t sign_ms;  /* last sign of life, without pauses of this member */
    uint64_t acked;    /* bytes acknowledged by its TCP */
    uint64_t acked_ms; /* last growth of `acked` */
    bool is_fenced;    /* its lease is over; available sandboxes may run */
    /* Until then it counts as offering a provisional sandbox. */
    uint64_t offers_until_ms;
    bool is_hung;        /* reported as hung, until renewed */
    bool is_renew_due;   /* kept alive since the last renewal */
    bool asks_extension; /* the keep-alive with `clock` has asked for: */
    uint32_t extension_ms;
    bool asks_names;        /* which were freed; see name_updates.c */
    uint64_t names_index;   /* it knows those of entries until here */
    uint64_t renewed_ahead; /* last entry that renews it; see renewals.c */
    bool may_end_ahead;     /* an entry not yet applied may end its lease */
    uint64_t ordered_epoch; /* in the last proposed ORDERED */
    bool is_proven_dead;    /* its run is over; RELEASE follows */
    struct bytes process;   /* encoded (cluster/worker_process.h); owned */
    struct bytes zone;      /* its setting; owned; empty: none */
    uint64_t zone_due_ms;   /* its label is not proposed again before */
    enum worker_serves serves;
    struct resources capacity;
    uint32_t sandboxes_max;
    bool takes_none; /* its limit is 0 */
    bool connects_manually;
    bool probes_ports; /* a worker of 0.13 would connect to those it pings */
    uint64_t pings_due_ms; /* see pings.c */
    struct agent_config config;
    struct bytes releases;  /* its offer (registry/releases.h); owned */
    uint64_t releases_told; /* the revision that it was sent */
    /* These two as of its last keep-alive. */
    struct agent_certificate certificate;
    struct bytes problems; /* see problems.c; owned */
    uint64_t calls;        /* to sandboxes, that its node has made */
    uint64_t failed_calls;
    struct load_filter load;
    bool has_new_load;     /* since it was passed on */
    struct load told_load; /* to the members */
    uint64_t told_load_ms; /* 0: one of them may lack it */
    struct bytes heaviest; /* raw term of metrics/heaviest.h; owned; or empty */
    struct bytes running;  /* raw list of attach; owned; until reconciled */
    struct reconciliation reconciliation;
    struct process_watch *watch; /* NULL: the process is on another host */
};

struct agent *agents_find(const struct node *node, struct bytes worker);
/* Iterates over the agents; `position` begins with 0. */
struct agent *agents_next(const struct node *node, size_t *position);

/* A key of a keep-alive with the value {Count, Details}. Borrowed from the
 * agent. */
struct reported_problem {
    struct bytes worker;
    uint64_t count;       /* at least 1 */
    struct bytes details; /* raw term */
};

/* Iterates over the connected agents that report a problem under this key;
 * `position` begins with 0. */
bool problems_next(const struct node *node, const char *key, size_t *position,
                   struct reported_problem *ret_problem);

/* lacks: the present revision is overdue there, or its release is too old. */
bool agent_refuses_config(const struct agent *agent);
bool agent_lacks_config(const struct node *node, const struct agent *agent);

#endif
