/* SPDX-License-Identifier: Apache-2.0
 * Between owners.c (the leader, and what binds all), owner_nodes.c and
 * owner_agents.c. */
#ifndef QUORATE_TEST_SIM_OWNERS_INTERNAL_H
#define QUORATE_TEST_SIM_OWNERS_INTERNAL_H

#include "base/buf.h"
#include "sim/cluster_internal.h"
#include "sim/owners.h"

enum {
    TTL_OWNER_MS = 400,
    STOP_BUDGET_MS = 20,
    TTL_LEADER_MS = 430, /* 400 * 1.01 + 20 <= 430 * 0.99 */
    KEEPALIVE_MS = 60,
    SILENCE_MS = 150, /* then another member is asked */
    AGENT_TICK_MS = 25,
    LINK_MS_MAX = 8, /* between an agent and its member */
    BATCH_MAX = 64 * 1024
};

#define NOT_AN_AGENT UINT32_MAX

enum owner_message_type {
    TO_NODE_ATTACH,
    TO_NODE_KEEPALIVE,
    TO_NODE_REPORT,
    TO_NODE_GONE,     /* the process of a worker has exited */
    TO_NODE_COMMANDS, /* from another node; its data is a batch */
    TO_AGENT_TICK,
    TO_AGENT_ATTACHED,
    TO_AGENT_RENEWED,
    TO_AGENT_START,
    TO_AGENT_STOP,
    TO_AGENT_CONFIRM, /* say whether it runs */
    TO_AGENT_REFUSED, /* another run of its name has a lease */
    TO_AGENT_LOST
};

struct owner_message {
    uint32_t agent;
    uint64_t connection; /* of the agent; an older one is not heard any more */
    uint64_t incarnation;
    uint64_t process; /* of its agent, counted */
    uint64_t clock;
    uint64_t lease;
    enum command_type report;
    uint64_t sandbox;
    uint64_t epoch;
    bool moves; /* STOP: the sandbox continues elsewhere */
    uint64_t running[OWNERS_SANDBOXES]; /* epochs; 0: it does not run */
};

/* What runs, or ran last, under a sandbox's id. */
struct agent_run {
    uint64_t epoch; /* 0: nothing runs */
    uint64_t seen;  /* the greatest epoch that there was an order for */
};

struct sim_agent {
    bool is_up;
    uint32_t clock_rate;   /* thousandths */
    uint64_t clock_offset; /* what it showed in the beginning */
    uint64_t process;      /* counted: another one after each death */
    uint64_t incarnation;  /* of a run; a process may have several */
    uint32_t node;         /* that it talks to */
    uint64_t connection;
    bool is_attached;
    uint64_t lease;
    uint64_t deadline;    /* by its clock: it acts until then */
    uint64_t heard_ms;    /* when it was told something good, true time */
    uint64_t answered_ms; /* when its attach was answered, or a keep-alive */
    uint64_t sent_ms;     /* when it last attached or kept alive */
    uint64_t paused_until_ms;
    uint64_t cut_until_ms; /* what it says or is told arrives then */
    uint64_t busy_ms;      /* both ways of the connection keep their order */
    struct agent_run runs[OWNERS_SANDBOXES];
};

/* The agent of a worker as its node knows it. */
struct attached {
    bool is_here;
    uint32_t agent; /* who bears the name */
    uint64_t connection;
    uint64_t incarnation;
    uint64_t process;
    uint64_t clock;
    uint64_t lease; /* 0: not granted yet */
    uint64_t running[OWNERS_SANDBOXES];
};

struct sim_shell {
    uint32_t clock_rate; /* of the clock that leases run by */
    struct attached agents[OWNERS_WORKERS];
    uint64_t renewed_ms[OWNERS_WORKERS];   /* when a renewal was applied */
    uint64_t expire_index[OWNERS_WORKERS]; /* an EXPIRE of it is proposed */
    uint64_t leader_term;
    uint64_t leader_since_ms;
    struct buf batch; /* to propose, or dropped */
};

struct owners {
    struct rng rng;
    struct sim_agent agents[OWNERS_AGENTS];
    struct sim_shell shells[MEMBERSHIP_VOTERS_MAX];
    uint64_t claimed[OWNERS_SANDBOXES]; /* the greatest epoch granted */
    uint64_t started[OWNERS_SANDBOXES]; /* the greatest epoch that ran */
    uint64_t run_count;                 /* incarnations are numbers of runs */
    uint64_t connection_count;
    uint64_t raise_ms; /* when the cluster gets version 2; UINT64_MAX: never */
    bool is_raised;    /* the log has it */
    bool is_calm;
    uint64_t calm_ms; /* since when */
};

struct bytes owners_worker(uint32_t number); /* its name */
void owners_incarnation(uint64_t number, uint8_t *ret_bytes);
bool owners_is_run(const struct worker *worker, uint64_t incarnation);

/* The number of that worker, or NOT_AN_AGENT. */
uint32_t owners_number_of(const struct worker *worker);

/* Of the worker whose name the agent bears. */
uint32_t owners_number_by(uint32_t agent);
struct sim_shell *owners_shell(const struct cluster *cluster,
                               const struct cluster_node *node);
bool owners_leads(const struct cluster_node *node);
uint64_t owners_draw(struct cluster *cluster, uint64_t bound);

/* What the clock shows that leases run by. */
uint64_t owners_lease_clock(const struct cluster *cluster,
                            const struct sim_shell *shell);

/* The message is copied. */
void owners_post(struct cluster *cluster, enum cluster_event_type event_type,
                 uint32_t target, uint64_t time_ms,
                 enum owner_message_type type,
                 const struct owner_message *message);

/* owner_nodes.c: the owner is to start the sandbox, or to stop it. */
void owners_order(struct cluster *cluster, const struct cluster_node *node,
                  const struct sandbox *sandbox);
/* A command for whoever leads; who wants it repeats it. */
void owners_submit(struct cluster *cluster, const struct cluster_node *node,
                   const struct command *command);
/* To whoever is named by `message`: agent, connection and incarnation. */
void owners_tell(struct cluster *cluster, enum owner_message_type type,
                 const struct owner_message *message);

/* owner_attach.c: an agent asks for a lease. */
void owner_attach_receive(struct cluster *cluster,
                          const struct cluster_node *node,
                          const struct owner_message *message);
/* The log has refused it. */
void owner_attach_refused(struct cluster *cluster,
                          const struct cluster_node *node, uint32_t number);
/* The log gets to know which processes have leases. */
void owner_attach_describe(struct cluster *cluster,
                           const struct cluster_node *node);
/* Leases of processes that ended on the node's host are given back. */
void owner_attach_release_gone(struct cluster *cluster,
                               const struct cluster_node *node);

/* owner_agents.c */
/* Nobody may act by that lease of the worker any more: the log ends it. */
void owner_agents_check_over(struct cluster *cluster, uint32_t number,
                             uint64_t lease);
void owner_agents_start(struct cluster *cluster);
void owner_agents_receive(struct cluster *cluster, uint32_t agent,
                          enum owner_message_type type,
                          const struct owner_message *message);
/* It may be killed, frozen, or cut off; and the second bearer of a name comes
 * and goes. */
void owner_agents_befall(struct cluster *cluster, uint32_t agent);
/* One of two that bear a name ends permanently. */
void owner_agents_leave_one(struct cluster *cluster);

#endif
