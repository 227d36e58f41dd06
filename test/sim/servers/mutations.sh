#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Known faults of servers that random schedules have to find, each as the violation that it names.
# See test/lib/mutations.sh.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. test/lib/mutations.sh

prepare() {
    mkdir -p test/sim _build/prod/lib
    cp -a "$top/erl" .
    cp -a "$top/test/sim/servers" test/sim
    cp -aL "$top/_build/prod/lib/quorate" _build/prod/lib
    export QUORATE_EBIN=$copy/_build/prod/lib/quorate/ebin
}

files_of() {
    echo test/sim/servers/
}

# The test is the number of seeds, and the case is a violation.
has_case() {
    grep -q -w "$2" "$top"/test/sim/servers/*.erl
}

# The short run of .ci/run shows that the seeds pass without a mutation.
run_test() {
    [ -z "$mutant" ] || { build_application && UNTIL=$2 test/sim/servers/run 0 "$1"; }
}

has_failed() {
    grep -q -E "^FAILED: seed [0-9]+: \{$2," log
}

# name, file below erl/, what sed changes in it, violation
try_rule() {
    try "$1" "erl/$2.erl" "$3" 5000 "$4"
}

try_rule result_is_not_saved_first server/outbox/quorate_server_scheduler \
    's/-> Attempts > 1 orelse Max =:= 1;/-> Attempts > Max;/' result_was_lost
try_rule delete_after_ignores_results server/process/quorate_server_timers \
    's/case Jobs =:= \[\] orelse /case is_list(Jobs) orelse /' result_was_deleted
try_rule unknown_write_counts_as_refused server/value/quorate_server_writer \
    's/{{error, Reason}, _} -> {unknown, Reason}/{{error, Reason}, _} -> {refused, Reason}/' \
    refused_call_took_effect
try_rule refused_write_keeps_effects server/process/quorate_server_batch \
    's/lists:nthtail(length(Effects) - Committed, Effects)/lists:nthtail(0 * Committed, Effects)/' \
    task_was_repeated_or_undone
try_rule ids_are_not_loaded server/value/quorate_server_value \
    's/requests := Stored}}) -> quorate_server_requests:new(Stored)/requests := _}}) -> quorate_server_requests:new(none)/' \
    call_ran_twice
try_rule receiver_takes_a_copy server/messages/quorate_server_receiver \
    's/when Number =< Last ->/when Number < Last ->/' messages_differ
try_rule step_is_answered_before_its_write server/jobs/quorate_server_steps \
    's/quorate_server_batch:answer({From, wrapped}, {ok, ok},/reply(From, {ok, ok},/' \
    saved_step_ran_again
try_rule failed_timer_is_dropped server/process/quorate_server_timers \
    's/^failed(Name, Timer, Server) -> .*/failed(Name, _, Server) -> change(Name, cancel, Server)./' \
    timer_never_fired
try_rule early_signal_is_dropped server/jobs/quorate_server_waits \
    's/Item, decide(Now, Kept), quorate/Item, decide(Now, if is_map_key(wait, Job) -> Kept; true -> Job end), quorate/' \
    signal_was_lost_or_repeated
try_rule orphaned_write_is_shown server/calls/quorate_server_view \
    's/Version > Acknowledged, Version =< Orphaned/Version < Acknowledged, Version > Acknowledged, Version =< Orphaned/' \
    views_out_of_order
conclude
