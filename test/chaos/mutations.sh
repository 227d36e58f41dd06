#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Known faults of subscriptions, jobs, messages and projections. The bank of a short
# chaos run has to name each of them. See test/lib/mutations.sh.
set -euo pipefail
cd "$(dirname "$0")/../.."
. test/lib/mutations.sh

cp -a erl "$copy"
cp -aL _build/prod/lib/quorate "$copy"
cd "$copy"

# The unchanged sources run only once.
run_test() {
    local changed

    changed=$(diff -rq erl "$top/erl" | cut -d ' ' -f 2)
    if [ -z "$changed" ] && [ -f passed ]; then
        return 0
    fi
    cp "$top"/_build/prod/lib/quorate/ebin/*.beam quorate/ebin
    [ -z "$changed" ] || erlc -o quorate/ebin "$changed" || return 1
    SHORT=1 SEED=${SEED:-1} QUORATE_EBIN=$copy/quorate/ebin TMPDIR=$copy "$top/test/chaos/run" &&
        touch passed
}

has_failed() {
    grep -q "VIOLATION: $1: .*$2" log
}

try only_notices_count erl/server/quorate_server_refresh.erl \
    's/#{digest := unknown, version := Version} when IsFinal/#{digest := _, initial := false}/' \
    bank 'the subscribers'
try result_stays erl/server/quorate_server_results.erl \
    's/^    quorate_outbox:remove(Key, Outbox)\./    Outbox./' \
    bank '{job,'
try copy_is_applied erl/server/quorate_server_inbox.erl 's/when Number =< Last/when Number < Last/' \
    bank '{message,'
try later_change_counts_as_projected erl/server/quorate_server_projection.erl \
    's/when Later =\/= Number/when Later < Number/' \
    bank 'the table'
conclude
