/* SPDX-License-Identifier: Apache-2.0
 * The metrics of states, replicas and entries, and their numbers in `status`.
 */
#include "node/shared/metric_read.h"
#include "node/states/internal.h"
#include "registry/kept_states.h"

METRIC_READ(states, replica_sets_report(node, 0).states)
METRIC_READ(states_complete, replica_sets_report(node, 0).complete)
METRIC_READ(states_moving, replica_sets_report(node, 0).moving)
METRIC_READ(states_waiting, replica_sets_report(node, 0).waiting)
METRIC_READ(states_unreachable, replica_sets_report(node, 0).unreachable)
METRIC_READ(states_moved, node->states->rereplication.done)
METRIC_READ(states_repaired, node->states->catch_up.repaired)
METRIC_READ(states_copied, node->states->transfer.copied)
METRIC_READ(has_copy, (node->self->flags & MEMBER_HAS_COPY) != 0)
METRIC_READ(requests, state_db_figures(node->states->db)->requests)
METRIC_READ(used_size, state_db_figures(node->states->db)->used_size)
METRIC_READ(size, state_db_figures(node->states->db)->size_max)
METRIC_READ(is_failing, node->states->db_trouble != 0)
METRIC_READ(unreadable, node->states->db_unreadable)
METRIC_READ(values_lost, node->states->values_lost)
METRIC_READ(entries, states_entries(node).count)
METRIC_READ(entries_size, states_entries(node).used_size)
METRIC_READ(entries_repaired, node->states->holder.repair.repaired)
METRIC_READ(appends, node->states->appends.count)
METRIC_READ(appended_size, node->states->appends.size)
METRIC_READ(whole_size, node->states->appends.whole_size)
METRIC_READ(append_refusals, node->states->appends.refusals)
METRIC_READ_HISTOGRAM(flushes, &state_db_figures(node->states->db)->flushes)

METRIC_READ(kept, kept_count(&node->machine.registry))

static void read_deletions(const void *source, struct metric_values *values)
{
    const struct node *node = source;

    for (enum deletion_reason reason = 0; reason < DELETION_REASONS; reason++) {
        const struct bytes label =
            bytes_of_string(deletion_reason_name(reason));

        metric_labelled(values, &label, node->states->deletions[reason]);
    }
}

const struct metric states_metrics[] = {
    {"quorate_states", METRIC_GAUGE, METRIC_COUNT,
     "Stored states of sandboxes and conflict copies.", .read = read_states,
     .status = "states"},
    {"quorate_states_complete", METRIC_GAUGE, METRIC_COUNT,
     "States that have all of their replicas.", .read = read_states_complete,
     .status = "states_complete", .is_main = true},
    {"quorate_states_moving", METRIC_GAUGE, METRIC_COUNT,
     "States that are being copied to other replicas.",
     .read = read_states_moving, .status = "states_moving"},
    {"quorate_states_waiting", METRIC_GAUGE, METRIC_COUNT,
     "States that are about to get other replicas.",
     .read = read_states_waiting, .status = "states_waiting"},
    {"quorate_states_unreachable", METRIC_GAUGE, METRIC_COUNT,
     "States that need other replicas, and most of whose replicas are not "
     "connected.",
     .read = read_states_unreachable, .status = "states_unreachable"},
    {"quorate_states_moved_total", METRIC_COUNTER, METRIC_COUNT,
     "States that this member, as leader, has moved to other replicas.",
     .read = read_states_moved},
    {"quorate_states_copied_total", METRIC_COUNTER, METRIC_COUNT,
     "States that this member has copied as a standby, or from a leaving "
     "voter.",
     .read = read_states_copied, .status = "states_copied"},
    {"quorate_standby_ready", METRIC_GAUGE, METRIC_COUNT,
     "1 on a standby that could take over from a voter within stop_timeout.",
     .read = read_has_copy},
    {"quorate_states_repaired_total", METRIC_COUNTER, METRIC_COUNT,
     "Stale replicas on this member that it has brought up to date.",
     .read = read_states_repaired},
    {"quorate_states_flush_duration_seconds", METRIC_HISTOGRAM,
     METRIC_MICROSECONDS, "Time to write and fsync a batch of states to disk.",
     .read = read_flushes, .is_main = true},
    {"quorate_states_written_total", METRIC_COUNTER, METRIC_COUNT,
     "State requests in fsynced batches.", .read = read_requests},
    {"quorate_states_used_bytes", METRIC_GAUGE, METRIC_BYTES,
     "Bytes in use in the files of states. The files may be larger; their free "
     "space is reused.",
     .read = read_used_size},
    {"quorate_states_limit_bytes", METRIC_GAUGE, METRIC_BYTES,
     "Size limit of the files of states, from the setting state_map_size.",
     .read = read_size},
    {"quorate_states_failing", METRIC_GAUGE, METRIC_COUNT,
     "1 if writing states to disk fails or is delayed.",
     .read = read_is_failing},
    {"quorate_states_unreadable_blocks", METRIC_GAUGE, METRIC_COUNT,
     "Blocks in the files of states that could not be read.",
     .read = read_unreadable},
    {"quorate_states_damaged_values", METRIC_GAUGE, METRIC_COUNT,
     "States that the last scrub found missing or changed on this member's "
     "disk.",
     .read = read_values_lost},
    {"quorate_entries", METRIC_GAUGE, METRIC_COUNT,
     "Entries and tombstones of sandboxes that were evicted, on this member's "
     "disk.",
     .read = read_entries, .status = "entries"},
    {"quorate_entries_used_bytes", METRIC_GAUGE, METRIC_BYTES,
     "Bytes in use in the file of entries.", .read = read_entries_size},
    {"quorate_entries_repaired_total", METRIC_COUNTER, METRIC_COUNT,
     "Repairs of damaged entries on this member.",
     .read = read_entries_repaired},
    {"quorate_states_without_entry", METRIC_GAUGE, METRIC_COUNT,
     "States that remain after an accepted loss, until they are adopted or "
     "erased.",
     .read = read_kept},
    {"quorate_state_deletions_total", METRIC_COUNTER, METRIC_COUNT,
     "Ids under which this member has deleted its replica, if it had one, by "
     "the evidence for that.",
     .read = read_deletions, .labels = {"reason"}},
    {"quorate_state_appends_total", METRIC_COUNTER, METRIC_COUNT,
     "Writes through this member that sent only the changes of a state.",
     .read = read_appends},
    {"quorate_state_appended_bytes_total", METRIC_COUNTER, METRIC_BYTES,
     "Bytes in those writes.", .read = read_appended_size},
    {"quorate_state_compacted_bytes_total", METRIC_COUNTER, METRIC_BYTES,
     "Bytes in the whole writes of states with history, timers or patches.",
     .read = read_whole_size},
    {"quorate_state_appends_refused_total", METRIC_COUNTER, METRIC_COUNT,
     "Appends that a replica refused because it had missed an earlier write.",
     .read = read_append_refusals},
    {0},
};
