/* SPDX-License-Identifier: Apache-2.0 */
#include "node/consensus/internal.h"
#include "node/shared/metric_read.h"

METRIC_READ(has_quorum, consensus_accepts_changes(node))
METRIC_READ(has_leader, consensus_leader(node) != 0)
METRIC_READ(is_leader, consensus_is_leader(node))
METRIC_READ(leader_changes, consensus_leader_changes(node))
METRIC_READ(term, consensus_term(node))
METRIC_READ(commit_index, consensus_commit_index(node))
METRIC_READ(applied_index, node->machine.applied_index)
METRIC_READ(last_index, raft_last_index(node->consensus->raft))
METRIC_READ(is_full, node->consensus->is_full)
METRIC_READ(snapshot_index, node->consensus->snapshot.told.last_index)
METRIC_READ(snapshot_size, node->consensus->snapshot.told.last_size)
METRIC_READ(snapshot_time, node->consensus->snapshot.told.last_time_s)
METRIC_READ(snapshots_taken, node->consensus->snapshot.told.taken_count)
METRIC_READ(snapshots_failed, node->consensus->snapshot.told.failed_count)
METRIC_READ(snapshots_installed, node->consensus->snapshot.told.installed_count)
METRIC_READ_HISTOGRAM(commits, &node->consensus->commits)
METRIC_READ_HISTOGRAM(flushes, wal_flushes(node->consensus->wal))

const struct metric consensus_metrics[] = {
    {"quorate_quorum", METRIC_GAUGE, METRIC_COUNT,
     "1 if this member reaches a majority of the voters that accepts "
     "changes.",
     .read = read_has_quorum, .is_main = true},
    {"quorate_log_has_leader", METRIC_GAUGE, METRIC_COUNT,
     "1 if this member knows the leader.", .read = read_has_leader},
    {"quorate_log_is_leader", METRIC_GAUGE, METRIC_COUNT,
     "1 if this member is the leader.", .read = read_is_leader,
     .is_main = true},
    {"quorate_log_leader_changes_total", METRIC_COUNTER, METRIC_COUNT,
     "Changes of the leader seen by this member.", .read = read_leader_changes},
    {"quorate_log_term", METRIC_GAUGE, METRIC_COUNT,
     "The current term of the log.", .read = read_term, .status = "term"},
    {"quorate_log_commit_index", METRIC_GAUGE, METRIC_COUNT,
     "The last entry known to be on the disks of a majority.",
     .read = read_commit_index, .status = "commit_index", .is_main = true},
    {"quorate_log_applied_index", METRIC_GAUGE, METRIC_COUNT,
     "The last entry applied by this member.", .read = read_applied_index,
     .status = "applied_index"},
    {"quorate_log_last_index", METRIC_GAUGE, METRIC_COUNT,
     "The last entry in the log of this member.", .read = read_last_index},
    {"quorate_log_commit_duration_seconds", METRIC_HISTOGRAM,
     METRIC_MICROSECONDS,
     "Time from the proposal of an entry to its application, on the leader.",
     .read = read_commits, .is_main = true},
    {"quorate_log_flush_duration_seconds", METRIC_HISTOGRAM,
     METRIC_MICROSECONDS, "Time to write and fsync entries to disk.",
     .read = read_flushes, .is_main = true},
    {"quorate_log_full", METRIC_GAUGE, METRIC_COUNT,
     "1 if there is no disk space for the log, so that writes wait.",
     .read = read_is_full},
    {"quorate_snapshot_index", METRIC_GAUGE, METRIC_COUNT,
     "The last entry in the newest snapshot; 0 without a snapshot.",
     .read = read_snapshot_index, .status = "snapshot.index"},
    {"quorate_snapshot_size_bytes", METRIC_GAUGE, METRIC_BYTES,
     "Size of the newest snapshot.", .read = read_snapshot_size,
     .status = "snapshot.bytes"},
    {"quorate_snapshot_timestamp_seconds", METRIC_GAUGE, METRIC_SECONDS,
     "Unix time at which the newest snapshot was written or received.",
     .read = read_snapshot_time, .status = "snapshot.time"},
    {"quorate_snapshots_taken_total", METRIC_COUNTER, METRIC_COUNT,
     "Snapshots written by this member.", .read = read_snapshots_taken,
     .status = "snapshot.taken"},
    {"quorate_snapshots_failed_total", METRIC_COUNTER, METRIC_COUNT,
     "Snapshots that could not be written.", .read = read_snapshots_failed,
     .status = "snapshot.failed"},
    {"quorate_snapshots_installed_total", METRIC_COUNTER, METRIC_COUNT,
     "Snapshots received from a leader and installed.",
     .read = read_snapshots_installed, .status = "snapshot.installed"},
    {0},
};
