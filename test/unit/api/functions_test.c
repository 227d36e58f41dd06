/* SPDX-License-Identifier: Apache-2.0
 * The table of functions: every documented one is there, nothing else is. */
#include "api/functions.h"
#include "lib/test.h"

static const struct {
    const char *module;
    const char *function;
    uint32_t arity;
    enum api_type type;
    enum api_route route;
} documented[] = {
    {"quorate", "version", 0, API_VERSION, API_LOCAL},
    {"quorate", "status", 0, API_STATUS, API_READ},
    {"quorate", "status", 1, API_STATUS, API_READ},
    {"quorate", "members", 0, API_MEMBERS, API_LOCAL},
    {"quorate", "workers", 0, API_WORKERS, API_LOCAL},
    {"quorate", "create_sandbox", 2, API_CREATE_SANDBOX, API_LEADER},
    {"quorate", "create_sandbox", 3, API_CREATE_SANDBOX, API_LEADER},
    {"quorate", "stop_sandbox", 1, API_STOP_SANDBOX, API_LEADER},
    {"quorate", "specification", 1, API_SPECIFICATION, API_READ},
    {"quorate", "sandbox", 1, API_SANDBOX, API_READ},
    {"quorate", "sandbox", 2, API_SANDBOX, API_READ},
    {"quorate", "sandboxes", 0, API_SANDBOXES, API_LOCAL},
    {"quorate", "sandboxes", 1, API_SANDBOXES, API_LOCAL},
    {"security", "setup_secure_cluster", 0, API_SECURITY_CHECK, API_STATE},
    {"security", "setup_secure_cluster", 1, API_SECURITY_CHECK, API_STATE},
    {"security", "verify_node_identity", 1, API_SECURITY_IDENTITY, API_STATE},
    {"security", "verify_node_identity", 2, API_SECURITY_IDENTITY, API_STATE},
    {"security", "credentials", 0, API_SECURITY_CREDENTIALS, API_STATE},
    {"security", "credentials", 1, API_SECURITY_CREDENTIALS, API_STATE},
    {"security", "revoke", 1, API_SECURITY_REVOKE, API_LEADER},
    {"security", "revoke", 2, API_SECURITY_REVOKE, API_LEADER},
    {"security", "revoked", 0, API_SECURITY_REVOKED, API_LOCAL},
    {"security", "links", 2, API_SECURITY_LINKS, API_STATE},
    {"security", "disconnect_stale", 0, API_SECURITY_DISCONNECT, API_STATE},
    {"security", "disconnect_stale", 1, API_SECURITY_DISCONNECT, API_STATE},
    {"security", "exchange_cookie_ids", 1, API_SECURITY_COOKIES, API_STATE},
    {"quorum_manager", "lock_info", 1, API_LOCK_INFO, API_READ},
    {"quorum_manager", "lock_info", 2, API_LOCK_INFO, API_READ},
    {"quorum_manager", "locks", 0, API_LOCKS, API_LOCAL},
    {"quorum_manager", "locks", 1, API_LOCKS, API_LOCAL},
    {"quorum_manager", "has_quorum", 0, API_HAS_QUORUM, API_LOCAL},
    {"quorum_manager", "status", 0, API_STATUS, API_READ},
    {"quorum_manager", "status", 1, API_STATUS, API_READ},
    {"quorum_manager", "token", 0, API_TOKEN, API_READ},
    {"quorum_manager", "token", 1, API_TOKEN, API_READ},
    {"quorum_manager", "execute_with_quorum", 1, API_EXECUTE, API_READ},
    {"quorum_manager", "execute_with_quorum", 2, API_EXECUTE, API_READ},
    {"partition_detector", "detect_partition", 0, API_DETECT_PARTITION,
     API_LOCAL},
    {"partition_detector", "partition_report", 0, API_PARTITION_REPORT,
     API_LOCAL},
    {"partition_detector", "expected_nodes", 0, API_EXPECTED_NODES, API_LOCAL},
    {"partition_detector", "set_expected_nodes", 1, API_SET_EXPECTED_NODES,
     API_LOCAL},
    {"quorate", "subscribe", 2, API_SUBSCRIBE, API_LOCAL},
    {"quorate", "unsubscribe", 1, API_UNSUBSCRIBE, API_LOCAL},
    {"tracing", "trace_operation", 2, API_TRACE_OPERATION, API_LOCAL},
    {"quorum_manager", "acquire_lock", 1, API_ACQUIRE_LOCK, API_LEADER},
    {"quorum_manager", "acquire_lock", 2, API_ACQUIRE_LOCK, API_LEADER},
    {"quorum_manager", "renew_lock", 2, API_RENEW_LOCK, API_LEADER},
    {"quorum_manager", "renew_lock", 3, API_RENEW_LOCK, API_LEADER},
    {"quorum_manager", "release_lock", 2, API_RELEASE_LOCK, API_LEADER},
    {"quorum_manager", "release_lock", 3, API_RELEASE_LOCK, API_LEADER},
    {"quorum_manager", "await_unlock", 2, API_AWAIT_UNLOCK, API_STATE},
    {"quorum_manager", "await_unlock", 3, API_AWAIT_UNLOCK, API_STATE},
    {"state_replicator", "replicate_state", 2, API_REPLICATE_UNOWNED,
     API_LEADER},
    {"tracing", "trace_operation", 3, API_TRACE_OPERATION, API_LOCAL},
    {"tracing", "get_local_traces", 1, API_LOCAL_TRACES, API_LOCAL},
    {"tracing", "correlate_traces", 1, API_CORRELATE_TRACES, API_STATE},
    {"tracing", "correlate_traces", 2, API_CORRELATE_TRACES, API_STATE},
    {"tracing", "slow_and_failed_requests", 0, API_PROBLEM_TRACES, API_STATE},
    {"tracing", "slow_and_failed_requests", 1, API_PROBLEM_TRACES, API_STATE},
    {"consistency_manager", "register", 3, API_REGISTER, API_LEADER},
    {"consistency_manager", "update_meta", 3, API_UPDATE_META, API_LEADER},
    {"consistency_manager", "unregister", 2, API_UNREGISTER, API_LEADER},
    {"consistency_manager", "whereis", 1, API_WHEREIS, API_READ},
    {"consistency_manager", "whereis", 2, API_WHEREIS, API_READ},
    {"consistency_manager", "lookup", 1, API_LOOKUP, API_READ},
    {"consistency_manager", "lookup", 2, API_LOOKUP, API_READ},
    {"consistency_manager", "names", 0, API_NAMES, API_READ},
    {"consistency_manager", "names", 1, API_NAMES, API_READ},
    {"consistency_manager", "resolve_registry_conflicts", 0,
     API_RESOLVE_REGISTRY, API_READ},
    {"consistency_manager", "resolve_registry_conflicts", 1,
     API_RESOLVE_REGISTRY, API_READ},
    {"state_checkpointer", "schedule_checkpoints", 2, API_SCHEDULE_CHECKPOINTS,
     API_LEADER},
    {"state_checkpointer", "checkpoint_now", 1, API_CHECKPOINT_NOW, API_READ},
    {"state_checkpointer", "checkpoint_now", 2, API_CHECKPOINT_NOW, API_READ},
    {"state_replicator", "replicate_state", 3, API_REPLICATE_STATE, API_STATE},
    {"state_replicator", "replicate_state", 4, API_REPLICATE_STATE, API_STATE},
    {"state_replicator", "recover_state", 1, API_RECOVER_STATE, API_STATE},
    {"state_replicator", "recover_state", 2, API_RECOVER_STATE, API_STATE},
    {"state_replicator", "get_state", 1, API_GET_STATE, API_LOCAL},
    {"state_replicator", "delete_state", 2, API_DELETE_STATE, API_STATE},
    {"state_replicator", "state_history", 1, API_STATE_HISTORY, API_STATE},
    {"state_replicator", "state_history", 2, API_STATE_HISTORY, API_STATE},
    {"state_replicator", "state_at", 2, API_STATE_AT, API_STATE},
    {"state_replicator", "state_at", 3, API_STATE_AT, API_STATE},
    {"state_replicator", "revert_state", 2, API_REVERT_STATE, API_LEADER},
    {"state_replicator", "revert_state", 3, API_REVERT_STATE, API_LEADER},
    {"state_replicator", "timers", 1, API_TIMERS, API_STATE},
    {"state_replicator", "timers", 2, API_TIMERS, API_STATE},
    {"state_replicator", "write_chain", 5, API_WRITE_CHAIN, API_STATE},
    {"state_replicator", "stored_value", 3, API_STORED_VALUE, API_STATE},
    {"state_replicator", "replicas", 1, API_REPLICAS, API_LOCAL},
    {"node_selector", "select_optimal_node", 1, API_SELECT_OPTIMAL_NODE,
     API_LEADER},
    {"node_selector", "select", 2, API_SELECT, API_LEADER},
    {"node_selector", "explain", 1, API_EXPLAIN, API_LEADER},
    {"quorum_manager", "add_member", 2, API_ADD_MEMBER, API_LEADER},
    {"quorum_manager", "remove_member", 1, API_REMOVE_MEMBER, API_LEADER},
    {"quorum_manager", "remove_member", 2, API_REMOVE_MEMBER, API_LEADER},
    {"quorum_manager", "transfer_leadership", 1, API_TRANSFER_LEADERSHIP,
     API_LEADER},
    {"quorum_manager", "transfer_leadership", 2, API_TRANSFER_LEADERSHIP,
     API_LEADER},
    {"quorum_manager", "accept_surviving_replicas", 1, API_ACCEPT_SURVIVORS,
     API_LEADER},
    {"quorum_manager", "accept_lost_sandboxes", 0, API_ACCEPT_LOSS, API_LEADER},
    {"quorum_manager", "states_without_entry", 0, API_KEPT_STATES, API_READ},
    {"quorum_manager", "states_without_entry", 1, API_KEPT_STATES, API_READ},
    {"quorum_manager", "adopt_states", 1, API_ADOPT_STATES, API_LEADER},
    {"quorum_manager", "erase_states", 1, API_ERASE_STATES, API_LEADER},
    {"conflict_resolver", "conflicts", 0, API_CONFLICTS, API_READ},
    {"conflict_resolver", "copies", 1, API_COPIES, API_READ},
    {"conflict_resolver", "copy", 2, API_COPY, API_STATE},
    {"conflict_resolver", "copy", 3, API_COPY, API_STATE},
    {"conflict_resolver", "restore_copy", 2, API_RESTORE_COPY, API_LEADER},
    {"conflict_resolver", "restore_copy", 3, API_RESTORE_COPY, API_LEADER},
    {"conflict_resolver", "discard_copy", 2, API_DISCARD_COPY, API_LEADER},
    {"conflict_resolver", "discard_copies", 1, API_DISCARD_COPIES, API_LEADER},
    {"conflict_resolver", "resolve_duplicate_sandboxes", 1,
     API_RESOLVE_DUPLICATES, API_LEADER},
    {"conflict_resolver", "keep_copy", 4, API_KEEP_COPY, API_LEADER},
    {"conflict_resolver", "keep_copy", 5, API_KEEP_COPY, API_LEADER},
    {"conflict_resolver", "restored", 4, API_RESTORED, API_LEADER},
    {"quorate", "ensure_sandbox", 2, API_ENSURE_SANDBOX, API_LEADER},
    {"quorate", "ensure_sandbox", 3, API_ENSURE_SANDBOX, API_LEADER},
    {"quorate", "retry_sandbox", 1, API_RETRY_SANDBOX, API_LEADER},
    {"quorate", "cordon", 1, API_CORDON, API_LEADER},
    {"quorate", "uncordon", 1, API_UNCORDON, API_LEADER},
    {"load_rebalancer", "needs_rebalancing", 0, API_NEEDS_REBALANCING,
     API_LEADER},
    {"load_rebalancer", "rebalance_cluster", 0, API_REBALANCE_CLUSTER,
     API_LEADER},
    {"load_rebalancer", "plan", 0, API_PLAN_MOVES, API_LEADER},
    {"load_rebalancer", "plan", 1, API_PLAN_MOVES, API_LEADER},
    {"load_rebalancer", "execute", 1, API_EXECUTE_PLAN, API_LEADER},
    {"load_rebalancer", "execute", 2, API_EXECUTE_PLAN, API_LEADER},
    {"load_rebalancer", "abort", 1, API_ABORT_PLAN, API_LEADER},
    {"load_rebalancer", "pause", 1, API_PAUSE_MOVES, API_LEADER},
    {"load_rebalancer", "resume", 0, API_RESUME_MOVES, API_LEADER},
    {"quorate", "drain", 1, API_DRAIN, API_LEADER},
    {"quorate", "drain", 2, API_DRAIN, API_LEADER},
    {"quorate", "label_worker", 2, API_LABEL_WORKER, API_LEADER},
    {"quorate", "change_sandbox", 2, API_CHANGE_SANDBOX, API_LEADER},
    {"quorate", "pin", 1, API_PIN, API_LEADER},
    {"quorate", "unpin", 1, API_UNPIN, API_LEADER},
    {"quorate", "sleep", 1, API_SLEEP, API_LEADER},
    {"quorate", "wake", 1, API_WAKE, API_LEADER},
    {"quorate", "wake", 2, API_WAKE, API_LEADER},
    {"quorate", "move_sandbox", 2, API_MOVE_SANDBOX, API_LEADER},
    {"quorate", "move_sandbox", 3, API_MOVE_SANDBOX, API_LEADER},
    {"quorum_manager", "cluster_version", 0, API_CLUSTER_VERSION, API_LOCAL},
    {"quorum_manager", "init_cluster", 1, API_INIT_CLUSTER, API_LOCAL},
    {"quorum_manager", "hold_cluster_version", 0, API_HOLD_VERSION, API_LOCAL},
    {"quorum_manager", "release_cluster_version", 0, API_RELEASE_VERSION,
     API_LOCAL},
    {"health_checker", "perform_health_check", 0, API_CLUSTER_HEALTH,
     API_LOCAL},
    {"health_checker", "node_health_check", 0, API_MEMBER_HEALTH, API_LOCAL},
    {"health_checker", "starts", 1, API_STARTS, API_READ},
    {"health_checker", "probes", 0, API_PROBES, API_LOCAL},
    {"quorate", "heaviest", 0, API_HEAVIEST, API_LOCAL},
    {"quorate", "server_modules", 0, API_SERVER_MODULES, API_LOCAL},
    {"quorate", "announce_action", 2, API_ANNOUNCE_ACTION, API_LOCAL},
    {"quorate", "dashboard", 1, API_DASHBOARD, API_LOCAL},
    {"quorate", "ask_about_jobs", 1, API_ASK_ABOUT_JOBS, API_STATE},
    {"quorate", "change_jobs", 1, API_CHANGE_JOBS, API_STATE},
    {"quorate", "replicas", 0, API_REPLICA_SETS, API_LOCAL},
    {"isolation_enforcer", "violations", 0, API_VIOLATIONS, API_LOCAL},
    {"isolation_enforcer", "violations", 1, API_SANDBOX_VIOLATIONS, API_LOCAL},
    {"quorate", "audit_log", 0, API_AUDIT_LOG, API_STATE},
    {"quorate", "audit_log", 1, API_AUDIT_LOG, API_STATE},
    {"isolation_enforcer", "enforce_sandbox_isolation", 2,
     API_ENFORCE_ISOLATION, API_LEADER},
    {"isolation_enforcer", "set_code_policy", 2, API_SET_CODE_POLICY,
     API_LEADER},
    {"isolation_enforcer", "enforced_policies", 0, API_ENFORCED_POLICIES,
     API_READ},
    {"isolation_enforcer", "remove_enforced_policy", 1, API_REMOVE_POLICY,
     API_LEADER},
    {"backup_manager", "note_repository", 1, API_BACKUP_NOTE_REPOSITORY,
     API_LEADER},
    {"backup_manager", "policies", 0, API_BACKUP_POLICIES, API_LOCAL},
    {"backup_manager", "tables", 0, API_BACKUP_TABLES, API_LOCAL},
    {"backup_manager", "table", 1, API_BACKUP_TABLE, API_READ},
    {"backup_manager", "import_table", 1, API_BACKUP_IMPORT_TABLE, API_LEADER},
    {"backup_manager", "import_policies", 1, API_BACKUP_IMPORT_POLICIES,
     API_LEADER},
    {"quorate", "history", 0, API_HISTORY, API_LOCAL},
    {"quorate", "history", 1, API_HISTORY, API_LOCAL},
    {"quorate", "capacity", 0, API_CAPACITY, API_LOCAL},
    {"quorate", "alerts", 0, API_ALERTS, API_LOCAL},
    {"quorate", "test_alerts", 0, API_TEST_ALERTS, API_STATE},
    {"quorate", "test_alerts", 1, API_TEST_ALERTS, API_STATE},
    {"quorate", "log_level", 0, API_LOG_LEVEL, API_LOCAL},
    {"quorate", "set_log_level", 2, API_SET_LOG_LEVEL, API_LOCAL},
    {"cluster_merger", "look", 0, API_MERGE_LOOK, API_LOCAL},
    {"cluster_merger", "apart", 1, API_MERGE_APART, API_LOCAL},
    {"cluster_merger", "plan", 0, API_MERGE_PLAN, API_LOCAL},
    {"cluster_merger", "agree", 1, API_MERGE_AGREE, API_LEADER},
    {"cluster_merger", "receive_guest", 1, API_MERGE_RECEIVE, API_LEADER},
    {"cluster_merger", "bring", 4, API_MERGE_BRING, API_LEADER},
    {"cluster_merger", "admit", 4, API_MERGE_ADMIT, API_LEADER},
    {"cluster_merger", "dismiss", 1, API_MERGE_DISMISS, API_LEADER},
    {"cluster_merger", "suspend", 1, API_MERGE_SUSPEND, API_STATE},
    {"cluster_merger", "depart", 2, API_MERGE_DEPART, API_STATE},
    {"cluster_merger", "remain", 1, API_MERGE_REMAIN, API_STATE},
    {"cluster_merger", "stay", 1, API_MERGE_STAY, API_STATE},
    {"cluster_merger", "take", 1, API_MERGE_TAKE, API_STATE},
    {"cluster_merger", "take_changed", 2, API_MERGE_TAKE_CHANGED, API_STATE},
    {"backup_manager", "status", 0, API_BACKUP_STATUS, API_LOCAL},
    {"backup_manager", "status", 1, API_BACKUP_STATUS, API_LOCAL},
    {"backup_manager", "list_sandboxes", 1, API_BACKUP_SANDBOXES, API_READ},
    {"backup_manager", "list_copies", 1, API_BACKUP_COPIES, API_READ},
    {"backup_manager", "export", 1, API_BACKUP_EXPORT, API_STATE},
    {"backup_manager", "stored", 1, API_BACKUP_STORED, API_STATE},
    {"backup_manager", "note", 1, API_BACKUP_NOTE, API_LEADER},
    {"backup_manager", "stop_cluster", 1, API_BACKUP_STOP, API_LEADER},
    {"backup_manager", "resume_cluster", 1, API_BACKUP_RESUME, API_LEADER},
    {"backup_manager", "begin_restore", 1, API_BACKUP_BEGIN_RESTORE,
     API_LEADER},
    {"backup_manager", "export_page", 1, API_BACKUP_EXPORT_PAGE, API_READ},
    {"backup_manager", "verify_evicted", 1, API_BACKUP_VERIFY_EVICTED,
     API_READ},
    {"backup_manager", "changes", 1, API_BACKUP_CHANGES, API_READ},
    {"backup_manager", "import_page", 1, API_BACKUP_IMPORT_PAGE, API_LEADER},
    {"backup_manager", "import", 1, API_BACKUP_IMPORT, API_LEADER},
    {"backup_manager", "import_state", 2, API_BACKUP_IMPORT_STATE, API_LEADER},
    {"backup_manager", "import_bytes", 1, API_BACKUP_IMPORT_BYTES, API_LEADER},
    {"backup_manager", "end_restore", 1, API_BACKUP_END_RESTORE, API_LEADER},
    {"backup_manager", "releases", 0, API_BACKUP_RELEASES, API_READ},
    {"backup_manager", "import_releases", 1, API_BACKUP_IMPORT_RELEASES,
     API_LEADER},
    {"deployment", "list", 0, API_DEPLOY_LIST, API_READ},
    {"deployment", "list", 1, API_DEPLOY_LIST, API_READ},
    {"deployment", "plan", 1, API_DEPLOY_PLAN, API_LEADER},
    {"deployment", "plan", 2, API_DEPLOY_PLAN, API_LEADER},
    {"deployment", "status", 1, API_DEPLOY_STATUS, API_LEADER},
    {"deployment", "status", 2, API_DEPLOY_STATUS, API_LEADER},
    {"deployment", "start", 1, API_DEPLOY_START, API_LEADER},
    {"deployment", "start", 2, API_DEPLOY_START, API_LEADER},
    {"deployment", "promote", 1, API_DEPLOY_PROMOTE, API_LEADER},
    {"deployment", "promote", 2, API_DEPLOY_PROMOTE, API_LEADER},
    {"deployment", "pause", 1, API_DEPLOY_PAUSE, API_LEADER},
    {"deployment", "pause", 2, API_DEPLOY_PAUSE, API_LEADER},
    {"deployment", "rollback", 1, API_DEPLOY_ROLLBACK, API_LEADER},
    {"deployment", "rollback", 2, API_DEPLOY_ROLLBACK, API_LEADER},
    {"deployment", "finish", 1, API_DEPLOY_FINISH, API_LEADER},
    {"deployment", "finish", 2, API_DEPLOY_FINISH, API_LEADER},
    {"deployment", "discard", 1, API_DEPLOY_DISCARD, API_LEADER},
    {"deployment", "discard", 2, API_DEPLOY_DISCARD, API_LEADER},
    {"deployment", "forget", 1, API_DEPLOY_FORGET, API_LEADER},
    {"deployment", "forget", 2, API_DEPLOY_FORGET, API_LEADER},
    {"store_manager", "status", 0, API_STORE_STATUS, API_LOCAL},
    {"store_manager", "retry_logins", 0, API_RETRY_LOGINS, API_LOCAL},
    {"store_manager", "migrate", 1, API_STORE_MIGRATE, API_LEADER},
    {"store_manager", "accept", 0, API_STORE_ACCEPT, API_LEADER},
    {"store_manager", "accept", 1, API_STORE_ACCEPT, API_LEADER},
    {"store_manager", "adopt", 1, API_STORE_ADOPT, API_LEADER},
    {"store_manager", "start_empty", 0, API_STORE_START_EMPTY, API_LEADER},
    {"store_manager", "dismiss", 1, API_STORE_DISMISS, API_LEADER},
    {"config_sync", "get", 1, API_CONFIG_GET, API_READ},
    {"config_sync", "get", 2, API_CONFIG_GET, API_READ},
    {"config_sync", "list", 0, API_CONFIG_LIST, API_READ},
    {"config_sync", "list", 1, API_CONFIG_LIST, API_READ},
    {"config_sync", "history", 0, API_CONFIG_HISTORY, API_READ},
    {"config_sync", "history", 1, API_CONFIG_HISTORY, API_READ},
    {"config_sync", "diff", 2, API_CONFIG_DIFF, API_READ},
    {"config_sync", "watch", 1, API_CONFIG_WATCH, API_READ},
    {"config_sync", "watch", 2, API_CONFIG_WATCH, API_READ},
    {"config_sync", "status", 0, API_CONFIG_STATUS, API_READ},
    {"config_sync", "status", 1, API_CONFIG_STATUS, API_READ},
    {"config_sync", "set", 1, API_CONFIG_SET, API_LEADER},
    {"config_sync", "set", 2, API_CONFIG_SET, API_LEADER},
    {"config_sync", "apply_configuration", 1, API_CONFIG_SET, API_LEADER},
    {"config_sync", "apply_configuration", 2, API_CONFIG_SET, API_LEADER},
    {"config_sync", "delete", 1, API_CONFIG_DELETE, API_LEADER},
    {"config_sync", "delete", 2, API_CONFIG_DELETE, API_LEADER},
    {"config_sync", "revert", 1, API_CONFIG_REVERT, API_LEADER},
    {"config_sync", "revert", 2, API_CONFIG_REVERT, API_LEADER},
    {"config_sync", "sync_configuration_across_cluster", 0, API_CONFIG_SYNC,
     API_READ},
    {"config_sync", "sync_configuration_across_cluster", 1, API_CONFIG_SYNC,
     API_READ},
    {"config_sync", "export", 0, API_CONFIG_EXPORT, API_READ},
    {"config_sync", "export", 1, API_CONFIG_EXPORT, API_READ},
    {"config_sync", "merge", 1, API_CONFIG_MERGE, API_LEADER},
    {"config_sync", "restore", 1, API_CONFIG_RESTORE, API_LEADER},
    {"cluster_merger", "peek", 1, API_MERGE_PEEK, API_STATE},
    {"cluster_merger", "copies", 0, API_MERGE_COPIES, API_LOCAL},
    {"cluster_merger", "take_copy", 2, API_MERGE_TAKE_COPY, API_STATE},
    {"cluster_merger", "introduce", 1, API_MERGE_INTRODUCE, API_STATE},
    {"cluster_merger", "join", 1, API_MERGE_JOIN, API_STATE},
};
enum { DOCUMENTED = sizeof(documented) / sizeof(documented[0]) };

static void every_documented_function_is_there(void **state)
{
    bool seen[API_TYPES] = {false};

    (void)state;
    for (size_t i = 0; i < DOCUMENTED; i++) {
        const struct api_function *function = api_lookup(
            bytes_of_string(documented[i].module),
            bytes_of_string(documented[i].function), documented[i].arity);
        uint32_t arguments = 0;

        assert_non_null(function);
        assert_int_equal(function->type, documented[i].type);
        assert_int_equal(function->route, documented[i].route);
        /* One that was forgotten could not be called by anybody. */
        assert_in_range(function->right, RIGHT_NONE + 1, RIGHTS - 1);
        assert_true(role_may(ROLE_MEMBER, function->right));
        while (arguments < API_ARITY_MAX &&
               function->arguments[arguments] != API_ARG_NONE) {
            arguments++;
        }
        assert_int_equal(arguments, function->arity);
        seen[function->type] = true;
    }
    for (int type = 0; type < API_TYPES; type++) {
        assert_true(seen[type]);
    }
}

/* What changes something beyond sandboxes is not for clients. */
/* A new function with an id belongs in this list, unless its row accepts locks.
 */
static void calls_for_sandboxes_refuse_locks(void **state)
{
    static const bool refuses[API_TYPES] = {
        [API_SANDBOX] = true,
        [API_SPECIFICATION] = true,
        [API_CREATE_SANDBOX] = true,
        [API_ENSURE_SANDBOX] = true,
        [API_CHANGE_SANDBOX] = true,
        [API_MOVE_SANDBOX] = true,
        [API_SCHEDULE_CHECKPOINTS] = true,
        [API_CHECKPOINT_NOW] = true,
        [API_PIN] = true,
        [API_UNPIN] = true,
        [API_SLEEP] = true,
        [API_WAKE] = true,
        [API_EXPLAIN] = true,
        [API_ENFORCE_ISOLATION] = true,
        [API_SET_CODE_POLICY] = true,
        [API_WRITE_CHAIN] = true,
        [API_DELETE_STATE] = true,
        [API_STATE_HISTORY] = true,
        [API_REVERT_STATE] = true,
        [API_TIMERS] = true,
        [API_RESOLVE_DUPLICATES] = true,
    };

    (void)state;
    for (size_t i = 0; i < DOCUMENTED; i++) {
        const struct api_function *function = api_lookup(
            bytes_of_string(documented[i].module),
            bytes_of_string(documented[i].function), documented[i].arity);

        if (function->arguments[0] == API_ARG_ID) {
            assert_int_equal((function->options & API_ACCEPTS_LOCKS) == 0,
                             refuses[function->type]);
        }
    }
}

static void clients_only_read_and_run_sandboxes(void **state)
{
    static const char *const denied[] = {"register",
                                         "update_meta",
                                         "unregister",
                                         "replicate_state",
                                         "delete_state",
                                         "add_member",
                                         "remove_member",
                                         "transfer_leadership",
                                         "accept_surviving_replicas",
                                         "accept_lost_sandboxes",
                                         "adopt_states",
                                         "erase_states",
                                         "set_expected_nodes",
                                         "set_log_level",
                                         "remove_enforced_policy",
                                         "import_policies",
                                         "import_table",
                                         "credentials",
                                         "revoke",
                                         "disconnect_stale",
                                         "exchange_cookie_ids",
                                         "test_alerts",
                                         "audit_log",
                                         "keep_copy",
                                         "restored",
                                         "apart",
                                         "agree",
                                         "receive_guest",
                                         "bring",
                                         "admit",
                                         "dismiss",
                                         "suspend",
                                         "depart",
                                         "remain",
                                         "stay",
                                         "take",
                                         "take_changed",
                                         "peek",
                                         "take_copy",
                                         "introduce",
                                         "join",
                                         "init_cluster",
                                         "hold_cluster_version",
                                         "release_cluster_version",
                                         "cordon",
                                         "uncordon",
                                         "drain",
                                         "label_worker",
                                         "rebalance_cluster",
                                         "execute",
                                         "abort",
                                         "pause",
                                         "resume",
                                         "migrate",
                                         "accept",
                                         "adopt",
                                         "start_empty",
                                         "acquire_lock",
                                         "renew_lock",
                                         "release_lock",
                                         "announce_action",
                                         "change_jobs",
                                         "write_chain"};

    (void)state;
    for (size_t i = 0; i < DOCUMENTED; i++) {
        const struct api_function *function = api_lookup(
            bytes_of_string(documented[i].module),
            bytes_of_string(documented[i].function), documented[i].arity);
        bool is_denied = bytes_is(function->module, "backup_manager") &&
                         function->type != API_BACKUP_STATUS &&
                         function->type != API_BACKUP_POLICIES &&
                         function->type != API_BACKUP_TABLE &&
                         function->type != API_BACKUP_TABLES &&
                         function->type != API_BACKUP_RELEASES;

        is_denied = is_denied || (function->type >= API_CONFIG_SET &&
                                  function->type <= API_CONFIG_RESTORE);
        is_denied = is_denied || (bytes_is(function->module, "deployment") &&
                                  function->type != API_DEPLOY_LIST &&
                                  function->type != API_DEPLOY_PLAN &&
                                  function->type != API_DEPLOY_STATUS);
        for (size_t j = 0; j < sizeof(denied) / sizeof(denied[0]); j++) {
            is_denied = is_denied || bytes_is(function->function, denied[j]);
        }
        assert_int_equal(role_may(ROLE_CLIENT, function->right), !is_denied);
        assert_int_equal(role_may(ROLE_WORKER, function->right),
                         function->right != RIGHT_MANAGE);
    }
}

static void other_arities_modules_and_names_are_not(void **state)
{
    (void)state;
    for (size_t i = 0; i < DOCUMENTED; i++) {
        struct bytes module = bytes_of_string(documented[i].module);
        struct bytes function = bytes_of_string(documented[i].function);

        for (uint32_t arity = 0; arity < 8; arity++) {
            bool is_documented = false;

            for (size_t j = 0; j < DOCUMENTED; j++) {
                is_documented |= bytes_is(module, documented[j].module) &&
                                 bytes_is(function, documented[j].function) &&
                                 documented[j].arity == arity;
            }
            assert_true(is_documented ==
                        (api_lookup(module, function, arity) != NULL));
        }
        assert_null(api_lookup(bytes_of(module.data, module.size - 1), function,
                               documented[i].arity));
        assert_null(api_lookup(module,
                               bytes_of(function.data, function.size - 1),
                               documented[i].arity));
    }
    assert_null(
        api_lookup(bytes_of_string("erlang"), bytes_of_string("halt"), 0));
    assert_null(api_lookup(bytes_of(NULL, 0), bytes_of(NULL, 0), 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_documented_function_is_there),
        cmocka_unit_test(calls_for_sandboxes_refuse_locks),
        cmocka_unit_test(clients_only_read_and_run_sandboxes),
        cmocka_unit_test(other_arities_modules_and_names_are_not),
    };

    return cmocka_run_group_tests_name("api_functions", tests, NULL, NULL);
}
