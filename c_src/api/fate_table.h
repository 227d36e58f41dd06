/* SPDX-License-Identifier: Apache-2.0
 * What a takeover (`postgres_failover`) does to the change that each function
 * makes. Every function of function_table.h that needs more than the right to
 * read has a row, or functions.c doesn't compile.
 *
 * node/postgres/answers.c holds back the answer until the database has a change
 * that is kept, and takeover_fates_SUITE needs an example of each. */
#ifndef QUORATE_API_FATE_TABLE_H
#define QUORATE_API_FATE_TABLE_H

#include "api/functions.h"

enum api_fate {
    FATE_NONE,
    FATE_KEPT_BY_WRITE,
    FATE_KEPT_IN_ENTRY,
    FATE_KEPT_IN_CONFIGURATION,
    FATE_KEPT_IN_POLICIES,
    FATE_KEPT_IN_DEPLOYMENTS,
    FATE_KEPT_IN_REVOCATIONS,
    FATE_KEPT_IN_WORKERS,
    FATE_KEPT_IN_CARRYOVER,
    FATE_GATE,
    FATE_BLOCKS,
    FATE_REBUILT,
    FATE_LOST,
};

enum api_fate api_fate(enum api_type type);

/* The call is a write to the database, or waits for one. */
#define FATE_OF_CREATE_SANDBOX    FATE_KEPT_BY_WRITE
#define FATE_OF_ENSURE_SANDBOX    FATE_KEPT_BY_WRITE
#define FATE_OF_REPLICATE_STATE   FATE_KEPT_BY_WRITE
#define FATE_OF_REPLICATE_UNOWNED FATE_KEPT_BY_WRITE
#define FATE_OF_ACQUIRE_LOCK      FATE_KEPT_BY_WRITE
#define FATE_OF_DELETE_STATE      FATE_KEPT_BY_WRITE
#define FATE_OF_WRITE_CHAIN       FATE_KEPT_BY_WRITE
#define FATE_OF_CHECKPOINT_NOW    FATE_KEPT_BY_WRITE
#define FATE_OF_KEEP_COPY         FATE_KEPT_BY_WRITE
#define FATE_OF_STORE_DISMISS     FATE_KEPT_BY_WRITE
#define FATE_OF_STORE_START_EMPTY FATE_KEPT_BY_WRITE

/* In the row of a sandbox or a conflict copy. */
#define FATE_OF_STOP_SANDBOX         FATE_KEPT_IN_ENTRY
#define FATE_OF_RETRY_SANDBOX        FATE_KEPT_IN_ENTRY
#define FATE_OF_CHANGE_SANDBOX       FATE_KEPT_IN_ENTRY
#define FATE_OF_SCHEDULE_CHECKPOINTS FATE_KEPT_IN_ENTRY
#define FATE_OF_PIN                  FATE_KEPT_IN_ENTRY
#define FATE_OF_UNPIN                FATE_KEPT_IN_ENTRY
#define FATE_OF_ENFORCE_ISOLATION    FATE_KEPT_IN_ENTRY
#define FATE_OF_SET_CODE_POLICY      FATE_KEPT_IN_ENTRY
#define FATE_OF_REVERT_STATE         FATE_KEPT_IN_ENTRY
#define FATE_OF_RESTORE_COPY         FATE_KEPT_IN_ENTRY
#define FATE_OF_DISCARD_COPY         FATE_KEPT_IN_ENTRY
#define FATE_OF_DISCARD_COPIES       FATE_KEPT_IN_ENTRY
#define FATE_OF_BACKUP_IMPORT_STATE  FATE_KEPT_IN_ENTRY
#define FATE_OF_BACKUP_IMPORT_BYTES  FATE_KEPT_IN_ENTRY

/* In the tables of the cluster (node/postgres/tables.c). A drain is kept as a
 * cordon. */
#define FATE_OF_CONFIG_SET             FATE_KEPT_IN_CONFIGURATION
#define FATE_OF_CONFIG_DELETE          FATE_KEPT_IN_CONFIGURATION
#define FATE_OF_CONFIG_REVERT          FATE_KEPT_IN_CONFIGURATION
#define FATE_OF_CONFIG_MERGE           FATE_KEPT_IN_CONFIGURATION
#define FATE_OF_CONFIG_RESTORE         FATE_KEPT_IN_CONFIGURATION
#define FATE_OF_REMOVE_POLICY          FATE_KEPT_IN_POLICIES
#define FATE_OF_BACKUP_IMPORT_POLICIES FATE_KEPT_IN_POLICIES
#define FATE_OF_BACKUP_IMPORT_TABLE    FATE_KEPT_IN_POLICIES
#define FATE_OF_DEPLOY_START           FATE_KEPT_IN_DEPLOYMENTS
#define FATE_OF_DEPLOY_PROMOTE         FATE_KEPT_IN_DEPLOYMENTS
#define FATE_OF_DEPLOY_PAUSE           FATE_KEPT_IN_DEPLOYMENTS
#define FATE_OF_DEPLOY_ROLLBACK        FATE_KEPT_IN_DEPLOYMENTS
#define FATE_OF_DEPLOY_FINISH          FATE_KEPT_IN_DEPLOYMENTS
#define FATE_OF_DEPLOY_DISCARD         FATE_KEPT_IN_DEPLOYMENTS
#define FATE_OF_DEPLOY_FORGET          FATE_KEPT_IN_DEPLOYMENTS
#define FATE_OF_SECURITY_REVOKE        FATE_KEPT_IN_REVOCATIONS
#define FATE_OF_CORDON                 FATE_KEPT_IN_WORKERS
#define FATE_OF_UNCORDON               FATE_KEPT_IN_WORKERS
#define FATE_OF_DRAIN                  FATE_KEPT_IN_WORKERS
#define FATE_OF_LABEL_WORKER           FATE_KEPT_IN_WORKERS

/* In node/postgres/carryover.c. */
#define FATE_OF_PAUSE_MOVES            FATE_KEPT_IN_CARRYOVER
#define FATE_OF_RESUME_MOVES           FATE_KEPT_IN_CARRYOVER
#define FATE_OF_BACKUP_NOTE            FATE_KEPT_IN_CARRYOVER
#define FATE_OF_BACKUP_NOTE_REPOSITORY FATE_KEPT_IN_CARRYOVER
#define FATE_OF_ACCEPT_LOSS            FATE_KEPT_IN_CARRYOVER

/* These forbid or allow takeovers, so their answers wait for a heartbeat. */
#define FATE_OF_BACKUP_STOP        FATE_GATE
#define FATE_OF_BACKUP_RESUME      FATE_GATE
#define FATE_OF_BACKUP_END_RESTORE FATE_GATE

/* No node takes over during the restore of a cluster or a merge, while states
 * are on the members, or while the database is suspect. */
#define FATE_OF_BACKUP_BEGIN_RESTORE   FATE_BLOCKS
#define FATE_OF_BACKUP_IMPORT_PAGE     FATE_BLOCKS
#define FATE_OF_BACKUP_IMPORT_RELEASES FATE_BLOCKS
#define FATE_OF_MERGE_RECEIVE          FATE_BLOCKS
#define FATE_OF_MERGE_BRING            FATE_BLOCKS
#define FATE_OF_MERGE_ADMIT            FATE_BLOCKS
#define FATE_OF_MERGE_DISMISS          FATE_BLOCKS
#define FATE_OF_MERGE_SUSPEND          FATE_BLOCKS
#define FATE_OF_MERGE_DEPART           FATE_BLOCKS
#define FATE_OF_MERGE_REMAIN           FATE_BLOCKS
#define FATE_OF_MERGE_STAY             FATE_BLOCKS
#define FATE_OF_MERGE_TAKE             FATE_BLOCKS
#define FATE_OF_MERGE_TAKE_CHANGED     FATE_BLOCKS
#define FATE_OF_MERGE_TAKE_COPY        FATE_BLOCKS
#define FATE_OF_ACCEPT_SURVIVORS       FATE_BLOCKS
#define FATE_OF_ADOPT_STATES           FATE_BLOCKS
#define FATE_OF_ERASE_STATES           FATE_BLOCKS
#define FATE_OF_STORE_MIGRATE          FATE_BLOCKS
#define FATE_OF_STORE_ACCEPT           FATE_BLOCKS
#define FATE_OF_STORE_ADOPT            FATE_BLOCKS

/* The successor decides again where and when sandboxes run. `sleep` does not
 * wait, and a sandbox that has fallen asleep stays asleep. */
#define FATE_OF_SLEEP              FATE_REBUILT
#define FATE_OF_WAKE               FATE_REBUILT
#define FATE_OF_MOVE_SANDBOX       FATE_REBUILT
#define FATE_OF_REBALANCE_CLUSTER  FATE_REBUILT
#define FATE_OF_EXECUTE_PLAN       FATE_REBUILT
#define FATE_OF_ABORT_PLAN         FATE_REBUILT
#define FATE_OF_RESOLVE_DUPLICATES FATE_REBUILT
#define FATE_OF_RESOLVE_REGISTRY   FATE_REBUILT

/* The successor is formed by the nodes that are running. */
#define FATE_OF_ADD_MEMBER          FATE_REBUILT
#define FATE_OF_REMOVE_MEMBER       FATE_REBUILT
#define FATE_OF_TRANSFER_LEADERSHIP FATE_REBUILT
#define FATE_OF_MERGE_APART         FATE_REBUILT
#define FATE_OF_MERGE_INTRODUCE     FATE_REBUILT
#define FATE_OF_MERGE_JOIN          FATE_REBUILT
#define FATE_OF_SECURITY_COOKIES    FATE_REBUILT

/* The successor keeps a lock that may be held for one more `ttl`. */
#define FATE_OF_RENEW_LOCK   FATE_LOST
#define FATE_OF_RELEASE_LOCK FATE_LOST

/* A name ends with the lease of its worker. */
#define FATE_OF_REGISTER    FATE_LOST
#define FATE_OF_UPDATE_META FATE_LOST
#define FATE_OF_UNREGISTER  FATE_LOST

/* These are about members or clusters that a takeover ends. */
#define FATE_OF_HOLD_VERSION       FATE_LOST
#define FATE_OF_RELEASE_VERSION    FATE_LOST
#define FATE_OF_SET_EXPECTED_NODES FATE_LOST
#define FATE_OF_SET_LOG_LEVEL      FATE_LOST
#define FATE_OF_MERGE_AGREE        FATE_LOST

/* It only begins an action in a worker. The jobs that it has changed stay so.
 */
#define FATE_OF_CHANGE_JOBS FATE_LOST

/* The audit log and traces are on the members. */
#define FATE_OF_ANNOUNCE_ACTION FATE_LOST
#define FATE_OF_TRACE_OPERATION FATE_LOST

/* Steps of the restore of one sandbox or conflict copy. Its caller has no
 * answer yet, and repeats it. */
#define FATE_OF_BACKUP_IMPORT FATE_LOST
#define FATE_OF_RESTORED      FATE_LOST

/* These need more than the right to read, but change nothing that lasts. */
#define FATE_OF_SPECIFICATION         FATE_NONE
#define FATE_OF_TEST_ALERTS           FATE_NONE
#define FATE_OF_SECURITY_CREDENTIALS  FATE_NONE
#define FATE_OF_SECURITY_DISCONNECT   FATE_NONE
#define FATE_OF_AUDIT_LOG             FATE_NONE
#define FATE_OF_INIT_CLUSTER          FATE_NONE
#define FATE_OF_MERGE_PEEK            FATE_NONE
#define FATE_OF_CONFIG_SYNC           FATE_NONE
#define FATE_OF_CONFIG_EXPORT         FATE_NONE
#define FATE_OF_BACKUP_SANDBOXES      FATE_NONE
#define FATE_OF_BACKUP_COPIES         FATE_NONE
#define FATE_OF_BACKUP_EXPORT         FATE_NONE
#define FATE_OF_BACKUP_EXPORT_PAGE    FATE_NONE
#define FATE_OF_BACKUP_VERIFY_EVICTED FATE_NONE
#define FATE_OF_BACKUP_CHANGES        FATE_NONE
#define FATE_OF_BACKUP_STORED         FATE_NONE

#endif
