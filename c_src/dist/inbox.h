/* SPDX-License-Identifier: Apache-2.0
 * Handles frames from peers as a virtual machine with a few processes would:
 * calls (rpc, erpc, gen_server, rex, spawn), messages to registered names,
 * links and monitors in both directions, answers to our own calls.
 *
 * Signals with a fixed answer (ping, DOWN noproc, EXIT noproc, unlink
 * acknowledgements, spawn replies) are answered here, into `out`. Every other
 * frame becomes one event. Pure; one `struct inbox` serves all peers.
 *
 * A member has these processes: number 1 has the registered names INBOX_NAMES,
 * lives as long as the member and traps exits. Spawned calls get numbers from 2
 * on, and live until they are answered or a signal ends them. */
#ifndef QUORATE_DIST_INBOX_H
#define QUORATE_DIST_INBOX_H

#include "base/buf.h"
#include "base/bytes.h"
#include "base/map.h"

#include <stddef.h>
#include <stdint.h>

struct batch;        /* dist/batch.h */
struct control_scan; /* dist/control.h */
struct process;      /* dist/relations.h */
struct relation;     /* idem */

enum {
    INBOX_PID_SIZE_MAX = 270,         /* bytes of our pids as raw terms */
    INBOX_REFERENCE_SIZE_MAX = 600,   /* bytes of our references */
    INBOX_PROCESSES_MAX = 1000000,    /* unanswered spawned calls */
    INBOX_PEER_RELATIONS_MAX = 65536, /* links, monitors, own calls */
    INBOX_RELATIONS_MAX = 256 * 1024, /* relations of all peers */
};

struct inbox {
    struct bytes node; /* own node name; borrowed for life */
    uint32_t creation; /* own */
    uint32_t pid_next; /* number of the next spawned process */
    uint32_t pid_serial;
    uint64_t reference_next;
    uint64_t unlink_next;
    struct map processes; /* of struct process, by number */
    struct map relations; /* of struct relation */
    void *lost; /* owns the memory of the last event of inbox_next_lost() */
    uint8_t self[INBOX_PID_SIZE_MAX]; /* pid 1 as a raw term, encoded once */
    size_t self_size;                 /* 0: `self` is encoded each time */
};

/* The registered names of every member: monitors on them stay, and messages to
 * them become events. All other names are `noproc`. */
#define INBOX_NAMES "quorate", "quorate_member", "rex", "net_kernel"

void inbox_init(struct inbox *inbox, struct bytes node, uint32_t creation);
/* Sets the seed of the hash tables, a secret random number, since peers choose
 * the keys. Call it before the first frame. */
void inbox_set_seed(struct inbox *inbox, uint64_t seed);
/* Requires that all peers are gone (inbox_next_lost()) and all calls freed. */
void inbox_close(struct inbox *inbox);

/* The link to a peer. The caller sets the first four fields, and the others to
 * zero. The memory must not move until inbox_next_lost() has returned all
 * events. */
struct inbox_peer {
    struct bytes name; /* node name */
    uint64_t flags;    /* agreed: ours and theirs */
    /* The finished scan of the next frame, if it was validated while it
     * arrived; borrowed; else NULL. */
    const struct control_scan *scan;
    /* The next frame is too long to be kept, and only its beginning is
     * passed. */
    bool is_beginning;
    /* Returns the buffer for frames to this peer that a frame of another peer
     * causes, for example because it ends a call that this peer monitors. NULL:
     * they are dropped. */
    struct buf *(*out)(void *arg);
    void *arg;
    struct relation *relations; /* private to dist/ from here on */
    struct process *processes;
    uint32_t relation_count;
};

enum call_kind {
    CALL_GEN,         /* $gen_call: reply expected */
    CALL_GEN_CAST,    /* $gen_cast: no reply */
    CALL_SPAWN,       /* erpc:execute_call/4: result is the exit reason */
    CALL_SPAWN_CAST,  /* erpc:execute_cast/3 */
    CALL_SPAWN_PLAIN, /* erlang:spawn and similar functions: the exit reason is
                         the result */
    CALL_BLOCK, /* rpc:block_call/4: a $gen_call with the results of rpc */
    CALL_REX,   /* {Pid, {call, M, F, A, GL}} sent to rex */
};

/* A call with its return address. The terms are raw and borrowed from the
 * frame; call_copy() makes a call that outlives it. */
struct call {
    enum call_kind kind;
    struct bytes from;   /* pid of the caller */
    struct bytes leader; /* pid of its group leader; empty: unknown */
    struct bytes tag; /* GEN, BLOCK: the tag; spawns: the request's reference */
    struct bytes result; /* SPAWN: ResRef of erpc */
    uint32_t pid_id;     /* all spawns: our process number */
    uint32_t pid_serial;
    bool is_monitored; /* spawn options */
    bool is_linked;
    struct bytes module;           /* atom name, not raw */
    struct bytes function;         /* atom name, not raw */
    struct bytes args;             /* raw list (NIL, LIST or STRING) */
    const struct etf_spans *spans; /* of long `args`; borrowed; or NULL */
    struct bytes trace; /* raw: the label of seq_trace, or the fourth element of
                           the request; or empty */
    uint32_t arity;
    bool is_batched;         /* other calls are in the same frame */
    struct bytes answers_to; /* pid that passes answers on; or empty */
    struct process *process; /* copies of spawned calls: the process */
    void *owner;             /* copies: for the caller's use */
};

/* The outcome of a call that this member made (outbox_spawn()). */
enum call_outcome {
    OUTCOME_RETURN,  /* message: the value */
    OUTCOME_THROW,   /* message: the thrown term */
    OUTCOME_EXIT,    /* message: the reason */
    OUTCOME_ERROR,   /* message: the reason */
    OUTCOME_REFUSED, /* message: an atom of the peer or of erpc */
    OUTCOME_SIGNAL,  /* message: the reason of the exit signal that ended its
                        process */
    OUTCOME_TOO_BIG, /* the result is a term beyond a limit */
    OUTCOME_LOST,    /* message: noconnection; the outcome is unknown */
};

enum inbox_event_type {
    INBOX_NONE,    /* nothing is left to do */
    INBOX_CALL,    /* event.call; to be answered by call_reply() */
    INBOX_MESSAGE, /* a message to a registered name: event.name, event.message
                    */
    INBOX_DOWN,    /* a process or name that this member monitors has ended:
                      event.reference (raw), event.from (pid or name), event.reason
                    */
    INBOX_EXIT,    /* an exit signal for process 1: event.from, event.reason */
    INBOX_RESULT,  /* the result of a call that this member made:
                      event.reference, .outcome, .message */
    INBOX_UNWATCHED, /* the caller of a copied erpc call has given up, so it
                        won't get the result: event.owner */
    INBOX_CANCEL,    /* a signal has ended a copied call, and the processes that
                        watch it were told: event.owner; the caller still has to
                        free it */
};

/* An event. Only the fields that its type names are set. */
struct inbox_event {
    enum inbox_event_type type;
    struct call call;
    struct bytes name;      /* atom name */
    struct bytes from;      /* raw pid (or name) of the sender, if known */
    struct bytes message;   /* raw term */
    struct bytes reference; /* raw term */
    struct bytes reason;    /* raw term */
    enum call_outcome outcome;
    void *owner; /* owner of the cancelled call */
};

/* Handles one frame (not a tick). 0, or ERR_MALFORMED, ERR_LIMIT,
 * ERR_UNSUPPORTED: the caller must cut the link with the cause `*ret_cause`
 * (static text). A gen_call that is not {M, F, Args} is answered {error,
 * {badarg, ...}}, and so is a call with a term beyond a limit. A message with
 * such a term is dropped. */
[[nodiscard]] int inbox_receive(struct inbox *inbox, struct inbox_peer *peer,
                                struct bytes frame, struct buf *out,
                                struct inbox_event *ret_event,
                                const char **ret_cause);

/* Opens one of several calls that came in one message: {From, Request}, with
 * the From of a gen_server call, and the request in external form. So one that
 * can't be read harms no other one. Returns whether there is an event; if not,
 * the call was answered. */
[[nodiscard]] bool inbox_open_batched(struct inbox *inbox,
                                      struct inbox_peer *peer,
                                      struct bytes item, struct buf *out,
                                      struct inbox_event *ret_event);

/* Removes a lost link; the caller repeats it until it returns false. Each call
 * returns one event: our monitors, links and calls on that node end with
 * `noconnection`, the calls of the peer with INBOX_CANCEL. The event is
 * borrowed until the next call. */
[[nodiscard]] bool inbox_next_lost(struct inbox *inbox, struct inbox_peer *peer,
                                   struct inbox_event *ret_event);

/* Copies a call, so that it outlives the frame. NULL: no memory, or too many
 * processes. The copy has no module, function and args. A spawned call is a
 * process until call_reply(): peers can link with it, monitor it and end it. */
[[nodiscard]] struct call *call_copy(struct inbox *inbox,
                                     struct inbox_peer *peer,
                                     const struct call *call);
void call_free(struct inbox *inbox, struct call *call); /* NULL is allowed */

/* Returns the cluster that the caller is bound to, from a tag of the form
 * [Alias | {cluster, Number}]; 0: the call names none. */
uint64_t call_cluster(const struct call *call);

enum call_result_type {
    CALL_VALUE, /* `value` is the raw result */
    CALL_UNDEF, /* no such function: call.module, .function, .args count */
    /* Exceptions: `value` is the raw reason. */
    CALL_ERROR,
    CALL_THROW,
    CALL_EXIT,
};

struct blob;

/* A long part of a raw term in other memory. `put` is called at its place, each
 * time the term is written. It appends the bytes to `out`, or arranges that
 * they are sent there, and returns how many are not in `out`. Only the buffer
 * that call_reply() got may lack bytes. */
struct call_splice {
    size_t at; /* offset in the rest of the term */
    struct bytes bytes;
    struct blob *blob; /* the memory of `bytes` */
    size_t (*put)(const struct call_splice *insert, struct buf *out);
    void *arg;
};

struct call_result {
    enum call_result_type type;
    struct bytes value;
    const struct call_splice *insert; /* CALL_VALUE; NULL: `value` is whole */
    struct bytes stack; /* CALL_ERROR, CALL_THROW: raw list; empty: [] */
};

/* Appends the frames that answer the call; none for casts. For GEN, CALL_UNDEF
 * is {error, {undef, {M, F, Arity}}}, CALL_ERROR {error, Reason}, CALL_THROW
 * and CALL_EXIT {error, {throw or exit, Reason}}. Also tells all other
 * processes that watch the process of a spawned call. */
void call_reply(struct inbox *inbox, const struct inbox_peer *peer,
                const struct call *call, const struct call_result *result,
                struct buf *out);

/* As call_reply(), by the item {Alias, Value} of a message `answers` to
 * `call->answers_to`. False: the answer has to go alone. */
[[nodiscard]] bool call_reply_batched(struct inbox *inbox,
                                      const struct inbox_peer *peer,
                                      const struct call *call,
                                      const struct call_result *result,
                                      struct batch *batch, struct buf *out);

/* --- What we send of our own accord, always as the process of number 1 -----
 */

/* Appends a frame that sends the raw term `message` to a raw pid. */
void outbox_send(struct inbox *inbox, const struct inbox_peer *peer,
                 struct bytes to_pid, struct bytes message, struct buf *out);

/* Sends a message {quorate, 1, Kind, Body} without copying the body: begin,
 * append the raw body to `out`, end. */
size_t outbox_begin(struct inbox *inbox, const char *name, const char *kind,
                    struct buf *out);
size_t outbox_begin_pid(struct inbox *inbox, const struct inbox_peer *peer,
                        struct bytes to_pid, const char *kind, struct buf *out);
void outbox_end(struct buf *out, size_t begin);
/* As outbox_end(), with `absent` further bytes of the body that are not in
 * `out`. */
void outbox_end_without(struct buf *out, size_t begin, size_t absent);

/* Appends the raw term {quorate, 1, Kind, Body} up to its body. */
void outbox_put_envelope(const char *kind, struct buf *out);

/* Monitors a pid, or a name (a raw atom), of the peer. Appends to
 * `ret_reference` the raw reference of the later INBOX_DOWN (at most
 * INBOX_REFERENCE_SIZE_MAX bytes). Peers without monitors get no request, and
 * INBOX_DOWN follows when the link ends. ERR_LIMIT, ERR_NOMEM: nothing was
 * sent. */
[[nodiscard]] int outbox_monitor(struct inbox *inbox, struct inbox_peer *peer,
                                 struct bytes target, struct buf *out,
                                 struct buf *ret_reference);
/* Pings a peer: appends a monitor of a name that no peer has, which a living
 * peer answers at once. The answer causes no event. Appends nothing for peers
 * without monitors. */
void outbox_probe(struct inbox *inbox, uint64_t flags, struct buf *out);
/* Ends a monitor or gives up a call: no INBOX_DOWN or INBOX_RESULT follows.
 * Ignores an unknown reference. */
void outbox_demonitor(struct inbox *inbox, struct inbox_peer *peer,
                      struct bytes reference, struct buf *out);

/* Calls module:function(args...) on the peer, as erpc does. One INBOX_RESULT
 * with the reference follows. ERR_UNSUPPORTED: the peer cannot spawn;
 * ERR_LIMIT, ERR_NOMEM. Nothing was sent after an error. */
struct outbox_call {
    struct bytes module;   /* atom names, UTF-8 */
    struct bytes function; /* idem */
    struct bytes args;
    struct bytes leader; /* pid of the group leader; empty: process 1, which
                            drops all output */
};
[[nodiscard]] int outbox_spawn(struct inbox *inbox, struct inbox_peer *peer,
                               const struct outbox_call *call, struct buf *out,
                               struct buf *ret_reference);

#endif
