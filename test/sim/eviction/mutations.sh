#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Removes one rule at a time from a copy of its source file, and requires that
# the simulator notices within SEEDS (5000) seeds. `make sim-mutations` runs it.
#   mutations.sh COMPILER LIBRARIES   the commands' words before and after the file
#   ONLY="name name"                  only these
#   DRY=1                             only checks that each mutation still applies
set -euo pipefail
cd "$(dirname "$0")/../../.."
. test/lib/mutation_choice.sh
compiler=${1:-}
libraries=${2:-}
seeds=${SEEDS:-5000}
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
failed=0

# name, file, text, its replacement
try() {
    local source output verdict

    if [ -n "${ONLY:-}" ] && [[ " $ONLY " != *" $1 "* ]]; then
        return
    fi
    is_chosen "$1" "c_src/$2" 'test/sim/eviction/.*\.[ch]$' || return 0
    source=$(<"c_src/$2")
    printf '%s\n' "${source/"$3"/"$4"}" >"$copy/mutant.c"
    # shellcheck disable=SC2086
    if [[ $source != *"$3"* ]]; then
        verdict="FAILED: it changes nothing"
    elif [[ ${source#*"$3"} == *"$3"* ]]; then
        verdict="FAILED: its text occurs more than once"
    elif [ "${DRY:-}" = 1 ]; then
        verdict="ok, it applies"
    elif ! $compiler -w -o "$copy/sim" "$copy/mutant.c" $libraries; then
        verdict="FAILED: it doesn't compile"
    elif output=$(TMPDIR=$copy "$copy/sim" 0 "$seeds" 2>&1); then
        verdict="FAILED: not found in $seeds seeds"
    elif [[ $output == seed*fails:* ]]; then
        verdict="ok, ${output%; replay*}"
    elif [[ $output == *event=ensure_failed*seed*aborts* ]]; then
        verdict="ok, an assertion fails in $(grep -o 'seed [0-9]*' <<<"$output" | tail -n 1)"
    else
        verdict="FAILED: the simulator crashes: $output"
    fi
    case $verdict in FAILED*) failed=1 ;; esac
    echo "mutation $1: $verdict"
}

try snapshot_deletes_evicted node/states/disk/deletion.c \
    'evicted_may_have(&node->machine.registry, was->id)' false
try job_of_a_minority node/states/entries/entry_jobs.c \
    'count_of(quorum, 0) > quorum->count / 2' 'count_of(quorum, 0) > 0'
try older_answer_wins command/entry_message.c 'entry_is_newer(entry, first)' false
try older_item_stored store/state/entry_writes.c 'entry_is_newer(entry, &old)' \
    'entry->version != old.version'
try scan_misses_changes node/eviction/part.c 'reads_event(node, event);' ''

try tombstone_dropped_early store/state/entry_writes.c 'walk.key.number < horizon_of(txn)' true
try horizon_of_one_holder node/states/entries/entry_rounds.c \
    'entry_report_of(node, holders->replicas[i])->synced' horizon
try wipe_keeps_items store/state/entry_writes.c 'state_env_empty(txn->txn, txn->dbi)' 0
try wiped_store_ignores_items store/state/entry_writes.c \
    'entry->version >= horizon_of(txn)' 'entry->version >= txn->head.progress.horizon'

try holders_finish_early node/states/evicted/evicted_moves.c 'report->applied >= set->next_number' true
try earlier_round_counts node/states/evicted/evicted_moves.c 'report->compared >= set->next_number' true
try finish_without_majority node/states/evicted/evicted_moves.c 'done > set->next_count / 2U' 'done > 0'
try force_behind_an_eviction node/states/evicted/evicted_moves.c \
    'eviction_is_proposed(node, ENTRIES_MEMBERS)' false
try copy_from_a_minority node/states/entries/evicted_compare.c 'set->count / 2 + 1' 1
try new_replica_unchecks_nothing node/states/entries/entry_rounds.c 'lacks_states && !round->standby.has_all' false
try standby_cleans_up node/states/evicted/suspects.c 'node->states->holder.round.standby.keeps_all' false

try loss_unchecked command/command_database.c '!is_complete' false
try absent_while_lost registry/presence.c 'return PRESENCE_LOST;' 'return PRESENCE_ABSENT;'
try clear_without_pass node/eviction/check.c 'checks->salvaged_ms;' 'UINT64_MAX;'
try clear_reads_one_store node/eviction/loads.c 'evicted_bucket_of(entry->id)].count > 0' '0].count > UINT32_MAX'
try adoption_does_not_mark command/command_database.c 'apply->result->sandbox->is_marked = true;' ''
try earlier_tombstone_counts node/postgres/salvage.c \
    'item->version >= u64_max(evicted->doubted, bucket->lost_until)' true
try only_a_doubt_dates_a_loss command/command_evicted_sets.c 'bucket->lost_until = apply->index;' \
    'bucket->lost_until = 1;'
try read_ignores_row node/postgres/evicted.c 'row.size > 0' false

try holder_behind_horizon node/states/entries/entry_pull.c 'if (has_gone_back(node, horizon))' 'if (false)'
try position_ignored command/command_evict.c 'u64_max(evicted->written, apply->command->epoch)' 0
try write_hides_gap node/states/entries/entry_jobs.c 'request.write.position_min = written;' ''
try deletion_without_digest node/states/evicted/suspects.c \
    'suspects, i), is_sound && verdict->is_same)' 'suspects, i), is_sound)'
try leader_compares_nothing node/eviction/reads.c 'bucket_audit_turn(node);' ''
try leftover_stays node/states/evicted/suspects.c 'is_verified && presence == PRESENCE_ABSENT' false
try clear_before_search node/eviction/check.c '!eviction_awaits_searches(node)' true
try only_replica_not_awaited node/eviction/check.c 'may_have_only_copy(evicted, member->id)' false
try late_member_deletes registry/kept_states.c \
    'searched < u64_min(floor, evicted->kept.cleared)' false
try kept_id_is_new registry/presence.c 'kept_state(registry, id) != NULL' false
try adopted_state_is_dropped command/command_kept.c \
    'values.created_epoch = old->created_epoch;' ''
try further_loss_is_cleared node/eviction/check.c '{node->now_ms, missing}' '{node->now_ms, INT64_MAX}'
try late_copy_stays node/states/entries/evicted_compare.c \
    'may_be_buried(&node->states->holder.round.buried, one->fetch.id)' false
try late_copy_replaces_successor node/states/entries/evicted_compare.c \
    'promise_max(node, one)' 'eviction_epoch(node)'
exit "$failed"
