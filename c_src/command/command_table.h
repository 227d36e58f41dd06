/* SPDX-License-Identifier: Apache-2.0
 * The commands of the log, one row each. The enumeration, the codec, the
 * function that applies a command, its answer when it is repeated, and its name
 * in `quorate log show` come from here.
 *
 * To add a command, write a row at the end, with the next number and the newest
 * cluster version, and the function apply_NAME(). A released row never changes,
 * since later versions read the log.
 *
 * Columns: name, number, needed cluster version, apply_...(), fields
 * (command_codec.c), answer to a repeated command (command_repeat.c) */
#ifndef QUORATE_COMMAND_COMMAND_TABLE_H
#define QUORATE_COMMAND_COMMAND_TABLE_H

#define COMMAND_TABLE(ROW)                                                     \
    /* A worker joins or moves to another member. */                           \
    ROW(ATTACH, 1, 1, attach,                                                  \
        HAS(WORKER) | HAS(INCARNATION) | HAS(CLOCK) | HAS(TERM) |              \
            HAS(MEMBER) | HAS(CAPACITY),                                       \
        WORKER)                                                                \
    /* A worker renews its lease. */                                           \
    ROW(RENEW, 2, 1, renew, HAS(WORKER) | HAS(LEASE) | HAS(CLOCK), WORKER)     \
    /* A lease has expired; ignored if renewed since. */                       \
    ROW(EXPIRE, 3, 1, expire, HAS(WORKER) | HAS(LEASE) | HAS(RENEWED), WORKER) \
    /* A lease ends early: proven death, detach. */                            \
    ROW(RELEASE, 4, 1, release, HAS(WORKER) | HAS(LEASE), WORKER)              \
    /* The first claim of a new sandbox. */                                    \
    ROW(CLAIM, 5, 1, claim,                                                    \
        HAS(WORKER) | HAS(LEASE) | HAS(ID) | HAS(SPEC) | HAS(REPLICAS),        \
        CLAIMED)                                                               \
    /* An unplaced sandbox gets another worker. */                             \
    ROW(PLACE, 6, 1, place, HAS(WORKER) | HAS(LEASE) | HAS(ID) | HAS(EPOCH),   \
        SANDBOX)                                                               \
    ROW(STARTED, 7, 1, started, HAS(ID) | HAS(EPOCH) | HAS(PID), SANDBOX)      \
    ROW(FAILED, 8, 1, failed, HAS(ID) | HAS(EPOCH) | HAS(REASON), SANDBOX)     \
    /* A sandbox is to be stopped and removed. */                              \
    ROW(STOP, 9, 1, stop, HAS(ID), STOPPING)                                   \
    ROW(STOPPED, 10, 1, stopped, HAS(ID) | HAS(EPOCH) | HAS(REASON), SANDBOX)  \
    ROW(REGISTER, 11, 1, register,                                             \
        HAS(WORKER) | HAS(LEASE) | HAS(PID) | HAS(NAME) | HAS(META),           \
        REGISTERED)                                                            \
    ROW(UNREGISTER, 12, 1, unregister, HAS(EPOCH) | HAS(ANY_PID) | HAS(NAME),  \
        UNREGISTERED)                                                          \
    /* Name, address, instance of a member. */                                 \
    ROW(PUT_MEMBER, 13, 1, put_member,                                         \
        HAS(MEMBER) | HAS(ADDRESS) | HAS(INSTANCE), NOTHING)                   \
    /* A member was removed. */                                                \
    ROW(DROP_MEMBER, 14, 1, drop_member, HAS(MEMBER), NOTHING)                 \
    /* A member starts a session for request ids. */                           \
    ROW(OPEN_SESSION, 15, 1, open_session, HAS(MEMBER) | HAS(NONCE), NOTHING)  \
    /* Written offline after most members are lost. */                         \
    ROW(RECOVER, 16, 1, recover,                                               \
        HAS(MEMBER) | HAS(EPOCH) | HAS(REPLICAS) | HAS(INSTANCE), NOTHING)     \
    /* After RECOVER: leases may be granted again. */                          \
    ROW(RESUME, 17, 1, resume, HAS(EPOCH), NOTHING)                            \
    /* A conflict copy of a sandbox's state. */                                \
    ROW(KEEP, 18, 1, keep,                                                     \
        HAS(CLOCK) | HAS(ID) | HAS(EPOCH) | HAS(REPLICAS) | HAS(ABOUT),        \
        NOTHING)                                                               \
    /* Deletes a conflict copy. */                                             \
    ROW(DISCARD, 19, 1, discard, HAS(ID) | HAS(COPY), NOTHING)                 \
    /* The sandbox is to restart with the copy. */                             \
    ROW(RESTORE, 20, 1, restore, HAS(ID) | HAS(COPY) | HAS(HOW), SANDBOX)      \
    /* The restored state is acknowledged. */                                  \
    ROW(RESTORED, 21, 1, restored,                                             \
        HAS(ID) | HAS(EPOCH) | HAS(REASON) | HAS(COPY), SANDBOX)               \
    /* Raises the cluster's version. */                                        \
    ROW(RAISE, 22, 1, raise, HAS(VERSION), NOTHING)                            \
    /* ATTACH with the worker's process. */                                    \
    ROW(ATTACH_PROCESS, 23, 2, attach_process,                                 \
        HAS(WORKER) | HAS(INCARNATION) | HAS(LEASE) | HAS(CLOCK) | HAS(TERM) | \
            HAS(MEMBER) | HAS(CAPACITY) | HAS(PROCESS),                        \
        WORKER)                                                                \
    /* The work that a worker accepts from now on, and its process. */         \
    ROW(SERVE, 24, 2, serve, HAS(WORKER) | HAS(LEASE) | HAS(PROCESS), WORKER)  \
    /* An owner gives back a sandbox that has not failed. */                   \
    ROW(RETURN, 25, 2, return, HAS(ID) | HAS(EPOCH) | HAS(REASON), SANDBOX)    \
    /* A failed sandbox is to run again. */                                    \
    ROW(RETRY, 26, 2, retry, HAS(ID), SANDBOX)                                 \
    /* Fails a new sandbox that no worker can run. */                          \
    ROW(GIVE_UP, 27, 2, give_up, HAS(ID) | HAS(EPOCH), SANDBOX)                \
    /* Deletes all conflict copies of a sandbox. */                            \
    ROW(DISCARD_ALL, 28, 2, discard_all, HAS(ID), NOTHING)                     \
    /* A state gets other replicas: their number is this entry. */             \
    ROW(MOVE, 29, 3, move, HAS(ID) | HAS(EPOCH) | HAS(REPLICAS), SANDBOX)      \
    /* They have it. Ignored if a newer move has begun. */                     \
    ROW(MOVED, 30, 3, moved, HAS(ID) | HAS(EPOCH), SANDBOX)                    \
    /* Another cluster, the guest, is to go over into this one. */             \
    ROW(RECEIVE, 31, 3, receive, HAS(CLUSTER), NOTHING)                        \
    /* A sandbox of the guest, kept apart until ADMIT. */                      \
    ROW(BRING, 32, 3, bring,                                                   \
        HAS(CLUSTER) | HAS(CLOCK) | HAS(ID) | HAS(EPOCH) | HAS(SPEC) |         \
            HAS(REPLICAS) | HAS(ABOUT) | HAS(PAST),                            \
        NOTHING)                                                               \
    /* The answer to the guest: yes, if all of its sandboxes are here. */      \
    ROW(ADMIT, 33, 3, admit, HAS(CLUSTER) | HAS(EPOCH) | HAS(WARDS), NOTHING)  \
    /* The answer to the guest: no. */                                         \
    ROW(DISMISS, 34, 3, dismiss, HAS(CLUSTER), NOTHING)                        \
    /* This cluster is to go over into another one: it grants nothing more. */ \
    ROW(SUSPEND, 35, 3, suspend, HAS(CLUSTER), NOTHING)                        \
    /* All of its workers have ended; from here on the other one decides. */   \
    ROW(DEPART, 36, 3, depart, HAS(CLUSTER), NOTHING)                          \
    /* It doesn't go over, and works on. */                                    \
    ROW(REMAIN, 37, 3, remain, HAS(CLUSTER), NOTHING)                          \
    /* The cluster has several voters, so it never goes over any more. */      \
    ROW(GROW, 38, 3, grow, 0, NOTHING)                                         \
    /* A new cluster creates nothing before it has so many members. */         \
    ROW(AWAIT, 39, 3, await, HAS(WARDS), NOTHING)                              \
    /* It has them. */                                                         \
    ROW(FOUND, 40, 3, found, 0, NOTHING)                                       \
    /* A person wants this cluster to go over, although it has grown. */       \
    ROW(AGREE, 41, 3, agree, HAS(CLUSTER), NOTHING)                            \
    /* The epochs of a new cluster begin after this one. */                    \
    ROW(BEGIN, 42, 3, begin, HAS(EPOCH), NOTHING)                              \
    /* REMAIN, if this cluster does not wait for the answer yet. */            \
    ROW(STAY, 43, 3, stay, HAS(CLUSTER), NOTHING)                              \
    /* A sandbox is to move to this worker; or, if that owns it, to stay. */   \
    ROW(RELOCATE, 44, 3, relocate,                                             \
        HAS(WORKER) | HAS(LEASE) | HAS(ID) | HAS(EPOCH), SANDBOX)              \
    /* Whether a worker gets sandboxes, and keeps them. */                     \
    ROW(CORDON, 45, 3, cordon,                                                 \
        HAS(WORKER) | HAS(CLOCK) | HAS(EPOCH) | HAS(STANDING), WORKER)         \
    ROW(LABEL, 46, 3, label, HAS(WORKER) | HAS(META), WORKER)                  \
    /* A sandbox is to stay where it is, or need not. */                       \
    ROW(PIN, 47, 3, pin, HAS(ID) | HAS(PINNED), SANDBOX)                       \
    /* Some options of a sandbox change; its specification doesn't. */         \
    ROW(CHANGE, 48, 3, change, HAS(ID) | HAS(SPEC), SANDBOX)                   \
    /* Until then no sandbox moves for an even load. */                        \
    ROW(PAUSE, 49, 3, pause, HAS(CLOCK), NOTHING)                              \
    /* A sandbox is to end, and to keep its state until somebody wakes it. */  \
    ROW(SLEEP, 50, 3, sleep, HAS(ID) | HAS(EPOCH), SANDBOX)                    \
    ROW(WAKE, 51, 3, wake, HAS(ID), SANDBOX)

#endif
