/* SPDX-License-Identifier: Apache-2.0
 * Encodes the answers of calls, as raw terms appended to a buffer
 * (docs/reference/calls.md). Errors are the buffer's and sticky. */
#ifndef QUORATE_API_RESULTS_H
#define QUORATE_API_RESULTS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "placement/load.h"
#include "placement/placement.h"
#include "registry/registry.h"

#include <stddef.h>
#include <stdint.h>

/* ok */
void results_put_ok(struct buf *buf);
/* The head of {ok, ...} of this arity; its other elements follow. */
void results_put_ok_tuple(struct buf *buf, uint32_t arity);

/* {error, Atom} by name or by code of base/err.h. */
void results_put_error(struct buf *buf, const char *atom);
void results_put_error_code(struct buf *buf, int err);
/* Begins {error, {Atom, Detail}}, and returns `buf` for the detail. */
struct buf *results_begin_error(struct buf *buf, const char *atom);
/* {error, {Atom, Raw}}, e.g. start_failed. */
void results_put_error_raw(struct buf *buf, const char *atom, struct bytes raw);
/* {error, {badarg, What}}: a raw term, or an atom. */
void results_put_badarg(struct buf *buf, struct bytes what);
void results_put_badarg_atom(struct buf *buf, const char *what);
/* {error, {already_exists, Sandbox}} or {error, {already_exists, Pid}}. */
void results_put_sandbox_exists(struct buf *buf, const struct sandbox *sandbox);
void results_put_name_exists(struct buf *buf,
                             const struct registered_name *name);
/* {error, {stale_epoch, Current}}, {error, {stale_version, {Epoch, Seq}}}. */
/* {error, {badarg, {Cause, Remedy}}}, where Remedy is a text for people. */
void results_put_advice(struct buf *buf, const char *cause, const char *remedy);
/* {error, {locked, #{epoch, holder}}} */
void results_put_locked(struct buf *buf, const struct sandbox *sandbox);
void results_put_stale_epoch(struct buf *buf, uint64_t current);
void results_put_stale_version(struct buf *buf, uint64_t epoch, uint64_t seq);

/* What a member knows of a held lock, beside its record. */
struct lock_use {
    uint64_t age_ms;
    uint32_t waiter_count;
    bool knows_waiters;
};

/* One element of quorum_manager:locks(). `use` may be NULL. */
void results_put_listed_lock(struct buf *buf, const struct sandbox *lock,
                             const struct lock_use *use);
/* The same, with this raw term in place of its holder. */
void results_put_lock_with(struct buf *buf, const struct sandbox *lock,
                           struct bytes holder, const struct lock_use *use);

/* One element of conflict_resolver:conflicts(). */
struct copy;
void results_put_conflict(struct buf *buf, const struct copy *copy);

/* `silent_ms`: how long the worker or member of a row has been silent, and so
 * how old the row may be. */
#define RESULTS_NEVER_HEARD UINT64_MAX

/* The map Sandbox, and {ok, Sandbox}. A running sandbox with epoch 0, which the
 * log never grants, is `provisional`. */
void results_put_sandbox(struct buf *buf, const struct sandbox *sandbox);
void results_put_ok_sandbox(struct buf *buf, const struct sandbox *sandbox);
/* The same for a local read, with consistency => local, applied_index and
 * silent_ms in the map. */
void results_put_local_sandbox(struct buf *buf, const struct sandbox *sandbox,
                               uint64_t applied_index, uint64_t silent_ms);
/* An element of quorate:sandboxes(): with silent_ms. */
void results_put_listed_sandbox(struct buf *buf, const struct sandbox *sandbox,
                                uint64_t silent_ms);

/* A node name as an atom, `undefined` if empty; and a list of them. */
void results_put_node(struct buf *buf, struct bytes name);
void results_put_nodes(struct buf *buf, const struct bytes *names,
                       size_t count);

/* The map of quorate:status(): texts, and the numbers of metrics. */
struct metric;
struct results_status {
    struct bytes name;
    const char *version;
    const char *commit;
    const char *role;        /* leader, follower, candidate, learner */
    struct bytes leader;     /* empty: not known */
    const char *quorum;      /* true, false */
    const char *store;       /* of states: ok, no_space, io, corrupt */
    const char *pacing;      /* of commits: active, idle, or why never */
    const char *consistency; /* linearizable, local */
    const struct bytes *failing_voters; /* whose stores keep failing */
    size_t failing_count;
    size_t failed_disks;    /* of those voters */
    struct bytes stop_risk; /* why no node should stop; empty: no reason */
    bool awaits_takeover;
    const struct metric *const *metrics; /* metrics/metrics.h */
    const void *source;                  /* that they are read from */
};
/* Appends all of it except the last value, the map `member_versions`. */
void results_put_status(struct buf *buf, const struct results_status *status);

/* One element of quorate:members(). */
struct results_member {
    struct bytes name;
    bool is_up;
    const char *role;     /* leader, follower, candidate, unknown */
    const char *standing; /* voter, learner, joining, leaving, none */
    bool is_outdated;     /* its disk went back in time */
    const char *address;  /* "": unknown */
    uint32_t version;     /* the highest cluster version that it knows; 0: not
                             reachable */
    uint64_t silent_ms;
    bool is_lost;     /* silent for so long that it gets a successor */
    bool has_left;    /* it has stopped, and nobody waits for it */
    const char *zone; /* NULL or "": unknown */
    const char *host; /* the same */
};
void results_put_member(struct buf *buf, const struct results_member *member);

/* {error, {Atom, Number}}, e.g. holds_states. */
void results_put_error_number(struct buf *buf, const char *atom,
                              uint64_t number);

/* {error, {Atom, Atom}}, e.g. refused. */
void results_put_error_atoms(struct buf *buf, const char *atom,
                             const char *detail);

/* One element of quorate:workers(): the worker's record in the registry, and
 * more. */
struct results_worker {
    const struct worker *worker;
    struct bytes member; /* node name; empty: not known */
    bool is_up;
    struct load load;
    uint64_t load_age_ms;
    uint64_t silent_ms;
};
void results_put_worker(struct buf *buf, const struct results_worker *worker);

/* {ok, Pid, Epoch} */
void results_put_whereis(struct buf *buf, const struct registered_name *name);

/* #{name, pid, epoch, meta}, an element of consistency_manager:names(), and
 * {ok, ...} of it. */
void results_put_name(struct buf *buf, const struct registered_name *name);
void results_put_ok_name(struct buf *buf, const struct registered_name *name);

/* {ok, #{version => {Epoch, Seq}, replicas => N, durability => ...}} */
void results_put_replicated(struct buf *buf, uint64_t epoch, uint64_t seq,
                            uint32_t replicas);
/* The parts before and after State in {ok, State, {Epoch, Seq}}. */
void results_begin_state(struct buf *buf);
void results_end_state(struct buf *buf, uint64_t epoch, uint64_t seq);
/* The whole answer; `state` is raw. */
void results_put_state(struct buf *buf, struct bytes state, uint64_t epoch,
                       uint64_t seq);

/* {ok, #{node, score, candidates => [...]}} for the candidate at `chosen`, and
 * {error, {no_capacity, #{Reason => Count}}}. names[i] is candidates[i]'s. */
void results_put_selected(struct buf *buf,
                          const struct placement_candidate *candidates,
                          const struct bytes *names, size_t count,
                          size_t chosen);
void results_put_no_capacity(struct buf *buf,
                             const struct placement_candidate *candidates,
                             size_t count);

#endif
