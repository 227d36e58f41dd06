#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Known faults of workers and members that a suite with real nodes has to find. See
# test/lib/mutations.sh.
#   mutations.sh COMPILER LIBRARIES   the words before and after a C file that link the program
set -euo pipefail
cd "$(dirname "$0")/../.."
. test/lib/mutations.sh

compiler=${1:-}
libraries=${2:-}

prepare() {
    cp -a "$top"/{c_src,erl,test,packaging,priv} .
    mkdir _build
    cp -a "$top/_build/prod" _build
    [ ! -d "$top/_build/test" ] || cp -a "$top/_build/test" _build
    # The copy has no history from which a suite's earlier release could be built.
    "$top/test/compat/upgrade/build" "$("$top/test/compat/commit" --list | tail -n 1)"
    ln -s "$top"/_build/{c,upgrade} _build
    export QUORATE_PROGRAM=$copy/priv/quorate QUORATE_EBIN=$copy/_build/prod/lib/quorate/ebin
}

source_of() {
    find "$top/test/erl" -name "$1.erl"
}

has_case() {
    grep -q "^$2(" "$(source_of "$1")"
}

# The functions of a mutant in C replace those of the archives.
build_program() {
    cp "$top/priv/quorate" priv
    # shellcheck disable=SC2086
    [[ $mutant != *.c ]] || (cd "$top" && $compiler -w -o "$QUORATE_PROGRAM" "$copy/$mutant" $libraries)
}

# The long jobs of most tree suites repeat their cases on other OTP releases, which the copy lacks.
run_test() {
    local tiers=(test long)

    if grep -q ct_trees.hrl "$(source_of "$1")"; then tiers=(test); fi
    build_application && build_program && SUITE=$1 CASE=$2 test/runner/run mutation "${tiers[@]}"
}

files_of() {
    echo "test/erl/.*/$1.erl"
}

has_failed() {
    grep -q -E "^FAILED: $1(:\w+)*:$2: " log
}

try remembered_for_ever erl/names/quorate_name_cache.erl \
    's/false when is_pid(Value) -> undefined/false when is_pid(Value) -> Value/' \
    quorate_name_cache_SUITE it_is_good_for_a_term
try late_answer_counts erl/names/quorate_name_cache.erl \
    's/atomics:add(Ref, ?ROUND, 1)/atomics:add(Ref, ?ROUND, 0)/' \
    quorate_name_cache_SUITE what_was_asked_before_news_is_not_remembered
try gap_ignored erl/names/quorate_name_cache.erl 's/^    forget_all();/    ok;/' \
    quorate_name_cache_SUITE unknown_news_forget_all
try freed_stays erl/names/quorate_name_cache.erl 's/Before =< Epoch/Before > Epoch/' \
    lookups_SUITE a_moved_name_is_seen
try start_from_memory erl/names/quorate_lookup_caller.erl \
    's/^\(asker(.{gen, _, _, _} | _.) ->\) start/\1 call/' \
    lookups_SUITE a_start_does_not_go_by_memory
try first_look_decides erl/names/quorate_lookup_caller.erl 's/^by_all(Callers) -> .*/by_all(_) -> other./' \
    quorate_lookup_caller_SUITE also_through_other_modules
try suspension_unseen erl/base/quorate_os.erl \
    's/^-define(APART_US, .*/-define(APART_US, infinity)./' \
    quorate_os_SUITE held_clock_notices_a_suspension
try lost_is_unsent erl/client/quorate_connection.erl 's/^\( *\)lost$/\1closed/' \
    quorate_call_SUITE a_lost_request_is_not_sent_again
try any_member_will_do erl/agent/quorate_agent_lease.erl 's/step({too_old, Member}, /step(tick, /' \
    agent_lease_SUITE a_member_before_0_13_is_not_used
try any_lease_grants erl/base/quorate_lease_end.erl 's/andalso Epoch > /andalso Epoch + 10 > /' \
    quorate_call_SUITE a_name_of_an_earlier_lease_is_refused
try change_missed erl/cluster/quorate_merge_transfer.erl \
    's/^        Changed -> Changed/        _ -> unchanged/' \
    merge_steps_SUITE only_the_rest_is_brought_after_the_stop
try removal_missed erl/cluster/quorate_merge_transfer.erl 's/Lasting -> maps:keys(Lasting)/_ -> all/' \
    merge_steps_SUITE removed_ones_stay_away
try doubt_ignored erl/cluster/quorate_merge_call.erl 's/repeat(merge_once, /repeat(merge, /' \
    merge_steps_SUITE a_late_copy_replaces_nothing
try gate_ignores_a_silent_worker erl/sandbox/quorate_start_review.erl \
    's/Silent -> #{silent => Silent}/_ -> conclude(Own, Reports)/' \
    broken_release_SUITE a_silent_worker_is_no_evidence
try cordons_are_no_risk c_src/node/scheduling/cordons.c 's/cordons->risk = risk;/(void)risk;/' \
    health_symptoms_SUITE forgotten_cordons
try late_answers_succeed erl/tree/names/quorate_tree_relay_counts.erl \
    's/^result(#caller{}) -> .*/result(#caller{}) -> {ok, answered}./' \
    health_symptoms_SUITE calls_by_name_time_out

# Writes and graceful stops. The random sequences of the property test have to find each of these.
try number_after_reading erl/sandbox/quorate_checkpoint_scheduler.erl \
    's/write_after(Mark,/write_after(max(Mark, quorate_writer:mark(Id, Epoch)),/' \
    worker_property_SUITE paused_checkpoints
try saver_outlives_the_move erl/sandbox/quorate_checkpoint_scheduler.erl \
    '/^cancel(Watch, #checkpoints{saver = {/,/DOWN/{/exit(Pid, kill)/d;/DOWN/d}' \
    worker_property_SUITE paused_checkpoints
try compared_with_the_last_checkpoint erl/sandbox/quorate_checkpoint_scheduler.erl \
    's/Saved =:= {Latest, Digest}/element(2, Saved) =:= Digest/' \
    worker_property_SUITE servers
try manual_is_automatic erl/base/quorate_spec.erl \
    's/^    {ok, manual};/    checkpoint(#{checkpoint => #{}});/' \
    worker_property_SUITE servers
try failed_call_deletes erl/base/quorate_spec.erl \
    's/{shutdown, Why}) -> is_failed_call(Why)/{shutdown, _}) -> is_failed_call(no)/' \
    worker_property_SUITE servers
try agent_omitted erl/sandbox/quorate_process_kind.erl \
    's/_ -> by_stack(Pid, ?SAMPLES)/_ -> min(plain, by_stack(Pid, ?SAMPLES))/' \
    worker_property_SUITE trees
try tree_not_suspended erl/sandbox/quorate_handover.erl \
    's/Tree <- Trees, Pid/{server, _} = Tree <- Trees, Pid/' \
    worker_property_SUITE trees
try deferred_reply_ignored erl/sandbox/quorate_callers.erl \
    's/-> Own =\/= Leader;/-> Own =:= Leader;/' \
    worker_property_SUITE servers
try little_time_to_stop erl/agent/quorate_agent_leaving.erl \
    's/limits(Ms - ?TERMINATE_MS)/limits(1000)/' \
    worker_property_SUITE long_calls
try callee_stops_first erl/agent/quorate_agent_leaving.erl \
    's/quorate_node_drain:start_link(Entries, Limits)/spawn_link(erlang, exit, [{Entries, Limits}])/' \
    worker_property_SUITE stopping_nodes
try majority_ends_unsaved erl/agent/quorate_agent_surveys.erl \
    's/quorate_hold:ask(Entries,/quorate_hold:ask([],/' \
    worker_property_SUITE ending_majority

# Servers. The random sequences of their property test have to find each of these.
try nested_commit_arms_no_timer erl/server/process/quorate_server_actions.erl \
    's/Nested -> committed(Nested)/Nested -> Nested/' \
    server_property_SUITE in_local_mode
try resume_replaces_a_due_timer erl/server/code/quorate_server_loader.erl \
    's/quorate_server_timers:resumed(Actions, Server)/{Actions, Server}/' \
    server_property_SUITE in_local_mode
try saved_under_the_old_version erl/server/code/quorate_server_reload.erl \
    's/get_module_info(Module, md5)/get_module_info(Module, module)/' \
    server_property_SUITE in_local_mode

# A recovery from a member that lacks entries.
try log_gives_no_entries c_src/recovery/replayed.c 's/keep(arg, event->key);//' \
    evicted_recovery_SUITE entries_come_from_the_log
try full_holder_ignored c_src/node/eviction/evictor.c 's/ops->lacks_space(node)/false/' \
    evicted_recovery_SUITE a_full_holder_pauses_evictions

# States that return. A short chaos run has to find each of these.
try timers_do_not_return erl/state/quorate_chain_copy.erl \
    "s/quorate_timers:decode(Bytes)/maps:with(['\$delete_after'], &)/" \
    chaos_SUITE some_seconds_of_faults
try delete_after_returns_unchanged erl/base/servers/quorate_timers.erl 's/{Now + Ms, Ms, 0}/{At, Ms, 0}/' \
    chaos_SUITE some_seconds_of_faults

try old_log_is_trusted c_src/takeover/verdict.c \
    's/row->epoch > me->epoch_before_term/false/' \
    postgres_losses_SUITE a_restored_volume
try only_beats_store_epochs c_src/store/postgres/pg_batch.c 's/changed_epoch != 0/false/' \
    postgres_losses_SUITE a_volume_without_the_last_second
try missed_row_deleted c_src/node/postgres/salvage.c 's/node->machine.database.missed_from != 0/false/' \
    postgres_losses_SUITE a_recovered_volume
try items_without_beat c_src/node/postgres/watch.c 's/job->type == PG_PUT_EVICTED/false/' \
    postgres_losses_SUITE the_last_evictions
try leftovers_return c_src/node/eviction/leftovers.c 's/return store == ENTRIES_DATABASE/return false/' \
    postgres_losses_SUITE lost_deletions
try read_ignores_row c_src/node/postgres/evicted.c 's/row.size > 0/false/' \
    postgres_losses_SUITE deleted_entries
try backup_unverified c_src/node/backups/verify.c 's/!verdict->is_same/false/' \
    postgres_losses_SUITE a_backup_without_entries
try row_deletion_unnoticed c_src/store/postgres/pg_steps.c 's/FROM gone WHERE birth > 1/FROM gone WHERE false/' \
    postgres_losses_SUITE deleted_states
try lost_row_reads_as_empty c_src/store/postgres/pg_row.c 's/STATE_KIND_READ && job->must_have_row/STATE_KIND_READ \&\& false/' \
    postgres_losses_SUITE deleted_states
try lmdb_aborts c_src/store/state/state_db_env.c \
    's/unreadable_exit(mdb_env_get_userctx(env), message);/(void)env, (void)message;/' \
    old_files_SUITE bad_blocks
try no_record_is_no_state c_src/node/workers/seals.c \
    's/!done->has_value && sandbox->has_state/false/' \
    old_files_SUITE old_states_are_lost
try missing_copy_counts c_src/node/states/replicator/replica.c 's/node->is_dir_missing/false/' \
    failed_disk_SUITE follower
try progress_ignored c_src/node/membership/progress.c 's/ && start < known->stored/ \&\& start == UINT64_MAX/' \
    old_files_SUITE one_old_volume_without_eviction
try only_notices_count erl/server/subscriptions/quorate_server_refresh.erl \
    's/#{digest := unknown, version := Version} when IsFinal/#{digest := _, initial := false}/' \
    subscriptions_SUITE a_crash_before_the_notice
try last_message_taken_again erl/server/messages/quorate_server_receiver.erl \
    's/when Number =< Last ->/when Number < Last ->/' \
    explore_SUITE messages_arrive_once
try step_answered_before_its_write erl/server/jobs/quorate_server_steps.erl \
    's/Open = quorate_server_batch:open(\(.*\)),$/Open = \1,/' \
    explore_SUITE saved_steps_stay
try no_second_look_for_the_signal erl/server/jobs/quorate_server_waits.erl \
    's/Parked = decide(Now, \(.*\)),$/Parked = \1,/' \
    explore_SUITE signals_arrive_once
try taken_signal_stays erl/server/jobs/quorate_server_waits.erl \
    's/Job#{signals := maps:remove(Signal, Signals)}/Job/' \
    explore_SUITE signals_arrive_once
control=erl/tree/wrapper/quorate_tree_control.erl
try tree_crash_is_ignored $control \
    's/^\(child_lost(_, Now, #control{\)unsaved_since = none, /\1/; /% rule 3/d' \
    tree_chaos_SUITE no_money_is_lost
# Past the assertions: a saved call joins its group only when it ends.
try tree_snapshot_midway $control \
    's/group(Running + 1, Done)/Phase/; s/^        {ok, _} when IsSaved ->/{ok, _} when IsSaved, element(1, Phase) =:= reading; IsSaved, element(1, Phase) =:= writing -> emit({reply, Call, {error, timeout}}, State); &/; s/group(Running - 1,/group(0,/' \
    tree_chaos_SUITE no_money_is_lost
try tree_reply_without_write erl/tree/base/quorate_tree_host.erl \
    's/^write(Value, Ms, {worker, Id}) ->/write(_, Ms, _) when Ms < 2000 -> {ok, none}; &/' \
    tree_chaos_SUITE no_money_is_lost
# name, what sed changes, the case with real processes. The simulation has to find it too.
try_control() {
    try "$1" $control "$2" tree_rules_SUITE "$3"
    try "$1_simulated" $control "$2" quorate_tree_control_SUITE random_events
}
try_control tree_temporary_crash 's/^event({crashed, _,/event({crashed, child, []}, _, S) -> S; &/' \
    a_temporary_crash_rolls_back
try_control tree_linked_crash 's/^event({crashed, _,/event({crashed, linked, []}, _, S) -> S; &/' \
    a_linked_crash_rolls_back
try_control tree_hung_call \
    's/^        {error, Reason} when IsSaved, .*/{error, timeout} when IsSaved, not Call#call.is_deferred -> {N, Ended} = members(Phase), emit({reply, Call, Result}, State#control{phase = group(N - 1, Ended)}); &/' \
    a_hung_call_rolls_back
try_control tree_call_during_snapshot 's/element(1, Phase) =:= open ->/element(1, Phase) =\/= writing ->/' \
    a_reply_follows_its_snapshot
try tree_cast_overtakes erl/tree/wrapper/quorate_tree_request.erl 's/Same =:= Relay, Earlier < Number/&, Earlier < 0/' \
    tree_names_SUITE messages_keep_their_order
relay=erl/tree/names/quorate_tree_relay.erl
try relay_repeats_a_call $relay 's/Mail#mail.action =:= find end/is_record(Mail, mail) end/' \
    tree_relay_SUITE an_unanswered_call_is_not_repeated
try relay_reorders_calls $relay 's/Ordered = lists:reverse(.*/Ordered = Lookups ++ Queue,/' \
    tree_relay_SUITE returned_calls_keep_their_order
try relay_overtakes_another $relay 's/Ref = quorate_remote:monitor(Pid, /Ref = quorate_remote:monitor(nobody, /' \
    tree_casts_SUITE casts_outlast_their_node
try tree_end_is_not_written erl/tree/wrapper/quorate_tree_ending.erl 's/Map#{finished =>/Map#{ignored =>/' \
    tree_relay_SUITE an_acknowledged_stop_is_final
try tree_read_is_undone erl/tree/names/quorate_tree_relay_protocol.erl \
    's/^is_saved({call, _}, _) ->/is_saved({call, {read, _}}, _) -> false; &/' \
    tree_chaos_SUITE no_money_is_lost
try tree_change_counts_as_read erl/tree/wrapper/quorate_tree_changes.erl \
    's/false -> Wrapper#wrapper{is_acknowledged = false}/false -> Wrapper/' \
    tree_chaos_SUITE no_money_is_lost
try tree_name_is_not_saved erl/tree/names/quorate_tree_relay_protocol.erl 's/is_saved = true, ms/ms/' \
    tree_chaos_SUITE no_money_is_lost
try tree_part_ignores_mail erl/tree/save/quorate_tree_incremental.erl 's/{_, 0}, {_, waiting}/_, _/' \
    tree_costs_SUITE a_cast_reaches_an_idle_child
try tree_part_ignores_reductions erl/tree/save/quorate_tree_incremental.erl 's/{_, Before}\], At/_], At/' \
    tree_costs_SUITE a_part_equals_the_whole
try tree_rollback_terminates erl/tree/wrapper/quorate_tree_root.erl \
    's/^    ok = kill(pid(Wrapper),/ok = proc_lib:stop(pid(Wrapper), shutdown, infinity), &/' \
    tree_rules_SUITE a_rollback_skips_terminate
try tree_thawed_before_its_stop erl/tree/wrapper/quorate_tree_root.erl \
    's/^ *Held$/ok = quorate_freeze:thaw(Held), quorate_freeze:new()/' \
    tree_rules_SUITE a_stopping_tree_stays_frozen
try tree_limit_drops_acknowledged erl/tree/value/quorate_tree_value.erl \
    's/\[Acknowledged | \(limit(Rest, Count, Bytes)\)\]/\1/' \
    tree_rules_SUITE the_limit_spares_acknowledged_states
# name, module, what sed changes, case
try_program() {
    try "$1" "$(cd "$top" && echo erl/tree/*/"quorate_tree_$2.erl")" "$3" \
        tree_programs_SUITE "${4:-moves_change_nothing}"
}
try_program tree_mail_is_dropped waits_read 's/ Message} || Message <- Mail\]/ Message} || Message <- []]/'
try_program tree_references_are_stale restore 's/maps:merge(New, Refs)/maps:merge(Refs, New)/'
try_program tree_timers_of_init_stay plain_restore 's/replaced(New, Awaited, History)/replaced(New, [], History)/'
try_program tree_monitors_end resumed 's/erlang:monitor(process, To, \[{tag, Tag}\])/make_ref()/'
try_program tree_timers_out_of_order waits_read 's/{How, Due + Offset, Ref, Message}/{How, -Due, Ref, Message}/'
try_program durable_init_comes_back durable_restore 's/<- Ended\],$/<- Ended, Key =:= none],/' durable_moves
try_program durable_keys_are_lost durable_restore 's/{Present, Values}, Until/{Present, Present}, Until/' durable_moves
try_program durable_intervals_end durable_read 's/-> quorate_tree_init_waits:is_self(To)/-> To =:= none/' durable_moves
try_program durable_work_sends_no_down interrupted 's/{Ref, Tag} <- Monitors/&, Tag =:= none/' durable_kills
try_program durable_work_sends_no_exit interrupted 's/IsLinked andalso TrapsExits/IsLinked andalso not TrapsExits/' durable_kills
try_program durable_calls_do_not_write changes 's/false -> Wrapper#wrapper{is_acknowledged = false}/false -> Wrapper/' durable_kills
changes=erl/tree/wrapper/quorate_tree_changes.erl
try read_trusts_a_failed_write $changes 's/note(Wrapper#wrapper{is_acknowledged = false})/note(Wrapper#wrapper{is_acknowledged = true})/' \
    tree_read_safety_SUITE after_a_failed_write
try read_needs_no_lease $changes 's/not quorate_tree_host:has_lease(.*;/Wrapper =:= none;/' \
    tree_read_safety_SUITE without_a_lease
try message_is_not_stamped_first erl/tree/process/quorate_tree_hook.erl \
    '/^    ok = note_arrival/d; s/^    received(Message, Hook)\./    note_arrival({in}, Hook), &/' \
    tree_timers_SUITE a_taken_timer_outdates_a_reading
# name, what sed changes, case
try_shortcut() {
    try "shortcut_misses_$1" erl/tree/process/quorate_tree_baseline.erl "$2" tree_shortcut_SUITE "$3"
}
try_shortcut the_state 's/^    State =:= (Baseline#baseline.state)()/    State =:= State/' the_state
try_shortcut the_dictionary '/andalso dictionary() =:=/d' the_dictionary
try_shortcut the_seed '/andalso seed() =:=/d' the_generator
try_shortcut labels '/andalso quorate_tree_extras:labels() =:=/d' a_label
try_shortcut trap_exit 's/andalso traps_exits() =:= .*/andalso true./' trapping_exits
try_shortcut the_trace 's/^    Known =:= Baseline#baseline.known/    Baseline =:= Baseline/' a_new_timer
try_shortcut repeats '/andalso quorate_tree_repeats:verdicts/d' a_repeated_message
try_shortcut a_new_timeout 's/Events#events.loop =:= none/Events =:= Events/' a_timeout
try_shortcut links 's/\[links, registered_name\])/[registered_name])/' a_link
try_shortcut the_name 's/\[links, registered_name\])/[links])/' a_name
try_shortcut monitors '/andalso monitors() =:=/d' a_monitor_that_has_fired
try_shortcut a_fired_timer 's/is_running\/1, maps:to_list(Waits)/is_running\/1, []/' a_timer_that_has_fired
try_shortcut a_tick '/andalso quorate_deadline:now_ms() </d' a_tick
try_shortcut new_work '/andalso not quorate_tree_work_table:has_started/d' a_spawned_process
try shortcut_misses_a_detached_server erl/tree/base/quorate_tree_work_table.erl \
    's/ orelse has_rows({detached, Owner})//' tree_shortcut_SUITE a_detached_server
try_shortcut a_new_table '/andalso quorate_table_index:owned/d' a_table
try_shortcut a_given_table '/andalso not quorate_table_index:is_owner/d' a_table_of_the_wrapper
try_shortcut mail 's/^        andalso has_no_mail()/        andalso true/' mail
try_shortcut the_token 's/^        #baseline{token = Token} = Baseline ->/        #baseline{} = Baseline ->/' \
    a_reading_that_was_discarded
try_shortcut a_lost_hook 's/ok = quorate_tree_hook:install(self()), unknown/compare_all(Baseline, State)/' \
    a_missing_hook
try_shortcut the_next_cast '/quorate_tree_activity:was_same/d' a_cast
try_shortcut ended_work 's/has(work, Items)/has(none, Items)/' the_end_of_work
try_shortcut an_ended_timeout 's/has(timeout, Items)/has(none, Items)/' a_timeout
try_shortcut a_deleted_table 's/^is_simple(#{tables := \[\], /is_simple(#{/' a_table
try durable_restart_spares_replies "$control" 's/join(Call, Call#call.began,/join(Call, none,/' \
    quorate_tree_control_SUITE random_events
conclude
