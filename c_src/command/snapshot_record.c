/* SPDX-License-Identifier: Apache-2.0 */
#include "command/snapshot_record.h"

#include "command/command.h"
#include "registry/conflict_copies.h"

const struct field snapshot_version_fields[] = {
    FIELD_U32(command_machine, version),
    FIELD_U64(command_machine, raised_epoch),
    {0},
};

const struct field snapshot_recovery_fields[] = {
    FIELD_U64_IN(command_machine, epoch_base, 1, COMMAND_EPOCH_MAX),
    FIELD_U64(command_machine, held_epoch),
    {0},
};

const struct field snapshot_pause_fields[] = {
    FIELD_U64(command_machine, paused_until),
    {0},
};

const struct field snapshot_merge_fields[] = {
    FIELD_U8_IN(command_machine, outgoing.phase, 0, MERGE_WAITING),
    FIELD_U64(command_machine, outgoing.cluster),
    FIELD_U64(command_machine, outgoing.attempt),
    FIELD_BOOL(command_machine, outgoing.has_grown),
    FIELD_U64(command_machine, outgoing.agreed),
    FIELD_U32_IN(command_machine, awaited_members, 0, MERGE_SANDBOXES_MAX),
    FIELD_BOOL(command_machine, is_bootstrapped),
    {0},
};

const struct field snapshot_worker_fields[] = {
    FIELD_BLOCK(worker, incarnation),
    FIELD_U64(worker, lease),
    FIELD_U64(worker, renewed_index),
    FIELD_U64(worker, renewed_clock),
    FIELD_U64(worker, member),
    FIELD_U32_IN(worker, term_ms, 0, REGISTRY_TERM_MS_MAX),
    FIELD_U32(worker, capacity.cpu),
    FIELD_U32(worker, capacity.memory),
    FIELD_U32(worker, sandboxes_max),
    {0},
};

const struct field snapshot_copy_fields[] = {
    FIELD_U64_IN(copy, number, 1, UINT64_MAX),
    FIELD_U64(copy, epoch),
    FIELD_U64(copy, time_s),
    FIELD_U64_IN(copy, size, 0, REGISTRY_COPY_SIZE_MAX),
    FIELD_U64(copy, restore_epoch),
    FIELD_U8_IN(copy, how, COPY_TAKE, COPY_RESOLVE),
    FIELD_BYTES(copy, id, 1, REGISTRY_ID_SIZE_MAX),
    FIELD_BYTES(copy, about, 0, REGISTRY_COPY_ABOUT_SIZE_MAX),
    FIELD_BYTES(copy, outcome, 0, REGISTRY_REASON_SIZE_MAX),
    FIELD_LIST(copy, replicas, replica_count, 0, u64_item),
    {0},
};

const struct field snapshot_source_sandbox_fields[] = {
    FIELD_U64_IN(merge_sandbox, copy.number, 1, UINT64_MAX),
    FIELD_U64(merge_sandbox, copy.epoch),
    FIELD_U64(merge_sandbox, copy.time_s),
    FIELD_U64_IN(merge_sandbox, copy.size, 0, REGISTRY_COPY_SIZE_MAX),
    FIELD_BYTES(merge_sandbox, copy.id, 1, REGISTRY_ID_SIZE_MAX),
    FIELD_BYTES(merge_sandbox, copy.about, 0, REGISTRY_COPY_ABOUT_SIZE_MAX),
    FIELD_BYTES(merge_sandbox, spec, 0, REGISTRY_SPEC_SIZE_MAX),
    FIELD_BYTES(merge_sandbox, options, 0, REGISTRY_OPTIONS_SIZE_MAX),
    FIELD_U32(merge_sandbox, need.cpu),
    FIELD_U32(merge_sandbox, need.memory),
    FIELD_U8_IN(merge_sandbox, priority, 0, REGISTRY_PRIORITY_MAX),
    FIELD_BOOL(merge_sandbox, has_run),
    FIELD_LIST(merge_sandbox, copy.replicas, copy.replica_count, 0, u64_item),
    {0},
};

const struct field snapshot_config_change_fields[] = {
    FIELD_U64(config_change, revision),
    FIELD_U64(config_change, previous),
    FIELD_U64(config_change, time_ms),
    FIELD_U8_IN(config_change, action, CONFIG_SET, CONFIG_RESTORE),
    {0},
};
