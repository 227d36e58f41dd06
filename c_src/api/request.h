/* SPDX-License-Identifier: Apache-2.0
 * Decodes a call: module, function and a raw list of arguments become one
 * `struct api_request`. The arguments have passed etf_validate(); their meaning
 * is checked here. */
#ifndef QUORATE_API_REQUEST_H
#define QUORATE_API_REQUEST_H

#include "api/functions.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "base/rng.h"
#include "placement/placement.h"
#include "registry/conflict_copies.h"
#include "registry/registry.h"
#include "registry/release_limits.h"

#include <stdint.h>

enum {
    API_TIMEOUT_MS_DEFAULT = 5000,
    API_TIMEOUT_MS_MAX = 3600000,
    API_WAIT_MS_MAX = 3600000, /* for a lock; the default timeout is added */
    API_MEMBERS_TIMEOUT_MS_DEFAULT = 60000, /* for membership changes */
    API_RF_DEFAULT = 3,
    API_PRIORITY_DEFAULT = 5,
    API_PRIORITY_MAX = 9,
    API_LIMIT_MAX = 10000, /* rows in an answer; also the default */
    API_META_SIZE_MAX = 16 * 1024,
    API_STATE_SIZE_MAX = 64 * 1024 * 1024,
    API_NODES_MAX = 256,          /* names in one list */
    API_REFERENCE_SIZE_MAX = 600, /* bytes of a raw reference */
    API_MFA_SIZE_MAX = 64 * 1024, /* bytes of {M, F, Args}, raw */
    API_REQUIRED_MAX = 1024,      /* members */
    API_PERIOD_MS_MAX = 7 * 24 * 3600 * 1000,
    API_SLEEP_AFTER_MS_MIN = 100,
};

/* What a process may be informed of. */
enum api_topic { API_TOPIC_PARTITION, API_TOPIC_CLUSTERS, API_TOPIC_TRACES };

/* Arguments of BACKUP_...: see api/backup.h. */
struct api_backup {
    uint64_t run;
    uint64_t created_epoch;
    uint64_t sandboxes;
    uint64_t copies;
    uint64_t size;
    uint64_t duration_ms;
    struct bytes name;
    struct bytes ancestors;
    struct bytes location;
    uint64_t place;
    struct bytes record;
    struct bytes bytes; /* a stored value that is no term */
    struct bytes last;  /* id */
    uint64_t digest;
    uint64_t bucket;
    bool compares;
    bool wakes;
    bool seals;
    bool is_drill;
    bool has_failed;
};

/* Arguments of CONFIG_...: see api/config.h. */
struct api_config {
    struct bytes terms[2]; /* raw arguments; SET: then the option `delete` */
    struct bytes label;    /* raw, or empty */
    uint64_t revision;     /* the option `expect` or `after` */
    uint32_t wait_ms;
    bool has_revision;
    bool has_wait;
    bool has_hidden;
    bool is_hidden;
    bool skips_validation;
};

/* Options of DEPLOY_...: see api/deployment.h. */
struct deployment_options {
    struct bytes to; /* a version, or the beginning of a digest; or empty */
    uint32_t share;
    uint32_t limit; /* of the ids in a plan */
    struct deployment_rules rules;
    uint8_t reverts_state;
    uint8_t is_forced;
};

/* Arguments of MERGE_...: see api/merge.h. */
struct api_merge {
    uint64_t cluster; /* its number; all but LOOK, TAKE, JOIN */
    uint64_t attempt;
    uint64_t target;       /* number of the cluster that it merges into */
    bool has_run;          /* BRING: the sandbox has */
    uint32_t count;        /* ADMIT: sandboxes */
    struct bytes merged;   /* ADMIT: a raw list */
    struct bytes identity; /* DEPART, JOIN: text */
};

/* A decoded call. Bytes are borrowed from the arguments, except for ids that
 * were given as strings, and arguments from a list of small integers: they are
 * stored here, and `id` and others then point into the request itself, so it
 * must not be copied. Fields that a type does not name have their defaults. */
struct api_request {
    const struct api_function *function;
    enum api_type type;
    enum api_route route; /* API_LOCAL if the caller asked for a local read */
    uint32_t timeout_ms;
    struct bytes traceparent; /* that option: its raw key and value; or empty */

    struct bytes id;                /* 1..255 bytes */
    struct bytes spec;              /* raw, CREATE_SANDBOX */
    struct bytes options;           /* raw map; empty by default */
    struct resources resources;     /* CREATE_SANDBOX, SELECT* */
    struct bytes raw_resources;     /* the same, with the custom ones */
    enum placement_profile profile; /* CREATE_SANDBOX, SELECT */
    uint8_t rf;                     /* 1..7 */
    uint8_t priority;               /* 0..9 */
    bool sleeps;      /* CREATE_SANDBOX, CHANGE_SANDBOX: with `sleep_after` */
    bool has_tree;    /* the same with `tree`, which may be false */
    bool only_marked; /* SANDBOXES: the option `failed_jobs` */
    bool only_with_alarm; /* SANDBOXES: the option `with_alarm` */
    bool stays_in_memory; /* a local SANDBOX reads no evicted entry */

    uint64_t epoch; /* REPLICATE_STATE, DELETE_STATE, KEEP_COPY, RESTORED */
    uint64_t seq;   /* REPLICATE_STATE, if has_seq; >= 1 */
    bool has_seq;
    bool is_chain;      /* `state` is no term, but a chain or the end of one */
    struct bytes state; /* raw, REPLICATE_STATE, KEEP_COPY */

    uint32_t ttl_ms;     /* ACQUIRE_LOCK */
    struct bytes holder; /* ACQUIRE_LOCK: raw, or empty */
    uint32_t wait_ms;    /* ACQUIRE_LOCK; 0: it doesn't queue */
    bool has_wait;       /* ... that option is given, even if as 0 */
    bool is_ephemeral;   /* ACQUIRE_LOCK */
    bool has_ephemeral;

    struct bytes name; /* raw, REGISTER, UNREGISTER, WHEREIS, LOOKUP;
                          NAMES: those after it, or empty */
    struct bytes pid;  /* raw, REGISTER, UNREGISTER, SUBSCRIBE */
    struct bytes meta; /* raw, REGISTER, KEEP_COPY, RESTORED, LABEL_WORKER,
                          SCHEDULE_CHECKPOINTS */

    uint64_t copy;         /* COPY, RESTORE_COPY, DISCARD_COPY, RESTORED */
    enum copy_restore how; /* RESTORE_COPY */
    struct bytes
        hold_timers; /* REVERT_STATE: raw `true`, `false` or a time; or empty */
    bool runs_work;  /* REVERT_STATE */

    uint32_t limit;      /* SANDBOXES, NAMES, 1..10000 */
    struct bytes after;  /* SANDBOXES: an id, or empty */
    struct bytes prefix; /* SANDBOXES: of their ids, or empty */
    /* Node name; SANDBOXES, NAMES: filter, or empty; REGISTER, UNREGISTER,
     * SUBSCRIBE: the node of `pid`; MOVE_SANDBOX: the target */
    struct bytes worker;

    struct bytes nodes; /* SET_EXPECTED_NODES: a raw list of atoms */

    struct bytes node;    /* ADD_MEMBER, REMOVE_MEMBER, TRANSFER_LEADERSHIP:
                             NAME@HOST */
    struct bytes address; /* ADD_MEMBER: HOST:PORT, or empty: not given */

    /* The arguments of one module. Only that of `type` may be read. */
    union {
        struct api_backup
            backup; /* the largest: initializers clear the first */
        struct api_config config;
        struct api_merge merge;
        struct deployment_options deployment;
        struct {
            struct bytes part;
            struct bytes level;
        } log; /* SET_LOG_LEVEL: names of atoms */
        struct {
            enum api_topic topic;   /* SUBSCRIBE */
            struct bytes reference; /* UNSUBSCRIBE, raw */
        } subscription;
        struct {
            struct bytes plan;  /* EXECUTE_PLAN, ABORT_PLAN: raw */
            uint32_t period_ms; /* PAUSE_MOVES, at least 1 */
        } moves;
    };

    uint32_t required;   /* TOKEN, EXECUTE: members, 0 if not given */
    struct bytes run_on; /* EXECUTE: a node name, or empty: the caller's */
    struct api_mfa {
        struct bytes module;   /* atom names, UTF-8 */
        struct bytes function; /* idem */
        struct bytes args;     /* a raw proper list, or ... */
        bool is_fun;           /* ... the fun for erlang:apply(Fun, []) */
    } mfa;                     /* EXECUTE */

    /* Converted strings: `id`, `node` or `prefix`; `after`, `address`,
     * `worker` or `to`. */
    uint8_t text[2][REGISTRY_ID_SIZE_MAX];
    uint8_t small[API_ARITY_MAX][2]; /* raw integers from a STRING */
};

/* Decodes a call. 0; ERR_UNDEF: there is no such function; ERR_BADARG: the What
 * of {error, {badarg, What}} is appended to `error_reason` as a raw term: the
 * atom of the argument or option (id, epoch, spec, timeout, ...), or
 * {unknown_option, Key}. After an error `ret_request` is undefined. */
[[nodiscard]] int api_decode(struct bytes module, struct bytes function,
                             struct bytes args, uint32_t arity,
                             struct api_request *ret_request,
                             struct buf *error_reason);

/* As api_decode(), for a function that was looked up. `spans` has the positions
 * of long arguments, or is NULL. */
struct etf_spans;
[[nodiscard]] int api_decode_args(const struct api_function *function,
                                  struct bytes args,
                                  const struct etf_spans *spans,
                                  struct api_request *ret_request,
                                  struct buf *error_reason);

/* Checks that other nodes can decode the terms of a request that are stored or
 * passed on unchanged: no map in them has two equal keys, and none is nested
 * too deeply. Ignores terms of `size_max` bytes or more. 0; ERR_BADARG with
 * What, {equal_keys, Argument} or {limit, depth}; ERR_NOMEM. Takes time linear
 * in their size, so it is done once for each call, by the first member. */
[[nodiscard]] int api_check_terms(const struct api_request *request,
                                  size_t size_max, struct rng *rng,
                                  struct buf *error_reason);

/* Appends the What of such an error. `err` is the result of etf_keys_differ()
 * for the argument `what`, ERR_MALFORMED or ERR_LIMIT. Returns ERR_BADARG. */
int api_fail_term(int err, const char *what, struct buf *error_reason);

/* Returns whether a request needs api_wrap_tree(). */
bool api_creates_tree(const struct api_request *request);

/* Appends the arguments of a creation without its option `tree`, and with what
 * follows from it. Errors: as api_decode(), or those of the buffer. */
[[nodiscard]] int api_wrap_tree(const struct api_request *request,
                                struct buf *args, struct buf *error_reason);

#endif
