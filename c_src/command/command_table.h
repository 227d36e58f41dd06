/* SPDX-License-Identifier: Apache-2.0
 * The commands of the log, one row each. The enumeration, the codec, the
 * function that applies a command, its answer when it is repeated, and its name
 * in `quorate log inspect` come from here.
 *
 * To add a command, write a row at the end, with the next number and the newest
 * cluster version, and the function apply_NAME(). A released row never changes,
 * since later versions read the log.
 *
 * Columns: name, number, needed cluster version, apply_...(), fields in the
 * order of the log (command_fields.h), answer to a repeated command
 * (command_repeat.c), effect (command_merges.c).
 *
 * The effect says when a command is refused: CREATES until a new cluster has
 * its first members, CREATES and CHANGES while the cluster merges into another
 * cluster, ENDS never. */
#ifndef QUORATE_COMMAND_COMMAND_TABLE_H
#define QUORATE_COMMAND_COMMAND_TABLE_H

#define COMMAND_TABLE(ROW)                                                     \
    /* A worker joins or moves to another member. */                           \
    ROW(ATTACH, 1, 1, attach,                                                  \
        (WORKER, INCARNATION, CLOCK, TERM, MEMBER, CAPACITY), WORKER, CHANGES) \
    /* A worker renews its lease. */                                           \
    ROW(RENEW, 2, 1, renew, (WORKER, LEASE, CLOCK), WORKER, CHANGES)           \
    /* A lease has expired; ignored if renewed since. */                       \
    ROW(EXPIRE, 3, 1, expire, (WORKER, LEASE, RENEWED), WORKER, ENDS)          \
    /* A lease ends early: proven death, detach. */                            \
    ROW(RELEASE, 4, 1, release, (WORKER, LEASE), WORKER, ENDS)                 \
    /* The first claim of a new sandbox. */                                    \
    ROW(CLAIM, 5, 1, claim, (WORKER, LEASE, ID, SPEC, REPLICAS), CLAIMED,      \
        CREATES)                                                               \
    /* An unplaced sandbox gets another worker. */                             \
    ROW(PLACE, 6, 1, place, (WORKER, LEASE, ID, EPOCH), SANDBOX, CHANGES)      \
    ROW(STARTED, 7, 1, started, (ID, EPOCH, PID), SANDBOX, ENDS)               \
    ROW(FAILED, 8, 1, failed, (ID, EPOCH, REASON), SANDBOX, ENDS)              \
    /* A sandbox is to be stopped and removed. */                              \
    ROW(STOP, 9, 1, stop, (ID), STOPPING, CHANGES)                             \
    ROW(STOPPED, 10, 1, stopped, (ID, EPOCH, REASON), SANDBOX, ENDS)           \
    ROW(REGISTER, 11, 1, register, (WORKER, LEASE, NAME_PID, NAME, META),      \
        REGISTERED, CREATES)                                                   \
    ROW(UNREGISTER, 12, 1, unregister, (EPOCH, NAME_ANY_PID, NAME),            \
        UNREGISTERED, ENDS)                                                    \
    /* Name, address, instance of a member. */                                 \
    ROW(PUT_MEMBER, 13, 1, put_member, (MEMBER_ID, ADDRESS, INSTANCE),         \
        NOTHING, ENDS)                                                         \
    /* A member was removed. */                                                \
    ROW(DROP_MEMBER, 14, 1, drop_member, (MEMBER_ID), NOTHING, ENDS)           \
    /* A member starts a session for request ids. */                           \
    ROW(OPEN_SESSION, 15, 1, open_session, (MEMBER_ID, NONCE), NOTHING, ENDS)  \
    /* Written offline after most members are lost. */                         \
    ROW(RECOVER, 16, 1, recover, (SURVIVOR, JUMP, REPLICAS, NEW_CLUSTER),      \
        NOTHING, ENDS)                                                         \
    /* After RECOVER: leases may be granted again. */                          \
    ROW(RESUME, 17, 1, resume, (EPOCH), NOTHING, ENDS)                         \
    /* A conflict copy of a sandbox's state. */                                \
    ROW(KEEP, 18, 1, keep, (COPY_TIME, ID, EPOCH, REPLICAS, ABOUT), NOTHING,   \
        CHANGES)                                                               \
    /* Deletes a conflict copy. */                                             \
    ROW(DISCARD, 19, 1, discard, (ID, COPY), NOTHING, CHANGES)                 \
    /* The sandbox is to restart with the copy. */                             \
    ROW(RESTORE, 20, 1, restore, (ID, COPY, HOW), SANDBOX, CHANGES)            \
    /* The restored state is acknowledged. */                                  \
    ROW(RESTORED, 21, 1, restored, (ID, EPOCH, OUTCOME, COPY), SANDBOX,        \
        CHANGES)                                                               \
    /* Raises the cluster's version. */                                        \
    ROW(RAISE, 22, 1, raise, (VERSION), NOTHING, ENDS)                         \
    /* ATTACH with the worker's process. */                                    \
    ROW(ATTACH_PROCESS, 23, 2, attach_process,                                 \
        (WORKER, INCARNATION, LEASE, CLOCK, TERM, MEMBER, CAPACITY, PROCESS),  \
        WORKER, CHANGES)                                                       \
    /* The work that a worker accepts from now on, and its process. */         \
    ROW(SERVE, 24, 2, serve, (WORKER, LEASE, PROCESS), WORKER, ENDS)           \
    /* An owner gives back a sandbox that has not failed. */                   \
    ROW(RETURN, 25, 2, return, (ID, EPOCH, REASON), SANDBOX, ENDS)             \
    /* A failed sandbox is to run again. */                                    \
    ROW(RETRY, 26, 2, retry, (ID), SANDBOX, CHANGES)                           \
    /* Fails a new sandbox that no worker can run. */                          \
    ROW(GIVE_UP, 27, 2, give_up, (ID, EPOCH), SANDBOX, CHANGES)                \
    /* Deletes all conflict copies of a sandbox. */                            \
    ROW(DISCARD_ALL, 28, 2, discard_all, (ID), NOTHING, CHANGES)               \
    /* A state gets a new replica set, numbered by this entry's index. */      \
    ROW(MOVE, 29, 3, move, (ID, BIRTH, REPLICAS), SANDBOX, CHANGES)            \
    /* The new replicas have the state. Ignored after a newer move. */         \
    ROW(MOVED, 30, 3, moved, (ID, HOME), SANDBOX, CHANGES)                     \
    /* Another cluster, the source, is to merge into this one. */              \
    ROW(RECEIVE, 31, 3, receive, (CLUSTER), NOTHING, CHANGES)                  \
    /* A sandbox of the source, kept apart until ADMIT. */                     \
    ROW(BRING, 32, 3, bring,                                                   \
        (MERGE_TIME, ID, EPOCH, MERGE_SPEC, REPLICAS, MERGE_ABOUT, CLUSTER,    \
         PAST),                                                                \
        NOTHING, CHANGES)                                                      \
    /* The answer to the source: yes, if all of its sandboxes are here. */     \
    ROW(ADMIT, 33, 3, admit, (LAST_EPOCH, CLUSTER, MERGED), NOTHING, CHANGES)  \
    /* The answer to the source: no. */                                        \
    ROW(DISMISS, 34, 3, dismiss, (CLUSTER), NOTHING, ENDS)                     \
    /* This cluster is to merge into another one: it grants nothing more. */   \
    ROW(SUSPEND, 35, 3, suspend, (CLUSTER), NOTHING, ENDS)                     \
    /* All of its workers have ended; from here on the target decides. */      \
    ROW(DEPART, 36, 3, depart, (CLUSTER), NOTHING, ENDS)                       \
    /* This cluster gives up the merge, and resumes its work. */               \
    ROW(REMAIN, 37, 3, remain, (CLUSTER), NOTHING, ENDS)                       \
    /* The cluster has several voters, so it never merges any more. */         \
    ROW(GROW, 38, 3, grow, (NO_FIELDS), NOTHING, CHANGES)                      \
    /* A new cluster creates nothing until it has this many members. */        \
    ROW(AWAIT, 39, 3, await, (AWAITED), NOTHING, CHANGES)                      \
    /* The new cluster has enough members. */                                  \
    ROW(FOUND, 40, 3, found, (NO_FIELDS), NOTHING, CHANGES)                    \
    /* An operator wants this cluster to merge, although it has grown. */      \
    ROW(AGREE, 41, 3, agree, (CLUSTER), NOTHING, CHANGES)                      \
    /* The epochs of a new cluster begin after this one. */                    \
    ROW(BEGIN, 42, 3, begin, (EPOCH_BASE), NOTHING, CHANGES)                   \
    /* REMAIN, if this cluster does not wait for the answer yet. */            \
    ROW(STAY, 43, 3, stay, (CLUSTER), NOTHING, ENDS)                           \
    /* Moves a sandbox to this worker. Naming its owner cancels a move. */     \
    ROW(RELOCATE, 44, 3, relocate, (WORKER, LEASE, ID, EPOCH), SANDBOX,        \
        CHANGES)                                                               \
    /* Whether a worker gets sandboxes, and keeps them. */                     \
    ROW(CORDON, 45, 3, cordon,                                                 \
        (WORKER, DRAIN_UNTIL, STANDING_SINCE, STANDING), WORKER, CHANGES)      \
    ROW(LABEL, 46, 3, label, (WORKER, LABELS), WORKER, CHANGES)                \
    /* Pins a sandbox to its worker, or unpins it. */                          \
    ROW(PIN, 47, 3, pin, (ID, PINNED), SANDBOX, CHANGES)                       \
    /* Some options of a sandbox change; its specification doesn't. */         \
    ROW(CHANGE, 48, 3, change, (ID, SPEC), SANDBOX, CHANGES)                   \
    /* Pauses rebalancing until the given time. */                             \
    ROW(PAUSE, 49, 3, pause, (PAUSED_UNTIL), NOTHING, CHANGES)                 \
    /* A sandbox is to end, and to keep its state until somebody wakes it. */  \
    ROW(SLEEP, 50, 3, sleep, (ID, EPOCH), SANDBOX, CHANGES)                    \
    ROW(WAKE, 51, 3, wake, (ID), SANDBOX, CHANGES)                             \
    /* RENEW, with the time that the worker needs beyond stop_budget_ms. */    \
    ROW(EXTEND, 52, 4, extend, (WORKER, LEASE, CLOCK, EXTENSION), WORKER,      \
        CHANGES)                                                               \
    /* A sandbox that takes nodes down is not started again. */                \
    ROW(QUARANTINE, 53, 4, quarantine, (ID, EPOCH), SANDBOX, CHANGES)          \
    /* The outcome of a backup or a drill. */                                  \
    ROW(BACKUP_NOTE, 54, 4, backup_note, (BACKUP_TIME, BACKUP_RESULT),         \
        NOTHING, ENDS)                                                         \
    /* For a final backup: the workers hand back, and get no new lease. */     \
    ROW(BACKUP_STOP, 55, 4, backup_stop, (BACKUP_RUN), NOTHING, CHANGES)       \
    ROW(BACKUP_RESUME, 56, 4, backup_resume, (EPOCH), NOTHING, ENDS)           \
    /* An empty cluster is restored; its epochs continue above EPOCH. */       \
    ROW(IMPORT_BEGIN, 57, 4, import_begin,                                     \
        (BACKUP_RUN, EPOCH, BACKUP_NAME, ANCESTORS), NOTHING, CREATES)         \
    /* A sandbox of a backup, still without its state; or a conflict copy. */  \
    ROW(IMPORT, 58, 4, import, (ID, REPLICAS, BACKUP_RECORD), SANDBOX,         \
        CREATES)                                                               \
    /* The state of a restored sandbox has been written. */                    \
    ROW(IMPORTED, 59, 4, imported, (ID, BACKUP_RECORD), SANDBOX, CHANGES)      \
    /* The restore ends, if the cluster has all sandboxes and copies. */       \
    ROW(IMPORT_END, 60, 4, import_end,                                         \
        (BACKUP_RUN, BACKUP_TIME, BACKUP_COUNTS), NOTHING, CHANGES)            \
    /* A step of the database that stores states; EPOCH is its generation. */  \
    ROW(DATABASE, 61, 4, database, (EPOCH, DATABASE_STEP), NOTHING, ENDS)      \
    /* An empty cluster adopts rows; its epochs continue above EPOCH. */       \
    ROW(ADOPT_BEGIN, 62, 4, adopt_begin, (EPOCH, DATABASE_STEP), NOTHING,      \
        CREATES)                                                               \
    /* A sandbox or a conflict copy whose state is in the database. */         \
    ROW(ADOPT, 63, 4, adopt, (REPLICAS, BACKUP_RECORD), NOTHING, CREATES)      \
    /* Certificates that no node accepts any more. */                          \
    ROW(REVOKE, 64, 4, revoke, (REVOCATIONS), NOTHING, ENDS)                   \
    /* Changes the cluster's configuration. */                                 \
    ROW(CONFIGURE, 65, 4, configure, (CONFIG), NOTHING, CHANGES)               \
    /* The releases of applications that a worker has. */                      \
    ROW(OFFER, 66, 4, offer, (WORKER, OFFER_RUN, OFFERED), NOTHING, ENDS)      \
    /* Opens a deployment of a release. */                                     \
    ROW(DEPLOY, 67, 4, deploy, (OFFERED, DEPLOY_SHARE, DEPLOY_RULES), NOTHING, \
        CHANGES)                                                               \
    /* Promotes, pauses, rolls back or finishes the deployment EPOCH. */       \
    ROW(DEPLOY_STEP, 68, 4, deploy_step, (EPOCH, DEPLOY_SHARE, DEPLOY_ACTION), \
        NOTHING, CHANGES)                                                      \
    /* A sandbox without an owner follows the end of its deployment. */        \
    ROW(DEPLOY_SETTLE, 69, 4, deploy_settle, (ID, EPOCH), NOTHING, CHANGES)    \
    /* The releases and deployments of a backup. */                            \
    ROW(DEPLOY_IMPORT, 70, 4, deploy_import, (DEPLOY_TABLE), NOTHING, CHANGES) \
    /* A worker's member passes on the starts of suspects up to EPOCH. */      \
    ROW(ORDERED, 71, 5, ordered, (WORKER, LEASE, EPOCH), NOTHING, ENDS)        \
    /* Removes the record of an enforced isolation policy. */                  \
    ROW(REMOVE_POLICY, 72, 5, remove_policy, (ID), NOTHING, CHANGES)           \
    /* The records of a backup, a database or another cluster. */              \
    ROW(IMPORT_POLICIES, 73, 5, import_policies, (POLICIES), NOTHING, CHANGES) \
    /* The earliest timer of a sandbox that was restored asleep. */            \
    ROW(SET_ALARM, 74, 5, set_alarm, (ID, EPOCH, ALARM_TIME), NOTHING,         \
        CHANGES)                                                               \
    /* The cluster has used this repository of backups. */                     \
    ROW(NOTE_REPOSITORY, 75, 5, note_repository,                               \
        (BACKUP_NAME, REPOSITORY_USED), NOTHING, ENDS)                         \
    /* A step of the takeover EPOCH of a leaver's replicas. */                 \
    ROW(TAKE_OVER, 76, 5, take_over, (EPOCH, TAKEOVER), NOTHING, ENDS)         \
    /* Replaces the metadata of a name, if this process has the name. */       \
    ROW(UPDATE_META, 77, 5, update_meta, (NAME_PID, NAME, META), NOTHING,      \
        CHANGES)                                                               \
    /* The leader is about to write the entries of these sandboxes. */         \
    ROW(MARK, 78, 5, mark, (REPLICAS, ITEMS), NOTHING, CHANGES)                \
    /* The entries of the MARK at EPOCH are stored. */                         \
    ROW(EVICT, 79, 5, evict, (EPOCH, ITEMS), NOTHING, CHANGES)                 \
    /* An evicted sandbox is in the registry again, asleep. */                 \
    ROW(LOAD, 80, 5, load, (ID, ITEMS), NOTHING, ENDS)                         \
    /* These ids have tombstones of the version EPOCH. */                      \
    ROW(BURY, 81, 5, bury, (EPOCH, ITEMS), NOTHING, ENDS)                      \
    /* A step of the move EPOCH of evicted states, or of all entries. */       \
    ROW(MOVE_EVICTED, 82, 5, move_evicted, (EPOCH, REPLICAS, EVICTED_MOVE),    \
        NOTHING, ENDS)                                                         \
    /* What a read at EPOCH has shown about the entries of a bucket. */        \
    ROW(BUCKET, 83, 5, bucket, (EPOCH, BUCKET_STEP), NOTHING, ENDS)            \
    /* These removals need no tombstones if their buckets are empty. */        \
    ROW(VOID_ENTRIES, 84, 5, void_entries, (ITEMS), NOTHING, ENDS)             \
    /* The members have acknowledged a state of the owner at EPOCH. */         \
    ROW(SAVED, 85, 6, saved, (ID, EPOCH), NOTHING, ENDS)                       \
    /* Sets a label from the worker's own settings, and keeps the others. */   \
    ROW(SET_LABEL, 86, 6, set_label, (WORKER, ONE_LABEL), NOTHING, CHANGES)    \
    /* A step about states whose entries are lost. */                          \
    ROW(KEPT_STATES, 87, 6, kept_states, (EPOCH, KEPT_STEP), NOTHING, CHANGES) \
    /* A quarantined sandbox is to run once more. */                           \
    ROW(TRIAL, 88, 6, trial, (ID, EPOCH), SANDBOX, CHANGES)                    \
    /* Whether leases depend on the beat, in the generation EPOCH. */          \
    ROW(LEASE_RULE, 89, 7, lease_rule, (EPOCH, RULE), NOTHING, ENDS)           \
    /* ADOPT_BEGIN of a cluster that has taken over under that rule. */        \
    ROW(SUCCEED, 90, 7, succeed, (EPOCH, DATABASE_STEP, SUCCESSION), NOTHING,  \
        CHANGES)                                                               \
    /* A successor serves while it adopts, in the generation EPOCH. */         \
    ROW(ADOPT_OPEN, 91, 7, adopt_open, (EPOCH), NOTHING, CHANGES)              \
    /* The cordons and labels of the predecessor's workers. */                 \
    ROW(IMPORT_WORKERS, 92, 7, import_workers, (WORKER_TABLE), NOTHING,        \
        CHANGES)                                                               \
    /* Locks an id under a new epoch, and creates its record if needed. */     \
    ROW(LOCK, 93, 8, lock, (ID, LOCK_TERMS, REPLICAS), NOTHING, CREATES)       \
    /* The lock EPOCH was released, or has expired. */                         \
    ROW(UNLOCK, 94, 8, unlock, (ID, EPOCH, LOCK_LOST), NOTHING, ENDS)          \
    /* After RECOVER: locks may be granted again. */                           \
    ROW(RESUME_LOCKS, 95, 8, resume_locks, (EPOCH), NOTHING, ENDS)             \
    /* LOCK. If the id is absent, its record is removed when the lock ends. */ \
    ROW(LOCK_EPHEMERAL, 96, 9, lock_ephemeral, (ID, LOCK_TERMS, REPLICAS),     \
        NOTHING, CREATES)

#endif
