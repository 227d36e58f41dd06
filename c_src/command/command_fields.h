/* SPDX-License-Identifier: Apache-2.0
 * The fields that command_table.h names: their encoding, their place in `struct
 * command`, and their limits. Some names stand for several fields. A released
 * field never changes. Private to command_codec.c. */
#ifndef QUORATE_COMMAND_COMMAND_FIELDS_H
#define QUORATE_COMMAND_COMMAND_FIELDS_H

#include "base/fields.h"
#include "command/backup_record.h"
#include "command/command.h"
#include "command/worker_record.h"
#include "registry/conflict_copies.h"
#include "registry/locks.h"

#define BYTES(at, min, max) FIELD_BYTES(command, at, min, max)
#define U8(at, min, max)    FIELD_U8_IN(command, at, min, max)
#define U32(at, min, max)   FIELD_U32_IN(command, at, min, max)
#define U64(at, min, max)   FIELD_U64_IN(command, at, min, max)
#define NO_FIELDS           FIELD_ROW(END, command, type, 0, 0, NULL)

static const struct field replica_item[] = {
    {ENCODING_U64, .size = sizeof(uint64_t), .min = 1, .max = UINT64_MAX},
    {0},
};

#define WORKER   BYTES(worker, 1, REGISTRY_NODE_SIZE_MAX)
#define LEASE    U64(lease, 0, UINT64_MAX)
#define ID       BYTES(id, 1, REGISTRY_ID_SIZE_MAX)
#define EPOCH    U64(epoch, 0, UINT64_MAX)
#define REPLICAS FIELD_LIST(command, replicas, replica_count, 0, replica_item)

#define INCARNATION                                     \
    BYTES(agent.incarnation, REGISTRY_INCARNATION_SIZE, \
          REGISTRY_INCARNATION_SIZE)
#define CLOCK     U64(agent.clock, 0, UINT64_MAX)
#define TERM      U32(agent.term_ms, 0, REGISTRY_TERM_MS_MAX)
#define RENEWED   U64(agent.renewed_index, 0, UINT64_MAX)
#define MEMBER    U64(agent.member, 1, UINT64_MAX)
#define EXTENSION U32(agent.extension_ms, 0, REGISTRY_EXTENSION_MS_MAX)
#define CAPACITY                                   \
    U32(agent.capacity.cpu, 0, UINT32_MAX),        \
        U32(agent.capacity.memory, 0, UINT32_MAX), \
        U32(agent.sandboxes_max, 0, UINT32_MAX)
#define PROCESS                                         \
    BYTES(agent.process, 0, REGISTRY_PROCESS_SIZE_MAX), \
        U8(agent.serves, SERVES_ALL, SERVES_NONE)

#define STANDING       U8(standing.value, WORKER_OPEN, WORKER_DRAINING)
#define STANDING_SINCE U64(standing.since, 0, UINT64_MAX)
#define DRAIN_UNTIL    U64(standing.drain_until, 0, UINT64_MAX)
#define LABELS         BYTES(standing.labels, 0, REGISTRY_META_SIZE_MAX)
#define ONE_LABEL                                  \
    BYTES(label.key, 1, REGISTRY_LABELS_SIZE_MAX), \
        BYTES(label.value, 1, REGISTRY_LABELS_SIZE_MAX)

#define SPEC                                                  \
    BYTES(sandbox.spec, 0, REGISTRY_SPEC_SIZE_MAX),           \
        BYTES(sandbox.options, 0, REGISTRY_OPTIONS_SIZE_MAX), \
        U32(sandbox.need.cpu, 0, UINT32_MAX),                 \
        U32(sandbox.need.memory, 0, UINT32_MAX),              \
        U8(sandbox.priority, 0, REGISTRY_PRIORITY_MAX)
#define PINNED U8(sandbox.is_pinned, 0, 1)

#define PID    BYTES(report.pid, 1, REGISTRY_PID_SIZE_MAX)
#define REASON BYTES(report.reason, 0, REGISTRY_REASON_SIZE_MAX)

#define LOCK_TERMS                                      \
    U32(lock.ttl_ms, LOCK_TTL_MS_MIN, LOCK_TTL_MS_MAX), \
        BYTES(lock.holder, 0, LOCK_HOLDER_SIZE_MAX),    \
        U8(lock.rf, 0, REGISTRY_REPLICAS_MAX), U8(lock.is_acquisition, 0, 1)
#define LOCK_LOST U8(lock.is_lost, 0, 1)

#define NAME         BYTES(name.key, 1, REGISTRY_NAME_SIZE_MAX)
#define NAME_PID     BYTES(name.pid, 1, REGISTRY_PID_SIZE_MAX)
#define NAME_ANY_PID BYTES(name.pid, 0, REGISTRY_PID_SIZE_MAX)
#define META         BYTES(name.meta, 0, REGISTRY_META_SIZE_MAX)

#define COPY      U64(copy.number, 1, UINT64_MAX)
#define COPY_TIME U64(copy.time_s, 0, UINT64_MAX)
#define ABOUT                                           \
    BYTES(copy.about, 0, REGISTRY_COPY_ABOUT_SIZE_MAX), \
        U64(copy.size, 0, REGISTRY_COPY_SIZE_MAX)
#define OUTCOME BYTES(copy.outcome, 0, REGISTRY_REASON_SIZE_MAX)
#define HOW     U8(copy.how, COPY_TAKE, COPY_RESOLVE)

#define BIRTH U64(replica_set.created_epoch, 0, UINT64_MAX)
#define HOME  U64(replica_set.number, 0, UINT64_MAX)
#define TAKEOVER                                   \
    U64(takeover.from, 1, DATABASE_REPLICA - 1),   \
        U64(takeover.to, 1, DATABASE_REPLICA - 1), \
        U8(takeover.step, TAKEOVER_BEGIN, TAKEOVER_CANCEL)

#define ITEMS BYTES(eviction.items, 1, COMMAND_ITEMS_SIZE_MAX)
#define EVICTED_MOVE                  \
    U64(eviction.set, 0, UINT64_MAX), \
        U8(eviction.step, EVICTED_MOVE_BEGIN, EVICTED_MOVE_RECOVERED)
#define KEPT_STEP                                     \
    U8(kept.step, KEPT_STEP_ACCEPT, KEPT_STEP_ERASE), \
        U64(kept.member, 0, UINT64_MAX),              \
        BYTES(kept.items, 0, COMMAND_ITEMS_SIZE_MAX)
#define BUCKET_STEP                                   \
    U8(eviction.store, 0, ENTRY_STORES - 1),          \
        U32(eviction.bucket, 0, EVICTED_BUCKETS - 1), \
        U8(eviction.step, BUCKET_STEP_DOUBT, BUCKET_STEP_CLEAR)

#define MEMBER_ID U64(member.id, 1, UINT64_MAX)
#define ADDRESS                                     \
    BYTES(member.node, 1, DIRECTORY_NAME_SIZE_MAX), \
        BYTES(member.address, 0, DIRECTORY_ADDRESS_SIZE_MAX)
#define INSTANCE U64(member.instance, 0, UINT64_MAX)
#define NONCE    U64(member.nonce, 1, UINT64_MAX)

#define VERSION U32(cluster.version, COMMAND_VERSION_2, UINT32_MAX)
#define AWAITED                                   \
    U32(cluster.awaited, 0, MERGE_SANDBOXES_MAX), \
        BYTES(cluster.unused, 0, MERGE_ENTRIES_SIZE_MAX)
#define EPOCH_BASE   U64(cluster.epoch_base, 0, UINT64_MAX)
#define PAUSED_UNTIL U64(cluster.paused_until, 0, UINT64_MAX)

#define REVOCATIONS                        \
    U64(revocation.time_s, 0, UINT64_MAX), \
        BYTES(revocation.entries, 0, REVOCATIONS_SIZE_MAX)

#define SURVIVOR    U64(recovery.member, 1, UINT64_MAX)
#define NEW_CLUSTER U64(recovery.cluster, 0, UINT64_MAX)
#define JUMP        U64(recovery.jump, 0, UINT64_MAX)

#define CLUSTER \
    U64(merge.cluster, 1, UINT64_MAX), U64(merge.attempt, 1, INT64_MAX)
#define LAST_EPOCH U64(merge.last_epoch, 0, UINT64_MAX)
#define MERGED                                \
    U32(merge.count, 0, MERGE_SANDBOXES_MAX), \
        BYTES(merge.merged, 0, MERGE_ENTRIES_SIZE_MAX)
#define MERGE_SPEC                                          \
    BYTES(merge.spec, 0, REGISTRY_SPEC_SIZE_MAX),           \
        BYTES(merge.options, 0, REGISTRY_OPTIONS_SIZE_MAX), \
        U32(merge.need.cpu, 0, UINT32_MAX),                 \
        U32(merge.need.memory, 0, UINT32_MAX),              \
        U8(merge.priority, 0, REGISTRY_PRIORITY_MAX)
#define MERGE_TIME U64(merge.time_s, 0, UINT64_MAX)
#define MERGE_ABOUT                                      \
    BYTES(merge.about, 0, REGISTRY_COPY_ABOUT_SIZE_MAX), \
        U64(merge.size, 0, REGISTRY_COPY_SIZE_MAX)
#define PAST U8(merge.has_run, 0, 1)

#define CONFIG                                                               \
    U64(config.expected, 0, UINT64_MAX), U64(config.time_ms, 0, UINT64_MAX), \
        U8(config.action, CONFIG_SET, CONFIG_RESTORE),                       \
        BYTES(config.items, 0, CONFIG_SIZE_MAX)

#define BACKUP_RUN  U64(backup.run, 1, UINT64_MAX)
#define BACKUP_TIME U64(backup.time_ms, 1, UINT64_MAX)
#define ALARM_TIME  U64(backup.time_ms, 0, INT64_MAX)
#define BACKUP_NAME BYTES(backup.name, 1, BACKUPS_NAME_SIZE_MAX)
#define BACKUP_RESULT                                                          \
    U8(backup.job, BACKUPS_CREATE, BACKUPS_DRILL),                             \
        U8(backup.has_failed, 0, 1), U64(backup.duration_ms, 0, UINT64_MAX),   \
        U64(backup.sandboxes, 0, UINT64_MAX), U64(backup.size, 0, UINT64_MAX), \
        BYTES(backup.name, 0, BACKUPS_NAME_SIZE_MAX)
#define BACKUP_RECORD               \
    U64(backup.run, 0, UINT64_MAX), \
        BYTES(backup.record, 1, BACKUP_RECORD_SIZE_MAX)
#define BACKUP_COUNTS \
    U64(backup.sandboxes, 0, UINT64_MAX), U64(backup.copies, 0, UINT64_MAX)
#define REPOSITORY_USED                                               \
    U64(backup.run, 0, UINT64_MAX), U64(backup.place, 0, UINT64_MAX), \
        BYTES(backup.location, 1, BACKUPS_LOCATION_SIZE_MAX)
#define POLICIES     BYTES(backup.record, 1, ENFORCED_SIZE_MAX)
#define WORKER_TABLE BYTES(backup.record, 1, WORKER_TABLE_SIZE_MAX)
#define ANCESTORS \
    BYTES(backup.ancestors, 0, BACKUPS_ANCESTORS_MAX * sizeof(uint64_t))

#define DATABASE_STEP                                                         \
    U8(database.action, DATABASE_BIND, DATABASE_ADOPTED),                     \
        U64(database.key, 0, UINT64_MAX), U64(database.owner, 0, UINT64_MAX), \
        U64(database.system, 0, UINT64_MAX),                                  \
        U32(database.timeline, 0, UINT32_MAX),                                \
        U8(database.is_synchronous, 0, 1),                                    \
        U64(database.number, 0, UINT64_MAX),                                  \
        U64(database.ancestor, 0, UINT64_MAX)
#define RULE U8(database.rule, LEASE_RULE_OFF, LEASE_RULE_RELEASED)
#define SUCCESSION                               \
    U64(database.time_ms, 1, INT64_MAX),         \
        U64(database.restored_ms, 0, INT64_MAX), \
        U8(database.was_released, 0, 1)

#define OFFERED BYTES(deployment.releases, 1, RELEASE_OFFER_SIZE_MAX)
#define OFFER_RUN                                            \
    BYTES(deployment.incarnation, REGISTRY_INCARNATION_SIZE, \
          REGISTRY_INCARNATION_SIZE)
#define DEPLOY_SHARE                             \
    U32(deployment.share, 1, RELEASE_SHARE_ALL), \
        U64(deployment.time_ms, 0, INT64_MAX)
#define DEPLOY_RULES                                                        \
    U32(deployment.rules.max_parallel, 1, RELEASE_PARALLEL_MAX),            \
        U32(deployment.rules.min_healthy_ms, 0, RELEASE_TIME_MS_MAX),       \
        U32(deployment.rules.healthy_deadline_ms, 1, RELEASE_TIME_MS_MAX),  \
        U32(deployment.rules.progress_deadline_ms, 1, RELEASE_TIME_MS_MAX), \
        U32(deployment.rules.tolerance, 0, RELEASE_SHARE_ALL),              \
        U8(deployment.rules.auto_revert, 0, 1),                             \
        U8(deployment.rules.auto_promote, 0, 1),                            \
        U8(deployment.rules.may_drop_writes, 0, 1)
#define DEPLOY_ACTION                               \
    U8(deployment.step, STEP_PROMOTE, STEP_FORGET), \
        U8(deployment.is_automatic, 0, 1),          \
        U64(deployment.writes, 0, UINT64_MAX),      \
        BYTES(deployment.text, 0, RELEASE_REASON_SIZE_MAX)
#define DEPLOY_TABLE                    \
    U64(deployment.run, 1, UINT64_MAX), \
        BYTES(deployment.table, 1, RELEASE_TABLE_SIZE_MAX)

#endif
