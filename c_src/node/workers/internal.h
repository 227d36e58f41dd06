/* SPDX-License-Identifier: Apache-2.0
 * Private to node/workers/. */
#ifndef QUORATE_NODE_WORKERS_INTERNAL_H
#define QUORATE_NODE_WORKERS_INTERNAL_H

#include "base/list.h"
#include "base/map.h"
#include "etf/build.h"
#include "node/calls/requests.h"
#include "node/journal/recorder.h"
#include "node/sandboxes/sandboxes.h"
#include "node/shared/locals.h"
#include "node/spans/spans.h"
#include "node/workers/agents.h"
#include "node/workers/surveys.h"
#include "node/workers/workers.h"
#include "registry/freed_names.h"
#include "state/seal_window.h"

/* Whether workers were asked for checkpoints before this member exits. */
enum saving { SAVING_NOT_BEGUN, SAVING_BEGUN, SAVING_DONE };

struct workers {
    struct map agents; /* struct agent, by worker name */
    uint64_t renew_due_ms;
    uint64_t too_old_ms; /* attach.c: when it may warn of such a worker again */
    uint64_t loads_due_ms;
    uint64_t unreachable_due_ms; /* 0: no worker reports a peer */
    uint64_t loads_wrong;        /* reports with a figure that can't be true */
    uint64_t loads_jumped;       /* with one that the next report took back */
    uint64_t loads_old;          /* workers whose last one is too old */
    uint64_t turn_ms;            /* watchdog.c: time of the last turn */
    uint32_t smooth_turns;       /* turns on time, in a row */
    uint64_t ahead_index;      /* renewals.c: next entry to look at; 0: none */
    struct list orders;        /* struct sandbox_local; the oldest first */
    struct list seals;         /* seals.c: under way */
    struct list seals_waiting; /* the oldest first */
    struct list seals_bulk;    /* the same, of those that nobody waits for */
    struct list early_seals;   /* early_seals.c: under way, or waiting */
    uint64_t early_count;      /* of these; they are in `seal_count` too */
    uint64_t early_index;      /* the last entry that was searched for them */
    uint64_t early_term;       /* the term of that search */
    size_t fenced_position;    /* fenced.c: of its pass over the sandboxes */
    uint64_t fenced_ms;        /* when the next pass begins */
    uint64_t seal_count;       /* under way */
    uint64_t seal_bulk_count;  /* of these, in the window of bulk recoveries */
    uint64_t seal_stuck_count; /* of these, waiting for lost replicas */
    uint64_t seal_size;        /* of a state, bytes: a mean of the last ones */
    struct list reconciling;   /* struct agent */
    uint64_t reconcile_number; /* last number given out */
    struct seal_window seal_window;
    struct list readoptions;
    struct list strays; /* struct stray (provisional.c) */
    size_t stray_count;
    struct list reports; /* evicted_reports.c: those that wait for a load */
    size_t reports_size; /* bytes; also of those whose load is under way */
    uint32_t report_loads;
    struct freed_names freed_names;
    struct list surveys; /* struct survey (surveys.c) */
    size_t survey_count;
    uint32_t shortages_asked; /* those of them that are of servers.c */
    struct list reverts;      /* struct revert (reverts.c) */
    uint64_t reverted;        /* since the start */
    uint64_t config_revision; /* that the agents were sent */
    enum saving saving;
    struct worker_problem missing; /* final checkpoints */
    uint64_t missing_s;            /* Unix time of the last one */
};

extern const struct handler checkpoints_handlers[];
extern const struct handler conflicts_handlers[];
extern const struct handler differences_handlers[];
extern const struct handler codes_handlers[];
extern const struct handler reverts_handlers[];

/* conflicts.c: writes the state of a copy for a request; only the value of
 * `write` is set. */
void conflicts_write(struct node *node, struct request *request,
                     const struct copy *copy,
                     const struct state_request *write);

/* --- config_updates.c --------------------------------------------------------
 */

void config_updates_send(struct node *node, struct agent *agent);
/* Sends a new revision, if there is one, to all agents. */
void config_updates_follow(struct node *node);
void config_updates_event(struct node *node, const struct command_event *event);
/* Reads the value of `config` in a keep-alive. */
void config_updates_read(struct node *node, struct agent *agent,
                         struct bytes raw);

/* --- worker_exits.c ------------------------------------------------------- */

void worker_exits_tell(struct node *node, const struct agent *agent);
[[nodiscard]] int worker_exits_receive(struct node *node, struct link *link,
                                       struct bytes body, struct blob *shared);

/* --- agents.c ------------------------------------------------------------- */

/* Describes the agent's run for the journal. */
struct recorder_run agent_run(const struct agent *agent);
/* Gives back the lease of a run that has ended completely. */
void agent_died(struct node *node, struct agent *agent,
                enum journal_cause cause);

/* Returns whether the agent attached with this incarnation. */
bool agent_is_incarnation(const struct agent *agent, struct bytes incarnation);

/* Removes and frees an agent. */
void agent_remove(struct node *node, struct agent *agent);

/* Starts or extends the lease, by the arrival of the keep-alive with this clock
 * reading. */
void agent_renewed(struct agent *agent, uint64_t clock);

/* Appends a raw term as a binary for the agent to decode. If its virtual
 * machine can't decode it, only the start fails, and the link stays. */
void agent_put_opaque(struct buf *body, struct bytes raw);

/* Returns an agent's term for other nodes. A term that is too big, or that
 * would break their links, is replaced by an atom. */
struct bytes agent_term(struct node *node, struct bytes term, size_t size_max);

/* Begins the body of a message to an agent: a map with its `incarnation`. */
struct term_map agent_body(struct node *node, const struct agent *agent);

/* Sends a message to an agent, if it is connected. The body is in
 * node->result.term. */
void agent_send(struct node *node, const struct agent *agent, const char *kind);

/* The same for an order about a sandbox, whose body is a map. Adds the key
 * `cluster`: the agent ignores orders of other clusters. */
void agent_order(struct node *node, const struct agent *agent, const char *kind,
                 struct term_map *map);

/* release_updates.c */
/* Proposes the agent's releases, unless the log has them. */
void release_updates_offer(struct node *node, const struct agent *agent);
/* Appends the pair `deployment` of a start order; there must be releases. */
void release_updates_put(const struct node *node, struct term_map *map,
                         const struct sandbox *sandbox);
void release_updates_tick(struct node *node);

/* agents.c */
void agents_init(struct node *node);
void agents_close(struct node *node);
void agents_receive(struct node *node, struct link *link, struct bytes kind,
                    struct bytes body);
void agents_link_up(struct node *node, struct link *link);
void agents_link_down(struct node *node, const struct link *link);
void agents_tick(struct node *node);
void agents_tell_members(struct node *node); /* after a change of the members */
void agents_leave(struct node *node);        /* makes them attach elsewhere */
void agents_command_refused(struct node *node, const struct command *command,
                            int rv);
void agents_event(struct node *node, const struct command_event *event);
/* Called when the state was replaced: agents must report again what they
 * run. */
void agents_restored(struct node *node);

/* loads.c */
/* Reads the load in a keep-alive. Wrong metrics are no error: the lease must
 * not depend on them. */
void loads_read(struct node *node, struct agent *agent, struct bytes raw);
[[nodiscard]] int loads_receive(struct node *node, struct link *link,
                                struct bytes body, struct blob *shared);
void loads_tick(struct node *node);
void loads_member_up(struct node *node, struct member *member);
void loads_event(struct node *node, const struct command_event *event);

/* peer_reports.c */
struct peer_report {
    const char *kind; /* of the message between members */
    /* `local` is NULL for an unknown worker. ERR_MALFORMED. */
    int (*note)(struct node *node, struct worker_local *local,
                struct bytes raw);
};

struct worker_local *peer_reports_worker(struct node *node, struct bytes name);
void peer_reports_pass(struct node *node, const struct peer_report *report,
                       struct bytes worker, struct bytes raw);
[[nodiscard]] int peer_reports_receive(struct node *node,
                                       const struct peer_report *report,
                                       struct bytes body);

/* round_trips.c */
/* Takes the round trips in a keep-alive, if it has any, and passes them on. */
void round_trips_report(struct node *node, const struct agent *agent,
                        struct bytes raw);
[[nodiscard]] int round_trips_receive(struct node *node, struct link *link,
                                      struct bytes body, struct blob *shared);

/* attach.c */
void attach_receive(struct node *node, struct link *link, struct bytes body);
/* Proposes a pending attach again, once for each keep-alive since. */
void attach_repeat(struct node *node, struct agent *agent);
/* Updates the log's description of an attached worker. */
void attach_describe(struct node *node, const struct agent *agent);
/* Describes the agent again if the log lacks its features. A member of 0.13
 * leaves them out while it catches up. */
void attach_follow(struct node *node, const struct agent *agent,
                   const struct worker *worker);
/* Returns whether to keep the existing link of that name, since its node has
 * the lease. A node of another creation then can't replace it. */
bool attach_keeps_link(const struct node *node, struct bytes name,
                       uint32_t creation);

/* name_updates.c */
void name_updates_event(struct node *node, const struct command_event *event);
/* Appends a pair: what was freed before the entry `index`, as far as the agent
 * doesn't know it. */
void name_updates_put(struct node *node, const struct agent *agent,
                      struct term_map *map, uint64_t index);

/* renewals.c */
/* Returns the committed extension. */
uint32_t agent_extension_ms(const struct node *node, const struct agent *agent);
/* The rule on leases (node/postgres/lease_rule.c): whether the agent may be
 * told of a grant or a renewal now, and the key `limited` of these messages. */
bool agent_may_get_lease(const struct node *node, const struct agent *agent);
void agents_put_limit(const struct node *node, struct term_map *map);

/* Adds the time of most members, by which the worker lets data expire. */
void agents_put_time(const struct node *node, struct term_map *map);
/* Adds `outboxes => true` if new servers may get an outbox in advance, and
 * `long_chains => true` if servers may write long chains. */
void agents_put_outboxes(struct node *node, struct term_map *map);
/* Does what agent_renewed() does, and informs the agent. `index`: the entry
 * that renews it, if all entries before are applied; else 0. */
void agent_tell_renewed(struct node *node, struct agent *agent, uint64_t clock,
                        uint64_t index);
void renewals_look_ahead(struct node *node); /* once a turn, at its end */

/* surveys.c */
void surveys_event(struct node *node, const struct command_event *event);
void surveys_tick(struct node *node);
void surveys_close(struct node *node);
[[nodiscard]] int surveys_receive_ask(struct node *node, struct link *link,
                                      struct bytes body, struct blob *shared);
[[nodiscard]] int surveys_receive_answer(struct node *node, struct link *link,
                                         struct bytes body,
                                         struct blob *shared);
void surveys_agent_answer(struct node *node, struct link *link,
                          struct bytes body);

/* checkpoints.c */
void checkpoints_event(struct node *node, const struct command_event *event);

/* watchdog.c */
void watchdog_turn(struct node *node); /* once a turn */
void watchdog_tick(struct node *node);

/* orders.c */
void orders_init(struct node *node);
void orders_event(struct node *node, const struct command_event *event);
/* Send orders to the owner, if its agent is attached here. They are repeated
 * until the log has the effect. */
void orders_start(struct node *node, struct sandbox *sandbox);
void orders_stop(struct node *node, struct sandbox *sandbox);
void orders_send_stop(struct node *node, const struct agent *agent,
                      const struct sandbox *sandbox, const char *reason,
                      bool moves);
void orders_yield(struct node *node, struct sandbox *sandbox);
void orders_options(struct node *node, const struct sandbox *sandbox);
/* Returns whether the owner has to end the sandbox, which then continues. */
bool orders_has_to_yield(const struct node *node,
                         const struct sandbox *sandbox);
void orders_confirm(struct node *node, struct sandbox *sandbox);

/* The owner has reported a start or an end, for which this member may have no
 * open order. Asks it again until the log has that report. */
void orders_await_report(struct node *node, struct sandbox *sandbox);
/* Sends the start order with the recovered state, if it is still needed. */
void orders_recovered(struct node *node, const struct sandbox *sandbox,
                      const struct state_completion *recovered);
struct agent *orders_agent_of(const struct node *node,
                              const struct sandbox *sandbox);
void orders_tick(struct node *node);
void orders_leader_changed(struct node *node);
void orders_leave(struct node *node); /* forgets unanswered orders */

/* Called when the agent reports that the sandbox runs in this epoch. */
void orders_confirmed(struct sandbox *sandbox, uint64_t epoch);

/* seals.c */
enum {
    SEALS_BYTES = 128 * 1024 * 1024, /* states that are recovered at a time */
    SEALS_MIN = 8,                   /* at a time, however big they are */
    SEALS_BULK_MAX = 256, /* at a time, of those that nobody waits for ... */
    SEALS_BULK_LEAVING_MAX = 32, /* ... and while states depend on leavers */
    SEALS_TIMEOUT_MS = 5000,     /* unless the replicas make progress ... */
    SEALS_LIMIT_MS = 120000,     /* ... and if they do */
};
void seals_init(struct node *node);
void seals_close(struct node *node);
/* Recovers the state of a sandbox that has a local record. orders_recovered()
 * follows, or nothing after an error: the order is repeated. */
void seals_add(struct node *node, const struct sandbox *sandbox);
/* Begins those that there is room for; once a turn, at its end. */
void seals_turn(struct node *node);
/* Returns whether another recovery fits into the memory and the window. */
bool seals_have_room(const struct node *node);
/* Returns how many replicas of the sandbox this member reaches. */
uint32_t seals_count_reached(const struct node *node,
                             const struct sandbox *sandbox);
/* Continues the start of the sandbox's owner with the result of a seal. */
void seals_finish(struct node *node, struct sandbox *sandbox,
                  const struct state_completion *done, uint64_t began_ms);

/* early_seals.c */
enum { EARLY_SEALS_MAX = 256 };
void early_seals_close(struct node *node);
/* Call it before orders_event(), which seals unless an early seal serves. */
void early_seals_event(struct node *node, const struct command_event *event);
/* Passes results on, and begins further seals; before seals_turn(). */
void early_seals_turn(struct node *node);

/* fenced.c */
void fenced_tick(struct node *node);

/* pings.c: adds the key `ping` to the message `renewed`, if that is due. */
void pings_put(const struct node *node, struct agent *agent,
               struct term_map *renewed);

/* problems.c */
/* Replaces the agent's problems by those in the body of a keep-alive. */
void problems_read(struct agent *agent, struct bytes body);

/* servers.c */
void servers_tick(struct node *node); /* leader */

/* readoption.c */
void readoption_init(struct node *node);
void readoption_leave(struct node *node); /* forgets all */
/* Handles a sandbox that the agent runs without owning it. Returns true if the
 * worker may keep it; an order follows. */
bool readoption_running(struct node *node, const struct agent *agent,
                        const struct command *running, struct sandbox *sandbox);
/* Called before an event leads to orders, and after. */
void readoption_before(const struct node *node,
                       const struct command_event *event);
void readoption_event(struct node *node, const struct command_event *event);
void readoption_tick(struct node *node);
/* Appends two pairs to a start order: the mode, and the epoch that may
 * continue. */
void readoption_put(struct term_map *map, const struct sandbox *sandbox);

/* evicted_reports.c */
struct evicted_report {
    struct bytes id;
    struct bytes raw;
    bool is_repeated; /* by the agent, until it gets an order */
    void (*handle)(struct node *node, const struct agent *agent,
                   struct bytes raw);
};
/* False: the id is not evicted. Otherwise `handle` is called later, when the
 * registry is right about the id, if the agent is still attached. */
bool evicted_reports_defer(struct node *node, const struct agent *agent,
                           const struct evicted_report *report);
void evicted_reports_tick(struct node *node);
void evicted_reports_close(struct node *node);

/* provisional.c */
/* The data in the attach message of an agent that gets no lease. */
struct stray_words {
    struct bytes incarnation;
    struct bytes pid; /* raw */
    struct bytes ids; /* raw list of provisional sandboxes; or empty */
};
void provisional_init(struct node *node);
/* provisional_refused() adds the agent of a link to those that may be asked to
 * start a sandbox; provisional_attached() removes it. */
void provisional_refused(struct node *node, struct link *link,
                         const struct stray_words *words);
void provisional_attached(struct node *node, struct link *link);
/* Asks an agent to start the sandbox of a create call that has no majority.
 * Returns whether it did; then the request is answered from here. */
[[nodiscard]] bool provisional_begin(struct node *node,
                                     struct request *request);
/* Handle the agent's answer, and its offer of a sandbox that it runs. */
void provisional_answer(struct node *node, struct link *link,
                        struct bytes body);
void provisional_offer(struct node *node, struct link *link, struct bytes body);
void provisional_link_down(struct node *node, struct link *link);

/* usage.c */
void usage_tick(struct node *node); /* leader */

/* tasks.c */
void tasks_tick(struct node *node); /* leader */
void codes_tick(struct node *node); /* leader */

/* conflicts.c */
void conflicts_event(struct node *node, const struct command_event *event);
void conflicts_tick(struct node *node); /* leader: removes old copies */
/* Orders an agent to end a sandbox that it runs (`running`) but doesn't own. If
 * the sandbox still exists (else NULL), the agent first saves the last state,
 * and follows the conflict policy. */
void conflicts_not_owner(struct node *node, const struct agent *agent,
                         const struct command *running,
                         const struct sandbox *sandbox);
/* Asks the attached agents whether they run this sandbox. */
void conflicts_ask_agents(struct node *node, struct bytes id);

extern const struct metric workers_metrics[];

/* --- zone_labels.c -------------------------------------------------------- */

void zone_labels_event(struct node *node, const struct command_event *event);

#endif
