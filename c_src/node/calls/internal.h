/* SPDX-License-Identifier: Apache-2.0
 * Private to node/calls/. */
#ifndef QUORATE_NODE_CALLS_INTERNAL_H
#define QUORATE_NODE_CALLS_INTERNAL_H

#include "base/heap.h"
#include "base/list.h"
#include "base/map.h"
#include "metrics/histogram.h"
#include "node/calls/requests.h"
#include "registry/id_buf.h"
#include "state/coordinator.h"

struct validation; /* validation.c */

/* The session in which this member numbers its commands (retries.c). */
struct own_session {
    uint64_t index;  /* 0: not open yet */
    uint64_t nonce;  /* of the command that opens it; 0: not sent */
    uint64_t number; /* last request number */
    uint64_t due_ms; /* time to send the command again */
};

/* The call that is arriving. */
struct call_arrival {
    const struct api_function *audited; /* NULL: it is no management call */
    bool is_decoded;                    /* `audited` has valid arguments */
    bool has_context;
    struct trace_context parent;
    uint64_t us;
};

/* An id that was not evicted at an epoch. Several calls ask for a new id. */
enum { ABSENCES = 512 };

struct absence {
    uint64_t epoch;
    struct id_buf id;
};

enum { START_LISTS = 1024 };

struct calls {
    /* starts.c; struct request. By a hash of the id: those that want a process,
     * and those in `held`, which wait for STARTED. */
    struct list about_starts[START_LISTS];
    struct list held;
    struct list released;
    struct absence *absences;    /* evicted.c: ABSENCES, by bucket; or NULL */
    struct list waiting_entries; /* evicted.c: until the next tick */
    const struct sandbox *described; /* evicted.c: during an answer */
    uint64_t until_sample;           /* calls until the next sampled one */
    struct call_arrival arrival;
    const struct handler *handlers[API_TYPES];
    struct map requests; /* struct request, by number */
    struct heap deadlines;
    uint64_t request_number;
    struct histogram durations;    /* from a call's arrival to its answer */
    size_t request_bytes;          /* arguments of all requests */
    struct validation *validation; /* in progress; NULL: none */
    struct list validations;       /* struct request; waiting for validation */
    struct own_session own_session;
    uint64_t quorum_seen_ms;    /* last time with a majority */
    uint64_t routed_term;       /* term of the last leader that got calls, */
    uint64_t routed_leader;     /* and its member id */
    struct list waiting_leader; /* struct request; no leader is known */
    struct list unrecorded;     /* struct request; waiting for the audit log */
    struct map long_polls;      /* long_polls.c: those that can be cancelled */
    uint32_t long_poll_count;
    struct list abandoned;  /* struct request, by `link_node`; to be dropped */
    struct list cancelled;  /* struct long_poll; in this turn */
    struct list unanswered; /* ... earlier, and they may have got their locks */
};

/* The function and arguments of a new request. */
struct request_source {
    const struct api_function *function;
    struct bytes args;
    struct blob *blob; /* has `args`, will be held; NULL: copy them */
    const struct etf_spans *spans; /* long terms in `args`, or NULL */
};

/* Makes a request with decoded arguments, and describes errors in `why`.
 * ERR_BADARG, ERR_NOMEM, ERR_BUSY. */
[[nodiscard]] int request_new(struct node *node,
                              const struct request_source *source,
                              struct buf *why, struct request **ret_request);

/* Adds a request to a link, with a number and a deadline. After ERR_BUSY or
 * ERR_NOMEM the caller must call request_drop(). */
[[nodiscard]] int request_enter(struct node *node, struct request *request,
                                struct link *link, uint64_t timeout_ms);

/* Gives a request a new number. After ERR_NOMEM the request still needs its
 * end. */
[[nodiscard]] int request_renumber(struct node *node, struct request *request);

/* Starts a request that was entered, after the validation of its state. */
void request_proceed(struct node *node, struct request *request);

/* audited.c, for an arriving management call: audited_refuse() records it with
 * the answer in node->result; audited_accept() takes over its request, and
 * audited_turn() starts that. audited_finish() records the answer. */
void audited_refuse(struct node *node, const struct link *link,
                    const struct call *call);
void audited_accept(struct node *node, const struct call *call,
                    struct request *request);
void audited_turn(struct node *node);
void audited_finish(struct node *node, struct request *request);
extern const struct handler audited_handlers[];

/* Bytes of a state that is checked on the loop's thread at most: a small part
 * of a turn. For shorter ones the way to another thread takes longer. */
enum { VALIDATION_SIZE_MIN = 128 * 1024 };

/* validation.c: validation_is_big() returns whether a state is checked in a
 * thread. validation_start() begins that; the request is started afterwards, or
 * fails. */
bool validation_is_big(const struct api_request *api);
void validation_start(struct node *node, struct request *request);
/* Cancels the validation before the request or its link is freed. */
void validation_forget(struct request *request);
void validation_close(struct node *node);

/* Handles a failed read: the request waits for another leader, if one is likely
 * soon. Route READ only. */
void request_retry_read(struct node *node, struct request *request);

/* Fails a request that did nothing. If an earlier attempt may have done
 * something, the request waits for a leader that knows the result. */
void request_fail_or_park(struct node *node, struct request *request, int err);

/* Forwards a call of this member to the leader. It takes over the request. */
void forwards_pass(struct node *node, struct request *request,
                   struct link *leader);
/* Tells the member that forwarded a call to ask the next leader. `is_lost`: the
 * call may have been carried out. */
void forwards_decline(struct node *node, struct link *link, uint64_t number,
                      bool is_lost);
/* Messages of members: a forwarded call; the answer to one; the refusal of
 * one. */
[[nodiscard]] int forwards_receive(struct node *node, struct link *link,
                                   struct bytes body, struct blob *shared);
[[nodiscard]] int forwards_receive_result(struct node *node, struct link *link,
                                          struct bytes body,
                                          struct blob *shared);
[[nodiscard]] int forwards_receive_refusal(struct node *node, struct link *link,
                                           struct bytes body,
                                           struct blob *shared);

/* absence.c: whether this call may not answer `[]` or `not_found` yet, and
 * whether node->result is such an answer. */
bool absence_needs_log(const struct node *node, const struct api_request *api);
/* The same for a result that says that an id is absent, during a restore. */
bool absence_awaits_restore(const struct node *node,
                            const struct api_request *api);
bool absence_is_premature(const struct node *node,
                          const struct api_request *api);

/* answer.c: answer_result() returns the term in node->result, or an error if
 * the term could not be built. The others send it to the calling process, or to
 * the member that forwarded the call. */
struct call_result answer_result(struct node *node);
void answer_reply(struct node *node, struct link *link, const struct call *call,
                  const struct call_result *result);
/* As answer_reply(), without counting a failure. */
void answer_send(struct node *node, struct link *link, const struct call *call,
                 const struct call_result *result);
void answer_forwarded(struct node *node, const struct request *request);

/* routes.c: takes back calls from a lost member; continues calls that wait for
 * a leader. */
void routes_member_lost(struct node *node, uint64_t member);
void routes_tick(struct node *node);
bool routes_lacks_sandboxes(const struct node *node,
                            const struct api_request *api);

void retries_tick(struct node *node); /* keeps the own session open */
/* Gives a request id to a call of this member that changes something. */
void retries_give_id(struct node *node, struct request *request);
/* Returns whether a call may be repeated although its result is unknown. */
bool retries_may(const struct node *node, const struct request *request);

/* traces.c. traces_arrive() sets calls->arrival from the call, or samples it
 * once `until_sample` is 0; traces_take_option() sets it from the option. */
void traces_plan_sample(struct node *node);
void traces_arrive(struct node *node, const struct call *call);
void traces_take_option(struct node *node, const struct api_request *api);
/* Replaces a new request by one without the option, which must be neither
 * stored nor forwarded. Errors as of request_new(); the request stays then. */
[[nodiscard]] int traces_remove_option(struct node *node,
                                       struct request **request,
                                       struct buf *why);
void traces_adopt(struct node *node, struct request *request,
                  const struct trace_context *parent, uint64_t arrived_us);
/* Returns the context for the leader, in the phase FORWARD. */
struct trace_context traces_forwarded(const struct request *request);
/* Record a call by its answer in node->result, if it is sampled, slow or has
 * failed. `api` may be NULL. */
void traces_replied(struct node *node, const struct link *link,
                    const struct call *call, const struct api_request *api);
void traces_finish(struct node *node, struct request *request);

/* Returns whether the answer begins like {error, Reason}; a quick test for
 * every call. */
static inline bool traces_may_be_error(const struct node *node)
{
    const struct buf *term = &node->result.term;

    return term->size > 4 && term->data[4] == 'e' && term->data[1] == 2;
}

/* starts.c. starts_note() sees each request once. starts_hold() comes before a
 * handler; true: the request continues later. */
void starts_open(struct node *node);
void starts_note(struct node *node, struct request *request);
bool starts_hold(struct node *node, struct request *request);
void starts_event(struct node *node, const struct command_event *event);
void starts_continue(struct node *node);
void starts_tick(struct node *node);

/* evicted.c */
typedef void request_step_fn(struct node *node, struct request *request);
/* Returns whether a call is about an id that may be evicted. */
bool evicted_is_asked(const struct node *node, const struct api_request *api);
/* Before a handler. True: the request ends, or continues with `again`. */
bool evicted_holds(struct node *node, struct request *request,
                   request_step_fn *again);
/* Before an answer. True: it was a doubtful `not_found`, and is discarded. */
bool evicted_takes_back(struct node *node, struct request *request);
void evicted_calls_tick(struct node *node);
/* Returns whether a call reads one sandbox or its state. */
bool evicted_only_reads(const struct api_request *api);

/* lock_ids.c: returns whether a call is to fail with ERR_NOT_A_SANDBOX, by this
 * record, which may be NULL; or by the record in the registry. */
bool lock_ids_refuse(const struct api_request *api,
                     const struct sandbox *sandbox);
bool lock_ids_refuse_loaded(const struct node *node,
                            const struct api_request *api);

/* long_polls.c. long_polls_abandon() ignores other calls. long_polls_turn()
 * frees the abandoned ones, and cancels them at the leader. */
bool request_is_long_poll(const struct request *request);
void long_polls_abandon(struct node *node, struct request *request);
void long_polls_turn(struct node *node);
void long_polls_member_down(struct node *node);
void long_polls_forget(struct node *node, struct request *request);
void long_polls_caller_down(struct node *node, struct link *link,
                            const struct inbox_event *event);
void long_polls_unwatched(struct node *node, struct link *link,
                          const struct inbox_event *event);
[[nodiscard]] int long_polls_receive_cancel(struct node *node,
                                            struct link *link,
                                            struct bytes body,
                                            struct blob *shared);

/* evicted_reads.c. If a read can't begin, none is wanted any more. */
bool evicted_read_is_wanted(const struct request *request);
void evicted_read_begin(const struct node *node, struct request *request,
                        const struct entry *entry);
bool evicted_read_is_valid(const struct node *node,
                           const struct request *request);
void evicted_read_end(struct request *request);

extern const struct metric calls_metrics[];

/* trees.c: replaces a creation that has the option `tree`, and has not been
 * entered yet. Errors are those of request_new(). */
[[nodiscard]] int trees_wrap_creation(struct node *node,
                                      struct request **request,
                                      struct buf *why);

#endif
