/* SPDX-License-Identifier: Apache-2.0
 * The functions of a member's API, one row each: name, route, the right that
 * the caller needs, and arguments (docs/reference/calls.md).
 *
 * To add a function, write a row here, and a handler row in the file that
 * carries it out (node/calls/handlers.h).
 *
 *   TYPE, module, function, arity, where it is answered (enum api_route),
 * right, arguments, options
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
    ONE(VERSION, QUORATE, "version", 0, LOCAL, READ, A(0), 0)                  \
    BOTH(STATUS, QUORATE, "status", 0, READ, READ, A(0), READ_OPTIONS,         \
         A(OPTIONS))                                                           \
    ONE(MEMBERS, QUORATE, "members", 0, LOCAL, READ, A(0), 0)                  \
    ONE(WORKERS, QUORATE, "workers", 0, LOCAL, READ, A(0), 0)                  \
    /* How many states have all of their replicas. */                          \
    ONE(REPLICA_SETS, QUORATE, "replicas", 0, LOCAL, READ, A(0), 0)            \
    BOTH(CREATE_SANDBOX, QUORATE, "create_sandbox", 2, LEADER, SANDBOX,        \
         A(ID, SPEC), CREATE_OPTIONS, A(ID, SPEC, OPTIONS))                    \
    ONE(STOP_SANDBOX, QUORATE, "stop_sandbox", 1, LEADER, SANDBOX, A(ID),      \
        LOCKS_TOO)                                                             \
    /* CREATE_SANDBOX, or the one that is there. */                            \
    BOTH(ENSURE_SANDBOX, QUORATE, "ensure_sandbox", 2, LEADER, SANDBOX,        \
         A(ID, SPEC), CREATE_OPTIONS, A(ID, SPEC, OPTIONS))                    \
    ONE(RETRY_SANDBOX, QUORATE, "retry_sandbox", 1, LEADER, SANDBOX, A(ID),    \
        LOCKS_TOO)                                                             \
    ONE(CORDON, QUORATE, "cordon", 1, LEADER, MANAGE, A(WORKER), 0)            \
    ONE(UNCORDON, QUORATE, "uncordon", 1, LEADER, MANAGE, A(WORKER), 0)        \
    BOTH(DRAIN, QUORATE, "drain", 1, LEADER, MANAGE, A(WORKER),                \
         API_OPTION_TIMEOUT | API_OPTION_STARTS, A(WORKER, OPTIONS))           \
    ONE(LABEL_WORKER, QUORATE, "label_worker", 2, LEADER, MANAGE,              \
        A(WORKER, LABELS), 0)                                                  \
    ONE(CHANGE_SANDBOX, QUORATE, "change_sandbox", 2, LEADER, SANDBOX,         \
        A(ID, OPTIONS), CHANGE_OPTIONS)                                        \
    /* For the library, before it changes a tree. */                           \
    ONE(SPECIFICATION, QUORATE, "specification", 1, READ, SANDBOX, A(ID), 0)   \
    /* CHANGE_SANDBOX with the option `checkpoint`. */                         \
    ONE(SCHEDULE_CHECKPOINTS, CHECKPOINTER, "schedule_checkpoints", 2, LEADER, \
        SANDBOX, A(ID, CHECKPOINT), 0)                                         \
    BOTH(CHECKPOINT_NOW, CHECKPOINTER, "checkpoint_now", 1, READ, SANDBOX,     \
         A(ID), API_OPTION_TIMEOUT, A(ID, OPTIONS))                            \
    BOTH(RESOLVE_REGISTRY, CONSISTENT, "resolve_registry_conflicts", 0, READ,  \
         SANDBOX, A(0), API_OPTION_TIMEOUT, A(OPTIONS))                        \
    ONE(NEEDS_REBALANCING, REBALANCER, "needs_rebalancing", 0, LEADER, READ,   \
        A(0), 0)                                                               \
    ONE(REBALANCE_CLUSTER, REBALANCER, "rebalance_cluster", 0, LEADER, MANAGE, \
        A(0), 0)                                                               \
    /* What it would move. */                                                  \
    BOTH(PLAN_MOVES, REBALANCER, "plan", 0, LEADER, READ, A(0),                \
         API_OPTION_TIMEOUT | API_OPTION_LIMIT, A(OPTIONS))                    \
    BOTH(EXECUTE_PLAN, REBALANCER, "execute", 1, LEADER, MANAGE, A(PLAN),      \
         API_OPTION_TIMEOUT, A(PLAN, OPTIONS))                                 \
    ONE(ABORT_PLAN, REBALANCER, "abort", 1, LEADER, MANAGE, A(PLAN), 0)        \
    ONE(PAUSE_MOVES, REBALANCER, "pause", 1, LEADER, MANAGE, A(PERIOD), 0)     \
    ONE(RESUME_MOVES, REBALANCER, "resume", 0, LEADER, MANAGE, A(0), 0)        \
    ONE(PIN, QUORATE, "pin", 1, LEADER, SANDBOX, A(ID), 0)                     \
    ONE(UNPIN, QUORATE, "unpin", 1, LEADER, SANDBOX, A(ID), 0)                 \
    /* Until somebody calls it. */                                             \
    ONE(SLEEP, QUORATE, "sleep", 1, LEADER, SANDBOX, A(ID), 0)                 \
    BOTH(WAKE, QUORATE, "wake", 1, LEADER, SANDBOX, A(ID), API_OPTION_TIMEOUT, \
         A(ID, OPTIONS))                                                       \
    /* To a worker that the caller chooses. */                                 \
    BOTH(MOVE_SANDBOX, QUORATE, "move_sandbox", 2, LEADER, SANDBOX,            \
         A(ID, WORKER), API_OPTION_TIMEOUT, A(ID, WORKER, OPTIONS))            \
    BOTH(SANDBOX, QUORATE, "sandbox", 1, READ, READ, A(ID),                    \
         READ_OPTIONS | API_OPTION_IN_MEMORY, A(ID, OPTIONS))                  \
    BOTH(SANDBOXES, QUORATE, "sandboxes", 0, LOCAL, READ, A(0),                \
         LIST_OPTIONS | API_OPTION_PREFIX, A(OPTIONS))                         \
    BOTH(LOCK_INFO, MANAGER, "lock_info", 1, READ, READ, A(ID),                \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, OPTIONS))                       \
    BOTH(LOCKS, MANAGER, "locks", 0, LOCAL, READ, A(0),                        \
         READ_OPTIONS | API_OPTION_LIMIT | API_OPTION_AFTER |                  \
             API_OPTION_PREFIX,                                                \
         A(OPTIONS))                                                           \
    ONE(HAS_QUORUM, MANAGER, "has_quorum", 0, LOCAL, READ, A(0), 0)            \
    ALSO(STATUS, MANAGER, "status", 0, READ, READ, A(0), READ_OPTIONS,         \
         A(OPTIONS))                                                           \
    ONE(CLUSTER_VERSION, MANAGER, "cluster_version", 0, LOCAL, READ, A(0), 0)  \
    ONE(HOLD_VERSION, MANAGER, "hold_cluster_version", 0, LOCAL, MANAGE, A(0), \
        0)                                                                     \
    ONE(RELEASE_VERSION, MANAGER, "release_cluster_version", 0, LOCAL, MANAGE, \
        A(0), 0)                                                               \
    ONE(INIT_CLUSTER, MANAGER, "init_cluster", 1, LOCAL, MANAGE, A(META), 0)   \
    BOTH(TOKEN, MANAGER, "token", 0, READ, READ, A(0), PROOF_OPTIONS,          \
         A(OPTIONS))                                                           \
    BOTH(EXECUTE, MANAGER, "execute_with_quorum", 1, READ, READ, A(MFA),       \
         PROOF_OPTIONS | API_OPTION_NODE, A(MFA, OPTIONS))                     \
    BOTH(ACQUIRE_LOCK, MANAGER, "acquire_lock", 1, LEADER, STATE, A(ID),       \
         LOCKS_TOO | API_OPTION_TIMEOUT | API_OPTION_RF | API_OPTION_LOCK,     \
         A(ID, OPTIONS))                                                       \
    BOTH(RENEW_LOCK, MANAGER, "renew_lock", 2, LEADER, STATE, A(ID, EPOCH),    \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, EPOCH, OPTIONS))                \
    BOTH(RELEASE_LOCK, MANAGER, "release_lock", 2, LEADER, STATE,              \
         A(ID, EPOCH), LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, EPOCH, OPTIONS))  \
    BOTH(AWAIT_UNLOCK, MANAGER, "await_unlock", 2, STATE, READ, A(ID, EPOCH),  \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, EPOCH, OPTIONS))                \
    ONE(DETECT_PARTITION, PARTITION, "detect_partition", 0, LOCAL, READ, A(0), \
        0)                                                                     \
    ONE(PARTITION_REPORT, PARTITION, "partition_report", 0, LOCAL, READ, A(0), \
        0)                                                                     \
    ONE(EXPECTED_NODES, PARTITION, "expected_nodes", 0, LOCAL, READ, A(0), 0)  \
    ONE(SET_EXPECTED_NODES, PARTITION, "set_expected_nodes", 1, LOCAL, MANAGE, \
        A(NODES), 0)                                                           \
    ONE(SUBSCRIBE, QUORATE, "subscribe", 2, LOCAL, READ, A(TOPIC, PID), 0)     \
    ONE(UNSUBSCRIBE, QUORATE, "unsubscribe", 1, LOCAL, READ, A(REFERENCE), 0)  \
    ONE(HEAVIEST, QUORATE, "heaviest", 0, LOCAL, READ, A(0), 0)                \
    ONE(SERVER_MODULES, QUORATE, "server_modules", 0, LOCAL, READ, A(0), 0)    \
    /* Checks the right for a change of many servers, and audits it. */        \
    ONE(ANNOUNCE_ACTION, QUORATE, "announce_action", 2, LOCAL, STATE,          \
        A(ID, META), LOCKS_TOO)                                                \
    /* A path of the HTTP API, for Quorate.Dashboard. */                       \
    ONE(DASHBOARD, QUORATE, "dashboard", 1, LOCAL, READ, A(META), 0)           \
    /* For `quorate jobs` and Quorate.Dashboard; a worker answers. */          \
    ONE(ASK_ABOUT_JOBS, QUORATE, "ask_about_jobs", 1, STATE, READ, A(META), 0) \
    ONE(CHANGE_JOBS, QUORATE, "change_jobs", 1, STATE, STATE, A(META), 0)      \
    BOTH(HISTORY, QUORATE, "history", 0, LOCAL, READ, A(0),                    \
         API_OPTION_TIMEOUT | API_OPTION_LIMIT, A(OPTIONS))                    \
    ONE(VIOLATIONS, ISOLATION, "violations", 0, LOCAL, READ, A(0), 0)          \
    ONE(SANDBOX_VIOLATIONS, ISOLATION, "violations", 1, LOCAL, READ, A(ID),    \
        LOCKS_TOO)                                                             \
    /* Only a sandbox without a policy, or with the same. */                   \
    ONE(ENFORCE_ISOLATION, ISOLATION, "enforce_sandbox_isolation", 2, LEADER,  \
        SANDBOX, A(ID, POLICY), 0)                                             \
    /* The same for the policy of a server's code, which gets no record. */    \
    ONE(SET_CODE_POLICY, ISOLATION, "set_code_policy", 2, LEADER, SANDBOX,     \
        A(ID, POLICY), 0)                                                      \
    ONE(ENFORCED_POLICIES, ISOLATION, "enforced_policies", 0, READ, READ,      \
        A(0), 0)                                                               \
    ONE(REMOVE_POLICY, ISOLATION, "remove_enforced_policy", 1, LEADER, MANAGE, \
        A(ID), LOCKS_TOO)                                                      \
    ONE(CAPACITY, QUORATE, "capacity", 0, LOCAL, READ, A(0), 0)                \
    ONE(ALERTS, QUORATE, "alerts", 0, LOCAL, READ, A(0), 0)                    \
    BOTH(TEST_ALERTS, QUORATE, "test_alerts", 0, STATE, MANAGE, A(0),          \
         API_OPTION_TIMEOUT, A(OPTIONS))                                       \
    BOTH(SECURITY_CHECK, SECURITY, "setup_secure_cluster", 0, STATE, READ,     \
         A(0), API_OPTION_TIMEOUT, A(OPTIONS))                                 \
    BOTH(SECURITY_IDENTITY, SECURITY, "verify_node_identity", 1, STATE, READ,  \
         A(NODE), API_OPTION_TIMEOUT, A(NODE, OPTIONS))                        \
    BOTH(SECURITY_CREDENTIALS, SECURITY, "credentials", 0, STATE, MANAGE,      \
         A(0), API_OPTION_TIMEOUT, A(OPTIONS))                                 \
    BOTH(SECURITY_REVOKE, SECURITY, "revoke", 1, LEADER, MANAGE, A(SERIALS),   \
         API_OPTION_TIMEOUT, A(SERIALS, OPTIONS))                              \
    ONE(SECURITY_REVOKED, SECURITY, "revoked", 0, LOCAL, READ, A(0), 0)        \
    ONE(SECURITY_LINKS, SECURITY, "links", 2, STATE, READ, A(META, OPTIONS),   \
        API_OPTION_TIMEOUT)                                                    \
    BOTH(SECURITY_DISCONNECT, SECURITY, "disconnect_stale", 0, STATE, MANAGE,  \
         A(0), API_OPTION_TIMEOUT, A(OPTIONS))                                 \
    /* For workers, during a rotation. */                                      \
    ONE(SECURITY_COOKIES, SECURITY, "exchange_cookie_ids", 1, STATE, AGENT,    \
        A(META), 0)                                                            \
    BOTH(AUDIT_LOG, QUORATE, "audit_log", 0, STATE, MANAGE, A(0),              \
         API_OPTION_TIMEOUT | API_OPTION_LIMIT, A(OPTIONS))                    \
    ONE(LOG_LEVEL, QUORATE, "log_level", 0, LOCAL, READ, A(0), 0)              \
    ONE(SET_LOG_LEVEL, QUORATE, "set_log_level", 2, LOCAL, MANAGE,             \
        A(PART, LEVEL), 0)                                                     \
    ONE(REGISTER, CONSISTENT, "register", 3, LEADER, NAME, A(TERM, PID, META), \
        0)                                                                     \
    ONE(UPDATE_META, CONSISTENT, "update_meta", 3, LEADER, NAME,               \
        A(TERM, PID, META), 0)                                                 \
    ONE(UNREGISTER, CONSISTENT, "unregister", 2, LEADER, NAME, A(TERM, PID),   \
        0)                                                                     \
    BOTH(WHEREIS, CONSISTENT, "whereis", 1, READ, READ, A(TERM), READ_OPTIONS, \
         A(TERM, OPTIONS))                                                     \
    BOTH(LOOKUP, CONSISTENT, "lookup", 1, READ, READ, A(TERM), READ_OPTIONS,   \
         A(TERM, OPTIONS))                                                     \
    BOTH(NAMES, CONSISTENT, "names", 0, READ, READ, A(0), LIST_OPTIONS,        \
         A(OPTIONS))                                                           \
    BOTH(REPLICATE_STATE, REPLICATOR, "replicate_state", 3, STATE, STATE,      \
         A(ID, EPOCH, STATE), LOCKS_TOO | API_OPTION_TIMEOUT | API_OPTION_SEQ, \
         A(ID, EPOCH, STATE, OPTIONS))                                         \
    /* Without an epoch, for an id that nobody owns. */                        \
    ONE(REPLICATE_UNOWNED, REPLICATOR, "replicate_state", 2, LEADER, STATE,    \
        A(ID, STATE), LOCKS_TOO)                                               \
    BOTH(RECOVER_STATE, REPLICATOR, "recover_state", 1, STATE, READ, A(ID),    \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, OPTIONS))                       \
    ONE(GET_STATE, REPLICATOR, "get_state", 1, LOCAL, READ, A(ID), LOCKS_TOO)  \
    ONE(DELETE_STATE, REPLICATOR, "delete_state", 2, STATE, STATE,             \
        A(ID, EPOCH), 0)                                                       \
    BOTH(STATE_HISTORY, REPLICATOR, "state_history", 1, STATE, READ, A(ID),    \
         API_OPTION_TIMEOUT, A(ID, OPTIONS))                                   \
    BOTH(STATE_AT, REPLICATOR, "state_at", 2, STATE, READ, A(ID, META),        \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, META, OPTIONS))                 \
    BOTH(REVERT_STATE, REPLICATOR, "revert_state", 2, LEADER, SANDBOX,         \
         A(ID, META), API_OPTION_TIMEOUT | API_OPTION_HOLD_TIMERS,             \
         A(ID, META, OPTIONS))                                                 \
    BOTH(TIMERS, REPLICATOR, "timers", 1, STATE, READ, A(ID),                  \
         API_OPTION_TIMEOUT, A(ID, OPTIONS))                                   \
    /* This and the next are for the owner's node (state/chain.h). */          \
    ONE(WRITE_CHAIN, REPLICATOR, "write_chain", 5, STATE, STATE,               \
        A(ID, EPOCH, STATE, META, OPTIONS),                                    \
        API_OPTION_TIMEOUT | API_OPTION_SEQ)                                   \
    ONE(STORED_VALUE, REPLICATOR, "stored_value", 3, STATE, READ,              \
        A(ID, COPY, OPTIONS), LOCKS_TOO | API_OPTION_TIMEOUT)                  \
    ONE(REPLICAS, REPLICATOR, "replicas", 1, LOCAL, READ, A(ID), LOCKS_TOO)    \
    ONE(SELECT_OPTIMAL_NODE, SELECTOR, "select_optimal_node", 1, LEADER,       \
        SELECT, A(RESOURCES), 0)                                               \
    ONE(EXPLAIN, SELECTOR, "explain", 1, LEADER, SELECT, A(ID), 0)             \
    ONE(SELECT, SELECTOR, "select", 2, LEADER, SELECT, A(RESOURCES, OPTIONS),  \
        API_OPTION_TIMEOUT | API_OPTION_PROFILE | API_OPTION_PLACEMENT)        \
    ONE(ADD_MEMBER, MANAGER, "add_member", 2, LEADER, MANAGE,                  \
        A(NODE, OPTIONS), API_OPTION_TIMEOUT | API_OPTION_ADDRESS)             \
    BOTH(REMOVE_MEMBER, MANAGER, "remove_member", 1, LEADER, MANAGE, A(NODE),  \
         API_OPTION_TIMEOUT, A(NODE, OPTIONS))                                 \
    BOTH(TRANSFER_LEADERSHIP, MANAGER, "transfer_leadership", 1, LEADER,       \
         MANAGE, A(NODE), API_OPTION_TIMEOUT, A(NODE, OPTIONS))                \
    ONE(ACCEPT_SURVIVORS, MANAGER, "accept_surviving_replicas", 1, LEADER,     \
        MANAGE, A(NODES), 0)                                                   \
    ONE(ACCEPT_LOSS, MANAGER, "accept_lost_sandboxes", 0, LEADER, MANAGE,      \
        A(0), 0)                                                               \
    BOTH(KEPT_STATES, MANAGER, "states_without_entry", 0, READ, READ, A(0),    \
         API_OPTION_TIMEOUT | API_OPTION_LIMIT | API_OPTION_AFTER, A(OPTIONS)) \
    ONE(ADOPT_STATES, MANAGER, "adopt_states", 1, LEADER, MANAGE, A(META), 0)  \
    ONE(ERASE_STATES, MANAGER, "erase_states", 1, LEADER, MANAGE, A(META), 0)  \
    ONE(CONFLICTS, RESOLVER, "conflicts", 0, READ, READ, A(0), 0)              \
    ONE(COPIES, RESOLVER, "copies", 1, READ, READ, A(ID), LOCKS_TOO)           \
    BOTH(COPY, RESOLVER, "copy", 2, STATE, READ, A(ID, COPY),                  \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, COPY, OPTIONS))                 \
    BOTH(RESTORE_COPY, RESOLVER, "restore_copy", 2, LEADER, SANDBOX,           \
         A(ID, COPY), LOCKS_TOO | API_OPTION_TIMEOUT | API_OPTION_HOW,         \
         A(ID, COPY, OPTIONS))                                                 \
    ONE(DISCARD_COPY, RESOLVER, "discard_copy", 2, LEADER, SANDBOX,            \
        A(ID, COPY), LOCKS_TOO)                                                \
    ONE(DISCARD_COPIES, RESOLVER, "discard_copies", 1, LEADER, SANDBOX, A(ID), \
        LOCKS_TOO)                                                             \
    ONE(RESOLVE_DUPLICATES, RESOLVER, "resolve_duplicate_sandboxes", 1,        \
        LEADER, SANDBOX, A(ID), 0)                                             \
    /* This and the next are for agents. */                                    \
    BOTH(KEEP_COPY, RESOLVER, "keep_copy", 4, LEADER, STATE,                   \
         A(ID, EPOCH, STATE, ABOUT), LOCKS_TOO | API_OPTION_TIMEOUT,           \
         A(ID, EPOCH, STATE, ABOUT, OPTIONS))                                  \
    ONE(RESTORED, RESOLVER, "restored", 4, LEADER, STATE,                      \
        A(ID, EPOCH, COPY, ABOUT), LOCKS_TOO)                                  \
    /* The next ones are for nodes whose cluster merges into another one.      \
     */                                                                        \
    ONE(MERGE_LOOK, MERGER, "look", 0, LOCAL, READ, A(0), 0)                   \
    /* The node has met clusters that can't become one with this one. */       \
    ONE(MERGE_APART, MERGER, "apart", 1, LOCAL, MANAGE, A(MERGED), 0)          \
    ONE(MERGE_PLAN, MERGER, "plan", 0, LOCAL, READ, A(0), 0)                   \
    /* A person wants this cluster to merge into that one. */                  \
    ONE(MERGE_AGREE, MERGER, "agree", 1, LEADER, MANAGE, A(CLUSTER), 0)        \
    ONE(MERGE_RECEIVE, MERGER, "receive_guest", 1, LEADER, MANAGE, A(MERGE),   \
        0)                                                                     \
    ONE(MERGE_BRING, MERGER, "bring", 4, LEADER, MANAGE,                       \
        A(MERGE, RECORD, EPOCH, STATE), LOCKS_TOO)                             \
    ONE(MERGE_ADMIT, MERGER, "admit", 4, LEADER, MANAGE,                       \
        A(MERGE, EPOCH, COUNT, MERGED), 0)                                     \
    ONE(MERGE_DISMISS, MERGER, "dismiss", 1, LEADER, MANAGE, A(MERGE), 0)      \
    ONE(MERGE_SUSPEND, MERGER, "suspend", 1, STATE, MANAGE, A(MERGE), 0)       \
    ONE(MERGE_DEPART, MERGER, "depart", 2, STATE, MANAGE, A(MERGE, IDENTITY),  \
        0)                                                                     \
    ONE(MERGE_REMAIN, MERGER, "remain", 1, STATE, MANAGE, A(MERGE), 0)         \
    ONE(MERGE_STAY, MERGER, "stay", 1, STATE, MANAGE, A(MERGE), 0)             \
    ONE(MERGE_TAKE, MERGER, "take", 1, STATE, MANAGE, A(ID), LOCKS_TOO)        \
    /* TAKE, without the state if it still has this version. */                \
    ONE(MERGE_TAKE_CHANGED, MERGER, "take_changed", 2, STATE, MANAGE,          \
        A(ID, SEEN), LOCKS_TOO)                                                \
    /* As TAKE, while the sandbox works on. */                                 \
    ONE(MERGE_PEEK, MERGER, "peek", 1, STATE, MANAGE, A(ID), LOCKS_TOO)        \
    ONE(MERGE_COPIES, MERGER, "copies", 0, LOCAL, READ, A(0), 0)               \
    ONE(MERGE_TAKE_COPY, MERGER, "take_copy", 2, STATE, MANAGE, A(ID, COPY),   \
        LOCKS_TOO)                                                             \
    /* Another member of this cluster, which a connected node has. */          \
    ONE(MERGE_INTRODUCE, MERGER, "introduce", 1, STATE, MANAGE, A(IDENTITY),   \
        0)                                                                     \
    ONE(MERGE_JOIN, MERGER, "join", 1, STATE, MANAGE, A(IDENTITY), 0)          \
    BOTH(CONFIG_GET, CONFIGS, "get", 1, READ, READ, A(CONFIG), 0,              \
         A(CONFIG, CONFIG_OPTIONS))                                            \
    BOTH(CONFIG_LIST, CONFIGS, "list", 0, READ, READ, A(0), 0,                 \
         A(CONFIG_OPTIONS))                                                    \
    BOTH(CONFIG_HISTORY, CONFIGS, "history", 0, READ, READ, A(0), 0,           \
         A(CONFIG_OPTIONS))                                                    \
    ONE(CONFIG_DIFF, CONFIGS, "diff", 2, READ, READ, A(CONFIG, CONFIG), 0)     \
    BOTH(CONFIG_WATCH, CONFIGS, "watch", 1, READ, READ, A(CONFIG), 0,          \
         A(CONFIG, CONFIG_OPTIONS))                                            \
    BOTH(CONFIG_STATUS, CONFIGS, "status", 0, READ, READ, A(0), 0,             \
         A(CONFIG_OPTIONS))                                                    \
    BOTH(CONFIG_SET, CONFIGS, "set", 1, LEADER, MANAGE, A(CONFIG), 0,          \
         A(CONFIG, CONFIG_OPTIONS))                                            \
    ALSO(CONFIG_SET, CONFIGS, "apply_configuration", 1, LEADER, MANAGE,        \
         A(CONFIG), 0, A(CONFIG, CONFIG_OPTIONS))                              \
    BOTH(CONFIG_DELETE, CONFIGS, "delete", 1, LEADER, MANAGE, A(CONFIG), 0,    \
         A(CONFIG, CONFIG_OPTIONS))                                            \
    BOTH(CONFIG_REVERT, CONFIGS, "revert", 1, LEADER, MANAGE, A(CONFIG), 0,    \
         A(CONFIG, CONFIG_OPTIONS))                                            \
    BOTH(CONFIG_SYNC, CONFIGS, "sync_configuration_across_cluster", 0, READ,   \
         MANAGE, A(0), 0, A(CONFIG_OPTIONS))                                   \
    /* The next three are for backups and merges. */                           \
    BOTH(CONFIG_EXPORT, CONFIGS, "export", 0, READ, MANAGE, A(0), 0,           \
         A(CONFIG_OPTIONS))                                                    \
    ONE(CONFIG_MERGE, CONFIGS, "merge", 1, LEADER, MANAGE, A(CONFIG), 0)       \
    ONE(CONFIG_RESTORE, CONFIGS, "restore", 1, LEADER, MANAGE, A(CONFIG), 0)   \
    BOTH(TRACE_OPERATION, TRACING, "trace_operation", 2, LOCAL, SANDBOX,       \
         A(ID, TERM), LOCKS_TOO, A(ID, TERM, META))                            \
    ONE(LOCAL_TRACES, TRACING, "get_local_traces", 1, LOCAL, READ, A(ID),      \
        LOCKS_TOO)                                                             \
    BOTH(CORRELATE_TRACES, TRACING, "correlate_traces", 1, STATE, READ, A(ID), \
         LOCKS_TOO | API_OPTION_TIMEOUT, A(ID, OPTIONS))                       \
    BOTH(PROBLEM_TRACES, TRACING, "slow_and_failed_requests", 0, STATE, READ,  \
         A(0), API_OPTION_TIMEOUT, A(OPTIONS))                                 \
    BOTH(BACKUP_STATUS, BACKUPS, "status", 0, LOCAL, READ, A(0), READ_OPTIONS, \
         A(OPTIONS))                                                           \
    /* The next ones are for `quorate backup` (api/backup.h). */               \
    ONE(BACKUP_SANDBOXES, BACKUPS, "list_sandboxes", 1, READ, MANAGE,          \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_COPIES, BACKUPS, "list_copies", 1, READ, MANAGE, A(BACKUP),     \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_EXPORT, BACKUPS, "export", 1, STATE, MANAGE, A(BACKUP),         \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_EXPORT_PAGE, BACKUPS, "export_page", 1, READ, MANAGE,           \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_VERIFY_EVICTED, BACKUPS, "verify_evicted", 1, READ, MANAGE,     \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_CHANGES, BACKUPS, "changes", 1, READ, MANAGE, A(BACKUP),        \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_STORED, BACKUPS, "stored", 1, STATE, MANAGE, A(BACKUP),         \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_NOTE, BACKUPS, "note", 1, LEADER, MANAGE, A(BACKUP), LOCKS_TOO) \
    ONE(BACKUP_NOTE_REPOSITORY, BACKUPS, "note_repository", 1, LEADER, MANAGE, \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_STOP, BACKUPS, "stop_cluster", 1, LEADER, MANAGE, A(BACKUP),    \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_RESUME, BACKUPS, "resume_cluster", 1, LEADER, MANAGE,           \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_BEGIN_RESTORE, BACKUPS, "begin_restore", 1, LEADER, MANAGE,     \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_IMPORT, BACKUPS, "import", 1, LEADER, MANAGE, A(BACKUP),        \
        LOCKS_TOO)                                                             \
    ONE(BACKUP_IMPORT_STATE, BACKUPS, "import_state", 2, LEADER, MANAGE,       \
        A(BACKUP, STATE), LOCKS_TOO)                                           \
    ONE(BACKUP_IMPORT_BYTES, BACKUPS, "import_bytes", 1, LEADER, MANAGE,       \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_IMPORT_PAGE, BACKUPS, "import_page", 1, LEADER, MANAGE,         \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_END_RESTORE, BACKUPS, "end_restore", 1, LEADER, MANAGE,         \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_RELEASES, BACKUPS, "releases", 0, READ, READ, A(0), 0)          \
    ONE(BACKUP_IMPORT_RELEASES, BACKUPS, "import_releases", 1, LEADER, MANAGE, \
        A(BACKUP), LOCKS_TOO)                                                  \
    /* LOCAL: a cluster that still waits for members must be able to merge. */ \
    ONE(BACKUP_POLICIES, BACKUPS, "policies", 0, LOCAL, READ, A(0), 0)         \
    ONE(BACKUP_TABLES, BACKUPS, "tables", 0, LOCAL, READ, A(0), 0)             \
    ONE(BACKUP_TABLE, BACKUPS, "table", 1, READ, READ, A(BACKUP), LOCKS_TOO)   \
    ONE(BACKUP_IMPORT_TABLE, BACKUPS, "import_table", 1, LEADER, MANAGE,       \
        A(BACKUP), LOCKS_TOO)                                                  \
    ONE(BACKUP_IMPORT_POLICIES, BACKUPS, "import_policies", 1, LEADER, MANAGE, \
        A(BACKUP), LOCKS_TOO)                                                  \
    BOTH(DEPLOY_LIST, DEPLOYMENT, "list", 0, READ, READ, A(0), READ_OPTIONS,   \
         A(OPTIONS))                                                           \
    /* The ID of the next ones is an application, or a deployment's number. */ \
    BOTH(DEPLOY_PLAN, DEPLOYMENT, "plan", 1, LEADER, READ, A(ID), LOCKS_TOO,   \
         A(ID, DEPLOY))                                                        \
    BOTH(DEPLOY_STATUS, DEPLOYMENT, "status", 1, LEADER, READ, A(ID),          \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_START, DEPLOYMENT, "start", 1, LEADER, MANAGE, A(ID),          \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_PROMOTE, DEPLOYMENT, "promote", 1, LEADER, MANAGE, A(ID),      \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_PAUSE, DEPLOYMENT, "pause", 1, LEADER, MANAGE, A(ID),          \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_ROLLBACK, DEPLOYMENT, "rollback", 1, LEADER, MANAGE, A(ID),    \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_FINISH, DEPLOYMENT, "finish", 1, LEADER, MANAGE, A(ID),        \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_DISCARD, DEPLOYMENT, "discard", 1, LEADER, MANAGE, A(ID),      \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    BOTH(DEPLOY_FORGET, DEPLOYMENT, "forget", 1, LEADER, MANAGE, A(ID),        \
         LOCKS_TOO, A(ID, DEPLOY))                                             \
    ONE(STORE_STATUS, STORE, "status", 0, LOCAL, READ, A(0), 0)                \
    ONE(RETRY_LOGINS, STORE, "retry_logins", 0, LOCAL, READ, A(0), 0)          \
    ONE(STORE_MIGRATE, STORE, "migrate", 1, LEADER, MANAGE, A(META), 0)        \
    BOTH(STORE_ACCEPT, STORE, "accept", 0, LEADER, MANAGE, A(0), 0, A(META))   \
    ONE(STORE_ADOPT, STORE, "adopt", 1, LEADER, MANAGE, A(META), 0)            \
    ONE(STORE_START_EMPTY, STORE, "start_empty", 0, LEADER, MANAGE, A(0), 0)   \
    ONE(STORE_DISMISS, STORE, "dismiss", 1, LEADER, MANAGE, A(ID), LOCKS_TOO)  \
    ONE(CLUSTER_HEALTH, HEALTH, "perform_health_check", 0, LOCAL, READ, A(0),  \
        0)                                                                     \
    ONE(MEMBER_HEALTH, HEALTH, "node_health_check", 0, LOCAL, READ, A(0), 0)   \
    ONE(STARTS, HEALTH, "starts", 1, READ, READ, A(WORKER), 0)                 \
    ONE(PROBES, HEALTH, "probes", 0, LOCAL, READ, A(0), 0)

#endif
