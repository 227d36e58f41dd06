/* SPDX-License-Identifier: Apache-2.0
 * The commands of the command line, one row each; option_table.h has their
 * options. The parser, the help, the manual page, the completion for shells and
 * the lists in docs/reference/cli.md all come from these tables (`make docs`
 * writes the last ones).
 *
 * A new command needs a row, and a file with its function, or with its question
 * to a member (cli/client/question.h).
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

#define ASKS         TAKES(TARGET) TAKES(OUTPUT) TAKES(TIMEOUT) TAKES(CONFIG)
/* Commands that open a backup repository, but ask no member. */
#define OPENS        TAKES(KEY_FILE) TAKES(OUTPUT) TAKES(TIMEOUT)
/* Which backup, and which of its sandboxes. */
#define SELECTS      TAKES(BACKUP) TAKES(SANDBOX) TAKES(PREFIX)
/* Commands that bring earlier states back, and those that make copies. */
#define HOLDS        TAKES(RUN_WORK) TAKES(HOLD_TIMERS)
#define COPIES       TAKES(WITH_TIMERS) TAKES(NO_TIMERS)
/* What to deploy, and to which sandboxes. */
#define DEPLOYS      TAKES(TO) TAKES(CANARY) TAKES(BLUE_GREEN)
/* Which jobs. */
#define BY_KIND      TAKES(STATUS) TAKES(JOB_NAME) TAKES(FUNCTION) TAKES(ERROR)
#define BY_AGE       TAKES(OLDER_THAN) TAKES(NEWER_THAN)
#define FILTERS      BY_KIND BY_AGE TAKES(JOB_ID) TAKES(AFTER)
#define CHANGES_WORK ASKS TAKES(KIND) TAKES(STATUS) TAKES(DRY_RUN) TAKES(YES)
#define CHANGES_JOBS ASKS FILTERS TAKES(ACTION_ID) TAKES(DRY_RUN) TAKES(YES)

/* cppcheck's preprocessor expands the arguments too early. */
/* cppcheck-suppress preprocessorErrorDirective */
#define CLI_COMMANDS(RUN, ASK)                                                 \
    RUN(START, "start", start_run, NULL, 0, TAKES(CONFIG),                     \
        "run a member in the foreground",                                      \
        "quorate start [--config FILE] [--SETTING VALUE ...]")                 \
    ASK(INIT, "init", init_run, init_question, NULL, 0,                        \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG) TAKES(FORCE),               \
        "found a new cluster, once", "quorate init      -t q1@10.0.0.1")       \
    ASK(STATUS, "status", client_run, status_question, NULL, 0, ASKS,          \
        "show the status of a member and its cluster",                         \
        "quorate status    -t q1@10.0.0.1")                                    \
    ASK(WAIT, "wait", wait_run, wait_question, NULL, 0,                        \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG) TAKES(FOR) TAKES(WORKER),   \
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
    ASK(SANDBOXES, "sandboxes", listing_run, sandboxes_question, NULL, 0,      \
        ASKS TAKES(PREFIX), "list the sandboxes and their owners",             \
        "quorate sandboxes -t q1@10.0.0.1 --timeout 30000")                    \
    ASK(LOCKS, "locks", listing_run, locks_question, NULL, 0,                  \
        ASKS TAKES(PREFIX), "list the locks, their holders and waiters",       \
        "quorate locks     -t q1@10.0.0.1")                                    \
    ASK(NAMES, "names", listing_run, names_question, NULL, 0, ASKS,            \
        "show where singletons and named processes run",                       \
        "quorate names     -t q1@10.0.0.1")                                    \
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
    ASK(SANDBOX_SHOW, "sandbox show", sandbox_show_run, sandbox_show_question, \
        "ID", 1, ASKS, "show the status and owner of a sandbox",               \
        "quorate sandbox show user-42 -t q1@10.0.0.1")                         \
    ASK(SANDBOX_DELETE, "sandbox delete", sandbox_stop_run,                    \
        sandbox_stop_question, "ID", 1,                                        \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG) TAKES(YES),                 \
        "stop a sandbox and delete its state",                                 \
        "quorate sandbox delete user-42 -t q1@10.0.0.1")                       \
    ASK(SANDBOX_STOP, "sandbox stop", sandbox_stop_run, sandbox_stop_question, \
        "ID", 1, TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG) TAKES(YES),        \
        "the same as sandbox delete",                                          \
        "quorate sandbox stop user-42 -t q1@10.0.0.1")                         \
    ASK(SANDBOX_ERASE, "sandbox erase", backup_job_run,                        \
        sandbox_erase_question, "ID", 1,                                       \
        ASKS TAKES(REPOSITORY) TAKES(KEY_FILE) TAKES(YES),                     \
        "delete a sandbox with all its data",                                  \
        "quorate sandbox erase user-42 --repository /backups -t q1@10.0.0.1")  \
    ASK(SANDBOX_RETRY, "sandbox retry", sandbox_retry_run,                     \
        sandbox_retry_question, "[ID]", 1,                                     \
        ASKS TAKES(ALL) TAKES(PREFIX) TAKES(YES),                              \
        "restart a failed sandbox, or all of them",                            \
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
    ASK(LOCK_SHOW, "lock show", client_run, lock_show_question, "ID", 1, ASKS, \
        "show the holder and epoch of a lock",                                 \
        "quorate lock show billing -t q1@10.0.0.1")                            \
    ASK(LOCK_RELEASE, "lock release", lock_release_run, lock_release_question, \
        "ID [EPOCH]", 2,                                                       \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG) TAKES(YES),                 \
        "take a lock from its holder",                                         \
        "quorate lock release billing -t q1@10.0.0.1")                         \
    ASK(LOCK_DELETE, "lock delete", lock_delete_run, lock_delete_question,     \
        "ID", 1, TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG) TAKES(YES),        \
        "delete an unlocked lock and its state",                               \
        "quorate lock delete billing -t q1@10.0.0.1")                          \
    ASK(STATE_HISTORY, "state history", client_run, state_history_question,    \
        "ID", 1, ASKS, "list the kept versions of a state",                    \
        "quorate state history user-42 -t q1@10.0.0.1")                        \
    ASK(STATE_SHOW, "state show", state_show_run, state_show_question,         \
        "ID [VERSION|TIME|AGE]", 2, ASKS, "print a state, or an earlier one",  \
        "quorate state show user-42 2026-03-01T12:00:00Z -t q1@10.0.0.1")      \
    ASK(STATE_REVERT, "state revert", state_revert_run, state_revert_question, \
        "ID VERSION|TIME|AGE", 2, ASKS TAKES(EXACT) HOLDS TAKES(YES),          \
        "restart with an earlier state",                                       \
        "quorate state revert user-42 10m -t q1@10.0.0.1")                     \
    ASK(JOBS_LIST, "jobs list", jobs_list_run, jobs_list_question,             \
        "[MODULE|ID]", 1,                                                      \
        ASKS FILTERS TAKES(LIMIT) TAKES(SUMMARY) TAKES(VALUES),                \
        "list the jobs of servers",                                            \
        "quorate jobs list Shop.Order --status failed -t q1@10.0.0.1")         \
    ASK(JOBS_RETRY, "jobs retry", jobs_change_run, jobs_change_question,       \
        "[MODULE|ID]", 1, CHANGES_JOBS,                                        \
        "continue failed jobs after their saved steps",                        \
        "quorate jobs retry Shop.Order --error KeyError -t q1@10.0.0.1")       \
    ASK(JOBS_FAIL, "jobs fail", jobs_change_run, jobs_change_question,         \
        "[MODULE|ID]", 1, CHANGES_JOBS, "give their errors to handle_async/3", \
        "quorate jobs fail Shop.Order/42 --name charge -t q1@10.0.0.1")        \
    ASK(JOBS_DISCARD, "jobs discard", jobs_change_run, jobs_change_question,   \
        "[MODULE|ID]", 1, CHANGES_JOBS, "drop failed jobs without a callback", \
        "quorate jobs discard --older-than 30d --dry-run -t q1@10.0.0.1")      \
    ASK(TIMELINE, "timeline", timeline_run, timeline_question, "ID", 1,        \
        ASKS TAKES(VALUES), "print what a server and its jobs have done",      \
        "quorate timeline Shop.Order/17 --values -t q1@10.0.0.1")              \
    ASK(WORK_LIST, "work list", work_list_run, work_list_question,             \
        "[MODULE|ID]", 1, ASKS TAKES(KIND) TAKES(STATUS) TAKES(LIMIT),         \
        "list held jobs, messages and projections",                            \
        "quorate work list --kind job -t q1@10.0.0.1")                         \
    ASK(WORK_RELEASE, "work release", work_change_run, work_change_question,   \
        "[MODULE|ID]", 1, CHANGES_WORK, "run held work",                       \
        "quorate work release --kind message -t q1@10.0.0.1")                  \
    ASK(WORK_DISCARD, "work discard", work_change_run, work_change_question,   \
        "[MODULE|ID]", 1, CHANGES_WORK, "drop held work without a callback",   \
        "quorate work discard Shop.Order/42 --kind job -t q1@10.0.0.1")        \
    ASK(CONFLICT_LIST, "conflict list", backup_job_run,                        \
        conflict_list_question, "[ID]", 1, ASKS TAKES(PREFIX) TAKES(BACKUP),   \
        "list the conflict copies", "quorate conflict list -t q1@10.0.0.1")    \
    ASK(CONFLICT_DISCARD, "conflict discard", backup_job_run,                  \
        conflict_discard_question, "[ID [COPY]]", 2,                           \
        ASKS TAKES(PREFIX) TAKES(BACKUP) TAKES(YES), "delete conflict copies", \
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
        ASKS TAKES(REVERT_STATE) TAKES(FORCE) TAKES(WAIT) TAKES(YES),          \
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
        "APP|NUMBER", 1, ASKS TAKES(YES),                                      \
        "delete the states a rollback dropped",                                \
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
    ASK(WORKER_DRAIN, "worker drain", worker_drain, worker_drain_question,     \
        "NAME@HOST", 1,                                                        \
        TAKES(AWAIT_STARTS) TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG),        \
        "move all sandboxes off a worker",                                     \
        "quorate worker drain app1@10.0.0.1 --timeout 600000")                 \
    ASK(WORKER_LABEL, "worker label", client_run, worker_label_question,       \
        "NAME@HOST [KEY=VALUE...]", OPTIONS_WORDS_MAX,                         \
        TAKES(TARGET) TAKES(TIMEOUT) TAKES(CONFIG), "replace its labels",      \
        "quorate worker label app1@10.0.0.1 zone=a rack=7")                    \
    ASK(STORE_STATUS, "store status", client_run, store_status_question, NULL, \
        0, ASKS, "show where the states are, and the database",                \
        "quorate store status -t q1@10.0.0.1")                                 \
    ASK(STORE_MIGRATE, "store migrate", backup_job_run,                        \
        store_migrate_question, "postgres|members", 1, ASKS,                   \
        "move all states to the other store",                                  \
        "quorate store migrate postgres -t q1@10.0.0.1")                       \
    ASK(STORE_ACCEPT, "store accept", store_accept_run, store_accept_question, \
        NULL, 0, ASKS HOLDS TAKES(HOLD_WORK) TAKES(DRY_RUN) TAKES(YES),        \
        "continue with a database that may lack commits",                      \
        "quorate store accept -t q1@10.0.0.1")                                 \
    ASK(STORE_ADOPT, "store adopt", backup_job_run, store_adopt_question,      \
        NULL, 0, ASKS TAKES(CLUSTER) TAKES(FORCE) HOLDS TAKES(HOLD_WORK),      \
        "take over the sandboxes of a lost cluster",                           \
        "quorate store adopt --cluster 0123456789abcdef -t q1@10.0.0.1")       \
    ASK(STORE_START_EMPTY, "store start-empty", client_run,                    \
        store_start_empty_question, NULL, 0, ASKS TAKES(YES),                  \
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
    ASK(BACKUP_CREATE, "backup create", backup_job_run,                        \
        backup_create_question, "URL", 1,                                      \
        ASKS TAKES(KEY_FILE) TAKES(UNENCRYPTED) TAKES(FULL) TAKES(FINAL)       \
            TAKES(FORCE),                                                      \
        "back up a running cluster",                                           \
        "quorate backup create s3://bucket/app --key-file key -t q1@10.0.0.1") \
    ASK(BACKUP_LIST, "backup list", backup_job_run, backup_list_question,      \
        "URL", 1, OPENS, "list the backups in a repository",                   \
        "quorate backup list /backups")                                        \
    ASK(BACKUP_VERIFY, "backup verify", backup_job_run,                        \
        backup_verify_question, "URL", 1, OPENS TAKES(BACKUP),                 \
        "read and check all backups", "quorate backup verify /backups")        \
    ASK(BACKUP_RESTORE, "backup restore", backup_job_run,                      \
        backup_restore_question, "URL", 1,                                     \
        ASKS SELECTS TAKES(KEY_FILE) TAKES(COPY) COPIES HOLDS TAKES(CLUSTER)   \
            TAKES(FORCE) TAKES(YES),                                           \
        "restore a cluster, a copy or sandboxes",                              \
        "quorate backup restore /backups --cluster 0123456789abcdef "          \
        "-t q1@10.0.0.1")                                                      \
    ASK(BACKUP_FIND, "backup find", backup_job_run, backup_find_question,      \
        "URL ID", 2, OPENS, "list the backups that have a sandbox",            \
        "quorate backup find /backups user-42")                                \
    ASK(BACKUP_SHOW, "backup show", backup_job_run, backup_show_question,      \
        "URL ID", 2, OPENS TAKES(BACKUP) TAKES(ETF),                           \
        "print a state from a backup", "quorate backup show /backups user-42") \
    ASK(BACKUP_EXPORT, "backup export", backup_job_run,                        \
        backup_export_question, "URL", 1,                                      \
        SELECTS TAKES(KEY_FILE) TAKES(TIMEOUT) TAKES(ETF),                     \
        "print all states as lines of JSON",                                   \
        "quorate backup export /backups --prefix Shop.Cart/")                  \
    ASK(BACKUP_LOAD, "backup load", backup_job_run, backup_load_question,      \
        "URL", 1, OPENS SELECTS NEEDS(DIR) COPIES,                             \
        "make a data directory for local mode",                                \
        "quorate backup load /backups --dir tmp/quorate")                      \
    ASK(BACKUP_DRILL, "backup drill", backup_job_run, backup_drill_question,   \
        "URL", 1, ASKS TAKES(KEY_FILE) TAKES(BACKUP) TAKES(DIR),               \
        "restore a backup into a scratch member",                              \
        "quorate backup drill /backups -t q1@10.0.0.1")                        \
    ASK(BACKUP_PRUNE, "backup prune", backup_job_run, backup_prune_question,   \
        "URL", 1, OPENS TAKES(KEEP) TAKES(YES),                                \
        "delete old series of backups",                                        \
        "quorate backup prune /backups --keep 4")                              \
    ASK(BACKUP_RESUME, "backup resume", backup_job_run,                        \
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
        TAKES(OUTPUT) TAKES(ANY_COPY),                                         \
        "show what a recovery would keep and lose",                            \
        "quorate recover plan /var/lib/quorate")                               \
    RUN(RECOVER_APPLY, "recover apply", recover_apply_run, "DIR [OTHER...]",   \
        7,                                                                     \
        NEEDS(CLUSTER) TAKES(POSITION) TAKES(BEHIND) TAKES(RENAME)             \
            TAKES(ANY_COPY) TAKES(RUN_WORK) TAKES(YES),                        \
        "make DIR a new cluster of one member",                                \
        "quorate recover apply /var/lib/quorate --cluster 0123456789abcdef "   \
        "--position 7:4711")                                                   \
    ASK(RECOVER_STATES, "recover states", client_run, recover_states_question, \
        "[NAME@HOST...]", 7, ASKS TAKES(YES),                                  \
        "accept surviving copies of lost states",                              \
        "quorate recover states q4@10.0.0.4 q5@10.0.0.5 -t q1@10.0.0.1")       \
    ASK(RECOVER_EVICTED, "recover evicted", recover_evicted_run,               \
        recover_evicted_question, NULL, 0,                                     \
        ASKS TAKES(LIST) TAKES(ADOPT) TAKES(DELETE_STATES) TAKES(SANDBOX)      \
            TAKES(PREFIX) TAKES(YES),                                          \
        "accept the loss of evicted sandboxes",                                \
        "quorate recover evicted -t q1@10.0.0.1")                              \
    RUN(VERIFY, "verify", verify_run, "FILE|DIR...", OPTIONS_WORDS_MAX,        \
        TAKES(OUTPUT), "check that sandboxes had one owner at a time",         \
        "quorate verify /var/lib/quorate journals/host2 journals/host3")       \
    RUN(SETTINGS, "settings", settings_run, NULL, 0,                           \
        TAKES(CONFIG) TAKES(OUTPUT),                                           \
        "show and check the settings of a member",                             \
        "quorate settings --config /etc/quorate/quorate.conf")                 \
    RUN(VERSION, "version", version_run, NULL, 0,                              \
        TAKES(OUTPUT) TAKES(VERBOSE), "show the version of this program",      \
        "quorate version")                                                     \
    RUN(HELP, "help", help_run, "[COMMAND]", 0, /* none */,                    \
        "show this text, or the help of a command", "quorate help [COMMAND]")

/* The first words of commands that have two: word, help. */
#define CLI_GROUPS(GROUP)                                              \
    GROUP("alert", "alerts to Alertmanager, webhooks and Slack")       \
    GROUP("member", "add and remove members, change the leader")       \
    GROUP("cluster", "cluster version and merging")                    \
    GROUP("sandbox", "one sandbox")                                    \
    GROUP("lock", "show, release and delete a lock")                   \
    GROUP("state", "earlier versions of the state of a sandbox")       \
    GROUP("work", "list, release and discard held work")               \
    GROUP("jobs", "list, retry, fail and discard the jobs of servers") \
    GROUP("conflict", "the states that conflicts and restores left")   \
    GROUP("worker", "cordon, drain and label a worker")                \
    GROUP("config", "the configuration that all nodes share")          \
    GROUP("deploy", "canary and blue-green releases")                  \
    GROUP("backup", "backups, restores and drills")                    \
    GROUP("store", "states in PostgreSQL")                             \
    GROUP("security", "check the cluster, and revoke certificates")    \
    GROUP("isolation", "the policies that are enforced for ids")       \
    GROUP("pki", "certificates for TLS between the nodes")             \
    GROUP("cookie", "the secret that all nodes of a cluster share")    \
    GROUP("recover", "recover from the permanent loss of a majority")  \
    GROUP("log", "inspect the replicated log; set the log level")

#endif
