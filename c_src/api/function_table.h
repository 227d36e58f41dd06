/* SPDX-License-Identifier: Apache-2.0
 * The functions of a member's API, one row each: name, route, the right that
 * the caller needs, and arguments (docs/reference/calls.md).
 *
 * To add a function, write a row here, and a handler row in the file that
 * carries it out (node/calls/handlers.h).
 *
 *   TYPE, version of the cluster since when, module, function, arity, where it
 *   is answered (enum api_route), right, arguments, options
 *
 *   ONE   has one arity
 *   BOTH  has another one, with a map at the end, usually of options
 *   ALSO  is as BOTH: another name of a function above
 *
 * A call whose id is that of a lock fails with `not_a_sandbox`, unless its
 * options have LOCKS_TOO. An id that names something else, such as an
 * application, needs that too. */
#ifndef QUORATE_API_FUNCTION_TABLE_H
#define QUORATE_API_FUNCTION_TABLE_H

/* The preprocessor of cppcheck expands arguments too early. */
/* cppcheck-suppress preprocessorErrorDirective */
#define API_TABLE(ONE, BOTH, ALSO)                                             \
    ONE(VERSION, 1, QUORATE, "version", 0, LOCAL, READ, A(0), 0)               \
    BOTH(STATUS, 1, QUORATE, "status", 0, READ, READ, A(0), READ_OPTIONS,      \
         A(OPTIONS))                                                           \
    ONE(MEMBERS, 1, QUORATE, "members", 0, LOCAL, READ, A(0), 0)               \
    ONE(WORKERS, 1, QUORATE, "workers", 0, LOCAL, READ, A(0), 0)               \
    /* How many states have all of their replicas. */                          \
    ONE(REPLICA_SETS, 3, QUORATE, "replicas", 0, LOCAL, READ, A(0), 0)         \
    BOTH(CREATE_SANDBOX, 1, QUORATE, "create_sandbox", 2, LEADER, SANDBOX,     \
         A(ID, SPEC), CREATE_OPTIONS, A(ID, SPEC, OPTIONS))                    \
    ONE(STOP_SANDBOX, 1, QUORATE, "stop_sandbox", 1, LEADER, SANDBOX, A(ID),   \
        LOCKS_TOO)                                                             \
    /* CREATE_SANDBOX, or the one that is there. */                            \
    BOTH(ENSURE_SANDBOX, 2, QUORATE, "ensure_sandbox", 2, LEADER, SANDBOX,     \
         A(ID, SPEC), CREATE_OPTIONS, A(ID, SPEC, OPTIONS))                    \
    ONE(RETRY_SANDBOX, 2, QUORATE, "retry_sandbox", 1, LEADER, SANDBOX, A(ID), \
        LOCKS_TOO)                                                             \
    ONE(CORDON, 3, QUORATE, "cordon", 1, LEADER, MANAGE, A(WORKER), 0)         \
    ONE(UNCORDON, 3, QUORATE, "uncordon", 1, LEADER, MANAGE, A(WORKER), 0)     \
    BOTH(DRAIN, 3, QUORATE, "drain", 1, LEADER, MANAGE, A(WORKER),             \
         API_OPTION_TIMEOUT | API_OPTION_STARTS, A(WORKER, OPTIONS))           \
    ONE(LABEL_WORKER, 3, QUORATE, "label_worker", 2, LEADER, MANAGE,           \
        A(WORKER, LABELS), 0)                                                  \
    ONE(CHANGE_SANDBOX, 3, QUORATE, "change_sandbox", 2, LEADER, SANDBOX,      \
        A(ID, OPTIONS), CHANGE_OPTIONS)                                        \
    /* For the library, before it changes a tree. */                           \
    ONE(SPECIFICATION, 1, QUORATE, "specification", 1, READ, SANDBOX, A(ID),   \
        0)                                                                     \
    /* CHANGE_SANDBOX with the option `checkpoint`. */                         \
    ONE(SCHEDULE_CHECKPOINTS, 3, CHECKPOINTER, "schedule_checkpoints", 2,      \
        LEADER, SANDBOX, A(ID, CHECKPOINT), 0)                                 \
    BOTH(CHECKPOINT_NOW, 4, CHECKPOINTER, "checkpoint_now", 1, READ, SANDBOX,  \
         A(ID), API_OPTION_TIMEOUT, A(ID, OPTIONS))                            \
    BOTH(RESOLVE_REGISTRY, 4, CONSISTENT, "resolve_registry_conflicts", 0,     \
         READ, SANDBOX, A(0), API_OPTION_TIMEOUT, A(OPTIONS))                  \
    ONE(NEEDS_REBALANCING, 3, REBALANCER, "needs_rebalancing", 0, LEADER,      \
        READ, A(0), 0)                                                         \
    ONE(REBALANCE_CLUSTER, 3, REBALANCER, "rebalance_cluster", 0, LEADER,      \
        MANAGE, A(0), 0)                                                       \
    /* What it would move. */                                                  \
    BOTH(PLAN_MOVES, 3, REBALANCER, "plan", 0, LEADER, READ, A(0),             \
         API_OPTION_TIMEOUT | API_OPTION_LIMIT, A(OPTIONS))                    \
    BOTH(EXECUTE_PLAN, 3, REBALANCER, "execute", 1, LEADER, MANAGE, A(PLAN),   \
         API_OPTION_TIMEOUT, A(PLAN, OPTIONS))                                 \
    ONE(ABORT_PLAN, 3, REBALANCER, "abort", 1, LEADER, MANAGE, A(PLAN), 0)     \
    ONE(PAUSE_MOVES, 3, REBALANCER, "pause", 1, LEADER, MANAGE, A(PERIOD), 0)  \
    ONE(RESUME_MOVES, 3, REBALANCER, "resume", 0, LEADER, MANAGE, A(0), 0)     \
    ONE(PIN, 3, QUORATE, "pin", 1, LEADER, SANDBOX, A(ID), 0)                  \
    ONE(UNPIN, 3, QUORATE, "unpin", 1, LEADER, SANDBOX, A(ID), 0)              \
    /* Until somebody calls it. */                                             \
    ONE(SLEEP, 3, QUORATE, "sleep", 1, LEADER, SANDBOX, A(ID), 0)              \
    BOTH(WAKE, 3, QUORATE, "wake", 1, LEADER, SANDBOX, A(ID),                  \
         API_OPTION_TIMEOUT, A(ID, OPTIONS))                                   \
    /* To a worker that the caller chooses. */                                 \
    BOTH(MOVE_SANDBOX, 3, QUORATE, "move_sandbox", 2, LEADER, SANDBOX,         \
         A(ID, WORKER), API_OPTION_TIMEOUT, A(ID, WORKER, OPTIONS))            \
    BOTH(SANDBOX, 1, QUORATE, "sandbox", 1, READ, READ, A(ID),                 \
         READ_OPTIONS | API_OPTION_IN_MEMORY, A(ID, OPTIONS))                  \
    BOTH(SANDBOXES, 1, QUORATE, "sandboxes", 0, LOCAL, READ, A(0),             \
         LIST_OPTIONS | API_OPTION_PREFIX, A(OPTIONS))                         \
    BOTH(LOCK_INFO, 1, MANAGER, "lock_info", 1, READ, READ, A(ID),             \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, OPTIONS))                       \
    BOTH(LOCKS, 1, MANAGER, "locks", 0, LOCAL, READ, A(0),                     \
         READ_OPTIONS | API_OPTION_LIMIT | API_OPTION_AFTER |                  \
             API_OPTION_PREFIX,                                                \
         A(OPTIONS))                                                           \
    ONE(HAS_QUORUM, 1, MANAGER, "has_quorum", 0, LOCAL, READ, A(0), 0)         \
    ALSO(STATUS, 1, MANAGER, "status", 0, READ, READ, A(0), READ_OPTIONS,      \
         A(OPTIONS))                                                           \
    ONE(CLUSTER_VERSION, 1, MANAGER, "cluster_version", 0, LOCAL, READ, A(0),  \
        0)                                                                     \
    ONE(HOLD_VERSION, 1, MANAGER, "hold_cluster_version", 0, LOCAL, MANAGE,    \
        A(0), 0)                                                               \
    ONE(RELEASE_VERSION, 1, MANAGER, "release_cluster_version", 0, LOCAL,      \
        MANAGE, A(0), 0)                                                       \
    BOTH(TOKEN, 1, MANAGER, "token", 0, READ, READ, A(0), PROOF_OPTIONS,       \
         A(OPTIONS))                                                           \
    BOTH(EXECUTE, 1, MANAGER, "execute_with_quorum", 1, READ, READ, A(MFA),    \
         PROOF_OPTIONS | API_OPTION_NODE, A(MFA, OPTIONS))                     \
    BOTH(ACQUIRE_LOCK, 8, MANAGER, "acquire_lock", 1, LEADER, STATE, A(ID),    \
         LOCKS_TOO | API_OPTION_TIMEOUT | API_OPTION_RF | API_OPTION_LOCK,     \
         A(ID, OPTIONS))                                                       \
    BOTH(RENEW_LOCK, 8, MANAGER, "renew_lock", 2, LEADER, STATE, A(ID, EPOCH), \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, EPOCH, OPTIONS))                \
    BOTH(RELEASE_LOCK, 8, MANAGER, "release_lock", 2, LEADER, STATE,           \
         A(ID, EPOCH), LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, EPOCH, OPTIONS))  \
    BOTH(AWAIT_UNLOCK, 8, MANAGER, "await_unlock", 2, STATE, READ,             \
         A(ID, EPOCH), LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, EPOCH, OPTIONS))  \
    ONE(DETECT_PARTITION, 1, PARTITION, "detect_partition", 0, LOCAL, READ,    \
        A(0), 0)                                                               \
    ONE(PARTITION_REPORT, 1, PARTITION, "partition_report", 0, LOCAL, READ,    \
        A(0), 0)                                                               \
    ONE(EXPECTED_NODES, 1, PARTITION, "expected_nodes", 0, LOCAL, READ, A(0),  \
        0)                                                                     \
    ONE(SET_EXPECTED_NODES, 1, PARTITION, "set_expected_nodes", 1, LOCAL,      \
        MANAGE, A(NODES), 0)                                                   \
    ONE(SUBSCRIBE, 1, QUORATE, "subscribe", 2, LOCAL, READ, A(TOPIC, PID), 0)  \
    ONE(UNSUBSCRIBE, 1, QUORATE, "unsubscribe", 1, LOCAL, READ, A(REFERENCE),  \
        0)                                                                     \
    ONE(HEAVIEST, 1, QUORATE, "heaviest", 0, LOCAL, READ, A(0), 0)             \
    ONE(SERVER_MODULES, 1, QUORATE, "server_modules", 0, LOCAL, READ, A(0), 0) \
    /* Checks the right for a change of many servers, and audits it. */        \
    ONE(ANNOUNCE_ACTION, 1, QUORATE, "announce_action", 2, LOCAL, STATE,       \
        A(ID, META), LOCKS_TOO)                                                \
    /* A path of the HTTP API, for Quorate.Dashboard. */                       \
    ONE(DASHBOARD, 1, QUORATE, "dashboard", 1, LOCAL, READ, A(META), 0)        \
    /* For `quorate jobs` and Quorate.Dashboard; a worker answers. */          \
    ONE(ASK_ABOUT_JOBS, 1, QUORATE, "ask_about_jobs", 1, STATE, READ, A(META), \
        0)                                                                     \
    ONE(CHANGE_JOBS, 1, QUORATE, "change_jobs", 1, STATE, STATE, A(META), 0)   \
    BOTH(HISTORY, 1, QUORATE, "history", 0, LOCAL, READ, A(0),                 \
         API_OPTION_TIMEOUT | API_OPTION_LIMIT, A(OPTIONS))                    \
    ONE(VIOLATIONS, 1, ISOLATION, "violations", 0, LOCAL, READ, A(0), 0)       \
    ONE(SANDBOX_VIOLATIONS, 1, ISOLATION, "violations", 1, LOCAL, READ, A(ID), \
        LOCKS_TOO)                                                             \
    /* Only a sandbox without a policy, or with the same. */                   \
    ONE(ENFORCE_ISOLATION, 4, ISOLATION, "enforce_sandbox_isolation", 2,       \
        LEADER, SANDBOX, A(ID, POLICY), 0)                                     \
    /* The same for the policy of a server's code, which gets no record. */    \
    ONE(SET_CODE_POLICY, 5, ISOLATION, "set_code_policy", 2, LEADER, SANDBOX,  \
        A(ID, POLICY), 0)                                                      \
    ONE(ENFORCED_POLICIES, 1, ISOLATION, "enforced_policies", 0, READ, READ,   \
        A(0), 0)                                                               \
    ONE(REMOVE_POLICY, 5, ISOLATION, "remove_enforced_policy", 1, LEADER,      \
        MANAGE, A(ID), LOCKS_TOO)                                              \
    ONE(CAPACITY, 1, QUORATE, "capacity", 0, LOCAL, READ, A(0), 0)             \
    ONE(ALERTS, 1, QUORATE, "alerts", 0, LOCAL, READ, A(0), 0)                 \
    BOTH(TEST_ALERTS, 1, QUORATE, "test_alerts", 0, STATE, MANAGE, A(0),       \
         API_OPTION_TIMEOUT, A(OPTIONS))                                       \
    BOTH(SECURITY_CHECK, 1, SECURITY, "setup_secure_cluster", 0, STATE, READ,  \
         A(0), API_OPTION_TIMEOUT, A(OPTIONS))                                 \
    BOTH(SECURITY_IDENTITY, 1, SECURITY, "verify_node_identity", 1, STATE,     \
         READ, A(NODE), API_OPTION_TIMEOUT, A(NODE, OPTIONS))                  \
    BOTH(SECURITY_CREDENTIALS, 1, SECURITY, "credentials", 0, STATE, MANAGE,   \
         A(0), API_OPTION_TIMEOUT, A(OPTIONS))                                 \
    BOTH(SECURITY_REVOKE, 4, SECURITY, "revoke", 1, LEADER, MANAGE,            \
         A(SERIALS), API_OPTION_TIMEOUT, A(SERIALS, OPTIONS))                  \
    ONE(SECURITY_REVOKED, 1, SECURITY, "revoked", 0, LOCAL, READ, A(0), 0)     \
    ONE(SECURITY_LINKS, 1, SECURITY, "links", 2, STATE, READ,                  \
        A(META, OPTIONS), API_OPTION_TIMEOUT)                                  \
    BOTH(SECURITY_DISCONNECT, 1, SECURITY, "disconnect_stale", 0, STATE,       \
         MANAGE, A(0), API_OPTION_TIMEOUT, A(OPTIONS))                         \
    /* For workers, during a rotation. */                                      \
    ONE(SECURITY_COOKIES, 1, SECURITY, "exchange_cookie_ids", 1, STATE, AGENT, \
        A(META), 0)                                                            \
    BOTH(AUDIT_LOG, 1, QUORATE, "audit_log", 0, STATE, MANAGE, A(0),           \
         API_OPTION_TIMEOUT | API_OPTION_LIMIT, A(OPTIONS))                    \
    ONE(LOG_LEVEL, 1, QUORATE, "log_level", 0, LOCAL, READ, A(0), 0)           \
    ONE(SET_LOG_LEVEL, 1, QUORATE, "set_log_level", 2, LOCAL, MANAGE,          \
        A(PART, LEVEL), 0)                                                     \
    ONE(REGISTER, 1, CONSISTENT, "register", 3, LEADER, NAME,                  \
        A(TERM, PID, META), 0)                                                 \
    ONE(UPDATE_META, 5, CONSISTENT, "update_meta", 3, LEADER, NAME,            \
        A(TERM, PID, META), 0)                                                 \
    ONE(UNREGISTER, 1, CONSISTENT, "unregister", 2, LEADER, NAME,              \
        A(TERM, PID), 0)                                                       \
    BOTH(WHEREIS, 1, CONSISTENT, "whereis", 1, READ, READ, A(TERM),            \
         READ_OPTIONS, A(TERM, OPTIONS))                                       \
    BOTH(LOOKUP, 1, CONSISTENT, "lookup", 1, READ, READ, A(TERM),              \
         READ_OPTIONS, A(TERM, OPTIONS))                                       \
    BOTH(NAMES, 1, CONSISTENT, "names", 0, READ, READ, A(0), LIST_OPTIONS,     \
         A(OPTIONS))                                                           \
    BOTH(REPLICATE_STATE, 1, REPLICATOR, "replicate_state", 3, STATE, STATE,   \
         A(ID, EPOCH, STATE), LOCKS_TOO | API_OPTION_TIMEOUT | API_OPTION_SEQ, \
         A(ID, EPOCH, STATE, OPTIONS))                                         \
    /* Without an epoch, for an id that nobody owns. */                        \
    ONE(REPLICATE_UNOWNED, 8, REPLICATOR, "replicate_state", 2, LEADER, STATE, \
        A(ID, STATE), LOCKS_TOO)                                               \
    BOTH(RECOVER_STATE, 1, REPLICATOR, "recover_state", 1, STATE, READ, A(ID), \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, OPTIONS))                       \
    ONE(GET_STATE, 1, REPLICATOR, "get_state", 1, LOCAL, READ, A(ID),          \
        LOCKS_TOO)                                                             \
    ONE(DELETE_STATE, 1, REPLICATOR, "delete_state", 2, STATE, STATE,          \
        A(ID, EPOCH), 0)                                                       \
    BOTH(STATE_HISTORY, 4, REPLICATOR, "state_history", 1, STATE, READ, A(ID), \
         API_OPTION_TIMEOUT, A(ID, OPTIONS))                                   \
    BOTH(STATE_AT, 4, REPLICATOR, "state_at", 2, STATE, READ, A(ID, META),     \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, META, OPTIONS))                 \
    BOTH(REVERT_STATE, 4, REPLICATOR, "revert_state", 2, LEADER, SANDBOX,      \
         A(ID, META), API_OPTION_TIMEOUT | API_OPTION_HOLD_TIMERS,             \
         A(ID, META, OPTIONS))                                                 \
    BOTH(TIMERS, 4, REPLICATOR, "timers", 1, STATE, READ, A(ID),               \
         API_OPTION_TIMEOUT, A(ID, OPTIONS))                                   \
    /* This and the next are for the owner's node (state/chain.h). */          \
    ONE(WRITE_CHAIN, 4, REPLICATOR, "write_chain", 5, STATE, STATE,            \
        A(ID, EPOCH, STATE, META, OPTIONS),                                    \
        API_OPTION_TIMEOUT | API_OPTION_SEQ)                                   \
    ONE(STORED_VALUE, 4, REPLICATOR, "stored_value", 3, STATE, READ,           \
        A(ID, COPY, OPTIONS), LOCKS_TOO | API_OPTION_TIMEOUT)                  \
    ONE(REPLICAS, 1, REPLICATOR, "replicas", 1, LOCAL, READ, A(ID), LOCKS_TOO) \
    ONE(SELECT_OPTIMAL_NODE, 1, SELECTOR, "select_optimal_node", 1, LEADER,    \
        SELECT, A(RESOURCES), 0)                                               \
    ONE(EXPLAIN, 3, SELECTOR, "explain", 1, LEADER, SELECT, A(ID), 0)          \
    ONE(SELECT, 1, SELECTOR, "select", 2, LEADER, SELECT,                      \
        A(RESOURCES, OPTIONS),                                                 \
        API_OPTION_TIMEOUT | API_OPTION_PROFILE | API_OPTION_PLACEMENT)        \
    ONE(ADD_MEMBER, 1, MANAGER, "add_member", 2, LEADER, MANAGE,               \
        A(NODE, OPTIONS), API_OPTION_TIMEOUT | API_OPTION_ADDRESS)             \
    BOTH(REMOVE_MEMBER, 1, MANAGER, "remove_member", 1, LEADER, MANAGE,        \
         A(NODE), API_OPTION_TIMEOUT, A(NODE, OPTIONS))                        \
    BOTH(TRANSFER_LEADERSHIP, 1, MANAGER, "transfer_leadership", 1, LEADER,    \
         MANAGE, A(NODE), API_OPTION_TIMEOUT, A(NODE, OPTIONS))                \
    ONE(ACCEPT_SURVIVORS, 3, MANAGER, "accept_surviving_replicas", 1, LEADER,  \
        MANAGE, A(NODES), 0)                                                   \
    ONE(ACCEPT_LOSS, 5, MANAGER, "accept_lost_sandboxes", 0, LEADER, MANAGE,   \
        A(0), 0)                                                               \
    BOTH(KEPT_STATES, 1, MANAGER, "states_without_entry", 0, READ, READ, A(0), \
         API_OPTION_TIMEOUT | API_OPTION_LIMIT | API_OPTION_AFTER, A(OPTIONS)) \
    ONE(ADOPT_STATES, 6, MANAGER, "adopt_states", 1, LEADER, MANAGE, A(META),  \
        0)                                                                     \
    ONE(ERASE_STATES, 6, MANAGER, "erase_states", 1, LEADER, MANAGE, A(META),  \
        0)                                                                     \
    ONE(CONFLICTS, 1, RESOLVER, "conflicts", 0, READ, READ, A(0), 0)           \
    ONE(COPIES, 1, RESOLVER, "copies", 1, READ, READ, A(ID), LOCKS_TOO)        \
    BOTH(COPY, 1, RESOLVER, "copy", 2, STATE, READ, A(ID, COPY),               \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, COPY, OPTIONS))                 \
    BOTH(RESTORE_COPY, 1, RESOLVER, "restore_copy", 2, LEADER, SANDBOX,        \
         A(ID, COPY), LOCKS_TOO | API_OPTION_TIMEOUT | API_OPTION_HOW,         \
         A(ID, COPY, OPTIONS))                                                 \
    ONE(DISCARD_COPY, 1, RESOLVER, "discard_copy", 2, LEADER, SANDBOX,         \
        A(ID, COPY), LOCKS_TOO)                                                \
    ONE(DISCARD_COPIES, 2, RESOLVER, "discard_copies", 1, LEADER, SANDBOX,     \
        A(ID), LOCKS_TOO)                                                      \
    ONE(RESOLVE_DUPLICATES, 1, RESOLVER, "resolve_duplicate_sandboxes", 1,     \
        LEADER, SANDBOX, A(ID), 0)                                             \
    /* This and the next are for agents. */                                    \
    BOTH(KEEP_COPY, 1, RESOLVER, "keep_copy", 4, LEADER, STATE,                \
         A(ID, EPOCH, STATE, ABOUT), LOCKS_TOO | API_OPTION_TIMEOUT,           \
         A(ID, EPOCH, STATE, ABOUT, OPTIONS))                                  \
    ONE(RESTORED, 1, RESOLVER, "restored", 4, LEADER, STATE,                   \
        A(ID, EPOCH, COPY, ABOUT), LOCKS_TOO)                                  \
    /* The next ones are for nodes whose cluster merges into another one.      \
     */                                                                        \
    ONE(MERGE_LOOK, 1, MERGER, "look", 0, LOCAL, READ, A(0), 0)                \
    /* The node has met clusters that can't become one with this one. */       \
    ONE(MERGE_APART, 1, MERGER, "apart", 1, LOCAL, MANAGE, A(MERGED), 0)       \
    ONE(MERGE_PLAN, 1, MERGER, "plan", 0, LOCAL, READ, A(0), 0)                \
    /* A person wants this cluster to merge into that one. */                  \
    ONE(MERGE_AGREE, 3, MERGER, "agree", 1, LEADER, MANAGE, A(CLUSTER), 0)     \
    ONE(MERGE_RECEIVE, 3, MERGER, "receive_guest", 1, LEADER, MANAGE,          \
        A(MERGE), 0)                                                           \
    ONE(MERGE_BRING, 3, MERGER, "bring", 4, LEADER, MANAGE,                    \
        A(MERGE, RECORD, EPOCH, STATE), LOCKS_TOO)                             \
    ONE(MERGE_ADMIT, 3, MERGER, "admit", 4, LEADER, MANAGE,                    \
        A(MERGE, EPOCH, COUNT, MERGED), 0)                                     \
    ONE(MERGE_DISMISS, 3, MERGER, "dismiss", 1, LEADER, MANAGE, A(MERGE), 0)   \
    ONE(MERGE_SUSPEND, 3, MERGER, "suspend", 1, STATE, MANAGE, A(MERGE), 0)    \
    ONE(MERGE_DEPART, 3, MERGER, "depart", 2, STATE, MANAGE,                   \
        A(MERGE, IDENTITY), 0)                                                 \
    ONE(MERGE_REMAIN, 3, MERGER, "remain", 1, STATE, MANAGE, A(MERGE), 0)      \
    ONE(MERGE_STAY, 3, MERGER, "stay", 1, STATE, MANAGE, A(MERGE), 0)          \
    ONE(MERGE_TAKE, 3, MERGER, "take", 1, STATE, MANAGE, A(ID), LOCKS_TOO)     \
    /* TAKE, without the state if it still has this version. */                \
    ONE(MERGE_TAKE_CHANGED, 3, MERGER, "take_changed", 2, STATE, MANAGE,       \
        A(ID, SEEN), LOCKS_TOO)                                                \
    /* As TAKE, while the sandbox works on. */                                 \
    ONE(MERGE_PEEK, 3, MERGER, "peek", 1, STATE, MANAGE, A(ID), LOCKS_TOO)     \
    ONE(MERGE_COPIES, 3, MERGER, "copies", 0, LOCAL, READ, A(0), 0)            \
    ONE(MERGE_TAKE_COPY, 3, MERGER, "take_copy", 2, STATE, MANAGE,             \
        A(ID, COPY), LOCKS_TOO)                                                \
    /* Another member of this cluster, which a connected node has. */          \
    ONE(MERGE_INTRODUCE, 1, MERGER, "introduce", 1, STATE, MANAGE,             \
        A(IDENTITY), 0)                                                        \
    ONE(MERGE_JOIN, 1, MERGER, "join", 1, STATE, MANAGE, A(IDENTITY), 0)       \
    BOTH(CONFIG_GET, 1, CONFIGS, "get", 1, READ, READ, A(CONFIG), 0,           \
         A(CONFIG, CONFIG_OPTIONS))                                            \
    BOTH(CONFIG_LIST, 1, CONFIGS, "list", 0, READ, READ, A(0), 0,              \
         A(CONFIG_OPTIONS))                                                    \
    BOTH(CONFIG_HISTORY, 1, CONFIGS, "history", 0, READ, READ, A(0), 0,        \
         A(CONFIG_OPTIONS))                                                    \
    ONE(CONFIG_DIFF, 4, CONFIGS, "diff", 2, READ, READ, A(CONFIG, CONFIG), 0)  \
    BOTH(CONFIG_WATCH, 4, CONFIGS, "watch", 1, READ, READ, A(CONFIG), 0,       \
         A(CONFIG, CONFIG_OPTIONS))                                            \
    BOTH(CONFIG_STATUS, 4, CONFIGS, "status", 0, READ, READ, A(0), 0,          \
         A(CONFIG_OPTIONS))                                                    \
    BOTH(CONFIG_SET, 4, CONFIGS, "set", 1, LEADER, MANAGE, A(CONFIG), 0,       \
         A(CONFIG, CONFIG_OPTIONS))                                            \
    ALSO(CONFIG_SET, 4, CONFIGS, "apply_configuration", 1, LEADER, MANAGE,     \
         A(CONFIG), 0, A(CONFIG, CONFIG_OPTIONS))                              \
    BOTH(CONFIG_DELETE, 4, CONFIGS, "delete", 1, LEADER, MANAGE, A(CONFIG), 0, \
         A(CONFIG, CONFIG_OPTIONS))                                            \
    BOTH(CONFIG_REVERT, 4, CONFIGS, "revert", 1, LEADER, MANAGE, A(CONFIG), 0, \
         A(CONFIG, CONFIG_OPTIONS))                                            \
    BOTH(CONFIG_SYNC, 4, CONFIGS, "sync_configuration_across_cluster", 0,      \
         READ, MANAGE, A(0), 0, A(CONFIG_OPTIONS))                             \
    /* The next three are for backups and merges. */                           \
    BOTH(CONFIG_EXPORT, 1, CONFIGS, "export", 0, READ, MANAGE, A(0), 0,        \
         A(CONFIG_OPTIONS))                                                    \
    ONE(CONFIG_MERGE, 4, CONFIGS, "merge", 1, LEADER, MANAGE, A(CONFIG), 0)    \
    ONE(CONFIG_RESTORE, 4, CONFIGS, "restore", 1, LEADER, MANAGE, A(CONFIG),   \
        0)                                                                     \
    BOTH(TRACE_OPERATION, 1, TRACING, "trace_operation", 2, LOCAL, SANDBOX,    \
         A(ID, TERM), LOCKS_TOO, A(ID, TERM, META))                            \
    ONE(LOCAL_TRACES, 1, TRACING, "get_local_traces", 1, LOCAL, READ, A(ID),   \
        LOCKS_TOO)                                                             \
    BOTH(CORRELATE_TRACES, 1, TRACING, "correlate_traces", 1, STATE, READ,     \
         A(ID), LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, OPTIONS))                \
    BOTH(PROBLEM_TRACES, 1, TRACING, "slow_and_failed_requests", 0, STATE,     \
         READ, A(0), API_OPTION_TIMEOUT, A(OPTIONS))                           \
    BOTH(BACKUP_STATUS, 1, BACKUPS, "status", 0, LOCAL, READ, A(0),            \
         READ_OPTIONS, A(OPTIONS))                                             \
    /* The next ones are for `quorate backup` (api/backup.h). */               \
    ONE(BACKUP_SANDBOXES, 4, BACKUPS, "list_sandboxes", 1, READ, MANAGE,       \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_COPIES, 4, BACKUPS, "list_copies", 1, READ, MANAGE, A(BACKUP),  \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_EXPORT, 4, BACKUPS, "export", 1, STATE, MANAGE, A(BACKUP),      \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_EXPORT_PAGE, 5, BACKUPS, "export_page", 1, READ, MANAGE,        \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_VERIFY_EVICTED, 5, BACKUPS, "verify_evicted", 1, READ, MANAGE,  \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_STORED, 4, BACKUPS, "stored", 1, STATE, MANAGE, A(BACKUP),      \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_NOTE, 4, BACKUPS, "note", 1, LEADER, MANAGE, A(BACKUP),         \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_NOTE_REPOSITORY, 5, BACKUPS, "note_repository", 1, LEADER,      \
        MANAGE, A(BACKUP), LOCKS_TOO)                                          \
    ONE(BACKUP_STOP, 4, BACKUPS, "stop_cluster", 1, LEADER, MANAGE, A(BACKUP), \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_RESUME, 4, BACKUPS, "resume_cluster", 1, LEADER, MANAGE,        \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_BEGIN_RESTORE, 4, BACKUPS, "begin_restore", 1, LEADER, MANAGE,  \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_IMPORT, 4, BACKUPS, "import", 1, LEADER, MANAGE, A(BACKUP),     \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_IMPORT_STATE, 4, BACKUPS, "import_state", 2, LEADER, MANAGE,    \
        A(BACKUP, STATE), LOCKS_TOO)                                           \
    ONE(BACKUP_IMPORT_BYTES, 4, BACKUPS, "import_bytes", 1, LEADER, MANAGE,    \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_IMPORT_PAGE, 5, BACKUPS, "import_page", 1, LEADER, MANAGE,      \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_END_RESTORE, 4, BACKUPS, "end_restore", 1, LEADER, MANAGE,      \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_RELEASES, 4, BACKUPS, "releases", 0, READ, READ, A(0), 0)       \
    ONE(BACKUP_IMPORT_RELEASES, 4, BACKUPS, "import_releases", 1, LEADER,      \
        MANAGE, A(BACKUP), LOCKS_TOO)                                          \
    /* LOCAL: a cluster that still waits for members must be able to merge. */ \
    ONE(BACKUP_POLICIES, 1, BACKUPS, "policies", 0, LOCAL, READ, A(0), 0)      \
    ONE(BACKUP_TABLES, 1, BACKUPS, "tables", 0, LOCAL, READ, A(0), 0)          \
    ONE(BACKUP_TABLE, 1, BACKUPS, "table", 1, READ, READ, A(BACKUP),           \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_IMPORT_TABLE, 5, BACKUPS, "import_table", 1, LEADER, MANAGE,    \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_IMPORT_POLICIES, 5, BACKUPS, "import_policies", 1, LEADER,      \
        MANAGE, A(BACKUP), LOCKS_TOO)                                          \
    BOTH(DEPLOY_LIST, 1, DEPLOYMENT, "list", 0, READ, READ, A(0),              \
         READ_OPTIONS, A(OPTIONS))                                             \
    /* The ID of the next ones is an application, or a deployment's number. */ \
    BOTH(DEPLOY_PLAN, 4, DEPLOYMENT, "plan", 1, LEADER, READ, A(ID),           \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_STATUS, 4, DEPLOYMENT, "status", 1, LEADER, READ, A(ID),       \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_START, 4, DEPLOYMENT, "start", 1, LEADER, MANAGE, A(ID),       \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_PROMOTE, 4, DEPLOYMENT, "promote", 1, LEADER, MANAGE, A(ID),   \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_PAUSE, 4, DEPLOYMENT, "pause", 1, LEADER, MANAGE, A(ID),       \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_ROLLBACK, 4, DEPLOYMENT, "rollback", 1, LEADER, MANAGE, A(ID), \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_FINISH, 4, DEPLOYMENT, "finish", 1, LEADER, MANAGE, A(ID),     \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_DISCARD, 4, DEPLOYMENT, "discard", 1, LEADER, MANAGE, A(ID),   \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_FORGET, 4, DEPLOYMENT, "forget", 1, LEADER, MANAGE, A(ID),     \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    ONE(STORE_STATUS, 1, STORE, "status", 0, LOCAL, READ, A(0), 0)             \
    ONE(STORE_MIGRATE, 4, STORE, "migrate", 1, LEADER, MANAGE, A(META), 0)     \
    BOTH(STORE_ACCEPT, 4, STORE, "accept", 0, LEADER, MANAGE, A(0), 0,         \
         A(META))                                                              \
    ONE(STORE_ADOPT, 4, STORE, "adopt", 1, LEADER, MANAGE, A(META), 0)         \
    ONE(STORE_START_EMPTY, 4, STORE, "start_empty", 0, LEADER, MANAGE, A(0),   \
        0)                                                                     \
    ONE(STORE_DISMISS, 4, STORE, "dismiss", 1, LEADER, MANAGE, A(ID),          \
        LOCKS_TOO)                                                             \
    ONE(CLUSTER_HEALTH, 1, HEALTH, "perform_health_check", 0, LOCAL, READ,     \
        A(0), 0)                                                               \
    ONE(MEMBER_HEALTH, 1, HEALTH, "node_health_check", 0, LOCAL, READ, A(0),   \
        0)                                                                     \
    ONE(STARTS, 4, HEALTH, "starts", 1, READ, READ, A(WORKER), 0)              \
    ONE(PROBES, 1, HEALTH, "probes", 0, LOCAL, READ, A(0), 0)

#endif
