#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Known faults of subscriptions, jobs, messages and projections. The bank of a short
# chaos run has to name each of them. The test `agent/FAULT` is that round of
# `make chaos AGENT=1`, for long jobs. See test/lib/mutations.sh.
set -euo pipefail
cd "$(dirname "$0")/../.."
. test/lib/mutations.sh

prepare() {
    cp -a "$top"/{erl,priv} .
    mkdir _build
    cp -a "$top/_build/prod" _build
}

has_case() {
    if [[ $1 = agent/* ]]; then
        grep -q "@faults .*\b${1#*/}\b" "$top/test/chaos/agent/agent_chaos.ex" &&
            grep -q -F "$2" "$top"/test/chaos/agent/*.ex
    else
        [ -f "$top/test/chaos/chaos_$1.erl" ] && grep -q -F "$2" "$top"/test/chaos/*.erl
    fi
}

run_test() {
    if [[ $1 = agent/* ]]; then
        build_application &&
            FAULTS=${1#*/} SEED=${SEED:-1} QUORATE_EBIN=$copy/_build/prod/lib/quorate/ebin \
                TMPDIR=$copy "$top/test/chaos/agent/run"
        return
    fi
    # One run has all cases of the bank, so the unchanged sources run only once.
    if [ -z "$mutant" ] && [ -f passed ]; then
        return 0
    fi
    build_application || return 1
    SHORT=1 SEED=${SEED:-1} QUORATE_EBIN=$copy/_build/prod/lib/quorate/ebin TMPDIR=$copy \
        "$top/test/chaos/run" && touch passed
}

files_of() {
    echo "test/chaos/(agent/|[^/]*$)|examples/agent/"
}

has_failed() {
    grep -q "VIOLATION: ${1%/*}: .*$2" log
}

try deletion_is_not_shown erl/server/subscriptions/quorate_server_subscriber.erl \
    's/^show(deleted, _, #subscriber{seen = {initial, _}} = /show(deleted, _, /' \
    bank 'the subscribers'
try result_stays erl/server/outbox/quorate_server_results.erl \
    's/ quorate_outbox:remove(Key, Outbox))\./ Outbox)./' \
    bank '{job,'
try copy_is_applied erl/server/messages/quorate_server_receiver.erl 's/when Number =< Last/when Number < Last/' \
    bank '{message,'
try later_change_counts_as_projected erl/server/outbox/quorate_server_projection.erl \
    's/when Later =\/= Number/when Later < Number/' \
    bank 'the table'
try update_skips_awake_servers erl/server/updates/quorate_server_sweep.erl \
    's/quorate_server_view:read_lasting(.*/{ok, #{value => undefined, id => Id}}./' \
    updates not_changed
try jobs_get_no_share erl/base/quorate_leaving.erl \
    's/^reserve_ms() -> .*/reserve_ms() -> element(1, read())./' \
    agent/stop 'was cut before'
try saved_steps_run_again erl/server/jobs/quorate_server_steps.erl \
    's/#{steps := #{Name := Bytes}} ->/#{steps := #{Name := Bytes}} when Bytes =:= <<>> ->/' \
    agent/crash 'executed the saved step'
try early_signals_are_dropped erl/server/jobs/quorate_server_waits.erl \
    's/Item, decide(Now, Kept),/Item, maps:update(signals, Signals, decide(Now, Kept)),/' \
    agent/crash 'has missed its signal'
try retry_drops_steps erl/server/jobs/quorate_server_job_states.erl \
    's/without(\[failed_at, error, reason, raised\]/without([failed_at, error, reason, raised, steps]/' \
    agent/crash 'has repeated its step'
try callers_wait_only_in_memory erl/server/process/quorate_server_repeats.erl \
    's/Server#server.waiting) orelse has_job(Server)/Server#server.waiting)/' \
    agent/crash 'lacks its result'
try results_miss_the_timeline erl/server/outbox/quorate_server_scheduler.erl \
    's/options = #{timeline := true}/options = #{timeline := never}/' \
    agent/crash 'timelines: '
try no_replay erl/server/subscriptions/quorate_server_replay.erl \
    's/notices(Name, Run, 0)/notices(Name, Run, Run#run.size)/' \
    agent/crash 'pages: '
conclude
