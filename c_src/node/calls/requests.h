/* SPDX-License-Identifier: Apache-2.0
 * Calls that can't be answered at once. A request has exactly one end: an
 * answer, a timeout, or the loss of its caller.
 *
 *   requests.c    from the frame of the peer to the answer
 *   handlers.c    finds the handler of a function
 *   audited.c     records management calls in the audit log
 *   validation.c  checks big states in a thread
 *   routes.c      chooses who answers: this member, the leader, or the next one
 *   absence.c     claims no absence before the log is applied
 *   forwards.c    calls that members forward to each other
 *   evicted.c     loads an evicted sandbox before a handler needs it
 *   evicted_reads.c  reads its state without loading it
 *   lock_ids.c    refuses calls for sandboxes that name a lock
 *   long_polls.c  limits and cancels the calls that wait for a lock
 *   starts.c      answers before the log has the start of a server
 *   traces.c      records the spans of calls
 *   retries.c     repeats calls without carrying them out twice */
#ifndef QUORATE_NODE_CALLS_REQUESTS_H
#define QUORATE_NODE_CALLS_REQUESTS_H

#include "api/request.h"
#include "base/heap.h"
#include "node/calls/handlers.h"
#include "node/consensus/consensus.h"
#include "node/links/links.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"
#include "trace/context.h"

struct evicted_read;
struct execution;
struct audit_entry;
struct long_poll;
struct waiter;

extern const struct part calls_part;

/* What a request waits for. */
enum request_phase {
    PHASE_AWAIT_LEADER,
    PHASE_FORWARD,
    PHASE_READ,
    PHASE_COMMIT,
    PHASE_START,
    PHASE_STOP,
    PHASE_REPLICAS,
};

enum { REQUEST_PHASES_MAX = 6 };

/* Private to traces.c. */
struct request_trace {
    struct trace_context parent; /* the caller's; without a trace id: none */
    uint64_t span;
    uint64_t began_ms;
    uint64_t began_us; /* with a context */
    uint32_t
        phases_us[REQUEST_PHASES_MAX]; /* their starts, after the arrival */
    uint8_t phases[REQUEST_PHASES_MAX];
    uint8_t phase_count;
    bool has_ownership; /* it has waited for a traced ownership */
};

struct request {
    uint64_t number;       /* unique; the key in calls->requests */
    uint8_t key[8];        /* the number as bytes */
    struct list link_node; /* in link->requests */
    struct list queue; /* in the list where it waits: for a leader, a sandbox,
                          an index */
    struct list start_link;      /* in calls->about_starts */
    struct heap_node deadline;   /* in calls->deadlines */
    struct link *link;           /* gets the answer; NULL: none */
    uint64_t began_us;           /* arrival of the call */
    struct call *call;           /* owned; NULL: forwarded by a member */
    uint64_t forward_number;     /* its number at the forwarding member */
    uint64_t forward_term;       /* in which this member has accepted it */
    uint64_t origin;             /* members_id_of() the calling node */
    struct consensus_read read;  /* used while it waits for a read */
    uint64_t epoch;              /* ownership that it waits for */
    uint64_t sealed_epoch;       /* a read of a state: sealed before it began */
    bool reads_copy;             /* ... in the copy that came with a merge */
    bool expects_state;          /* ... which the log knew of when it began */
    bool lacks_state;            /* ... and an earlier read has not found */
    bool writes_state;           /* as the owner of its sandbox */
    uint64_t checked;            /* see struct command */
    bool has_missed;             /* it has looked for an entry before */
    uint8_t evicted_reads;       /* how often it has got `evicted` */
    uint8_t held_ticks;          /* for which it has waited for STARTED */
    bool is_handled_here;        /* it is not forwarded */
    bool replaces_spec;          /* it has proposed a specification */
    uint32_t attempts;           /* to claim a worker, or to take a lock */
    bool has_read_adopted;       /* acquire_lock: the state is no server's */
    uint32_t waited_ms;          /* ... at least, until its LOCK was proposed */
    uint64_t granted_ms;         /* ... when that was applied */
    struct waiter *waiter;       /* ... its place in a queue; or NULL */
    struct long_poll *long_poll; /* owned; NULL: it isn't admitted as one */
    uint64_t renewal_term;  /* in which renew_lock has reached the leader */
    bool has_renewed;       /* ... before the deadline */
    struct request_id id;   /* for its commands; number 0: none */
    uint64_t passed_to;     /* id of the leader; 0: not forwarded */
    uint64_t passed_term;   /* term of that leader */
    uint64_t refused_term;  /* last term whose leader refused it */
    bool waits_for_sandbox; /* in the note of a sandbox */
    bool is_unknown;        /* may have been carried out; see retries.c */
    bool is_settled;        /* its answer needs no deferral (parts.h) */
    bool is_parked;         /* waits for a leader */
    struct api_request api; /* borrows from `args` */
    struct bytes args;      /* raw list; in `blob`, or after this structure */
    struct blob *blob;      /* held; NULL: none */
    bool is_checking;       /* in validation.c, or waiting for it */
    struct execution *execution; /* execute.c; NULL: none */
    /* Called before the request is freed; may be NULL. */
    void (*forget)(struct node *node, struct request *request);
    struct link *starts_on; /* link to the agent that was asked to start it
                               without a majority; NULL: none */
    bool has_crc;           /* `crc` is the state's checksum */
    uint32_t crc;
    struct audit_entry *entry;    /* in the audit log; owned; NULL: none */
    struct evicted_read *evicted; /* owned; NULL: it reads no evicted state */
    struct request_trace trace;
};

struct request *requests_find(const struct node *node, uint64_t number);

/* Frees a request without an answer. */
void request_drop(struct node *node, struct request *request);

/* Repeats a request whose command was lost with the leadership: sends it to the
 * next leader, or tells the member that forwarded it. */
void request_again(struct node *node, struct request *request);

/* Answers the request, or lets it wait, by the result of its earlier command.
 * False: the command was never applied. The whole log must be applied
 * before. */
bool retries_answer(struct node *node, struct request *request);

/* Repeats a request whose command was refused with ERR_EVICTED. */
void request_check_again(struct node *node, struct request *request);

/* registry_sandbox() for handlers that also describe evicted sandboxes. */
const struct sandbox *requests_sandbox(const struct node *node,
                                       struct bytes id);

/* For handlers that read a state. request_sandbox() is registry_sandbox() of
 * the call's id, also if that is evicted; then the read needs agreement. With
 * request_found_no_state() it is done already. If request_accepts_read()
 * returns false, the result doesn't count yet, and the handler is called again.
 */
const struct sandbox *request_sandbox(const struct node *node,
                                      struct request *request);
bool request_found_no_state(const struct request *request);
bool request_accepts_read(struct node *node, struct request *request,
                          const struct state_completion *done);

/* Answers with the raw term in node->result.term, and frees the request. */
void request_finish(struct node *node, struct request *request);

/* Answer with ok, {error, Atom of err}, {error, Atom} or {error, {badarg,
 * What}}, and free the request. ERR_STALE_REQUEST becomes `timeout`: nobody
 * knows whether that command was applied. */
void request_ok(struct node *node, struct request *request);
void request_fail(struct node *node, struct request *request, int err);
void request_refuse(struct node *node, struct request *request,
                    const char *atom);
void request_badarg(struct node *node, struct request *request,
                    const char *what);

/* Proposes a command for a request; leader only. Calls `applied` when the
 * command is applied, if the request still exists. Handles all other ends
 * itself. */
typedef void request_applied_fn(struct node *node, struct request *request,
                                const struct command_result *result);
void request_propose(struct node *node, struct request *request,
                     const struct command *command,
                     request_applied_fn *applied);

/* Answers with ok, or with the error of the command. */
request_applied_fn request_acknowledge;

/* Notes that a phase begins, and the previous one ends. */
void request_phase(struct node *node, struct request *request,
                   enum request_phase phase);

/* Returns the trace context of the call that is being answered from memory, or
 * NULL. */
const struct trace_context *requests_context(const struct node *node);

/* Starts a request where it has to be answered. */
void request_start(struct node *node, struct request *request);

/* Handles a call that a new cluster can't answer yet. It waits if the first
 * members are there, and otherwise fails with `no_quorum`. */
void request_await_members(struct node *node, struct request *request);

/* request_read() begins a linearizable read; leader only, or a member that
 * knows the leader. request_at_read() continues after it, unless it fails. */
void request_read(struct node *node, struct request *request);
void request_at_read(struct node *node, struct request *request);
/* Once a turn: sends calls to the current leader that wait for one, or that an
 * earlier one has. */
void requests_turn(struct node *node);

/* Called after a report of a worker was submitted to the log. If a server has
 * started, answers the calls that wait for it. */
void requests_submitted(struct node *node, const struct command *command);

/* Iterates over the requests; `position` begins with 0. For parts that look for
 * requests waiting for them. */
struct request *requests_next(const struct node *node, size_t *position);

/* Counts a call that is about to wait for a lock, and watches its caller.
 * False: too many wait already. */
bool long_polls_admit(struct node *node, struct request *request);
uint32_t long_polls_count(const struct node *node);
uint32_t long_polls_max(const struct node *node);
/* Returns whether the caller of an acquisition has exited. Such a call must not
 * propose a LOCK, and gets long_polls_answer_cancelled(). */
bool long_polls_is_cancelled(const struct request *request);
void long_polls_answer_cancelled(struct node *node, struct request *request);

enum { CALLS_BYTES_MAX = 512 * 1024 * 1024 /* arguments of all requests */ };

/* The number of pending requests, and the size of their arguments. */
size_t requests_count(const struct node *node);
size_t requests_size(const struct node *node);

#endif
