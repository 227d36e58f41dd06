#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Puts known faults into a copy of the application, one at a time, and requires
# that a test fails which passes without it. They are about what a node answers
# from memory, and what it brings to another cluster.
set -euo pipefail
cd "$(dirname "$0")/../.."

export QUORATE_PROGRAM=$PWD/priv/quorate
top=$PWD
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
cp -r erl test packaging priv rebar.config "$copy"
cd "$copy"
failed=0

passes() {
    ONLY=erlang SUITE=$1_SUITE CASE=$2 test/check/suites.sh >log 2>&1
}

# name, module, what sed changes in it, suite, case
try() {
    local file=erl/$2.erl verdict="ok, found by $4_SUITE:$5"

    if ! passes "$4" "$5"; then
        verdict="FAILED: $5 fails without it"
    elif sed -i "$3" "$file" && cmp -s "$file" "$top/$file"; then
        verdict="FAILED: it changes nothing"
    elif passes "$4" "$5" || ! grep -q "==> $5: FAILED" log; then
        verdict="FAILED: not found"
    fi
    cp "$top/$file" "$file"
    case $verdict in FAILED*) failed=1 ;; esac
    echo "mutation $1: $verdict"
}

try remembered_for_ever quorate_remembered \
    's/false when is_pid(Value) -> undefined/false when is_pid(Value) -> Value/' \
    quorate_remembered it_is_good_for_a_term
try late_answer_counts quorate_remembered \
    's/atomics:add(Ref, ?ROUND, 1)/atomics:add(Ref, ?ROUND, 0)/' \
    quorate_remembered what_was_asked_before_news_is_not_remembered
try gap_ignored quorate_remembered 's/^    forget_all();/    ok;/' \
    quorate_remembered unknown_news_forget_all
try freed_stays quorate_remembered 's/Before =< Epoch/Before > Epoch/' \
    lookups a_moved_name_is_seen
try start_from_memory quorate_lookup \
    's/^\(asker(.{gen, _, _, _} | _.) ->\) start/\1 call/' \
    lookups a_start_does_not_go_by_memory
try suspension_unseen quorate_os 's/^-define(APART_US, .*/-define(APART_US, infinity)./' \
    quorate_os held_clock_notices_a_suspension
try change_missed quorate_merge_cargo 's/^        Changed -> Changed/        _ -> unchanged/' \
    going_over only_the_rest_is_brought_after_the_stop
try removal_missed quorate_merge_cargo 's/Lasting -> maps:keys(Lasting)/_ -> all/' \
    going_over removed_ones_stay_away
try doubt_ignored quorate_merge_call 's/repeat(.busy., /repeat([busy, timeout], /' \
    going_over a_late_copy_replaces_nothing
exit "$failed"
