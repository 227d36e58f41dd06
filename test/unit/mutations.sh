#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Known faults of the short ways in a member that the simulator doesn't take:
# what the state store answers from memory, large values beside its table,
# reads that ask few members, and idle links. Also those of the rules for
# takeovers, switchovers and shedding, and past bugs that few seeds meet. See
# test/lib/mutations.sh.
set -euo pipefail
cd "$(dirname "$0")/../.."
. test/lib/mutations.sh

prepare() {
    cp -a "$top"/{c_src,erl,test,packaging,Makefile,.ci} .
    mkdir -p _build/c
    cp -a "$top/_build/c/plain" _build/c
}

has_case() {
    grep -q "^static void $2" "$top/test/unit/$1.c"
}

files_of() {
    echo "test/unit/$1.c"
}

run_test() {
    local program=_build/c/plain/test/unit/$1

    env -u MAKEFLAGS -u MAKELEVEL make DEPS=no "$program" &&
        CMOCKA_TEST_ABORT=1 timeout 120 "$program"
}

# The first failure ends the program: a test that fails may still hold a lock.
has_failed() {
    grep '^\[ RUN ' log | tail -n 1 | grep -q "$2"
}

try memory_outlives_changes c_src/store/state/state_recent.c \
    's/^\(        \)(!item->is_forget && item->request.kind == STATE_KIND_READ))/\1item->request.kind != STATE_KIND_WRITE)/' \
    store/state/state_recent_test a_brief_question_gets_the_newest_version
try waiting_writes_unseen c_src/store/state/state_recent.c \
    's/message.stamp.version.seq = slot->expected.seq;//' \
    store/state/state_recent_test it_does_not_wait_for_the_disk
try memory_of_another_id c_src/store/state/state_recent.c \
    's/!is_of(slot, question->id)/slot->id_size == 0/' \
    store/state/state_recent_test many_ids_are_told_apart
try reused_during_a_read c_src/store/state/state_settle.c \
    's/ && state_env_is_quiet(&writer->env)//' \
    store/state/state_values_test a_read_gets_the_value_that_it_began_with
try placed_too_soon c_src/store/state/state_db_item.c 's/ item->log.may_place &&//' \
    store/state/state_values_test the_new_form_is_used_when_it_may_be
try value_unchecked c_src/store/state/state_db_read.c \
    's/crc32c(0, value) != record->replica.crc/false/' \
    store/state/state_values_test a_damaged_value_is_corrupt_until_it_is_repaired
try missing_is_not_found c_src/store/state/state_values.c \
    '/unreadable_note();/{n;s/ERR_CORRUPT/ERR_NOT_FOUND/}' \
    store/state/state_values_test a_missing_value_is_corrupt
try older_table_accepted c_src/store/state/state_wal.c \
    's/return ERR_STALE_EPOCH;/return 0;/' \
    store/state/state_db_old_test an_older_table_is_refused
try late_one_awaited c_src/raft/read.c 's/ask_peers(raft, false);//' \
    raft/read_test the_others_are_asked_when_the_quickest_is_late
try one_report_for_each_answer c_src/recovery/survivor_states.c \
    's/while (state_db_take(survivor->db, &to, answer) != 0) {/if (sem_wait(\&survivor->ready) != 0 || state_db_take(survivor->db, \&to, answer) != 0) {/' \
    recovery/survivor_test a_report_without_an_answer_ends_no_wait
sweep=c_src/node/states/disk/sweep.c
try sweep_without_a_read $sweep 's/consensus_read(node, &sweep->read);/delete_suspects(node, \&sweep->read, 0);/' \
    node/states/sweep_test a_suspect_is_judged_after_a_read
try sweep_ignores_later_moves $sweep 's/&& has_all_moves(node)/\&\& (has_all_moves(node) || true)/' \
    node/states/sweep_test a_move_from_a_later_entry_stops_the_sweep
try sweep_ignores_a_recovery $sweep 's/lineage_recovered_from(node, 0) != 0/false/' \
    node/states/sweep_test a_recovered_directory_keeps_unknown_states
try sweep_ignores_a_merge c_src/node/states/disk/deletion.c 's/node->machine.sources.sandbox_count == 0/true/' \
    node/states/sweep_test the_states_of_an_open_merge_are_spared
try replayed_move_deletes c_src/node/states/disk/deletion.c 's/event->left_count > 0/false/' \
    node/states/evicted_test a_replayed_move_deletes_nothing
try replay_deletes_at_once c_src/node/states/disk/deletion.c 's/if (node->is_ready) {/if (true) {/' \
    node/states/transfer_test a_restart_keeps_what_a_former_replica_took_over
try replay_ignores_an_open_takeover c_src/node/states/disk/deletion.c \
    's/return node->machine.takeover.to != node->self->id &&$/return/' \
    node/states/transfer_test a_restart_keeps_the_copy_of_an_open_takeover
try replay_never_deletes c_src/node/states/part.c '/deletion_tick(node);/d' \
    node/states/transfer_test a_restart_deletes_what_has_moved_away
try retired_replica_stays_behind c_src/node/states/repair/catch_up.c \
    's/own->replica_set > wanted.replica_set/false/' \
    node/states/transfer_test a_replica_that_was_deleted_by_mistake_catches_up
try no_ticks c_src/io/peer_output.c '/buf_put_u32(&peer->out, 0);/d' \
    io/peers_test ticks_keep_an_idle_link_up
try no_probes c_src/io/peer_output.c '/outbox_probe(&peer->peers->prober/d' \
    io/peers_test a_silent_peer_must_answer

try lease_outlasts_the_wait c_src/takeover/lease_limit.c \
    's/now_ms + term_ms/now_ms + 0 * term_ms/' \
    takeover/simulation_test one_owner_and_no_silent_loss
try extension_outlasts_the_wait c_src/takeover/lease_limit.c \
    's/(uint64_t)worker->extension_ms/UINT64_C(0)/' \
    takeover/simulation_test one_owner_and_no_silent_loss
try follower_counts_from_its_read c_src/takeover/lease_limit.c \
    's/previous->sent_ms/now->sent_ms/' \
    takeover/simulation_test one_owner_and_no_silent_loss
try rule_ends_before_the_terms c_src/takeover/terms.c \
    's/terms->obstacle == PG_OBSTACLE_NO_RULE/true/' \
    takeover/terms_test the_log_drops_the_rule_last
try merge_is_no_obstacle c_src/takeover/terms.c \
    's/(me->is_merging && !me->is_empty) || //' \
    takeover/terms_test merges_and_restores_are_obstacles
try any_standby_is_taken_over c_src/takeover/successor.c \
    's/now->timeline > was->timeline/false/' \
    takeover/simulation_test one_owner_and_no_silent_loss
try states_are_set_aside c_src/takeover/successor.c \
    's/me->states_on_members > 0/false/' \
    takeover/successor_test a_member_with_states_keeps_its_files
try beat_alone_is_a_proof c_src/takeover/witness.c \
    '/buf_put_bytes(ret_rows/d' \
    takeover/simulation_test one_owner_and_no_silent_loss
try late_answers_count c_src/takeover/witness.c \
    '/closed_generation = witness->generation/d' \
    takeover/witness_test each_member_proves_this_server
try restart_leaves_no_gap c_src/takeover/witness.c \
    's/{.newer.has_gap = true}/{.beat = 0}/' \
    takeover/witness_test each_member_proves_this_server
try silent_member_is_left_out c_src/takeover/witness.c \
    's/id != leader/id == leader \&\& false/' \
    takeover/simulation_test one_owner_and_no_silent_loss
try lost_takeover_is_ignored c_src/takeover/witness.c \
    's/!witness->was_in_time/false/' \
    takeover/simulation_test one_owner_and_no_silent_loss
try tail_is_not_made c_src/store/state/file_tail.c 's/changes < tail->changes_min/true/' \
    store/state/file_tail_test the_hole_is_bounded_and_no_data
try tail_hides_a_cut c_src/store/state/file_tail.c 's/st_size >= used/& - 1/' \
    store/state/file_tail_test a_file_that_was_cut_off_is_still_refused
try tail_shortens_the_file c_src/store/state/file_tail.c 's/file.st_size >= end/file.st_size == end/' \
    store/state/file_tail_test a_longer_file_is_not_shortened

try shed_passing_heat_sheds c_src/placement/shedding.c \
    's/return is_requested || /return true || is_requested || /' \
    placement/shedding_test a_source_needs_lasting_heat_and_a_sample_of_it
try shed_a_move_needs_no_measurement c_src/placement/shedding.c \
    's/shedding_has_settled(evidence->moved_ms/shedding_has_settled(0/' \
    placement/shedding_test a_source_needs_lasting_heat_and_a_sample_of_it
try shed_sample_precedes_the_heat c_src/placement/shedding.c \
    's/evidence->sample_ms < heat->hot_ms/false/' \
    placement/shedding_test a_source_needs_lasting_heat_and_a_sample_of_it
try shed_sample_begins_before_the_heat c_src/placement/shedding.c \
    's/evidence->sample_from_ms < heat->hot_ms/false/' \
    placement/shedding_test a_source_needs_lasting_heat_and_a_sample_of_it
try shed_sample_never_ages c_src/placement/shedding.c \
    's/evidence->sample_ms + SAMPLE_MS < now_ms/false/' \
    placement/shedding_test a_source_needs_lasting_heat_and_a_sample_of_it
try shed_begins_at_the_margin c_src/placement/shedding.c \
    's/lead <= HEAT_THRESHOLD/lead <= HEAT_MARGIN/' \
    placement/shedding_test the_threshold_is_40_points
try shed_ends_at_the_threshold c_src/placement/shedding.c \
    's/lead_over(from, to) > HEAT_MARGIN/lead_over(from, to) > HEAT_THRESHOLD/' \
    placement/shedding_test only_the_busy_sandboxes_move
try shed_target_gets_as_hot c_src/placement/shedding.c \
    's| + u64_max(CLEARLY, relief / 2)||' \
    placement/shedding_test a_target_stays_clearly_cooler
try shed_target_has_no_ceiling c_src/placement/shedding.c \
    's/added > HEAT_CEILING/added > 2 * HEAT_CEILING/' \
    placement/shedding_test no_target_is_filled_beyond
try shed_idle_sandboxes_are_shed c_src/placement/shedding.c \
    's/return relief >= RELIEF_MIN/return relief > 0/' \
    placement/shedding_test one_that_is_too_hot
try shed_foreign_load_evacuates c_src/placement/shedding.c \
    's/round->is_requested && //' \
    placement/shedding_test foreign_load_moves
try shed_a_host_gains_no_load c_src/placement/shedding.c \
    's/ || share(worker, &to, resource)//' \
    placement/shedding_test workers_on_one_host_gain
try shed_a_host_loses_no_load c_src/placement/shedding.c \
    's/ || share(worker, &from, resource)//' \
    placement/shedding_test workers_on_one_host_lose
try exit_is_not_told c_src/node/workers/worker_exits.c '/links_tell_members/d' \
    node/scheduling/scheduler_test a_worker_that_has_exited_is_not_awaited
try plan_keeps_old_rows c_src/node/scheduling/rebalancer.c '/^        refresh(node);/d' \
    node/scheduling/rebalancer_test a_plan_sees_the_moves
try passing_cpu_counts c_src/placement/cpu_history.c 's/LATEST_PART = 10/LATEST_PART = 1/' \
    placement/replay_test only_a_lasting_difference
try gate_trusts_a_local_status c_src/cli/commands/wait.c \
    's/if (!term_is(term_get(status, "consistency")/if (false \&\& !term_is(status/' \
    cli/wait_test replicas_are_judged_only_after_a_read
try fetch_before_the_eviction c_src/node/states/entries/entry_calls.c \
    's/lacks_eviction(node, request/false \&\& &/' \
    node/states/evicted_test a_state_is_fetched_only_after_its_eviction
try entries_without_a_directory c_src/node/states/entries/entry_calls.c \
    's/if (node->is_dir_missing &&/if (false \&\&/' \
    node/states/transfer_test a_member_without_its_directory_refuses_entries
try copy_without_a_directory c_src/node/states/standby/transfer.c \
    's/else if (node->is_dir_missing)/else if (false)/' \
    node/states/transfer_test a_member_without_its_directory_completes_no_copy
try returned_disk_stays_behind c_src/node/states/replicator/unconfirmed.c \
    '/^    if (!takes_ids(node, peer)) {/{n;d}' \
    node/states/lags_test a_member_catches_up_when_its_directory_returns

try own_late_move_overwrites c_src/node/states/replicator/replica.c \
    's/is_outdated_move(node, &request)/(from != node->self->id \&\& &)/' \
    node/states/states_test a_late_move_of_this_member_replaces_nothing
try own_late_seal_is_stored c_src/node/states/replicator/coordinator.c \
    's/if (replica_refuses(/if (false \&\& replica_refuses(/' \
    node/states/states_test a_late_seal_of_this_member_is_refused
try lost_attach_stays_lost c_src/node/workers/agents.c '/attach_repeat(node, agent);/d' \
    node/workers/attach_test an_attach_outlasts_the_leader
try late_write_follows_blindly c_src/state/operation.c \
    '/operation->request.checks_seq = request->checks_seq;/d' \
    state/coordinator_replica_sets_test a_late_write_that_follows_replaces_nothing
try newcomer_is_never_asked c_src/node/membership/hello.c 's/ || link->is_welcomed) {/) {/' \
    node/membership/hello_test a_former_newcomer_is_asked_for_its_directory
try predecessor_is_served c_src/node/states/replicator/replica.c \
    's/if (is_for_predecessor(/if (false \&\& is_for_predecessor(/' \
    node/states/states_test a_predecessors_write_back_is_refused
try lagging_replica_goes_back c_src/store/state/state_db_txn.c \
    's/if (must_wait_for_log(/if (false \&\& must_wait_for_log(/' \
    store/state/state_db_replica_sets_test a_lower_version_waits_for_the_log
try earlier_set_counts c_src/state/replica.c '/ret_decision->next.stamp.replica_set = 0;/d' \
    state/replica_test a_predecessors_replica_set_does_not_count
try lease_moves_silently c_src/node/workers/agents.c '/^ *send_moved(/s/send_moved/if (false) &/' \
    node/workers/attach_test the_former_member_says_that_the_lease_has_moved
try waiting_member_shows_an_index c_src/node/membership/hello.c '/directory.index = 0;/d' \
    node/membership/hello_test a_waiting_member_shows_no_index
try index_before_the_entries c_src/node/membership/directory.c '/trusts its index/{n;d}' \
    node/membership/hello_test an_adopted_index_comes_with_its_entries
try removal_needs_a_lost_voter c_src/node/membership/member_change.c \
    's|answered > others / 2|answered <= others|' \
    node/membership/member_change_test a_removal_that_needs_a_lost_voter_is_refused
try removal_counts_a_lost_replica c_src/node/membership/replicas.c \
    's/change->kind == MEMBER_CHANGE_REMOVE/false/' \
    node/membership/member_change_test a_silent_voter_is_no_remaining_replica
try refused_write_back_never_counts c_src/state/coordinator.c \
    's/(has_written_back(operation, answer))/(false \&\& &)/' \
    state/coordinator_test a_refused_write_back_counts_where_it_is_stored
try write_is_forgotten_at_the_majority c_src/node/states/replicator/coordinator.c \
    '/unconfirmed_add(node, done);/d' \
    node/states/lags_test a_late_answer_confirms_a_write
try missing_answer_never_counts c_src/node/states/replicator/unconfirmed.c \
    's/if (peer->id == member ||/if (false ||/' \
    node/states/lags_test a_write_that_ends_after_the_pass_is_caught_up
try late_answer_is_ignored c_src/node/states/replicator/coordinator.c \
    '/unconfirmed_answered(node/d' node/states/lags_test a_late_answer_confirms_a_write
try lost_coordinator_is_trusted c_src/node/states/repair/lags.c '/unconfirmed_doubt_all(node);/d' \
    node/states/lags_test a_pass_covers_what_a_lost_coordinator_knew
try status_asks_nobody c_src/node/status.c 's/, .at_read = gates_answer_status//' \
    node/states/lags_test the_status_waits_for_a_dropped_write
try silence_is_an_answer c_src/node/states/repair/gates.c 's/is_answered ? LAG_ANSWERED : LAG_UNANSWERED/LAG_ANSWERED/' \
    node/states/lags_test the_status_waits_for_a_dropped_write
try leaver_leaves_a_stale_replica c_src/node/shutdown.c 's/stopping->is_orphan ||$/true ||/' \
    node/states/lags_test a_leaver_waits_for_the_repair
try old_coordinator_is_trusted c_src/node/states/messages.c 's/!lags_are_tracked_by(node, coordinator)/false \&\& &/' \
    node/states/lags_test a_refused_write_of_0_13_makes_a_pass_due
try final_seal_shares_an_epoch c_src/node/backups/export.c 's/sandbox->epoch + 1/0/' \
    node/locks/sealing_test a_final_backup_fences_a_lock_of_its_own_entry
try creation_precedes_the_beginning c_src/node/calls/routes.c 's/parts_delay_creations(node)/false/' \
    node/locks/troubles_test a_waiting_standby_gets_an_epoch_from_the_clock
try unjoined_member_denies_a_lock c_src/node/locks/waiting.c 's/node_may_miss_epochs(node)/false/' \
    node/locks/troubles_test an_unjoined_member_denies_no_lock
try unjoined_member_denies_a_state c_src/node/states/replicator/states.c \
    's/node_may_miss_epochs(node)/false/' node/locks/troubles_test an_unjoined_member_denies_no_lock
try full_log_keeps_standbys c_src/node/locks/waiting.c 's/ && !consensus_is_full(node)//' \
    node/locks/troubles_test a_full_follower_sends_its_standbys_away
try expired_lock_is_granted c_src/node/locks/holders.c 's/if (!still_lasts/if (false \&\& !still_lasts/' \
    node/locks/troubles_test a_lock_that_expires_in_its_seal_is_not_granted
try seal_has_a_fixed_time c_src/node/locks/sealing.c 's/(uint64_t)SLOW_MS <</(uint64_t)0 <</' \
    node/locks/troubles_test a_slow_seal_before_the_expiry_completes
try waiter_is_overtaken c_src/node/locks/taking.c 's/|| queues_have_earlier(node, request)//' \
    node/locks/queues_test a_call_without_wait_does_not_overtake
try cancel_stays_at_the_member c_src/node/calls/long_polls.c 's/request->passed_to != 0/false/' \
    node/locks/queues_test waiters_that_are_gone_leave_the_queue
try leaving_waiter_wakes_nobody c_src/node/locks/queues.c 's/if (was_first) {/if (was_first \&\& false) {/' \
    node/locks/queues_test a_waiter_that_leaves_passes_its_turn_on
try lock_with_a_state_stays_ephemeral c_src/command/command_locks.c 's/taken.is_ephemeral = false;//' \
    command/command_lock_restores_test a_lock_that_receives_a_state_is_no_longer_ephemeral
try silent_member_is_healthy c_src/node/monitoring/gates.c 's/!has_heard_all(node)/& \&\& false/' \
    node/status_test a_stop_is_a_risk_until_each_member_has_reported
try old_waiter_keeps_its_id c_src/node/locks/taking.c 's/if (has_outlived_id/if (false \&\& has_outlived_id/' \
    node/locks/queues_test an_old_waiter_gets_its_turn
try merge_seals_the_holders_epoch c_src/node/merging/export.c 's/sandbox->epoch + 1/0/' \
    node/locks/sealing_test a_merge_fences_a_lock_of_its_own_entry
try first_attempt_outlives_its_term c_src/node/calls/routes.c \
    's/request->forward_term == consensus_term(node)/true/' \
    node/calls/requests_test a_forwarded_call_of_an_earlier_term_has_no_effect
try applied_term_is_cut_off c_src/raft/raft.c 's/return index >= log_base/return index > log_base/' \
    node/consensus/snapshot_test a_leader_goes_on_without_its_last_entry
try stranger_is_not_heard c_src/node/membership/hello.c \
    '/only a stranger/,/^    }/s/membership_learn(node, descriptor);//' \
    node/membership/hello_test a_stranger_with_a_newer_directory_becomes_known
try refused_write_is_remembered c_src/store/state/state_recent.c 's/item->is_refused/false/' \
    store/state/state_recent_test a_refused_write_leaves_no_version
try refused_seal_waits c_src/state/table.c 's/operation->refused != 0 &&/false \&\&/' \
    state/coordinator_failure_test a_refused_seal_does_not_wait_for_a_lost_replica
try mark_of_zeros_is_damage c_src/store/wal/wal_mark.c 's/size <= MARK_SIZE &&/size == 0 \&\&/' \
    store/wal/wal_mark_test a_first_mark_of_zeros_is_written_again
try restore_counts_new_copies c_src/command/command_backups.c \
    's/count_imported_copies(apply) ==/(count_imported_copies(apply), registry->copy_count) ==/' \
    command/command_backups_test a_new_copy_does_not_block_the_restore
try meta_page_is_not_flushed c_src/store/state/state_db_env.c 's/disk_fdatasync(fd) == 0 ?/true ?/' \
    store/state/state_db_disk_test a_failed_meta_page_is_flushed_first
try hold_is_not_taken_back c_src/node/membership/versions.c \
    's/link->version.was_told_held != is_held/is_held \&\& !link->version.was_told_held/' \
    node/membership/versions_test a_hold_between_two_ticks_is_taken_back

conclude
