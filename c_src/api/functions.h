/* SPDX-License-Identifier: Apache-2.0
 * Looks up functions in the table of function_table.h. */
#ifndef QUORATE_API_FUNCTIONS_H
#define QUORATE_API_FUNCTIONS_H

#include "api/function_table.h"
#include "base/bytes.h"
#include "security/role.h"

#include <stdint.h>

enum { API_ARITY_MAX = 5 };

#define API_TYPE(type, ...) API_##type,
#define API_NO_TYPE(...)

/* The functions, one value each. */
enum api_type {
    API_TABLE(API_TYPE, API_TYPE, API_NO_TYPE) API_TYPES /* count */
};

/* The places where calls are answered. */
enum api_route {
    API_LOCAL,  /* by this member, from memory */
    API_READ,   /* by this member, after a linearizable read index */
    API_LEADER, /* by the leader; other members forward the call */
    API_STATE,  /* by this member, which asks the replicas */
};

enum api_argument : uint8_t {
    API_ARG_NONE, /* the end of the list */
    API_ARG_ID,
    API_ARG_SPEC,
    API_ARG_EPOCH,
    API_ARG_STATE,
    API_ARG_NAME,
    API_ARG_PID,
    API_ARG_META,
    API_ARG_RESOURCES,
    API_ARG_OPTIONS,
    API_ARG_NODE,  /* NAME@HOST of a member */
    API_ARG_NODES, /* a list of node names */
    API_ARG_POLICY,
    API_ARG_LABELS, /* a map of texts */
    API_ARG_WORKER, /* the node name of a worker */
    API_ARG_TOPIC,  /* of a subscription: `partition`, `clusters`, `traces` */
    API_ARG_REFERENCE,
    API_ARG_MFA,     /* {Module, Function, Args} */
    API_ARG_COPY,    /* the number of a conflict copy */
    API_ARG_ABOUT,   /* a short term that describes a copy */
    API_ARG_PART,    /* of the program, whose log lines are meant; or `all` */
    API_ARG_LEVEL,   /* of the log; or `default` */
    API_ARG_PLAN,    /* of moves, as load_rebalancer:plan() returns it */
    API_ARG_BACKUP,  /* the map of api/backup.h */
    API_ARG_SERIALS, /* of certificates: api/serials.h */
    API_ARG_DEPLOY,  /* the map of api/deployment.h */
    API_ARG_CONFIG,  /* any argument of config_sync but its options */
    API_ARG_CONFIG_OPTIONS,
    API_ARG_PERIOD, /* ms */
    /* Of a cluster that merges into another one (api/merge.h): */
    API_ARG_MERGE,
    API_ARG_CLUSTER,
    API_ARG_RECORD,
    API_ARG_COUNT,
    API_ARG_MERGED,
    API_ARG_SEEN,       /* a version of a state: {Epoch, Seq} */
    API_ARG_CHECKPOINT, /* as the option of that name */
    API_ARG_IDENTITY,   /* of a member, as in its file */
};

/* Keys of options maps, as bits: which ones a function takes. */
#define API_OPTION_TIMEOUT     (UINT64_C(1) << 0)
#define API_OPTION_RESOURCES   (UINT64_C(1) << 1)
#define API_OPTION_RF          (UINT64_C(1) << 2)
#define API_OPTION_MODE        (UINT64_C(1) << 3)
#define API_OPTION_DURABILITY  (UINT64_C(1) << 4)
#define API_OPTION_PROFILE     (UINT64_C(1) << 5)
#define API_OPTION_PRIORITY    (UINT64_C(1) << 6)
#define API_OPTION_CHECKPOINT  (UINT64_C(1) << 7)
#define API_OPTION_CONSISTENCY (UINT64_C(1) << 8)
#define API_OPTION_LIMIT       (UINT64_C(1) << 9)
#define API_OPTION_AFTER       (UINT64_C(1) << 10)
#define API_OPTION_WORKER      (UINT64_C(1) << 11)
#define API_OPTION_SEQ         (UINT64_C(1) << 12)
#define API_OPTION_ADDRESS     (UINT64_C(1) << 13)
#define API_OPTION_REQUIRED    (UINT64_C(1) << 14)
#define API_OPTION_NODE        (UINT64_C(1) << 15)
#define API_OPTION_CONFLICT    (UINT64_C(1) << 16)
#define API_OPTION_HOW         (UINT64_C(1) << 17)
#define API_OPTION_RESTARTS    (UINT64_C(1) << 18)
#define API_OPTION_ALLOW_MOVE  (UINT64_C(1) << 20)
#define API_OPTION_BUDGET      (UINT64_C(1) << 45)
#define API_OPTION_ISOLATION   (UINT64_C(1) << 46)
#define API_OPTION_SLEEP_AFTER (UINT64_C(1) << 19)
#define API_OPTION_SPEC        (UINT64_C(1) << 22)
#define API_OPTION_PLACEMENT   (UINT64_C(1) << 21)
#define API_OPTION_CHAIN       (UINT64_C(1) << 40) /* app history timers... */
#define API_OPTION_STORE       (UINT64_C(1) << 50)
#define API_OPTION_IN_MEMORY   (UINT64_C(1) << 35)
#define API_OPTION_HOLD_TIMERS (UINT64_C(1) << 52)
#define API_OPTION_STARTS      (UINT64_C(1) << 57) /* await_starts */
#define API_OPTION_LOCK        (UINT64_C(1) << 23) /* ttl holder wait... */
#define API_OPTION_PREFIX      (UINT64_C(1) << 30)

/* No key, but in the same column: the function's id may be that of a lock. */
#define API_ACCEPTS_LOCKS (UINT64_C(1) << 63)

struct api_function {
    struct bytes module;
    struct bytes function;
    uint32_t arity;
    enum api_type type;
    enum api_route route;
    enum security_right right;
    enum api_argument arguments[API_ARITY_MAX];
    uint64_t options; /* API_OPTION_..., or-ed */
};

/* Returns a function, which is static, or NULL. */
const struct api_function *api_lookup(struct bytes module,
                                      struct bytes function, uint32_t arity);

#endif
