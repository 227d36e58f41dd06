/* SPDX-License-Identifier: Apache-2.0
 * The commands and options of the command line, one row each. The parser, the
 * help, the manual page, the completion for shells and the lists in
 * docs/reference/cli.md all come from this table (`make docs` writes the last
 * ones).
 *
 * A new command needs a row, and a file with its function, or with its question
 * to a member (cli/ask.h).
 *
 *   RUN  constant; name; function; its words for the help (NULL: none); most
 *        words; options; help (one line); example
 *   ASK  asks a member: constant; name; function; question; and the rest as
 *        above. ASKS has the options of most of them
 *
 * Commands that TAKE the option --config read the settings: only those for
 * asking a member if they have --target, otherwise all of them. */
#ifndef QUORATE_CLI_COMMAND_TABLE_H
#define QUORATE_CLI_COMMAND_TABLE_H

#define ASKS    TAKES(TARGET) TAKES(OUTPUT) TAKES(TIMEOUT) TAKES(CONFIG)
/* Commands that open a backup repository, but ask no member. */
#define OPENS   TAKES(KEY_FILE) TAKES(OUTPUT) TAKES(TIMEOUT)
/* Which backup, and which of its sandboxes. */
#define SELECTS TAKES(BACKUP) TAKES(SANDBOX) TAKES(PREFIX)
/* What to deploy, and to which sandboxes. */
#define DEPLOYS TAKES(TO) TAKES(CANARY) TAKES(BLUE_GREEN)

/* cppcheck's preprocessor expands the arguments too early. */
/* cppcheck-suppress preprocessorErrorDirective */
#define CLI_COMMANDS(RUN, ASK)                                                 \
    RUN(START, "start", start_run, NULL, 0, TAKES(CONFIG),                     \
        "run a member in the foreground",                                      \
        "quorate start [--config FILE] [--SETTING VALUE ...]")                 \
    ASK(STATUS, "status", client_run, status_question, NULL, 0, ASKS,          \
        "show the status of a member and its cluster",                         \
        "quorate status    -t q1@10.0.0.1")                                    \
    ASK(WAIT, "wait", wait_run, wait_question, NULL, 0,                        \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG) TAKES(FOR),                 \
        "wait until a member is ready",                                        \
        "quorate wait      -t q1@10.0.0.1 --for ready --timeout 60")           \
    ASK(PROBE, "probe", probe_run, probe_question, "startup|ready|live", 1,    \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),                            \
        "a probe for a container platform",                                    \
        "quorate probe ready -t q1@10.0.0.1")                                  \
    ASK(MEMBERS, "members", client_run, members_question, NULL, 0, ASKS,       \
        "list the members and their roles",                                    \
        "quorate members   -t q1@10.0.0.1=10.0.0.1:4370 -o json")              \
    ASK(WORKERS, "workers", client_run, workers_question, NULL, 0, ASKS,       \
        "list the workers, their load and labels",                             \
        "quorate workers   --config /etc/quorate/quorate.conf")                \
    ASK(SANDBOXES, "sandboxes", client_run, sandboxes_question, NULL, 0,       \
        ASKS TAKES(PREFIX), "list the sandboxes and their owners",             \
        "quorate sandboxes -t q1@10.0.0.1 --timeout 30000")                    \
    ASK(REPLICAS, "replicas", client_run, replicas_question, NULL, 0, ASKS,    \
        "show how many states are fully replicated",                           \
        "quorate replicas  -t q1@10.0.0.1")                                    \
    ASK(PARTITIONS, "partitions", client_run, partitions_question, NULL, 0,    \
        ASKS, "show which nodes a member can reach",                           \
        "quorate partitions -t q1@10.0.0.1")                                   \
    ASK(HEALTH, "health", client_run, health_question, NULL, 0, ASKS,          \
        "list problems and their remedies",                                    \
        "quorate health    -t q1@10.0.0.1 -o json")                            \
    ASK(TOP, "top", top_run, top_question, NULL, 0,                            \
        ASKS TAKES(ONCE) TAKES(SORT), "show the cluster and its load, live",   \
        "quorate top -t q1@10.0.0.1")                                          \
    ASK(CAPACITY, "capacity", client_run, capacity_question, NULL, 0, ASKS,    \
        "forecast when disks and workers are full",                            \
        "quorate capacity -t q1@10.0.0.1")                                     \
    ASK(ALERT_LIST, "alert list", client_run, alert_list_question, NULL, 0,    \
        ASKS, "list the alerts and their receivers",                           \
        "quorate alert list -t q1@10.0.0.1")                                   \
    ASK(ALERT_TEST, "alert test", client_run, alert_test_question, NULL, 0,    \
        ASKS, "send a test alert to each receiver",                            \
        "quorate alert test -t q1@10.0.0.1")                                   \
    ASK(MEMBER_ADD, "member add", client_run, member_add_question,             \
        "NAME@HOST=ADDR:PORT", 1, ASKS, "add a member started with --join",    \
        "quorate member add q2@10.0.0.2=10.0.0.2:4370 -t q1@10.0.0.1")         \
    ASK(MEMBER_REMOVE, "member remove", client_run, member_remove_question,    \
        "NAME@HOST", 1, ASKS, "remove a running or failed member",             \
        "quorate member remove q2@10.0.0.2 -t q1@10.0.0.1")                    \
    ASK(MEMBER_TRANSFER, "member transfer", client_run,                        \
        member_transfer_question, "NAME@HOST", 1, ASKS,                        \
        "make a member the leader",                                            \
        "quorate member transfer q2@10.0.0.2 -t q1@10.0.0.1")                  \
    ASK(CLUSTER_VERSION, "cluster version", client_run,                        \
        cluster_version_question, NULL, 0, ASKS TAKES(HOLD) TAKES(RELEASE),    \
        "show, hold or release the cluster version",                           \
        "quorate cluster version [--hold | --release] -t q1@10.0.0.1")         \
    ASK(CLUSTER_MERGE, "cluster merge", client_run, cluster_merge_question,    \
        "plan | apply CLUSTER", 2, ASKS, "list discovered clusters; merge",    \
        "quorate cluster merge apply 0123456789abcdef -t q1@10.0.0.1")         \
    ASK(SANDBOX_SHOW, "sandbox show", client_run, sandbox_show_question, "ID", \
        1, ASKS, "show the status and owner of a sandbox",                     \
        "quorate sandbox show user-42 -t q1@10.0.0.1")                         \
    ASK(SANDBOX_STOP, "sandbox stop", sandbox_stop_run, sandbox_stop_question, \
        "ID", 1, TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),                   \
        "stop a sandbox and delete its state",                                 \
        "quorate sandbox stop user-42 -t q1@10.0.0.1")                         \
    ASK(SANDBOX_ERASE, "sandbox erase", sandbox_erase_run,                     \
        sandbox_erase_question, "ID", 1,                                       \
        ASKS TAKES(REPOSITORY) TAKES(KEY_FILE),                                \
        "delete a sandbox with all its data",                                  \
        "quorate sandbox erase user-42 --repository /backups -t q1@10.0.0.1")  \
    ASK(SANDBOX_RETRY, "sandbox retry", client_run, sandbox_retry_question,    \
        "ID", 1, TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),                   \
        "restart a failed sandbox",                                            \
        "quorate sandbox retry user-42 -t q1@10.0.0.1")                        \
    ASK(SANDBOX_SLEEP, "sandbox sleep", client_run, sandbox_sleep_question,    \
        "ID", 1, TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),                   \
        "put a sandbox to sleep until it is called",                           \
        "quorate sandbox sleep user-42 -t q1@10.0.0.1")                        \
    ASK(SANDBOX_WAKE, "sandbox wake", client_run, sandbox_wake_question, "ID", \
        1, TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),                         \
        "wake a sleeping sandbox",                                             \
        "quorate sandbox wake user-42 -t q1@10.0.0.1")                         \
    ASK(SANDBOX_PIN, "sandbox pin", client_run, sandbox_pin_question, "ID", 1, \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),                            \
        "keep a sandbox on its worker",                                        \
        "quorate sandbox pin user-42 -t q1@10.0.0.1")                          \
    ASK(SANDBOX_UNPIN, "sandbox unpin", client_run, sandbox_unpin_question,    \
        "ID", 1, TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),                   \
        "let the rebalancer move a sandbox",                                   \
        "quorate sandbox unpin user-42 -t q1@10.0.0.1")                        \
    ASK(STATE_HISTORY, "state history", client_run, state_history_question,    \
        "ID", 1, ASKS, "list the kept versions of a state",                    \
        "quorate state history user-42 -t q1@10.0.0.1")                        \
    ASK(STATE_SHOW, "state show", client_run, state_show_question,             \
        "ID [VERSION|TIME|AGE]", 2, ASKS, "print a state, or an earlier one",  \
        "quorate state show user-42 2026-03-01T12:00:00Z -t q1@10.0.0.1")      \
    ASK(STATE_REVERT, "state revert", state_revert_run, state_revert_question, \
        "ID VERSION|TIME|AGE", 2, ASKS TAKES(EXACT),                           \
        "restart with an earlier state",                                       \
        "quorate state revert user-42 10m -t q1@10.0.0.1")                     \
    ASK(CONFLICT_LIST, "conflict list", conflict_list_run,                     \
        conflict_list_question, "[ID]", 1, ASKS TAKES(PREFIX) TAKES(BACKUP),   \
        "list the conflict copies", "quorate conflict list -t q1@10.0.0.1")    \
    ASK(CONFLICT_DISCARD, "conflict discard", conflict_discard_run,            \
        conflict_discard_question, "[ID [COPY]]", 2,                           \
        ASKS TAKES(PREFIX) TAKES(BACKUP), "delete conflict copies",            \
        "quorate conflict discard user-42 -t q1@10.0.0.1")                     \
    ASK(DEPLOY_PLAN, "deploy plan", deploy_run, deploy_plan_question, "APP",   \
        1, ASKS DEPLOYS TAKES(LIMIT), "show what a deployment would do",       \
        "quorate deploy plan shop --canary 5% -t q1@10.0.0.1")                 \
    ASK(DEPLOY_START, "deploy start", deploy_run, deploy_start_question,       \
        "APP", 1,                                                              \
        ASKS DEPLOYS TAKES(MAX_PARALLEL) TAKES(MIN_HEALTHY_TIME)               \
            TAKES(HEALTHY_DEADLINE) TAKES(PROGRESS_DEADLINE) TAKES(TOLERANCE)  \
                TAKES(AUTO_PROMOTE) TAKES(NO_AUTO_REVERT) TAKES(DROP_WRITES)   \
                    TAKES(WAIT),                                               \
        "move sandboxes to a new release",                                     \
        "quorate deploy start shop --auto-promote -t q1@10.0.0.1")             \
    ASK(DEPLOY_STATUS, "deploy status", deploy_run, deploy_status_question,    \
        "APP|NUMBER", 1, ASKS TAKES(WAIT),                                     \
        "show a deployment, or wait for it",                                   \
        "quorate deploy status shop --wait --timeout 15m -t q1@10.0.0.1")      \
    ASK(DEPLOY_PROMOTE, "deploy promote", deploy_run, deploy_promote_question, \
        "APP|NUMBER", 1, ASKS TAKES(CANARY) TAKES(WAIT),                       \
        "raise the share; end a pause",                                        \
        "quorate deploy promote shop --canary 25% -t q1@10.0.0.1")             \
    ASK(DEPLOY_PAUSE, "deploy pause", deploy_run, deploy_pause_question,       \
        "APP|NUMBER", 1, ASKS, "stop moving sandboxes",                        \
        "quorate deploy pause shop -t q1@10.0.0.1")                            \
    ASK(DEPLOY_ROLLBACK, "deploy rollback", deploy_run,                        \
        deploy_rollback_question, "APP|NUMBER", 1,                             \
        ASKS TAKES(REVERT_STATE) TAKES(FORCE) TAKES(WAIT),                     \
        "go back to the old release",                                          \
        "quorate deploy rollback shop -t q1@10.0.0.1")                         \
    ASK(DEPLOY_FINISH, "deploy finish", deploy_run, deploy_finish_question,    \
        "APP|NUMBER", 1, ASKS, "make the new release current",                 \
        "quorate deploy finish shop -t q1@10.0.0.1")                           \
    ASK(DEPLOY_DROPPED, "deploy dropped", deploy_dropped_run,                  \
        deploy_dropped_question, "APP|NUMBER", 1, ASKS,                        \
        "list the states a rollback dropped",                                  \
        "quorate deploy dropped shop -t q1@10.0.0.1")                          \
    ASK(DEPLOY_DISCARD, "deploy discard", deploy_run, deploy_discard_question, \
        "APP|NUMBER", 1, ASKS, "delete the states a rollback dropped",         \
        "quorate deploy discard shop -t q1@10.0.0.1")                          \
    ASK(DEPLOY_FORGET, "deploy forget", deploy_run, deploy_forget_question,    \
        "APP", 1, ASKS, "let any worker run an application",                   \
        "quorate deploy forget shop -t q1@10.0.0.1")                           \
    ASK(DEPLOY_LIST, "deploy list", deploy_run, deploy_list_question, NULL, 0, \
        ASKS, "list releases and deployments",                                 \
        "quorate deploy list -t q1@10.0.0.1")                                  \
    ASK(EXPLAIN, "explain", client_run, explain_question, "ID", 1, ASKS,       \
        "explain the placement of a sandbox",                                  \
        "quorate explain user-42 -t q1@10.0.0.1")                              \
    ASK(TRACE, "trace", client_run, trace_question, "[ID]", 1, ASKS,           \
        "show a trace, or slow and failed requests",                           \
        "quorate trace user-42 -t q1@10.0.0.1")                                \
    ASK(VIOLATIONS, "violations", client_run, violations_question, "[ID]", 1,  \
        ASKS, "list denials and exceeded budgets",                             \
        "quorate violations user-42 -t q1@10.0.0.1")                           \
    ASK(ISOLATION_LIST, "isolation list", client_run, isolation_list_question, \
        NULL, 0, ASKS, "list the enforced isolation policies",                 \
        "quorate isolation list -t q1@10.0.0.1")                               \
    ASK(ISOLATION_REMOVE, "isolation remove", client_run,                      \
        isolation_remove_question, "ID", 1,                                    \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),                            \
        "stop enforcing the policy of an id",                                  \
        "quorate isolation remove Tenant/7 -t q1@10.0.0.1")                    \
    ASK(AUDIT, "audit", audit_log_run, audit_log_question, NULL, 0,            \
        ASKS TAKES(LIMIT), "list the newest management calls",                 \
        "quorate audit --limit 20 -t q1@10.0.0.1")                             \
    ASK(REBALANCE, "rebalance", client_run, rebalance_question,                \
        "plan|run|pause TIME|resume", 2, ASKS,                                 \
        "plan, run or pause "                                                  \
        "rebalancing",                                                         \
        "quorate rebalance plan -t q1@10.0.0.1")                               \
    ASK(SANDBOX_MOVE, "sandbox move", client_run, sandbox_move_question,       \
        "ID NAME@HOST", 2, ASKS, "move a sandbox to another worker",           \
        "quorate sandbox move user-42 app2@10.0.0.2 -t q1@10.0.0.1")           \
    ASK(WORKER_CORDON, "worker cordon", client_run, worker_cordon_question,    \
        "NAME@HOST", 1, TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),            \
        "stop placing sandboxes on a worker",                                  \
        "quorate worker cordon app1@10.0.0.1 -t q1@10.0.0.1")                  \
    ASK(WORKER_UNCORDON, "worker uncordon", client_run,                        \
        worker_uncordon_question, "NAME@HOST", 1,                              \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),                            \
        "undo a cordon or a drain",                                            \
        "quorate worker uncordon app1@10.0.0.1 -t q1@10.0.0.1")                \
    ASK(WORKER_DRAIN, "worker drain", client_run, worker_drain_question,       \
        "NAME@HOST", 1, TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),            \
        "move all sandboxes off a worker",                                     \
        "quorate worker drain app1@10.0.0.1 --timeout 600000")                 \
    ASK(WORKER_LABEL, "worker label", client_run, worker_label_question,       \
        "NAME@HOST [KEY=VALUE...]", OPTIONS_WORDS_MAX,                         \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG), "replace its labels",      \
        "quorate worker label app1@10.0.0.1 zone=a rack=7")                    \
    ASK(STORE_STATUS, "store status", client_run, store_status_question, NULL, \
        0, ASKS, "show where the states are, and the database",                \
        "quorate store status -t q1@10.0.0.1")                                 \
    ASK(STORE_MIGRATE, "store migrate", store_migrate_run,                     \
        store_migrate_question, "postgres|members", 1, ASKS,                   \
        "move all states to the other store",                                  \
        "quorate store migrate postgres -t q1@10.0.0.1")                       \
    ASK(STORE_ACCEPT, "store accept", client_run, store_accept_question, NULL, \
        0, ASKS, "continue with a database that may lack commits",             \
        "quorate store accept -t q1@10.0.0.1")                                 \
    ASK(STORE_ADOPT, "store adopt", store_adopt_run, store_adopt_question,     \
        NULL, 0, ASKS TAKES(CLUSTER) TAKES(FORCE),                             \
        "take over the sandboxes of a lost cluster",                           \
        "quorate store adopt --cluster 0123456789abcdef -t q1@10.0.0.1")       \
    ASK(STORE_START_EMPTY, "store start-empty", client_run,                    \
        store_start_empty_question, NULL, 0, ASKS,                             \
        "start without an earlier cluster's states",                           \
        "quorate store start-empty -t q1@10.0.0.1")                            \
    ASK(STORE_DISMISS, "store dismiss", client_run, store_dismiss_question,    \
        "CLUSTER", 1, ASKS, "ignore the states of one earlier cluster",        \
        "quorate store dismiss 0123456789abcdef -t q1@10.0.0.1")               \
    ASK(CONFIG_GET, "config get", config_run, config_get_question, "KEY", 1,   \
        ASKS TAKES(LABEL), "print the value of a key",                         \
        "quorate config get shop.max_items -t q1@10.0.0.1")                    \
    ASK(CONFIG_WATCH, "config watch", config_run, config_watch_question,       \
        "KEY", 1, ASKS TAKES(LABEL), "print it again at each change",          \
        "quorate config watch shop.max_items -t q1@10.0.0.1")                  \
    ASK(CONFIG_LIST, "config list", config_run, config_list_question, NULL, 0, \
        ASKS TAKES(PREFIX), "list the keys and their values",                  \
        "quorate config list --prefix shop. -t q1@10.0.0.1")                   \
    ASK(CONFIG_SET, "config set", config_run, config_set_question,             \
        "[KEY=VALUE...]", OPTIONS_WORDS_MAX,                                   \
        ASKS TAKES(EXPECT) TAKES(FORCE) TAKES(LABEL) TAKES(HIDDEN)             \
            TAKES(FILE),                                                       \
        "set keys on all nodes",                                               \
        "quorate config set shop.max_items=50 -t q1@10.0.0.1")                 \
    ASK(CONFIG_DELETE, "config delete", config_run, config_delete_question,    \
        "KEY...", OPTIONS_WORDS_MAX,                                           \
        ASKS TAKES(EXPECT) TAKES(FORCE) TAKES(LABEL), "delete keys",           \
        "quorate config delete shop.max_items -t q1@10.0.0.1")                 \
    ASK(CONFIG_HISTORY, "config history", config_run, config_history_question, \
        "[KEY]", 1, ASKS TAKES(LIMIT), "list the last changes",                \
        "quorate config history -t q1@10.0.0.1")                               \
    ASK(CONFIG_DIFF, "config diff", config_run, config_diff_question,          \
        "REVISION [REVISION]", 2, ASKS, "compare two revisions",               \
        "quorate config diff 4711 -t q1@10.0.0.1")                             \
    ASK(CONFIG_REVERT, "config revert", config_run, config_revert_question,    \
        "REVISION", 1, ASKS TAKES(EXPECT) TAKES(FORCE),                        \
        "return to the values of a revision",                                  \
        "quorate config revert 4711 -t q1@10.0.0.1")                           \
    ASK(CONFIG_STATUS, "config status", config_run, config_status_question,    \
        NULL, 0, ASKS, "show what each worker has applied",                    \
        "quorate config status -t q1@10.0.0.1")                                \
    ASK(CONFIG_SYNC, "config sync", config_run, config_sync_question, NULL, 0, \
        ASKS, "retry callbacks, and wait for all workers",                     \
        "quorate config sync -t q1@10.0.0.1")                                  \
    ASK(BACKUP_CREATE, "backup create", backup_create_run,                     \
        backup_create_question, "URL", 1,                                      \
        ASKS TAKES(KEY_FILE) TAKES(FULL) TAKES(FINAL) TAKES(FORCE),            \
        "back up a running cluster",                                           \
        "quorate backup create s3://bucket/app --key-file key -t q1@10.0.0.1") \
    ASK(BACKUP_LIST, "backup list", backup_list_run, backup_list_question,     \
        "URL", 1, OPENS, "list the backups in a repository",                   \
        "quorate backup list /backups")                                        \
    ASK(BACKUP_VERIFY, "backup verify", backup_verify_run,                     \
        backup_verify_question, "URL", 1, OPENS TAKES(BACKUP),                 \
        "read and check all backups", "quorate backup verify /backups")        \
    ASK(BACKUP_RESTORE, "backup restore", backup_restore_run,                  \
        backup_restore_question, "URL", 1,                                     \
        ASKS SELECTS TAKES(KEY_FILE) TAKES(COPY) TAKES(NO_TIMERS)              \
            TAKES(CLUSTER) TAKES(FORCE),                                       \
        "restore a cluster, a copy or sandboxes",                              \
        "quorate backup restore /backups --cluster 0123456789abcdef "          \
        "-t q1@10.0.0.1")                                                      \
    ASK(BACKUP_FIND, "backup find", backup_find_run, backup_find_question,     \
        "URL ID", 2, OPENS, "list the backups that have a sandbox",            \
        "quorate backup find /backups user-42")                                \
    ASK(BACKUP_SHOW, "backup show", backup_show_run, backup_show_question,     \
        "URL ID", 2, OPENS TAKES(BACKUP) TAKES(ETF),                           \
        "print a state from a backup", "quorate backup show /backups user-42") \
    ASK(BACKUP_EXPORT, "backup export", backup_export_run,                     \
        backup_export_question, "URL", 1,                                      \
        SELECTS TAKES(KEY_FILE) TAKES(TIMEOUT) TAKES(ETF),                     \
        "print all states as lines of JSON",                                   \
        "quorate backup export /backups --prefix Shop.Cart/")                  \
    ASK(BACKUP_LOAD, "backup load", backup_load_run, backup_load_question,     \
        "URL", 1, OPENS SELECTS NEEDS(DIR) TAKES(NO_TIMERS),                   \
        "make a data directory for local mode",                                \
        "quorate backup load /backups --dir tmp/quorate --no-timers")          \
    ASK(BACKUP_DRILL, "backup drill", backup_drill_run, backup_drill_question, \
        "URL", 1, ASKS TAKES(KEY_FILE) TAKES(BACKUP) TAKES(DIR),               \
        "restore a backup into a scratch member",                              \
        "quorate backup drill /backups -t q1@10.0.0.1")                        \
    ASK(BACKUP_PRUNE, "backup prune", backup_prune_run, backup_prune_question, \
        "URL", 1, OPENS TAKES(KEEP), "delete old series of backups",           \
        "quorate backup prune /backups --keep 4")                              \
    ASK(BACKUP_RESUME, "backup resume", backup_resume_run,                     \
        backup_resume_question, "URL", 1,                                      \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG) TAKES(KEY_FILE)             \
            TAKES(FORCE),                                                      \
        "restart a cluster after a final backup",                              \
        "quorate backup resume /backups -t q1@10.0.0.1")                       \
    ASK(SECURITY_CHECK, "security check", client_run, security_check_question, \
        NULL, 0, ASKS, "list weaknesses and how to fix them",                  \
        "quorate security check -t q1@10.0.0.1")                               \
    ASK(SECURITY_CREDENTIALS, "security credentials", client_run,              \
        security_credentials_question, NULL, 0, ASKS,                          \
        "list what each node has loaded",                                      \
        "quorate security credentials -t q1@10.0.0.1")                         \
    ASK(SECURITY_IDENTITY, "security identity", client_run,                    \
        security_identity_question, "NAME@HOST", 1, ASKS,                      \
        "show what a node has proved",                                         \
        "quorate security identity app1@10.0.0.1 -t q1@10.0.0.1")              \
    ASK(SECURITY_REVOKE, "security revoke", security_revoke,                   \
        security_revoke_question, "SERIAL|FILE...", OPTIONS_WORDS_MAX,         \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),                            \
        "revoke certificates; cut their links",                                \
        "quorate security revoke pki/app1@10.0.0.1/cert.pem -t q1@10.0.0.1")   \
    ASK(SECURITY_REVOKED, "security revoked", client_run,                      \
        security_revoked_question, NULL, 0, ASKS,                              \
        "list the revoked certificates",                                       \
        "quorate security revoked -t q1@10.0.0.1")                             \
    ASK(SECURITY_DISCONNECT, "security disconnect", client_run,                \
        security_disconnect_question, NULL, 0, ASKS,                           \
        "cut links with stale credentials",                                    \
        "quorate security disconnect -t q1@10.0.0.1")                          \
    RUN(PKI_INIT, "pki init", pki_init_run, NULL, 0,                           \
        NEEDS(DIR) TAKES(CLUSTER) TAKES(DAYS),                                 \
        "create a certificate authority (CA)",                                 \
        "quorate pki init  --dir pki --cluster blue")                          \
    RUN(PKI_ISSUE, "pki issue", pki_issue_run, "[NAME@HOST...]",               \
        OPTIONS_WORDS_MAX,                                                     \
        NEEDS(DIR) TAKES(NAME) TAKES(ROLE) TAKES(SAN) TAKES(DAYS) TAKES(OUT)   \
            TAKES(FORCE),                                                      \
        "create keys and certificates for nodes",                              \
        "quorate pki issue --dir pki --role worker app1@host1.example "        \
        "app2@host2.example")                                                  \
    RUN(PKI_SHOW, "pki show", pki_show_run, "FILE|DIR", 1, TAKES(OUTPUT),      \
        "show certificates and when they expire",                              \
        "quorate pki show  pki -o json")                                       \
    RUN(COOKIE_NEW, "cookie new", cookie_new_run, NULL, 0, TAKES(FILE),        \
        "create a random cookie", "quorate cookie new --file cookie")          \
    RUN(LOG_INSPECT, "log inspect", log_inspect_run, "DIR", 1,                 \
        TAKES(OUTPUT) TAKES(FROM) TAKES(LIMIT),                                \
        "show the log in a data directory",                                    \
        "quorate log inspect --from 1000 --limit 20 /var/lib/quorate")         \
    RUN(LOG_VERIFY, "log verify", log_verify_run, "DIR", 1, TAKES(OUTPUT),     \
        "check the log in a data directory",                                   \
        "quorate log verify /var/lib/quorate")                                 \
    ASK(LOG_LEVEL, "log level", client_run, log_level_question, "[LEVEL]", 1,  \
        ASKS TAKES(PART), "show or change a member's log level",               \
        "quorate log level debug --part links -t q1@10.0.0.1")                 \
    RUN(RECOVER_PLAN, "recover plan", recover_plan_run, "DIR...", 7,           \
        TAKES(OUTPUT), "show what a recovery would keep and lose",             \
        "quorate recover plan /var/lib/quorate")                               \
    RUN(RECOVER_APPLY, "recover apply", recover_apply_run, "DIR [OTHER...]",   \
        7, NEEDS(CLUSTER) TAKES(POSITION) TAKES(BEHIND),                       \
        "make DIR a new cluster of one member",                                \
        "quorate recover apply /var/lib/quorate --cluster 0123456789abcdef "   \
        "--position 7:4711")                                                   \
    ASK(RECOVER_STATES, "recover states", client_run, recover_states_question, \
        "[NAME@HOST...]", 7, ASKS, "accept surviving copies of lost states",   \
        "quorate recover states q4@10.0.0.4 q5@10.0.0.5 -t q1@10.0.0.1")       \
    RUN(VERIFY, "verify", verify_run, "FILE|DIR...", OPTIONS_WORDS_MAX,        \
        TAKES(OUTPUT), "check that sandboxes had one owner at a time",         \
        "quorate verify /var/lib/quorate journals/host2 journals/host3")       \
    RUN(SETTINGS, "settings", settings_run, NULL, 0,                           \
        TAKES(CONFIG) TAKES(OUTPUT),                                           \
        "show and check the settings of a member",                             \
        "quorate settings --config /etc/quorate/quorate.conf")                 \
    RUN(VERSION, "version", version_run, NULL, 0, TAKES(OUTPUT),               \
        "show the version of this program", "quorate version")                 \
    RUN(HELP, "help", help_run, "[COMMAND]", 0, /* none */,                    \
        "show this text, or the help of a command", "quorate help [COMMAND]")

/* The first words of commands that have two: word, help. */
#define CLI_GROUPS(GROUP)                                             \
    GROUP("alert", "alerts to Alertmanager, webhooks and Slack")      \
    GROUP("member", "add and remove members, change the leader")      \
    GROUP("cluster", "cluster version and merging")                   \
    GROUP("sandbox", "one sandbox")                                   \
    GROUP("state", "earlier versions of the state of a sandbox")      \
    GROUP("conflict", "the states that conflicts and restores left")  \
    GROUP("worker", "cordon, drain and label a worker")               \
    GROUP("config", "the configuration that all nodes share")         \
    GROUP("deploy", "canary and blue-green releases")                 \
    GROUP("backup", "backups, restores and drills")                   \
    GROUP("store", "states in PostgreSQL")                            \
    GROUP("security", "check the cluster, and revoke certificates")   \
    GROUP("isolation", "the policies that are enforced for ids")      \
    GROUP("pki", "certificates for TLS between the nodes")            \
    GROUP("cookie", "the secret that all nodes of a cluster share")   \
    GROUP("recover", "recover from the permanent loss of a majority") \
    GROUP("log", "inspect the replicated log; set the log level")

/* The options that are not settings. An option can have the name of a setting:
 * after a command that takes the option, the option is meant.
 *
 *   constant; name, also of its field in struct options_local; letter (0:
 *   none); type (cli/options.h); its value for the help (NULL: none);
 *   environment variable or NULL; highest number; help (one line); text of the
 *   manual */
#define CLI_OPTIONS(OPTION)                                                    \
    OPTION(                                                                    \
        DIR, dir, 0, PATH, "DIR", NULL, 0,                                     \
        "the directory of the CA, a drill or local mode",                      \
        "`pki`: the directory of the CA. `backup drill`: where the scratch "   \
        "member keeps its data. `backup load`: the `data_dir` for local mode") \
    OPTION(NAME, name, 0, NODE, "NAME@HOST", NULL, 0,                          \
           "a node; can be repeated",                                          \
           "`pki issue`: a node, NAME@HOST; can be repeated; `--name` can be " \
           "left out")                                                         \
    OPTION(ROLE, role, 0, WORD, "member|worker|client", NULL, 0,               \
           "the role of the nodes (default client)",                           \
           "`pki issue`: the role of the nodes, `member`, `worker` or "        \
           "`client` (default)")                                               \
    OPTION(SAN, san, 0, SAN, "DNS:X|IP:X", NULL, 0,                            \
           "more names of the host, separated by commas",                      \
           "`pki issue`: more names of the host, `DNS:NAME` or `IP:ADDRESS`, " \
           "separated by commas; can be repeated")                             \
    OPTION(                                                                    \
        CLUSTER, cluster, 0, TEXT, "NAME", NULL, 0,                            \
        "a name; for recover and restore, an id",                              \
        "`pki init`: a name to recognize the cluster by; default `cluster`. "  \
        "`recover apply`: the cluster that `recover plan` shows. "             \
        "`backup restore`, `store adopt`: confirms that the cluster of this "  \
        "id is gone")                                                          \
    OPTION(DAYS, days, 0, NUMBER, "N", NULL, PKI_DAYS_MAX,                     \
           "days until expiry (default: init 3650, else 365)",                 \
           "`pki`: days until the certificate expires, 1 to 36500; default "   \
           "3650 for the authority, 365 for a node")                           \
    OPTION(OUT, out, 0, PATH, "DIR", NULL, 0,                                  \
           "where to write the nodes' files (default --dir)",                  \
           "`pki issue`: where to create the directories of the nodes; "       \
           "default `--dir`")                                                  \
    OPTION(FORCE, force, 0, FLAG, NULL, NULL, 0,                               \
           "renew a certificate; override a refusal",                          \
           "`pki issue`: replace an existing key and certificate. "            \
           "`config`: skip the validation on the workers. "                    \
           "`backup create`: use a repository of another cluster, or replace " \
           "a lost repository. "                                               \
           "`backup restore`: accept a partial backup, the loss of conflict "  \
           "copies, or the database of the source of a copy. "                 \
           "`store adopt`: the old cluster still reaches the database. "       \
           "`backup resume`: the repository is lost. "                         \
           "`deploy rollback`: no worker has the old release")                 \
    OPTION(FILE, file, 0, PATH, "PATH", NULL, 0,                               \
           "the new cookie file; or the file of values",                       \
           "`cookie new`: write the cookie to a new file, whose directory is " \
           "created if needed; default: print it. `config set`: read the "     \
           "values from this file; `-` is standard input")                     \
    OPTION(                                                                    \
        FROM, from, 0, INDEX, "INDEX", NULL, INT64_MAX,                        \
        "the first entry to show (default: all)",                              \
        "`log inspect`: the first entry to show; default: all entries, and "   \
        "the records that shorten the log, reset it, or only have a vote")     \
    OPTION(LIMIT, limit, 0, NUMBER, "N", NULL, OPTIONS_LIMIT_MAX,              \
           "the most rows to show (default 100)",                              \
           "`log inspect`, `config history`: the most rows to show, 1 to "     \
           "100000; `audit`: up to 10000; default 100. `deploy plan`: the "    \
           "most ids to show; default 10")                                     \
    OPTION(POSITION, position, 0, TEXT, "TERM:INDEX", NULL, 0,                 \
           "the most advanced position of all survivors",                      \
           "`recover apply`: the most advanced position of all survivors, as " \
           "the plans show it")                                                \
    OPTION(BEHIND, behind, 0, FLAG, NULL, NULL, 0,                             \
           "accept losing entries of other survivors",                         \
           "`recover apply`: proceed even if another survivor has more log "   \
           "entries, which are then lost")                                     \
    OPTION(FOR, for, 0, WAIT, "ready|quorum|replicas", NULL, 0,                    \
        "what to wait for (default ready)",                                    \
        "`wait`: `quorum`: a majority is reachable; `ready` (default): also, " \
        "the member has applied all committed entries; `replicas`: also, all " \
        "states are fully replicated")                                         \
    OPTION(HOLD, hold, 0, FLAG, NULL, NULL, 0,                                 \
           "hold the version, to allow a rollback",                            \
           "`cluster version`: hold the version, to allow a "                  \
           "[rollback](upgrading.md)")                                         \
    OPTION(RELEASE, release, 0, FLAG, NULL, NULL, 0,                           \
           "let the cluster version be raised",                                \
           "`cluster version`: let the version be raised again")               \
    OPTION(ONCE, once, 0, FLAG, NULL, NULL, 0, "print one page and exit",      \
           "`top`: print one page and exit")                                   \
    OPTION(SORT, sort, 0, WORD, "memory|reductions|messages|state|cpu", NULL,  \
           0, "which sandboxes come first (default memory)",                   \
           "`top`: which sandboxes come first: by `memory` (default), "        \
           "`reductions`, `messages`, `state` or `cpu`")                       \
    OPTION(PART, part, 0, TEXT, "PART", NULL, 0,                               \
           "only this subsystem, such as links",                               \
           "`log level`: only this [subsystem](log-events.md)")                \
    OPTION(PREFIX, prefix, 0, TEXT, "TEXT", NULL, 0,                           \
           "only ids or keys that begin with this text",                       \
           "`sandboxes`, `config list`, `backup`, `conflict`: only ids or "    \
           "keys that begin with "                                             \
           "this text")                                                        \
    OPTION(KEY_FILE, key_file, 0, PATH, "FILE", NULL, 0,                       \
           "the key of an encrypted repository",                               \
           "`backup`, `sandbox erase`: the key of an encrypted "               \
           "[repository](backups.md)")                                         \
    OPTION(FULL, full, 0, FLAG, NULL, NULL, 0,                                 \
           "store all states, and begin a new series",                         \
           "`backup create`: store all states, and begin a new series")        \
    OPTION(FINAL, final, 0, FLAG, NULL, NULL, 0,                               \
           "stop the cluster first; it stays stopped",                         \
           "`backup create`: stop the cluster first, until `backup resume`")   \
    OPTION(BACKUP, backup, 0, TEXT, "NAME", NULL, 0,                           \
           "this backup, as `backup list` names it",                           \
           "`backup`: this backup instead of the newest; "                     \
           "`backup verify`: only this backup; `conflict`: only the states "   \
           "that a restore of this backup has replaced")                       \
    OPTION(SANDBOX, sandbox, 0, IDS, "ID", NULL, 0,                            \
           "only this sandbox; can be repeated",                               \
           "`backup restore`, `export`, `load`: only this sandbox; can be "    \
           "repeated")                                                         \
    OPTION(COPY, copy, 0, FLAG, NULL, NULL, 0,                                 \
           "as a copy, while its source keeps running",                        \
           "`backup restore`: as a copy for staging, while its source keeps "  \
           "running")                                                          \
    OPTION(NO_TIMERS, no_timers, 0, FLAG, NULL, NULL, 0,                       \
           "leave out the durable timers",                                     \
           "`backup restore`, `load`: leave out the durable timers")           \
    OPTION(ETF, etf, 0, FLAG, NULL, NULL, 0, "exact Erlang terms, in Base64",  \
           "`backup show`, `export`: print each state in the External Term "   \
           "Format, in Base64")                                                \
    OPTION(                                                                    \
        EXACT, exact, 0, FLAG, NULL, NULL, 0,                                  \
        "refuse a time whose version was dropped",                             \
        "`state revert`: refuse a time whose version may have been dropped")   \
    OPTION(KEEP, keep, 0, NUMBER, "N", NULL, OPTIONS_LIMIT_MAX,                \
           "series to keep (default 4, at least 2)",                           \
           "`backup prune`: the number of series to keep; default 4, at "      \
           "least 2")                                                          \
    OPTION(REPOSITORY, repository, 0, TEXT, "URL", NULL, 0,                    \
           "also keep it out of restores from there",                          \
           "`sandbox erase`: also keep the sandbox out of restores from this " \
           "repository")                                                       \
    OPTION(EXPECT, expect, 0, TEXT, "REVISION", NULL, 0,                       \
           "only if this is the present revision",                             \
           "`config set`, `delete`, `revert`: change nothing unless this is "  \
           "the present revision")                                             \
    OPTION(LABEL, label, 0, TEXT, "NAME=VALUE", NULL, 0,                       \
           "the value for workers with this label",                            \
           "`config`: the value for workers with this label, in place of the " \
           "general value")                                                    \
    OPTION(HIDDEN, hidden, 0, FLAG, NULL, NULL, 0,                             \
           "keep the values out of lists",                                     \
           "`config set`: keep the values out of lists, diffs and logs; they " \
           "are not encrypted")                                                \
    OPTION(TO, to, 0, TEXT, "RELEASE", NULL, 0,                                \
           "its version or digest, if there are several",                      \
           "`deploy plan`, `start`: the version or digest of the new "         \
           "release, if workers have several")                                 \
    OPTION(CANARY, canary, 0, TEXT, "PERCENT", NULL, 0,                        \
           "the share of the sandboxes, such as 5%",                           \
           "`deploy plan`, `start`: the share of the sandboxes, default "      \
           "5%; `deploy promote`: default 100%")                               \
    OPTION(BLUE_GREEN, blue_green, 0, FLAG, NULL, NULL, 0,                     \
           "all sandboxes at once",                                            \
           "`deploy plan`, `start`: the same as `--canary 100%`")              \
    OPTION(MAX_PARALLEL, max_parallel, 0, NUMBER, "N", NULL,                   \
           RELEASE_PARALLEL_MAX, "moves at a time (default 128)",              \
           "`deploy start`: moves at a time; default 128")                     \
    OPTION(MIN_HEALTHY_TIME, min_healthy_time, 0, TEXT, "TIME", NULL, 0,       \
           "how long to observe (default 10s)",                                \
           "`deploy start`: how long the sandboxes must be healthy; "          \
           "default `10s`")                                                    \
    OPTION(HEALTHY_DEADLINE, healthy_deadline, 0, TEXT, "TIME", NULL, 0,       \
           "how long a start may take (default 5m)",                           \
           "`deploy start`: how long sandboxes may wait to run; default "      \
           "`5m`")                                                             \
    OPTION(PROGRESS_DEADLINE, progress_deadline, 0, TEXT, "TIME", NULL, 0,     \
           "time without progress (default 10m)",                              \
           "`deploy start`: the deployment fails after this time without "     \
           "progress; default `10m`")                                          \
    OPTION(TOLERANCE, tolerance, 0, TEXT, "PERCENT", NULL, 0,                  \
           "of the canary that may fail (default 1%)",                         \
           "`deploy start`: the share of the canary that may fail, beyond "    \
           "the rate of the other sandboxes; default 1%")                      \
    OPTION(AUTO_PROMOTE, auto_promote, 0, FLAG, NULL, NULL, 0,                 \
           "promote and finish it when it is healthy",                         \
           "`deploy start`: promote and finish the deployment when it is "     \
           "healthy")                                                          \
    OPTION(NO_AUTO_REVERT, no_auto_revert, 0, FLAG, NULL, NULL, 0,             \
           "pause an unhealthy deployment instead",                            \
           "`deploy start`: pause an unhealthy deployment, instead of "        \
           "rolling it back")                                                  \
    OPTION(DROP_WRITES, drop_writes, 0, FLAG, NULL, NULL, 0,                   \
           "an automatic rollback may drop writes",                            \
           "`deploy start`: confirm that an automatic rollback may drop "      \
           "the writes of a new schema")                                       \
    OPTION(REVERT_STATE, revert_state, 0, FLAG, NULL, NULL, 0,                 \
           "drop its writes, also with equal schemas",                         \
           "`deploy rollback`: drop the writes of the new release, also "      \
           "with equal schemas")                                               \
    OPTION(WAIT, wait, 0, FLAG, NULL, NULL, 0,                                 \
           "wait for the result, for --timeout",                               \
           "`deploy`: wait for the result; the [exit "                         \
           "code](../guides/releases.md#in-a-pipeline) tells it")              \
    OPTION(TARGET, target, 't', TARGET, "NAME@HOST[=ADDR:PORT]",               \
           "QUORATE_TARGET", 0, "the member to ask",                           \
           "the member to ask, NAME@HOST (epmd on HOST knows its port) or "    \
           "NAME@HOST=ADDR:PORT; default: the member of the settings, "        \
           "or the embedded member of `RELEASE_NODE`")                         \
    OPTION(OUTPUT, output, 'o', OUTPUT, "table|json", "QUORATE_OUTPUT", 0,     \
           "the output format (default table)", "`table` (default) or `json`") \
    OPTION(TIMEOUT, timeout, 0, TIMEOUT, "TIME", "QUORATE_TIMEOUT", 0,         \
           "time limit",                                                       \
           "time limit of the whole command, such as `30s`; at most `1h`. "    \
           "Default `5s`; `60s` for `wait`, `member` and `worker drain`. A "   \
           "number without a unit is milliseconds, but seconds in "            \
           "`wait --timeout`. For `backup` and `sandbox erase` it limits the " \
           "time without progress; default `60s`")                             \
    OPTION(CONFIG, config, 'c', CONFIG, "FILE", "QUORATE_CONFIG", 0,           \
           "a file with settings, `name = value` per line",                    \
           "a file with settings")                                             \
    OPTION(HELP, help, 'h', NONE, NULL, NULL, 0, "this text",                  \
           "the options of a command")                                         \
    OPTION(VERSION, version, 'V', NONE, NULL, NULL, 0,                         \
           "the same as `quorate version`", "the same as `quorate version`")

#endif
