#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Known faults of members and with_lock, which a short `make chaos LOCKS=1` has to name. They show
# that its checks can fail; the subtle faults are in test/sim/cluster/mutations.sh. See
# test/lib/mutations.sh.
#   mutations.sh COMPILER LIBRARIES   the words before and after a C file that link the program
set -euo pipefail
cd "$(dirname "$0")/../../.."
. test/lib/mutations.sh

compiler=${1:-}
libraries=${2:-}

prepare() {
    cp -a "$top"/{c_src,erl} .
    mkdir -p _build/prod/lib/quorate
    cp -a "$top/_build/prod/lib/quorate/ebin" _build/prod/lib/quorate
    ln -s "$top/priv" _build/prod/lib/quorate/priv
}

has_case() {
    grep -q -F "{$2, Id," "$top/test/chaos/locks/locks_$1.erl"
}

files_of() {
    echo "test/chaos/locks/"
}

# One run has all checks, so the unchanged program runs only once.
run_test() {
    local program=$top/priv/quorate

    build_application || return 1
    if [[ $mutant = *.c ]]; then
        program=$copy/quorate
        # shellcheck disable=SC2086
        (cd "$top" && $compiler -w -o "$program" "$copy/$mutant" $libraries) || return 1
    elif [ -z "$mutant" ] && [ -f passed ]; then
        return 0
    fi
    SECS=5 SEED=${SEED:-1} QUORATE_PROGRAM=$program QUORATE_EBIN=$copy/_build/prod/lib/quorate/ebin \
        TMPDIR=$copy "$top/test/chaos/locks/run" && touch passed
}

has_failed() {
    grep -q "VIOLATION: $2: " log
}

try early_expiry c_src/registry/lock_deadlines.c 's/ttl_ms \* 103/ttl_ms * 80/' check overlap
try holder_gets_no_state c_src/node/locks/holders.c 's/done->value.size > 0/false/' \
    check not_linearizable
try no_epoch_between_holders c_src/command/command_locks.c \
    's/lock_option_of(sandbox->options).was_acquired/false/' check not_linearizable
try last_waiter_first c_src/node/locks/queues.c 's/link)->request->number >$/link)->request->number </' \
    check overtaken
try children_run_on erl/locks/quorate_lock_guard.erl 's/stop(\[Runner\], #{spare/stop([], #{spare/' \
    check runs_overlap
# The deadline matters only when renewals fail. Few faults cause that, so the mutant stops them.
try deadline_is_late erl/locks/quorate_lock_guard.erl 's/HeldUntil - margin(State)/HeldUntil + 9000/
    s/Runner ! {Tag, run,/erlang:suspend_process(State#state.renewer), &/' \
    check runs_overlap
conclude
